//! Takes requests from the queue, and brings them to the leader: this member or another one.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use mainstay_proto::peer;
use openraft::errors::ClientWriteError;
use tokio::time::sleep;

use super::proposal_state::Stage;
use super::{Proposer, QueuedRequest};
use crate::leadership::KnownLeader;
use crate::peer::client::{LONG_WAIT, PeerClient};
use crate::peer::frame::{BATCH_BYTES_MAX, MessageKind};
use crate::peer::protocol::FAST_FAILOVER;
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
        loop {
            let batch = self.queue.receive(take_batch).await;
            if !batch.is_empty() {
                self.send(batch).await;
            }
        }
    }

    /// Returns commands to the queue. Only for commands that were certainly not appended anywhere.
    fn return_to_queue(&self, batch: Vec<QueuedRequest>) {
        self.queue.change(|queue| {
            for request in batch.into_iter().rev() {
                if request.state.advance(Stage::Queued) {
                    queue.push_front(request);
                }
            }
        });
    }

    async fn send(self: &Arc<Self>, batch: Vec<QueuedRequest>) {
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
        // All permits may be held by frames to a crashed leader. Stop waiting when the leader
        // changes: the next leader may be this member.
        let permit = tokio::select! {
            permit = self.forwards.clone().acquire_owned() => permit.ok(),
            () = self.leadership.wait_until_changed(leader) => None,
        };
        let Some(permit) = permit else {
            return self.return_to_queue(batch);
        };
        let client = self.peers.client(leader.id, &peer);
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

    async fn requeue_then_back_off(&self, batch: Vec<QueuedRequest>) {
        self.return_to_queue(batch);
        self.leadership.pause_before_retry().await;
    }

    async fn append(
        self: &Arc<Self>,
        term: u64,
        leader: KnownLeader,
        mut batch: Vec<QueuedRequest>,
    ) {
        let sizes = batch.iter().map(|request| request.bytes.len());
        let permit = tokio::select! {
            biased;
            permit = self.acquire_budget(sizes) => permit,
            () = self.leadership.wait_until_changed(leader) => None,
        };
        let Some(permit) = permit else {
            return self.return_to_queue(batch);
        };
        // Drop requests that were cancelled in the meantime.
        batch.retain(|request| request.state.advance(Stage::Bound(term)));
        if batch.is_empty() {
            return;
        }
        let commands: Vec<Command> = batch
            .iter()
            .map(|request| Command(request.bytes.clone()))
            .collect();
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
                    _ => {
                        request.state.advance(Stage::Unknown);
                    }
                }
            }
            drop(permit);
            if !refused.is_empty() {
                proposer.requeue_after_delay(refused).await;
            }
        });
    }

    async fn forward(&self, client: PeerClient, leader: KnownLeader, batch: Vec<QueuedRequest>) {
        let message = peer::ForwardRequest {
            commands: batch.iter().map(|request| request.bytes.clone()).collect(),
            term: Some(leader.term),
        };
        let leader_lost = async {
            self.leadership.wait_until_changed(leader).await;
            sleep(LATE_RESPONSE_TIMEOUT).await;
        };
        let on_send = |version: u8| {
            if version >= FAST_FAILOVER {
                advance_all(&batch, Stage::Bound(leader.term));
            }
        };
        let response: Result<peer::ForwardResponse, _> = client
            .call_and_tell(
                MessageKind::Forward,
                &message,
                LONG_WAIT,
                leader_lost,
                on_send,
            )
            .await;
        let sent_in = |term: u64| {
            batch
                .iter()
                .for_each(|request| request.state.end_sending(term))
        };
        match response {
            Ok(response) if response.accepted => sent_in(response.term),
            Ok(_) => self.requeue_after_delay(batch).await,
            Err(error) if error.never_sent() || PlantedFault::ResendForward.is_planted() => {
                self.requeue_after_delay(batch).await
            }
            Err(error) => {
                tracing::debug!(%error, "the result of forwarded requests is unknown");
                sent_in(leader.term);
            }
        }
    }

    /// Call this on a separate task, so that the pause does not block the task that reads the queue.
    async fn requeue_after_delay(&self, batch: Vec<QueuedRequest>) {
        advance_all(&batch, Stage::Queued);
        self.leadership.pause_before_retry().await;
        self.return_to_queue(batch);
    }
}

fn advance_all(batch: &[QueuedRequest], stage: Stage) {
    for request in batch {
        request.state.advance(stage);
    }
}

fn take_batch(queue: &mut VecDeque<QueuedRequest>) -> Vec<QueuedRequest> {
    let mut batch = Vec::with_capacity(queue.len().min(BATCH_ENTRIES_MAX));
    let mut bytes = 0_usize;
    while batch.len() < BATCH_ENTRIES_MAX
        && bytes < BATCH_BYTES_MAX
        && let Some(request) = queue.pop_front()
    {
        if request.state.advance(Stage::Sending) {
            bytes = bytes.saturating_add(request.bytes.len());
            batch.push(request);
        }
    }
    batch
}
