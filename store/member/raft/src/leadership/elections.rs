//! Decides when this member starts an election, unless `failover.rs` has done so earlier.
//!
//! A follower waits for one election timeout after it has heard from its leader, and then for a random time of a half to
//! one timeout. In etcd the whole wait is one to two timeouts. After a start, when often no member leads, the random time
//! is half a timeout shorter.
//!
//! A new election ends the one that is under way. With slow disks none would ever finish, so a member that has voted
//! waits longer: by the time that its own disk has needed, and more after each term without a leader.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::InstantOf;

use crate::health::Health;
use crate::leadership::Leadership;
use crate::process::random;
use crate::storage::state_machine::{Raft, read_state};
use crate::types::{TypeConfig, Vote};

/// After a member has saved its vote, a voter and then the winner must save theirs.
const FURTHER_SYNCS: u32 = 2;
/// A disk that needed longer has probably hung, and may be fast now.
const SYNC_TIMEOUTS_MAX: u32 = 3;
/// So many terms can fail by chance, because two members start an election at the same time.
const SPLIT_TERMS: u32 = 2;
const DOUBLINGS_MAX: u32 = 5;

type Instant = InstantOf<TypeConfig>;

pub struct Elections {
    raft: Raft,
    leadership: Arc<Leadership>,
    health: Arc<Health>,
    pre_vote: bool,
    started: Instant,
    /// The next wait begins no earlier than this.
    waits_from: Instant,
    terms_without_leader: u32,
    last_vote: Option<Vote>,
}

/// The vote of this member, and when a leader or a candidate last asked for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct LastContact {
    pub vote: Vote,
    pub at: Option<Instant>,
}

impl LastContact {
    pub async fn read(raft: &Raft) -> Option<LastContact> {
        let contact = read_state(raft, |state| LastContact {
            vote: *state.vote_ref(),
            at: state.vote_last_modified(),
        });
        contact.await
    }
}

impl Elections {
    pub fn new(
        raft: Raft,
        leadership: Arc<Leadership>,
        health: Arc<Health>,
        pre_vote: bool,
    ) -> Elections {
        Elections {
            raft,
            leadership,
            health,
            pre_vote,
            started: TypeConfig::now(),
            waits_from: TypeConfig::now(),
            terms_without_leader: 0,
            last_vote: None,
        }
    }

    /// Runs until raft stops.
    pub async fn run(mut self) {
        while self.wait_and_attempt().await.is_some() {}
    }

    async fn wait_and_attempt(&mut self) -> Option<()> {
        let mut changes = self.leadership.watch();
        changes.borrow_and_update();
        let contact = LastContact::read(&self.raft).await?;
        let due = self.due(contact);
        tokio::select! {
            () = self.sleep_until(due, contact) => {}
            changed = changes.changed() => return changed.ok(),
        }
        if LastContact::read(&self.raft).await? == contact {
            // A further attempt always has a pre-vote. Otherwise a member that lacks entries could raise its term for ever,
            // and outrun the only member that can win. So does the early attempt after a start, which must not depose a leader.
            let pre_vote =
                self.pre_vote || !contact.vote.committed || contact.at <= Some(self.started);
            // This has no effect on a leader or a learner.
            self.raft.trigger().elect(pre_vote).await.ok()?;
            self.waits_from = TypeConfig::now();
        }
        Some(())
    }

    async fn sleep_until(&self, due: Instant, contact: LastContact) {
        TypeConfig::sleep_until(due).await;
        let delay = self.health.election_delay();
        if let Some(at) = contact.at.filter(|_| !delay.is_zero()) {
            TypeConfig::sleep(delay.saturating_sub(TypeConfig::now() - at)).await;
        }
    }

    /// The time of the next election, unless there is a further contact.
    fn due(&mut self, LastContact { vote, at }: LastContact) -> Instant {
        let (now, previous_vote) = (TypeConfig::now(), self.last_vote.replace(vote));
        let (at, timeout) = (at.unwrap_or(self.waits_from), self.health.election_timeout);
        if vote.committed {
            self.terms_without_leader = 0;
            self.waits_from = self.waits_from.min(now);
            let silence = if at <= self.started {
                timeout / 2
            } else {
                timeout
            };
            return self.waits_from.max(at + silence) + random::up_to(timeout);
        }
        if previous_vote.is_some_and(|previous| previous != vote) {
            self.terms_without_leader += 1;
            // Raft's task has responded only after it has saved the vote. The time since `at` does not tell how long that
            // took, because a candidate may have asked again.
            let log_delay = self.health.log.recent_delay(tokio::time::Instant::now());
            let sync_time = log_delay.min(timeout * SYNC_TIMEOUTS_MAX);
            self.waits_from = now + sync_time * FURTHER_SYNCS;
        }
        if !self.leadership.quorum_has_answered_within(timeout * 2) {
            // A longer wait would not help, and would delay the election when the others are back.
            self.terms_without_leader = 0;
            self.waits_from = self.waits_from.min(now);
        }
        let doublings = self.terms_without_leader.saturating_sub(SPLIT_TERMS);
        let longest = timeout * (1 << doublings.min(DOUBLINGS_MAX));
        self.waits_from + random::up_to(longest)
    }
}
