//! Applies the rules ten times in each election timeout, and acts on the result.

mod rules;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::async_runtime::WatchReceiver;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::rules::{Other, Rules, Situation, Unfit};
use crate::health::Health;
use crate::leadership::Leadership;
use crate::leadership::transfer::LeadershipTransfer;
use crate::peer::peers::Peers;
use crate::storage::state_machine::Raft;

pub struct Monitor {
    pub own_id: u64,
    pub health: Arc<Health>,
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
    pub peers: Arc<Peers>,
    pub transfer: Arc<LeadershipTransfer>,
}

impl Monitor {
    /// Runs until the member stops. It never waits for raft's task, which a hung disk can block.
    pub async fn run(self) {
        let timeout = self.health.election_timeout;
        let mut rules = Rules::new(timeout, Instant::now());
        let mut committed_before = None;
        let mut hand_over = JoinSet::new();
        loop {
            sleep(timeout / 10).await;
            let verdict = rules.judge(&self.situation(&mut committed_before));
            let has_quorum = &self.health.has_quorum;
            has_quorum.store(verdict.has_quorum, Ordering::Relaxed);
            self.set_disk_hung(verdict.is_disk_hung);
            let term = self.leadership.term();
            let leads = self.leadership.is_leader_of(term);
            self.set_silent((leads && !verdict.reaches_quorum).then_some(term), leads);
            hand_over.try_join_next();
            if let Some((successor, unfit)) = verdict.successor
                && leads
                && verdict.reaches_quorum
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
        let voters = self.leadership.voters();
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.cluster_committed.map(|id| id.index);
        let needed = std::mem::replace(committed_before, committed);
        let matched = |id| Some(metrics.replication.as_ref()?.get(id)?.as_ref()?.index);
        let others = voters.iter().flatten().filter(|id| **id != self.own_id);
        let others = others.map(|id| Other {
            id: *id,
            contacts: self.peers.link(*id).contacts(),
            is_up_to_date: matched(id) >= needed,
        });
        let log_delay = health.log.current_delay(now);
        Situation {
            now,
            own_id: self.own_id,
            current_delay: log_delay.max(health.apply.current_delay(now)),
            recent_delay: health.recent_delay(now),
            others: others.collect(),
            voters,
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

    fn set_silent(&self, term: Option<u64>, leads: bool) {
        let silent_term = &self.health.silent_term;
        if !silent_term.send_if_modified(|silent| std::mem::replace(silent, term) != term) {
            return;
        }
        if let Some(term) = term {
            tracing::warn!(
                term,
                "this leader reaches no quorum, so it stops its heartbeats and lets the others \
                 elect a new leader; check the other members and the network"
            );
        } else if leads {
            tracing::info!("this leader reaches a quorum again");
        }
    }

    fn explain(&self, successor: u64, unfit: Unfit) {
        let reason = match unfit {
            Unfit::HungDisk => "a disk of this member does not respond",
            Unfit::SlowDisk => "a disk of this member is far slower than those of another member",
            Unfit::Links => "too few healthy members have a fast link to and from this member",
        };
        let now = Instant::now();
        tracing::warn!(
            reason,
            to = format!("{successor:x}"),
            log_delay = ?self.health.log.recent_delay(now),
            store_delay = ?self.health.apply.recent_delay(now),
            "this leader hands over its leadership"
        );
    }
}
