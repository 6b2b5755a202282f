//! Applies the rules ten times in each election timeout, or four times on a follower, and acts on the result.

mod rules;
mod stalls;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_threads::base_tick;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::rules::{Rules, Situation, Unfit};
use self::stalls::Stalls;
use crate::health::Health;
use crate::leadership::transfer::LeadershipTransfer;
use crate::leadership::{Leadership, committed_index};
use crate::peer::peers::Peers;
use crate::replication::admission::Admission;
use crate::storage::state_machine::Raft;

/// A member that slows its writers down refuses entries again and again. It logs that at most once in this time.
const SHORTAGE_LOG_INTERVAL: Duration = Duration::from_secs(30);

pub struct Monitor {
    pub own_id: MemberId,
    pub health: Arc<Health>,
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
    pub peers: Arc<Peers>,
    pub admission: Arc<Admission>,
    pub transfer: Arc<LeadershipTransfer>,
}

impl Monitor {
    /// Runs until the member stops. It never waits for raft's task, which a hung disk can block.
    pub async fn run(self) {
        let timeout = self.health.election_timeout;
        let mut rules = Rules::new(timeout, Instant::now());
        let mut stalls = Stalls::new(self.peers.clone(), self.health.clone());
        let (mut committed_before, mut shortage_logged_at) = (None, None);
        let mut hand_over = JoinSet::new();
        loop {
            base_tick(self.leadership.period_for_role(timeout / 10)).await;
            self.check_shortage(&mut shortage_logged_at);
            let situation = self.situation(&mut committed_before);
            let verdict = rules.judge(&situation);
            let has_quorum = &self.health.has_quorum;
            has_quorum.store(verdict.has_quorum, Ordering::Relaxed);
            self.set_disk_hung(verdict.is_disk_hung);
            let term = self.leadership.term();
            let leads = self.leadership.is_leader_of(term);
            let is_stalled = stalls.must_be_silent(leads, verdict.replicates, &situation.others);
            let is_silent = leads && (!verdict.reaches_quorum || is_stalled);
            self.set_silent(is_silent.then_some(term), leads, is_stalled);
            hand_over.try_join_next();
            if verdict.forgets_hand_overs {
                self.health.hand_overs.store(0, Ordering::Relaxed);
            }
            if let Some((successor, unfit)) = verdict.successor
                && leads
                && !is_silent
                && hand_over.is_empty()
                && !self.leadership.has_started_transfer(term)
            {
                self.explain(successor, unfit);
                let transfer = self.transfer.clone();
                hand_over.spawn(async move { transfer.give_up(term, successor).await });
            }
        }
    }

    /// `committed_before` is the commit index of the previous call.
    fn situation(&self, committed_before: &mut Option<u64>) -> Situation {
        let (now, health) = (Instant::now(), &self.health);
        let needed = std::mem::replace(committed_before, committed_index(&self.raft));
        Situation {
            now,
            own_id: self.own_id,
            hand_overs: health.hand_overs.load(Ordering::Relaxed),
            current_delay: health.current_delay(now),
            recent_delay: health.recent_delay(now),
            others: self.leadership.other_voters(&self.raft, needed),
            voters: self.leadership.voters(),
        }
    }

    fn check_shortage(&self, logged_at: &mut Option<Instant>) {
        let (now, shortage) = (Instant::now(), self.admission.shortage());
        let mut since = self.health.refuses_since.lock();
        let previous = *since;
        *since = shortage.map(|_| previous.unwrap_or(now));
        drop(since);
        if let Some(reason) = shortage.filter(|_| previous.is_some())
            && logged_at.is_none_or(|at| now - at > SHORTAGE_LOG_INTERVAL)
        {
            *logged_at = Some(now);
            tracing::warn!(%reason, "this member takes no entries until it has caught up; check its disks and its CPU");
        }
    }

    fn set_disk_hung(&self, is_hung: bool) {
        if self.health.is_disk_hung.swap(is_hung, Ordering::Relaxed) == is_hung {
            return;
        }
        if is_hung {
            let now = Instant::now();
            tracing::warn!(
                log_delay = ?self.health.log.current_delay(now),
                store_delay = ?self.health.apply.current_delay(now),
                "a disk of this member does not respond, so the member refuses requests; \
                 check the disk, or replace the member"
            );
        } else {
            tracing::info!("this member accepts requests again");
        }
    }

    fn set_silent(&self, term: Option<u64>, leads: bool, is_stalled: bool) {
        let silent_term = &self.health.silent_term;
        if !silent_term.send_if_modified(|silent| std::mem::replace(silent, term) != term) {
            return;
        }
        if is_stalled {
            tracing::warn!(
                term,
                "the other members answer, but the entries of this leader do not reach them, so it \
                 lets them elect a new leader; check whether this member can open connections, and \
                 whether the network passes large packets"
            );
        } else if let Some(term) = term {
            tracing::warn!(
                term,
                "this leader reaches no quorum, so it stops its heartbeats and lets the others \
                 elect a new leader; check the other members and the network"
            );
        } else if leads {
            tracing::info!("this leader reaches a quorum again");
        }
    }

    fn explain(&self, successor: MemberId, unfit: Unfit) {
        let reason = match unfit {
            Unfit::HungDisk => "a disk of this member does not respond, or it takes no entries",
            Unfit::SlowDisk => "a disk of this member is far slower than those of another member",
            Unfit::Links => "too few healthy members have a fast link to and from this member",
        };
        let now = Instant::now();
        tracing::warn!(
            reason,
            to = successor.to_string(),
            log_delay = ?self.health.log.recent_delay(now),
            store_delay = ?self.health.apply.recent_delay(now),
            "this leader hands over its leadership"
        );
    }
}
