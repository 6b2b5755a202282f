//! Replaces a leader as soon as its process is gone, or it has been silent for one election timeout.
//!
//! The followers ask for pre-votes in a fixed order. Only a member that has lost the leader too grants one, so one bad link
//! deposes nobody. If no election begins this way, the random timer of `elections.rs` takes over.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use openraft::type_config::TypeConfigExt;
use tokio::time::{Instant, sleep};

use super::Leadership;
use super::elections::LastContact;
use super::loyalty::{Candidate, Heartbeats};
use crate::peer::PeerError;
use crate::storage::state_machine::Raft;
use crate::types::TypeConfig;

/// Two followers ask at least this far apart.
const GAP_MIN: Duration = Duration::from_millis(8);

pub struct Failover {
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
}

impl Failover {
    /// Runs until the member stops.
    pub async fn run(self) {
        let mut changes = self.leadership.loyalty.heartbeats();
        loop {
            let heartbeats = changes.borrow_and_update().clone();
            let watch = async {
                if let Some(heartbeats) = heartbeats {
                    tokio::join!(
                        self.after_death(&heartbeats),
                        self.after_silence(&heartbeats)
                    );
                }
                pending().await
            };
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {}
                () = watch => {}
            }
        }
    }

    /// The connection of the heartbeats has ended, and a new one fails or leads to a process that does not lead.
    async fn after_death(&self, heartbeats: &Heartbeats) -> Option<()> {
        heartbeats.channel.closed.cancelled().await;
        let leader = heartbeats.vote.leader_id.voted_for;
        let mut pause = Duration::from_millis(1);
        loop {
            self.contact_with(heartbeats).await?;
            match self.leadership.peers.existing(leader)?.probe().await {
                Err(PeerError::Unreachable { .. }) => break,
                Ok(response) if !response.leads => break,
                Ok(_) | Err(_) => sleep(pause).await,
            }
            pause = self.timeout().min(pause * 2);
        }
        tracing::info!(
            leader = leader.to_string(),
            "the process of the leader seems to be gone"
        );
        self.leadership.loyalty.give_up(heartbeats);
        // With another member as the target, this only lets raft vote again.
        let release = TransferLeaderRequest::new(heartbeats.vote, leader, None);
        self.raft.handle_transfer_leader(release).await.ok()?.ok()?;
        // Entries of the leader may still be on their way to raft, so a contact does not end the campaign.
        self.campaign(heartbeats, |_| true).await
    }

    async fn after_silence(&self, heartbeats: &Heartbeats) -> Option<()> {
        let mut previous = None;
        loop {
            let contact = self.contact_with(heartbeats).await?;
            if previous.replace(contact) == Some(contact) {
                sleep(self.timeout()).await;
                continue;
            }
            TypeConfig::sleep_until(contact.at? + self.timeout()).await;
            if self.contact_with(heartbeats).await? == contact {
                self.campaign(heartbeats, |last| last == contact).await?;
            }
        }
    }

    async fn campaign(
        &self,
        heartbeats: &Heartbeats,
        is_lost: impl Fn(LastContact) -> bool,
    ) -> Option<()> {
        let Leadership {
            own_id,
            health,
            loyalty,
            ..
        } = &*self.leadership;
        let mut others = self.leadership.other_voters(&self.raft, None);
        others.retain(|other| other.id != heartbeats.vote.leader_id.voted_for);
        let round_trips = others
            .iter()
            .filter_map(|other| Some(other.contacts.probe?.round_trip));
        let gap = GAP_MIN + round_trips.min().unwrap_or_default();
        let earlier = others
            .iter()
            .filter(|other| other.id > *own_id && other.contacts.probe.is_some());
        // The first one waits a little too, until the others have noticed the same.
        let mut next = Instant::now() + GAP_MIN / 4 + gap * earlier.count() as u32;
        let mut pause = gap * (others.len() as u32 + 1);
        let end = Instant::now() + self.timeout() / 2;
        while next < end {
            tokio::time::sleep_until(next).await;
            if !is_lost(self.contact_with(heartbeats).await?)
                || health.is_stopping()
                || !health.election_delay().is_zero()
            {
                break;
            }
            if loyalty.backed().is_none_or(|backed| backed.id == *own_id) {
                let last_log = self.raft.data_metrics().borrow_watched().last_log;
                loyalty.back(Candidate {
                    last_log,
                    id: *own_id,
                });
                self.raft.trigger().elect(true).await.ok()?;
            }
            next = Instant::now() + pause;
            pause = pause * 3 / 2;
        }
        Some(())
    }

    /// `None` once the term of these heartbeats has ended, or raft has stopped.
    async fn contact_with(&self, heartbeats: &Heartbeats) -> Option<LastContact> {
        LastContact::read(&self.raft)
            .await
            .filter(|contact| contact.vote == heartbeats.vote)
    }

    fn timeout(&self) -> Duration {
        self.leadership.health.election_timeout
    }
}
