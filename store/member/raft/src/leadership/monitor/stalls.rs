//! A leader whose heartbeats arrive, but whose entries do not, falls silent. It cannot hand over, because no other member
//! has its entries.
//!
//! A silent leader would never learn that the entries move again, and the others may be unable to elect a leader. So the
//! silence ends after a while.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::health::{Health, Stall};
use crate::leadership::successor::Other;
use crate::peer::peers::Peers;

/// Twice as long as the others wait before an election.
const SILENCE_ELECTION_TIMEOUTS: u32 = 4;

pub struct Stalls {
    peers: Arc<Peers>,
    health: Arc<Health>,
    silent_until: Option<Instant>,
}

impl Stalls {
    pub fn new(peers: Arc<Peers>, health: Arc<Health>) -> Stalls {
        Stalls {
            peers,
            health,
            silent_until: None,
        }
    }

    pub fn must_be_silent(&mut self, leads: bool, replicates: bool, others: &[Other]) -> bool {
        let (now, election_timeout) = (Instant::now(), self.health.election_timeout);
        if !leads {
            self.silent_until = None;
        } else if !replicates && self.silent_until.is_none() {
            let timeouts = others
                .iter()
                .filter_map(|other| other.contacts.election_timeout);
            let longest = timeouts.fold(election_timeout, Duration::max);
            self.silent_until = now.checked_add(longest.saturating_mul(SILENCE_ELECTION_TIMEOUTS));
            *self.health.last_stall.lock() = Some(Stall {
                at: now,
                longest_timeout: longest,
            });
        }
        let has_ended = self.silent_until.take_if(|until| *until <= now).is_some();
        for other in others {
            // Entries for a member that answers nothing say nothing about this leader.
            let answers = other.contacts.has_answered_within(election_timeout, now);
            if !leads || has_ended || !answers || other.has_all_entries {
                self.peers.link(other.id).end_stall();
            }
        }
        self.silent_until.is_some()
    }
}
