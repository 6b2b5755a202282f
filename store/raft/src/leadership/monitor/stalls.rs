//! A leader whose heartbeats arrive, but whose entries do not, falls silent. It cannot hand over, because no other member
//! has its entries.
//!
//! A silent leader would never learn that the entries move again, and the others may be unable to elect a leader. So the
//! silence ends after a while.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::leadership::successor::Other;
use crate::peer::peers::Peers;

/// Twice as long as the others wait before an election.
const SILENCE_ELECTION_TIMEOUTS: u32 = 4;

pub struct Stalls {
    peers: Arc<Peers>,
    election_timeout: Duration,
    silent_until: Option<Instant>,
}

impl Stalls {
    pub fn new(peers: Arc<Peers>, election_timeout: Duration) -> Stalls {
        Stalls {
            peers,
            election_timeout,
            silent_until: None,
        }
    }

    pub fn must_be_silent(&mut self, leads: bool, replicates: bool, others: &[Other]) -> bool {
        let now = Instant::now();
        if !leads {
            self.silent_until = None;
        } else if !replicates && self.silent_until.is_none() {
            let timeouts = others
                .iter()
                .filter_map(|other| other.contacts.election_timeout);
            let longest = timeouts.fold(self.election_timeout, Duration::max);
            self.silent_until = now.checked_add(longest.saturating_mul(SILENCE_ELECTION_TIMEOUTS));
        }
        let has_ended = self.silent_until.take_if(|until| *until <= now).is_some();
        for other in others {
            // Entries for a member that answers nothing say nothing about this leader.
            let answers = other
                .contacts
                .has_answered_within(self.election_timeout, now);
            if !leads || has_ended || !answers || other.has_all_entries {
                self.peers.link(other.id).end_stall();
            }
        }
        self.silent_until.is_some()
    }
}
