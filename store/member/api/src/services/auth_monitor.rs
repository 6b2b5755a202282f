//! Checks the permission for a long-running call again when users or roles change.
//!
//! etcd checks only at the start, so a stream continues after its user has lost the permission.
//! Mainstay ends the call with the error that a new call would get.
//!
//! The user is identified when the call starts, so the call continues after its token has expired.
//! But a call with a token ends when the user gets another password.

use std::sync::Arc;

use futures::StreamExt;
use mainstay_apply::PermissionCheck;
use mainstay_auth::{Caller, Error as AuthError, Needs, Registry, User};
use mainstay_wire::grpc::MessageStream;
use tokio::sync::watch;
use tonic::Status;

use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;

pub struct AuthMonitor {
    context: Arc<Context>,
    metadata: RequestMetadata,
    needs: Needs,
    changes: watch::Receiver<()>,
    /// If this is set, `changes` has only the losses of this user.
    followed_user: Option<String>,
    /// The user of the call, once it is known.
    initial_caller: Option<Caller>,
    /// That user's record at the start.
    initial_user: Option<Arc<User>>,
}

impl AuthMonitor {
    /// Call this before the first permission check, so that no change is missed.
    pub fn new(context: Arc<Context>, metadata: RequestMetadata) -> AuthMonitor {
        AuthMonitor {
            needs: Needs::Everything,
            changes: context.logins.auth().changes(),
            followed_user: None,
            context,
            metadata,
            initial_caller: None,
            initial_user: None,
        }
    }

    /// For a call that only reads keys.
    pub fn of_reader(context: Arc<Context>, metadata: RequestMetadata) -> AuthMonitor {
        AuthMonitor {
            needs: Needs::Reading,
            ..AuthMonitor::new(context, metadata)
        }
    }

    /// Determines the user of the call, if authentication is on. Also returns the users and roles
    /// at that moment.
    pub async fn begin(&mut self) -> Result<(Caller, Arc<Registry>), Error> {
        let (logins, deadline) = (&self.context.logins, self.context.deadline());
        let (caller, registry) = logins
            .identify_with_registry(&self.metadata.credentials, deadline)
            .await?;
        if registry.is_enabled() {
            self.initial_caller = Some(caller.clone());
            self.initial_user = caller.name().and_then(|name| registry.user(name)).cloned();
            self.follow(caller.name());
        }
        Ok((caller, registry))
    }

    fn follow(&mut self, user: Option<&str>) {
        if user == self.followed_user.as_deref() {
            return;
        }
        let auth = self.context.logins.auth();
        let mut changes = user.map_or_else(|| auth.changes(), |user| auth.losses(user, self.needs));
        // In this order, no change falls between the two receivers.
        if self.changes.has_changed().unwrap_or(false) {
            changes.mark_changed();
        }
        (self.changes, self.followed_user) = (changes, user.map(str::to_owned));
    }

    /// The current users and roles. [`AuthMonitor::changed`] then waits for a later change.
    pub fn registry(&mut self) -> Arc<Registry> {
        self.changes.mark_unchanged();
        self.context.logins.registry()
    }

    /// A receiver for the changes that [`AuthMonitor::changed`] has not returned yet.
    pub fn unseen_changes(&self) -> watch::Receiver<()> {
        self.changes.clone()
    }

    /// Waits for a change of users or roles that may end the call, and returns them.
    pub async fn changed(&mut self) -> Arc<Registry> {
        if self.changes.changed().await.is_err() {
            // The sender is dropped only when the member stops, so no further change will come.
            std::future::pending::<()>().await;
        }
        self.registry()
    }

    /// Returns the user of the call, as if the credentials had been verified at the auth revision of
    /// `registry`. So only the permissions in this registry matter, not the age of the credentials.
    pub async fn current_caller(&mut self, registry: &Registry) -> Result<Caller, Error> {
        let initial_caller = match &self.initial_caller {
            Some(caller) => caller.clone(),
            // The call started while authentication was off.
            None => self.begin().await?.0,
        };
        let Caller::User { name, .. } = &initial_caller else {
            return Ok(initial_caller);
        };
        let hashes = [self.initial_user.as_ref(), registry.user(name)]
            .map(|user| user.map(|user| user.password_hash()));
        let has_same_password =
            matches!(hashes, [Some(old), Some(new)] if old == new && !old.is_empty());
        if self.metadata.credentials.token().is_some() && !has_same_password {
            registry.check_credentials(&initial_caller)?;
        }
        Ok(Caller::User {
            name: name.clone(),
            revision: registry.revision(),
        })
    }

    /// Waits until the user has lost the permission, and returns the error that a new call would
    /// get.
    pub async fn wait_until_denied<J>(&mut self, require: J) -> Error
    where
        J: Fn(&PermissionCheck<'_>) -> Result<(), AuthError>,
    {
        loop {
            let registry = self.changed().await;
            if let Err(refusal) = self.check(&registry, &require).await {
                return refusal;
            }
        }
    }

    async fn check<J>(&mut self, registry: &Registry, require: &J) -> Result<(), Error>
    where
        J: Fn(&PermissionCheck<'_>) -> Result<(), AuthError>,
    {
        if !registry.is_enabled() {
            return Ok(());
        }
        let caller = self.current_caller(registry).await?;
        let result = require(&PermissionCheck {
            registry,
            caller: &caller,
            leases: &self.context.tenant.leases,
        });
        result.map_err(Error::from)
    }

    /// Checks the permission if users or roles have changed since the last check.
    async fn check_if_changed<J>(&mut self, require: &J) -> Result<(), Error>
    where
        J: Fn(&PermissionCheck<'_>) -> Result<(), AuthError>,
    {
        if !self.changes.has_changed().unwrap_or(false) {
            return Ok(());
        }
        let registry = self.registry();
        self.check(&registry, require).await
    }

    /// Ends a stream when its user loses the permission for it.
    pub fn guard<J, T: Send + 'static>(
        mut self,
        require: J,
        mut inner: MessageStream<T>,
    ) -> MessageStream<T>
    where
        J: Fn(&PermissionCheck<'_>) -> Result<(), AuthError> + Send + Sync + 'static,
    {
        Box::pin(async_stream::stream! {
            if let Err(error) = self.begin().await {
                yield Err(Status::from(error));
                return;
            }
            loop {
                let message = self.next_permitted(&require, &mut inner).await;
                let Some(message) = message else { break };
                let is_last = message.is_err();
                yield message;
                if is_last {
                    break;
                }
            }
        })
    }

    /// Returns the next message of a stream, or an error when its user has lost the permission.
    async fn next_permitted<J, T>(
        &mut self,
        require: &J,
        inner: &mut MessageStream<T>,
    ) -> Option<Result<T, Status>>
    where
        J: Fn(&PermissionCheck<'_>) -> Result<(), AuthError>,
    {
        loop {
            let registry = tokio::select! {
                biased;
                registry = self.changed() => registry,
                message = inner.next() => {
                    // Apply may have changed the permission while the message was read.
                    return match self.check_if_changed(require).await {
                        Ok(()) => message,
                        Err(refusal) => Some(Err(refusal.into())),
                    };
                }
            };
            if let Err(refusal) = self.check(&registry, require).await {
                return Some(Err(refusal.into()));
            }
        }
    }
}
