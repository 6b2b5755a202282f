//! The shared handle to users, roles and tokens, for apply and the API.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay_mvcc::{Batch, Error as StoreError, Store};
use mainstay_proto::entry::{Authenticate, UserAdd, UserChangePassword};
use mainstay_proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::losses::Losses;
use crate::{Error, Needs, Now, Registry, TokenHash, Tokens};

/// Options for tokens.
#[derive(Clone)]
pub struct Options {
    /// A token expires this long after its last use.
    pub token_ttl: Duration,
    /// The clock. It is used only for the expiry of tokens, never for replicated decisions.
    pub now: Now,
}

/// Cheap to clone. Readers see the users and roles after the last commit, and never wait for a
/// batch.
#[derive(Clone)]
pub struct Auth(Arc<Shared>);

struct Shared {
    registry: RwLock<Arc<Registry>>,
    changes: watch::Sender<()>,
    losses: Losses,
    tokens: Tokens,
    bytes: AtomicU64,
}

impl Shared {
    fn publish(&self, registry: Arc<Registry>, token_changes: Vec<TokenChange>) {
        self.bytes.store(registry.bytes(), Relaxed);
        // Change the tokens while the registry is locked. Otherwise a request could see the new registry
        // together with a token from before a password change. That token would then count as verified at
        // the new auth revision, and the password change would not end the watches that use it.
        let mut published = self.registry.write();
        change_tokens(&self.tokens, token_changes);
        let old = std::mem::replace(&mut *published, registry.clone());
        drop(published);
        if old.is_enabled() || registry.is_enabled() {
            self.changes.send_replace(());
            self.losses.announce(&old, &registry);
        }
    }
}

impl Auth {
    pub fn new(options: Options) -> Auth {
        Auth(Arc::new(Shared {
            registry: RwLock::default(),
            changes: watch::Sender::default(),
            losses: Losses::default(),
            tokens: Tokens::new(options.now, options.token_ttl),
            bytes: AtomicU64::new(0),
        }))
    }

    /// Loads the users and roles of a store that was just opened or installed. The tokens stay if nothing has changed,
    /// because some clients log in again only by a timer.
    pub fn load(&self, store: &Store) -> Result<(), StoreError> {
        let (old, registry) = (self.registry(), Registry::load(store)?);
        // A restored store can have other users at the same revision.
        if old.revision() != registry.revision()
            || !old.password_hashes().eq(registry.password_hashes())
        {
            self.0.tokens.clear();
        }
        self.0.publish(Arc::new(registry), Vec::new());
        Ok(())
    }

    /// The current users and roles.
    pub fn registry(&self) -> Arc<Registry> {
        self.0.registry.read().clone()
    }

    /// Notifies about every change of users and roles, unless authentication is off before and after it.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// Notifies only about the changes that can end a call of this user. Each comes after its notification in [`Auth::changes`].
    pub fn losses(&self, user: &str, needs: Needs) -> watch::Receiver<()> {
        self.0.losses.subscribe(user, needs)
    }

    /// Removes all tokens. A member calls this after its start, because replayed entries may
    /// contain logins whose tokens had already expired.
    pub fn forget_tokens(&self) {
        self.0.tokens.clear();
    }

    /// The estimated memory of users and roles.
    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Relaxed)
    }

    pub fn tokens(&self) -> &Tokens {
        &self.0.tokens
    }

    /// Begins the changes of one batch.
    pub fn begin_update(&self) -> AuthUpdate<'_> {
        AuthUpdate {
            auth: self,
            registry: self.registry(),
            registry_changed: false,
            token_changes: Vec::new(),
        }
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auth").finish_non_exhaustive()
    }
}

/// The changes of one batch. Each entry sees the changes of the earlier ones; readers see all of
/// them after the commit.
pub struct AuthUpdate<'a> {
    auth: &'a Auth,
    registry: Arc<Registry>,
    registry_changed: bool,
    token_changes: Vec<TokenChange>,
}

enum TokenChange {
    Added(TokenHash, String),
    /// All tokens of this user are removed.
    RemovedOfUser(String),
    Cleared,
}

fn change_tokens(tokens: &Tokens, changes: Vec<TokenChange>) {
    for change in changes {
        match change {
            TokenChange::Added(hash, user) => tokens.add(hash, &user),
            TokenChange::RemovedOfUser(user) => tokens.remove_of_user(&user),
            TokenChange::Cleared => tokens.clear(),
        }
    }
}

impl AuthUpdate<'_> {
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Logs in a user whose password the proposer has verified. Refuses the login if users or roles
    /// have changed since then, because the password may have changed too.
    pub fn authenticate(&mut self, request: &Authenticate) -> Result<(), Error> {
        if !self.registry.is_enabled() {
            return Err(Error::NotEnabled);
        }
        if request.auth_revision != self.registry.revision() {
            return Err(Error::OldRevision);
        }
        let user = self.registry.user(&request.name).ok_or(Error::Failed)?;
        let hash = TokenHash::try_from(request.token_hash.as_ref());
        match hash {
            Ok(hash) if !user.has_no_password() => {
                let added = TokenChange::Added(hash, request.name.clone());
                self.token_changes.push(added);
                Ok(())
            }
            _ => Err(Error::Failed),
        }
    }

    pub fn enable(&mut self, batch: &mut Batch<'_>) -> Result<(), Error> {
        self.change(|registry| registry.enable(batch))
    }

    pub fn disable(&mut self, batch: &mut Batch<'_>) {
        let was_enabled = self.change(|registry| Ok(registry.disable(batch)));
        if was_enabled == Ok(true) {
            self.token_changes.push(TokenChange::Cleared);
        }
    }

    pub fn add_user(&mut self, batch: &mut Batch<'_>, request: &UserAdd) -> Result<(), Error> {
        self.change(|registry| registry.add_user(batch, request))
    }

    pub fn change_password(
        &mut self,
        batch: &mut Batch<'_>,
        request: &UserChangePassword,
    ) -> Result<(), Error> {
        self.change(|registry| registry.change_password(batch, request))?;
        let removed = TokenChange::RemovedOfUser(request.name.clone());
        self.token_changes.push(removed);
        Ok(())
    }

    pub fn delete_user(&mut self, batch: &mut Batch<'_>, name: &str) -> Result<(), Error> {
        self.change(|registry| registry.delete_user(batch, name))?;
        self.token_changes
            .push(TokenChange::RemovedOfUser(name.to_owned()));
        Ok(())
    }

    pub fn grant_role(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthUserGrantRoleRequest,
    ) -> Result<(), Error> {
        self.change(|registry| registry.grant_role(batch, request))
    }

    pub fn revoke_role(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthUserRevokeRoleRequest,
    ) -> Result<(), Error> {
        self.change(|registry| registry.revoke_role(batch, request))
    }

    pub fn add_role(&mut self, batch: &mut Batch<'_>, name: &str) -> Result<(), Error> {
        self.change(|registry| registry.add_role(batch, name))
    }

    pub fn delete_role(&mut self, batch: &mut Batch<'_>, name: &str) -> Result<(), Error> {
        self.change(|registry| registry.delete_role(batch, name))
    }

    pub fn grant_permission(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthRoleGrantPermissionRequest,
    ) -> Result<(), Error> {
        self.change(|registry| registry.grant_permission(batch, request))
    }

    pub fn revoke_permission(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthRoleRevokePermissionRequest,
    ) -> Result<(), Error> {
        self.change(|registry| registry.revoke_permission(batch, request))
    }

    /// Call this after the commit of the batch. It publishes the changes to readers and updates the
    /// tokens.
    pub fn after_commit(self) {
        let shared = &self.auth.0;
        if !self.registry_changed {
            return change_tokens(&shared.tokens, self.token_changes);
        }
        shared.publish(self.registry, self.token_changes);
    }

    fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Registry) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let output = change(Arc::make_mut(&mut self.registry))?;
        self.registry_changed = true;
        Ok(output)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::OnceLock;
    use std::task::{Context, Wake, Waker};

    use super::*;

    /// A waker. When it is woken, it records how many tokens exist at that moment.
    struct TokenCounter(Auth, OnceLock<usize>);

    impl Wake for TokenCounter {
        fn wake(self: Arc<Self>) {
            self.1.get_or_init(|| self.0.tokens().len());
        }
    }

    #[test]
    fn old_tokens_are_gone_when_a_reader_sees_the_new_registry() {
        let auth = Auth::new(Options {
            token_ttl: Duration::from_secs(1),
            now: Arc::new(|| Duration::ZERO),
        });
        auth.tokens().add([1; 32], "alice");
        let counter = Arc::new(TokenCounter(auth.clone(), OnceLock::new()));
        let waker = Waker::from(counter.clone());
        let mut changes = auth.changes();
        let mut changed = pin!(changes.changed());
        let mut context = Context::from_waker(&waker);
        assert!(changed.as_mut().poll(&mut context).is_pending());

        let mut update = auth.begin_update();
        update.registry_changed = true;
        Arc::make_mut(&mut update.registry).state.enabled = true;
        let removed = TokenChange::RemovedOfUser("alice".to_owned());
        update.token_changes.push(removed);
        update.after_commit();
        assert_eq!(counter.1.get(), Some(&0));
    }
}
