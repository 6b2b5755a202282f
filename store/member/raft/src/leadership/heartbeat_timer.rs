//! Decides when a leader sends heartbeats.
//!
//! An accepted append proves all that a heartbeat does, so a round of heartbeats is omitted if every member has just accepted
//! one. Unlike openraft's timer, this one shares its wake-up with the other periodic tasks.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mainstay_ids::MemberId;

use super::Leadership;
use crate::storage::state_machine::Raft;

/// Runs until raft stops.
pub async fn run(raft: Raft, leadership: Arc<Leadership>, interval: Duration) {
    loop {
        leadership.tick_while_leading(interval).await;
        let needs_heartbeat = |id| Contact::with(id, &leadership).needs_heartbeat(interval);
        if leadership.peers.ids().into_iter().any(needs_heartbeat)
            && raft.trigger().heartbeat().await.is_err()
        {
            return;
        }
    }
}

#[derive(Clone, Copy)]
struct Contact {
    /// The member has accepted a heartbeat of this term on the open control connection. It learns of this leader's death from
    /// the end of that connection (`failover.rs`), and becomes loyal again by a heartbeat on a new one (`loyalty.rs`).
    knows_connection: bool,
    /// The time since this leader sent the last append or heartbeat that the member has accepted.
    silence: Duration,
}

impl Contact {
    fn with(id: MemberId, leadership: &Leadership) -> Contact {
        let client = leadership.peers.existing(id);
        let term = client.and_then(|client| client.heartbeat_term());
        let ack = leadership.peers.link(id).contacts().ack;
        Contact {
            knows_connection: term.is_some_and(|term| term.load(Relaxed) == leadership.term()),
            silence: ack.map_or(Duration::MAX, |sent_at| sent_at.elapsed()),
        }
    }

    /// So a member waits at most one and a half intervals for the next message.
    fn needs_heartbeat(self, interval: Duration) -> bool {
        !self.knows_connection || self.silence >= interval / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_append_replaces_a_heartbeat_and_never_the_first_one_on_a_connection() {
        let needs = |knows_connection, millis| {
            let silence = Duration::from_millis(millis);
            Contact {
                knows_connection,
                silence,
            }
            .needs_heartbeat(Duration::from_millis(100))
        };
        assert!(!needs(true, 49));
        assert!(needs(true, 50));
        assert!(needs(false, 0));
    }
}
