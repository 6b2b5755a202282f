//! Takes requests from the queue, and brings them to the leader: this member or another one.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use mainstay_proto::peer;
use openraft::errors::ClientWriteError;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::lone_forward::LoneForward;
use super::proposal_state::{ProposalState, Stage};
use super::{FORWARDS_MAX, Proposer};
use crate::leadership::KnownLeader;
use crate::peer::PeerError;
use crate::peer::client::{LONG_WAIT, PeerClient};
use crate::peer::frame::{BATCH_BYTES_MAX, MessageKind};
use crate::process::planted::PlantedFault;
use crate::types::Command;

/// Maximum proposals in one batch to raft, and in one frame to the leader.
const BATCH_ENTRIES_MAX: usize = 2048;
/// After a change of leader, wait this long for the old leader's response. If the old leader has
/// transferred its leadership, it refuses late frames, and their commands can go to the new leader. The
/// wait is short, because a crashed leader never responds.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);

impl Proposer {
    /// Sends requests from the queue to the leader, until the member stops.
    pub async fn run(self: Arc<Self>) {
        let mut lone = None;
        loop {
            let batch = self.queue.receive(take_batch).await;
            if !batch.is_empty() {
                self.send(batch, &mut lone).await;
            }
        }
    }

    /// Only for commands in the stage `Queued`.
    fn return_to_queue(&self, batch: Vec<ProposalState>) {
        self.queue.change(|queue| {
            for request in batch.into_iter().rev() {
                queue.push_front(request);
            }
        });
    }

    /// `lone` is the last lone forward.
    async fn send(self: &Arc<Self>, mut batch: Vec<ProposalState>, lone: &mut Option<LoneForward>) {
        let leader = self.leadership.known_leader();
        if let (Some(term), Some(leader)) = (self.leadership.leading_term(), leader) {
            return self.append(term, leader, batch).await;
        }
        let Some(leader) = leader.filter(|leader| leader.id != self.own_id) else {
            return self.requeue_then_back_off(batch).await;
        };
        let Some(peer) = self.members.peer(leader.id) else {
            return self.requeue_then_back_off(batch).await;
        };
        let client = self.peers.client(leader.id, &peer);
        let is_alone = self.forwards.available_permits() == FORWARDS_MAX
            && !lone.as_ref().is_some_and(|last| last.may_wait_at(leader));
        if is_alone && let Some(sent) = self.forward_alone(&client, leader, &mut batch) {
            *lone = Some(sent);
            return;
        }
        // All permits may be held by frames to a crashed leader. Stop waiting when the leader
        // changes: the next leader may be this member.
        let permit = tokio::select! {
            permit = self.forwards.clone().acquire_owned() => permit.ok(),
            () = self.leadership.wait_until_changed(leader) => None,
        };
        let Some(permit) = permit else {
            return self.return_to_queue(batch);
        };
        let proposer = self.clone();
        tokio::spawn(async move {
            let mut forward = pin!(proposer.forward(client, leader, batch));
            tokio::select! {
                () = &mut forward => return,
                () = proposer.leadership.wait_until_changed(leader) => {}
            }
            // The leader has changed. Release the permit, so that frames to the new leader need not wait
            // for the response to this frame.
            drop(permit);
            forward.await;
        });
    }

    async fn requeue_then_back_off(&self, batch: Vec<ProposalState>) {
        self.return_to_queue(batch);
        self.leadership.pause_before_retry().await;
    }

    async fn append(
        self: &Arc<Self>,
        term: u64,
        leader: KnownLeader,
        mut batch: Vec<ProposalState>,
    ) {
        let sizes = batch.iter().filter_map(ProposalState::bytes);
        let permit = tokio::select! {
            biased;
            permit = self.acquire_budget(sizes) => permit,
            () = self.leadership.wait_until_changed(leader) => None,
        };
        let Some(permit) = permit else {
            return self.return_to_queue(batch);
        };
        let commands = take_commands(&mut batch, Stage::Bound(term));
        if commands.is_empty() {
            return;
        }
        let commands: Vec<Command> = commands.into_iter().map(Command).collect();
        let Ok(mut results) = self.write(term, commands).await else {
            return advance_all(&batch, Stage::Unknown);
        };
        let proposer = self.clone();
        tokio::spawn(async move {
            let mut refused = Vec::new();
            for request in batch {
                match results.next().await {
                    // A discarded entry may still be committed. Its waiter finds that out.
                    Some(Ok(Ok(_) | Err(ClientWriteError::LogEntryDiscarded(_)))) => {}
                    Some(Ok(Err(ClientWriteError::ForwardToLeader(_)))) => refused.push(request),
                    _ => request.advance(Stage::Unknown),
                }
            }
            drop(permit);
            if !refused.is_empty() {
                proposer.requeue_after_delay(refused).await;
            }
        });
    }

    /// `None` if nothing was sent.
    fn forward_alone(
        self: &Arc<Self>,
        client: &PeerClient,
        leader: KnownLeader,
        batch: &mut Vec<ProposalState>,
    ) -> Option<LoneForward> {
        let response = client.send_lone_forward(&mut || take_frame(batch, leader))?;
        let (proposer, commands) = (self.clone(), batch.clone());
        let refusal = async move {
            let response = response.await;
            // The next lone forward ends this task, but must not end the return of the commands to the queue.
            tokio::spawn(async move { proposer.finish_forward(response, commands).await });
        };
        Some(LoneForward {
            leader,
            sent_at: Instant::now(),
            commands: std::mem::take(batch),
            refusal: AbortOnDropHandle::new(tokio::spawn(refusal)),
        })
    }

    async fn forward(
        &self,
        client: PeerClient,
        leader: KnownLeader,
        mut batch: Vec<ProposalState>,
    ) {
        let leader_lost = async {
            self.leadership.wait_until_changed(leader).await;
            sleep(LATE_RESPONSE_TIMEOUT).await;
        };
        // The connection can take long, and the callers may leave meanwhile. So the frame is made last.
        let make_frame = || take_frame(&mut batch, leader);
        let response = client
            .call_with(MessageKind::Forward, make_frame, LONG_WAIT, leader_lost)
            .await;
        self.finish_forward(response, batch).await;
    }

    async fn finish_forward(
        &self,
        response: Result<peer::ForwardResponse, PeerError>,
        batch: Vec<ProposalState>,
    ) {
        match response {
            Ok(response) if response.accepted => {}
            Ok(_) => self.requeue_after_delay(batch).await,
            Err(error) if error.never_sent() || PlantedFault::ResendForward.is_planted() => {
                self.requeue_after_delay(batch).await
            }
            Err(error) => tracing::debug!(%error, "the result of forwarded requests is unknown"),
        }
    }

    /// Call this on a separate task, so that the pause does not block the task that reads the queue.
    async fn requeue_after_delay(&self, batch: Vec<ProposalState>) {
        advance_all(&batch, Stage::Queued);
        self.leadership.pause_before_retry().await;
        self.return_to_queue(batch);
    }
}

fn advance_all(batch: &[ProposalState], stage: Stage) {
    batch.iter().for_each(|request| request.advance(stage));
}

/// `None` if all requests are withdrawn.
fn take_frame(batch: &mut Vec<ProposalState>, leader: KnownLeader) -> Option<peer::ForwardRequest> {
    let term = leader.term;
    let commands = take_commands(batch, Stage::Bound(term));
    (!commands.is_empty()).then_some(peer::ForwardRequest { commands, term })
}

/// Removes the withdrawn requests from the batch, and returns the commands of the others.
fn take_commands(batch: &mut Vec<ProposalState>, stage: Stage) -> Vec<Bytes> {
    let mut commands = Vec::with_capacity(batch.len());
    batch.retain(|request| {
        let command = request.send(stage);
        let is_sent = command.is_some();
        commands.extend(command);
        is_sent
    });
    commands
}

fn take_batch(queue: &mut VecDeque<ProposalState>) -> Vec<ProposalState> {
    let mut batch = Vec::with_capacity(queue.len().min(BATCH_ENTRIES_MAX));
    let mut bytes = 0_usize;
    while batch.len() < BATCH_ENTRIES_MAX
        && bytes < BATCH_BYTES_MAX
        && let Some(request) = queue.pop_front()
    {
        if let Some(length) = request.bytes() {
            bytes = bytes.saturating_add(length);
            batch.push(request);
        }
    }
    batch
}
