//! Tells the long calls of a user when that user has lost a right. Other changes of users and roles wake none of them.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{Registry, User};

/// The rights on which a call depends, besides the password of its user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Needs {
    Reading,
    Everything,
}

#[derive(Default)]
pub(crate) struct Losses(Mutex<HashMap<(String, Needs), watch::Sender<()>>>);

impl Losses {
    pub fn subscribe(&self, user: &str, needs: Needs) -> watch::Receiver<()> {
        let mut senders = self.0.lock();
        senders
            .entry((user.to_owned(), needs))
            .or_default()
            .subscribe()
    }

    /// Call this after `new` is published.
    pub fn announce(&self, old: &Registry, new: &Registry) {
        self.0.lock().retain(|(name, needs), sender| {
            let users = old.user(name).zip(new.user(name));
            let keeps_rights = old.is_enabled() == new.is_enabled()
                && users.is_some_and(|(old, new)| new.has_rights_of(old, *needs));
            if !keeps_rights {
                sender.send_replace(());
            }
            !sender.is_closed()
        });
    }
}

impl User {
    fn has_rights_of(&self, old: &User, needs: Needs) -> bool {
        let has_keys = || {
            self.read.includes(&old.read)
                && (needs == Needs::Reading || self.write.includes(&old.write))
        };
        std::ptr::eq(self, old)
            || (self.password_revision == old.password_revision
                && self.password_hash() == old.password_hash()
                && (self.is_root || (!old.is_root && has_keys())))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mainstay_proto::authpb::{self, permission::Type};

    use super::*;
    use crate::ROOT;

    /// `alice` has one role with these permissions, each for a range of keys.
    fn registry(
        role: &str,
        password_revision: u64,
        permissions: &[(Type, &str, &str)],
    ) -> Registry {
        let mut registry = Registry::default();
        registry.state.enabled = true;
        let permission = |(access, key, end): &(Type, &str, &str)| authpb::Permission {
            perm_type: (*access).into(),
            key: key.to_string().into(),
            range_end: end.to_string().into(),
        };
        let key_permission = permissions.iter().map(permission).collect();
        let record = authpb::Role {
            key_permission,
            ..Default::default()
        };
        registry.roles.insert(role.into(), Arc::new(record));
        let record = authpb::User {
            roles: vec![role.into()],
            ..Default::default()
        };
        let user = registry.build_user(record, password_revision);
        registry.users.insert("alice".into(), Arc::new(user));
        registry
    }

    #[test]
    fn only_a_loss_wakes_the_calls_that_need_the_right() {
        let with = |permissions: &[_]| registry("role", 1, permissions);
        let usual = [(Type::Readwrite, "b", "d")];
        let (old, root) = (with(&usual), registry(ROOT, 1, &[]));
        let (mut deleted, mut disabled) = (old.clone(), old.clone());
        deleted.users.clear();
        disabled.state.enabled = false;
        let halves = [(Type::Readwrite, "a", "c"), (Type::Readwrite, "c", "\0")];
        for (change, old, new, wakes) in [
            ("nothing", &old, &old.clone(), [false, false]),
            ("more keys", &old, &with(&halves), [false, false]),
            ("becomes root", &old, &root, [false, false]),
            (
                "only reads",
                &old,
                &with(&[(Type::Read, "b", "d")]),
                [false, true],
            ),
            (
                "only writes",
                &old,
                &with(&[(Type::Write, "b", "d")]),
                [true, true],
            ),
            ("fewer keys", &old, &with(&halves[..1]), [true, true]),
            (
                "an end",
                &with(&halves),
                &with(&[(Type::Readwrite, "a", "z")]),
                [true, true],
            ),
            ("is root no more", &root, &with(&halves), [true, true]),
            ("password", &old, &registry("role", 2, &usual), [true, true]),
            ("deleted", &old, &deleted, [true, true]),
            ("enabled", &disabled, &old, [true, true]),
        ] {
            let losses = Losses::default();
            let calls = [Needs::Reading, Needs::Everything].map(|it| losses.subscribe("alice", it));
            losses.announce(old, new);
            assert_eq!(
                calls.map(|call| call.has_changed().unwrap()),
                wakes,
                "{change}"
            );
        }
    }
}
