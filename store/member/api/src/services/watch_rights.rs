//! Checks the permissions of a watch stream: when a watch starts, and again when users or roles
//! change (see `auth_monitor.rs`). A refused watch ends, but its stream continues.
//!
//! After a change that takes a right from its user, the stream sends no events until its watches are checked again.
//! The applier publishes the change before any later write, so a user gets no event that was written
//! after the user lost the permission, unless the user has got it back.

use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::describe::{Keys, Text};
use mainstay_auth::{Access, Caller, Registry};
use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion};
use mainstay_watch::{StreamControl, StreamEnded};
use mainstay_wire::error::CODE_NAMES;
use tokio::time::{Instant, timeout_at};

use super::auth_monitor::AuthMonitor;
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::request_log::log_denial;
use crate::spans;

/// The key of a watch is in its request, and in the hub.
const KEY_COPIES: usize = 2;

/// Scripts revoke a permission and grant it again. A stream waits this long for that before a watch ends, because Go's
/// client does not tell its program why a watch has ended.
const REGRANT_TIME: Duration = Duration::from_secs(3);

pub struct WatchRights<'a> {
    context: &'a Context,
    metadata: &'a RequestMetadata,
    auth_monitor: AuthMonitor,
}

impl<'a> WatchRights<'a> {
    pub fn new(context: &'a Arc<Context>, metadata: &'a RequestMetadata) -> WatchRights<'a> {
        WatchRights {
            context,
            metadata,
            auth_monitor: AuthMonitor::of_reader(context.clone(), metadata.clone()),
        }
    }

    /// Waits for a change of users or roles that may end a watch.
    pub async fn changed(&mut self) {
        self.auth_monitor.changed().await;
    }

    /// Checks the permission and passes the request to the hub. Ignores empty requests, and
    /// request types that this version of the server does not know.
    pub async fn check_and_forward(
        &mut self,
        control: &StreamControl,
        request: WatchRequest,
    ) -> Result<(), StreamEnded> {
        let changes_before = self.auth_monitor.unseen_changes();
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => match self.check_create(&create).await {
                Ok(()) => match self
                    .context
                    .hold_call_bytes(KEY_COPIES * (create.key.len() + create.range_end.len()))
                {
                    Ok(held) => {
                        let span = self.metadata.start_span("watch", || spans::watch(&create));
                        control.create_with(create, Box::new((held, span))).await
                    }
                    Err(error) => {
                        self.context.record_refusal(error);
                        control.refuse(error.to_string()).await
                    }
                },
                Err(error) => {
                    let (keys, credentials) = (
                        Keys(&create.key, &create.range_end),
                        &self.metadata.credentials,
                    );
                    log_denial(self.context, "Watch", credentials, &keys, error);
                    control.refuse(reason(error)).await
                }
            },
            Some(RequestUnion::CancelRequest(cancel)) => control.cancel(cancel.watch_id).await,
            Some(RequestUnion::ProgressRequest(_)) => control.progress().await,
            None => Ok(()),
        }?;
        // From its first watch on, the stream pauses only for its own user.
        match changes_before.same_channel(&self.auth_monitor.unseen_changes()) {
            true => Ok(()),
            false => self.pause_at_next_change(control).await,
        }
    }

    /// Checks the permission for a new watch. A negative start revision needs no permission: the
    /// hub refuses it, as etcd does.
    async fn check_create(&mut self, create: &WatchCreateRequest) -> Result<(), Error> {
        if create.start_revision < 0 || !self.context.logins.registry().is_enabled() {
            return Ok(());
        }
        let (caller, registry) = self.auth_monitor.begin().await?;
        // An empty key means the first possible key.
        let key: &[u8] = match create.key.is_empty() {
            true => b"\0",
            false => &create.key,
        };
        Ok(registry.check_access(&caller, Access::Read, key, &create.range_end)?)
    }

    /// Makes the stream pause at the next change that may end a watch, until [`WatchRights::recheck`] has run.
    /// Call this before the first request.
    pub async fn pause_at_next_change(&self, control: &StreamControl) -> Result<(), StreamEnded> {
        let changes = self.auth_monitor.unseen_changes();
        let has_changed = move || changes.has_changed().unwrap_or(false);
        control.pause_when(has_changed).await
    }

    /// Ends the watches that the user is no longer allowed to have, and lets the others continue.
    pub async fn recheck(&mut self, control: &StreamControl) -> Result<(), StreamEnded> {
        let mut grants = self.context.logins.auth().changes();
        let mut registry = self.auth_monitor.registry();
        let deadline = Instant::now() + REGRANT_TIME;
        while registry.is_enabled() {
            let caller = self.auth_monitor.current_caller(&registry).await;
            let exists =
                |caller: &Caller| caller.name().and_then(|name| registry.user(name)).is_some();
            if let Some(caller) = caller.ok().filter(exists) {
                if are_all_allowed(control, registry.clone(), caller).await? {
                    break;
                }
                if Instant::now() < deadline
                    && let Ok(Ok(())) = timeout_at(deadline, grants.changed()).await
                {
                    registry = self.auth_monitor.registry();
                    continue;
                }
            }
            self.end_denied_watches(control, registry).await?;
            break;
        }
        self.pause_at_next_change(control).await
    }

    async fn end_denied_watches(
        &mut self,
        control: &StreamControl,
        registry: Arc<Registry>,
    ) -> Result<(), StreamEnded> {
        let caller = self.auth_monitor.current_caller(&registry).await;
        let error = match &caller {
            Ok(caller) if caller.name().is_some() => Error::PermissionDenied,
            Ok(_) => Error::UserEmpty,
            Err(error) => *error,
        };
        let caller = caller.ok().filter(|caller| caller.name().is_some());
        let remote = self.metadata.credentials.remote();
        let is_allowed = move |key: &[u8], range_end: &[u8]| {
            let check = |caller| registry.check_access(caller, Access::Read, key, range_end);
            let is_allowed = caller.as_ref().is_some_and(|caller| check(caller).is_ok());
            if !is_allowed {
                let user = caller.as_ref().and_then(|caller| caller.name());
                tracing::warn!(
                    reason = error.text(),
                    %remote,
                    user = %Text(user.unwrap_or_default().as_bytes()),
                    request = %Keys(key, range_end),
                    "ended a watch that is no longer permitted"
                );
            }
            is_allowed
        };
        control.recheck_permissions(is_allowed, reason(error)).await
    }
}

/// Checks all watches of the stream, and ends none.
async fn are_all_allowed(
    control: &StreamControl,
    registry: Arc<Registry>,
    caller: Caller,
) -> Result<bool, StreamEnded> {
    let (denial, mut denials) = tokio::sync::watch::channel(());
    let note_denial = move |key: &[u8], range_end: &[u8]| {
        if registry
            .check_access(&caller, Access::Read, key, range_end)
            .is_err()
        {
            denial.send_replace(());
        }
        true
    };
    control
        .recheck_permissions(note_denial, String::new())
        .await?;
    // The stream drops the sender after the last watch.
    Ok(denials.changed().await.is_err())
}

/// Formats a gRPC error as Go prints it. Clients look for this text in the reason of a cancelled
/// watch.
fn reason(error: Error) -> String {
    let code = CODE_NAMES.get(error.code() as usize).unwrap_or(&"Unknown");
    format!("rpc error: code = {code} desc = {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_have_the_format_of_go() {
        assert_eq!(
            reason(Error::PermissionDenied),
            "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
        );
    }
}
