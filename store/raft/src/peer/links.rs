//! What this member knows about its link to another member.

use std::time::Duration;

use mainstay_proto::peer;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The last contacts with one member. Each member opens its own connections, so a firewall or a
/// wrong address can break one direction alone.
#[derive(Debug, Default)]
pub struct Link(Mutex<Contacts>);

#[derive(Clone, Copy, Debug, Default)]
pub struct Contacts {
    /// The send time of the last append that the member has accepted from this leader.
    pub ack: Option<Instant>,
    /// The last probe that the member has answered.
    pub probe: Option<AnsweredProbe>,
    /// When the last request from the member arrived.
    pub request: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
pub struct AnsweredProbe {
    pub sent_at: Instant,
    pub round_trip: Duration,
    /// `None` from a member of an older release.
    pub health: Option<peer::Health>,
}

impl Link {
    pub fn contacts(&self) -> Contacts {
        *self.0.lock()
    }

    /// Records that the member has accepted an append. `sent_at` is the send time of that append.
    pub fn record_ack(&self, sent_at: Instant) {
        let mut contacts = self.0.lock();
        contacts.ack = contacts.ack.max(Some(sent_at));
    }

    pub fn record_probe(&self, sent_at: Instant, health: Option<peer::Health>) {
        self.0.lock().probe = Some(AnsweredProbe {
            sent_at,
            round_trip: sent_at.elapsed(),
            health,
        });
    }

    pub fn record_request(&self) {
        self.0.lock().request = Some(Instant::now());
    }
}

impl Contacts {
    /// True if the member has answered something that was sent within the last `limit`.
    pub fn has_answered_within(&self, limit: Duration, now: Instant) -> bool {
        let last = self.ack.max(self.probe.map(|probe| probe.sent_at));
        last.is_some_and(|sent_at| now - sent_at < limit)
    }
}
