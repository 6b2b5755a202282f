//! Decides when this member starts an election.
//!
//! A follower waits for one election timeout after it has heard from its leader, and then for a random time of a half to
//! one timeout. In etcd the whole wait is one to two timeouts.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::InstantOf;

use crate::leadership::Leadership;
use crate::process::random;
use crate::storage::state_machine::Raft;
use crate::types::{TypeConfig, Vote};

type Instant = InstantOf<TypeConfig>;

pub struct Elections {
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
    pub timeout: Duration,
    pub pre_vote: bool,
}

/// The vote of this member, and when a leader or a candidate last asked for it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct LastContact {
    vote: Vote,
    at: Option<Instant>,
}

impl Elections {
    /// Runs until raft stops.
    pub async fn run(self) {
        let mut attempted_at = TypeConfig::now();
        while self.wait_and_attempt(&mut attempted_at).await.is_ok() {}
    }

    async fn wait_and_attempt(&self, attempted_at: &mut Instant) -> Result<(), Fatal<TypeConfig>> {
        let mut changes = self.leadership.watch();
        changes.borrow_and_update();
        let contact = self.last_contact().await?;
        let lease = match contact.vote.committed {
            true => self.timeout,
            false => Duration::ZERO,
        };
        let free_at = contact.at.map_or(*attempted_at, |at| at + lease);
        let due = free_at.max(*attempted_at) + random::up_to(self.timeout);
        tokio::select! {
            () = TypeConfig::sleep_until(due) => {}
            changed = changes.changed() => return changed.map_err(|_| Fatal::Stopped),
        }
        if self.last_contact().await? == contact {
            // This has no effect on a leader or a learner.
            self.raft.trigger().elect(self.pre_vote).await?;
            *attempted_at = TypeConfig::now();
        }
        Ok(())
    }

    async fn last_contact(&self) -> Result<LastContact, Fatal<TypeConfig>> {
        let contact = self.raft.with_raft_state(|state| LastContact {
            vote: *state.vote_ref(),
            at: state.vote_last_modified(),
        });
        contact.await
    }
}
