//! What blocks a switch unless the user accepts it. The switch looks again at the last moment.

use std::collections::BTreeSet;

use clap::Args;

use crate::etcd::Members;
use crate::store::View;

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Accepted {
    /// Switches although a member of etcd does not answer. Make sure yourself that it serves no client afterwards.
    #[arg(long)]
    accept_unreachable_members: bool,
    /// Switches although the two stores have different clients.
    #[arg(long)]
    accept_other_clients: bool,
    /// Switches although etcd has authentication, and no client of the store is one of its users.
    #[arg(long)]
    accept_password_clients: bool,
    /// Switches although a member of the target does not answer.
    #[arg(long)]
    accept_degraded_target: bool,
    /// Switches although a value is too large to be written again at the target.
    #[arg(long)]
    pub(super) accept_large_values: bool,
    /// Switches although etcd has keys of its v2 API, which do not move.
    #[arg(long)]
    pub(super) accept_v2_keys: bool,
}

pub fn unreachable(members: &Members) -> Option<String> {
    let names = members.unreachable.join(", ");
    (!names.is_empty()).then(|| format!("a switch cannot see whether these members of etcd stop: {names}; add their URLs to --from-endpoints, or give `migrate switch` the flag --accept-unreachable-members"))
}

/// The operator records the owner of a store as a client.
pub fn is_owner(client: &str) -> bool {
    client.starts_with("owner:")
}

/// `None` for the default store.
fn clients(view: &View) -> Option<BTreeSet<&String>> {
    let settings = view
        .store
        .settings
        .as_ref()
        .filter(|_| view.store.id != 0)?;
    Some(
        settings
            .clients
            .iter()
            .filter(|client| !is_owner(client))
            .collect(),
    )
}

impl Accepted {
    pub fn of_target(self, missing: Option<String>) -> Option<String> {
        let missing = missing.filter(|_| !self.accept_degraded_target)?;
        Some(format!(
            "{missing}; start or replace them, or give `migrate switch` the flag --accept-degraded-target"
        ))
    }

    pub fn of_members(self, members: &Members) -> Option<String> {
        unreachable(members).filter(|_| !self.accept_unreachable_members)
    }

    /// Not even the host can add a user to a store that has authentication.
    pub fn of_users(self, users: &[String], standby: &View) -> Option<String> {
        let clients = clients(standby).filter(|clients| {
            !self.accept_password_clients && !users.iter().any(|user| clients.contains(user))
        })?;
        Some(format!(
            "none of the clients {clients:?} is a user of the source, so all need a password; if they have one, give `migrate switch` the flag --accept-password-clients"
        ))
    }

    /// The settings are copied only once, and a client may have lost its access since.
    pub fn of_clients(self, source: &View, standby: &View) -> Option<String> {
        let (old, new) = clients(source).zip(clients(standby))?;
        (old != new && !self.accept_other_clients).then(|| format!("the source has the clients {old:?}, and the standby {new:?}; run `store update`, or give `migrate switch` the flag --accept-other-clients"))
    }
}
