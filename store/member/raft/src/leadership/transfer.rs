//! Transfers the leadership: when an administrator requests it, when the leader stops, and before
//! the leader is removed from the cluster.
//!
//! After openraft has started a transfer, the leader accepts no commands for the rest of its term,
//! even if nobody takes over. So if the transfer fails, the leader ends its term and starts a new
//! election ([`LeadershipTransfer::regain_leadership`]). And no transfer begins before its target has answered.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use tokio::time::{Instant, sleep};

use crate::leadership::{Leadership, committed_index, successor};
use crate::member_lists::Members;
use crate::peer::frame::MessageKind;
use crate::storage::state_machine::Raft;
use crate::types::{LogId, TypeConfig, Vote};

/// openraft sends no heartbeats during a transfer, and the followers elect after one silent timeout. So the target must ask for
/// the vote of this member sooner.
const VOTE_ELECTION_TIMEOUTS: f32 = 0.75;
/// Enough for a request and a new connection with TLS, at round trips of 100 ms.
const PREPARATION_TIMEOUT: Duration = Duration::from_millis(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("this member is not the leader")]
    NotLeader,
    #[error("the target is not a voter of the cluster")]
    BadTarget,
    #[error("the target did not take over leadership in time")]
    Timeout,
}

pub struct LeadershipTransfer {
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
    pub members: Arc<Members>,
    pub election_timeout: Duration,
}

impl LeadershipTransfer {
    /// Like [`LeadershipTransfer::move_to`], for an administrator. No priority moves the leadership away from `target`.
    pub async fn move_to_chosen(&self, target: MemberId) -> Result<(), TransferError> {
        self.move_to(target, true).await
    }

    /// Like [`LeadershipTransfer::move_to`], and logs the result.
    pub async fn hand_over(&self, target: MemberId) {
        log_result(self.move_to(target, false).await, target);
    }

    /// Transfers the leadership to the voter `target`, and waits at most one election timeout for
    /// `target` to become the leader, as in etcd. If it does not, this member makes itself the leader again.
    async fn move_to(&self, target: MemberId, is_chosen: bool) -> Result<(), TransferError> {
        let Some(term) = self.leadership.leading_term() else {
            return Err(TransferError::NotLeader);
        };
        if !self.members.is_voter(target) {
            return Err(TransferError::BadTarget);
        }
        let choose = |term: u64| {
            if is_chosen {
                let chosen_term = &self.leadership.health.chosen_term;
                chosen_term.store(term, Ordering::Relaxed);
            }
        };
        if target == self.members.own_id() {
            choose(term);
            return Ok(());
        }
        if !self.prepare(target).await {
            return Err(TransferError::Timeout);
        }
        choose(term.saturating_add(1));
        let moved = self.transfer_to(term, target, 0).await;
        if moved == Err(TransferError::Timeout) && self.leadership.is_leader_of(term) {
            // Boxed: otherwise the type of the request's future is too deep for the compiler.
            let regain: Pin<Box<dyn Future<Output = ()> + Send + '_>> =
                Box::pin(self.regain_leadership(term, target));
            regain.await;
        }
        moved
    }

    /// See [`mainstay_proto::peer::TransferRequest::hand_overs`].
    async fn transfer_to(
        &self,
        term: u64,
        target: MemberId,
        hand_overs: u32,
    ) -> Result<(), TransferError> {
        if !self.leadership.is_leader_of(term) || self.leadership.has_started_transfer(term) {
            return Err(TransferError::NotLeader);
        }
        if !self.members.is_voter(target) {
            return Err(TransferError::BadTarget);
        }
        // Do this before the transfer starts, so that every accepted command is also appended.
        self.leadership.stop_accepting_commands();
        self.leadership
            .health
            .hand_overs
            .store(hand_overs, Ordering::Relaxed);
        let trigger = self.raft.trigger();
        if trigger.transfer_leader(target).await.is_err() {
            return Err(TransferError::NotLeader);
        }
        let began = Instant::now();
        while self.leadership.known_leader_id() != Some(target) {
            let is_lost = self
                .leadership
                .peers
                .link(target)
                .contacts()
                .probe
                .is_none();
            let timeouts = match self.leadership.is_leader_of(term) {
                true if is_lost => 0.0,
                true => VOTE_ELECTION_TIMEOUTS,
                false => 1.0,
            };
            if began.elapsed() >= self.election_timeout.mul_f32(timeouts) {
                return Err(TransferError::Timeout);
            }
            self.leadership.pause_before_retry().await;
        }
        Ok(())
    }

    /// Like [`LeadershipTransfer::is_willing`]. The member also opens its connections, while this one still takes writes. If that
    /// takes too long, the member is willing all the same.
    async fn prepare(&self, target: MemberId) -> bool {
        let (is_willing, ()) = tokio::join!(self.is_willing(target), self.announce(target));
        is_willing
    }

    async fn announce(&self, target: MemberId) {
        let Some(client) = self.leadership.peers.existing(target) else {
            return;
        };
        let request = peer::ProbeRequest {
            member: self.members.own_id().0,
            announces_transfer: true,
            ..Default::default()
        };
        let response =
            client.call::<peer::ProbeResponse>(MessageKind::Probe, &request, PREPARATION_TIMEOUT);
        if let Err(error) = response.await {
            tracing::debug!(%error, "the next leader has not prepared its connections");
        }
    }

    /// True if the member answers now, and does not stop.
    async fn is_willing(&self, target: MemberId) -> bool {
        let Some(client) = self.leadership.peers.existing(target) else {
            return false;
        };
        client
            .probe()
            .await
            .is_ok_and(|response| !response.health.is_some_and(|health| health.is_stopping))
    }

    /// Makes this member lead again after a failed transfer. Normally a member gives no vote for some time
    /// after it has heard from its leader (openraft's leader lease). In the two steps below the members
    /// vote immediately, because the vote requests say that the leader asked for the election.
    ///
    /// 1. This member votes for the target in `term + 1`, as if the target had asked. That ends `term`.
    ///    The target may still ask for this vote, but gets it only if the target's log is up to date.
    /// 2. This member starts an election in `term + 2`. So it wins even if the target starts its
    ///    own election late.
    async fn regain_leadership(&self, term: u64, target: MemberId) {
        let Some((vote, last_log_id)) = self.end_term(term, target).await else {
            return;
        };
        let transfer = TransferLeaderRequest::new(vote, self.members.own_id(), last_log_id);
        match self.raft.handle_transfer_leader(transfer).await {
            Ok(_) => tracing::warn!(
                to = target.to_string(),
                "the target did not take over leadership; this member starts an election again"
            ),
            Err(error) => tracing::warn!(%error, "cannot regain leadership"),
        }
    }

    /// Step 1 of [`LeadershipTransfer::regain_leadership`]. Returns the new vote and the last entry,
    /// or `None` if the target or another member leads after all.
    async fn end_term(&self, term: u64, target: MemberId) -> Option<(Vote, Option<LogId>)> {
        let vote = Vote::new(term.saturating_add(1), target);
        let last_log_id = self.raft.data_metrics().borrow_watched().last_log;
        let mut request: VoteRequest<TypeConfig> = VoteRequest::new(vote, last_log_id);
        request.leadership_transfer_from = Some(Vote::new_committed(term, self.members.own_id()));
        match self.raft.vote(request).await {
            Ok(response) if response.vote == vote => Some((vote, last_log_id)),
            other => {
                tracing::info!(
                    ?other,
                    "another member has taken over leadership in the meantime"
                );
                None
            }
        }
    }

    /// Transfers the leadership of a member that is not fit to lead. If `target` does not take over,
    /// or cannot tell this member that it did, this member becomes a follower anyway.
    pub async fn give_up(&self, term: u64, target: MemberId) {
        let hand_overs = self.leadership.health.hand_overs.load(Ordering::Relaxed);
        if self.is_willing(target).await
            && self
                .transfer_to(term, target, hand_overs.saturating_add(1))
                .await
                == Err(TransferError::Timeout)
            && self.leadership.is_leader_of(term)
        {
            self.end_term(term, target).await;
        }
    }

    /// Transfers the leadership if this member leads and another one can take over. If the transfer
    /// fails, this member continues to lead.
    pub async fn resign(&self) {
        if let Some(target) = self.successor().await {
            self.hand_over(target).await;
        }
    }

    /// Like [`LeadershipTransfer::resign`], for a member that stops. If the transfer fails, there
    /// is no leader until the others start an election. Returns when the successor can do without this member.
    pub async fn resign_before_stop(&self) {
        if let Some(target) = self.successor().await {
            let moved = self.transfer_to(self.leadership.term(), target, 0).await;
            log_result(moved, target);
            if moved.is_ok() {
                sleep(self.time_to_reach_voters()).await;
            }
        }
    }

    /// The successor sends a voter only one append until it has its response. Meanwhile, writes need this member for their quorum.
    /// A round trip between two other members takes at most as long as the two from here.
    fn time_to_reach_voters(&self) -> Duration {
        let others = self.leadership.other_voters(&self.raft, None);
        let distances = others
            .iter()
            .filter_map(|it| Some(it.contacts.probe?.distance));
        (distances.max().unwrap_or_default() * 2).min(self.election_timeout / 2)
    }

    /// The best new leader that is willing, if this member leads. One that has caught up comes before one that has not.
    async fn successor(&self) -> Option<MemberId> {
        self.leadership.leading_term()?;
        let (needed, now) = (committed_index(&self.raft), Instant::now());
        let others = || self.leadership.other_voters(&self.raft, needed);
        let candidates = successor::best_first(others(), self.election_timeout, now);
        let best = candidates.first()?.id;
        let ask = async |id: MemberId| match id == best {
            true => self.prepare(id).await,
            false => self.is_willing(id).await,
        };
        let mut answers = FuturesOrdered::from_iter(candidates.iter().map(|it| ask(it.id)));
        let mut behind = None;
        for candidate in &candidates {
            if behind.is_some() && candidate.delay_if_fit(self.election_timeout, now).is_none() {
                break;
            }
            if answers.next().await? {
                // The question has taken a round trip, in which the entries that were on their way have been confirmed.
                if others()
                    .iter()
                    .any(|it| it.id == candidate.id && it.is_up_to_date)
                {
                    return Some(candidate.id);
                }
                behind = behind.or(Some(candidate.id));
            }
        }
        behind
    }
}

fn log_result(moved: Result<(), TransferError>, target: MemberId) {
    match moved {
        Ok(()) => tracing::info!(to = target.to_string(), "transferred the leadership"),
        Err(error) => tracing::warn!(%error, "cannot transfer the leadership"),
    }
}
