//! What this member knows about its link to another member.

use std::sync::atomic::AtomicU32;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_proto::peer;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A slower probe raises the distance by at most this fraction of it. So a busy moment does not make a member look far away.
const DISTANCE_GROWTH_DIVISOR: u32 = 8;
/// So that a short distance grows too.
const DISTANCE_GROWTH_MIN: Duration = Duration::from_micros(100);

#[derive(Debug, Default)]
pub struct Link {
    contacts: Mutex<Contacts>,
    unreached: Mutex<Option<Vec<MemberId>>>,
    /// The append streams that have timed out since the member last confirmed an entry.
    pub stream_timeouts: AtomicU32,
}

/// The last contacts with one member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contacts {
    /// The send time of the last append that the member has accepted from this leader.
    pub ack: Option<Instant>,
    /// Since when entries or a snapshot wait for the member, and none of their bytes has arrived there.
    pub stalled_since: Option<Instant>,
    /// The last probe, if the member has answered it.
    pub probe: Option<AnsweredProbe>,
    /// When the last request from the member arrived.
    pub request: Option<Instant>,
    /// The last one that the member has reported.
    pub election_timeout: Option<Duration>,
    /// The last one that the member has reported; see [`peer::ProbeResponse::durable_index`].
    pub durable_index: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct AnsweredProbe {
    pub sent_at: Instant,
    pub round_trip: Duration,
    /// About the shortest round trip of the recent probes.
    pub distance: Duration,
    pub health: peer::Health,
    /// See [`peer::ProbeResponse::has_spare`].
    pub has_spare: Option<bool>,
}

impl Link {
    pub fn contacts(&self) -> Contacts {
        *self.contacts.lock()
    }

    /// Records that the member has accepted an append. `sent_at` is the send time of that append.
    pub fn record_ack(&self, sent_at: Instant) {
        let mut contacts = self.contacts.lock();
        contacts.ack = contacts.ack.max(Some(sent_at));
    }

    /// Whom the member does not reach. `None` if it has not answered the last probe.
    pub fn unreached(&self) -> Option<Vec<MemberId>> {
        self.unreached.lock().clone()
    }

    pub fn record_probe(&self, sent_at: Instant, response: Option<&peer::ProbeResponse>) {
        *self.unreached.lock() =
            response.map(|response| response.unreached.iter().copied().map(MemberId).collect());
        let mut contacts = self.contacts.lock();
        if let Some(response) = response {
            contacts.durable_index = response.durable_index.unwrap_or(contacts.durable_index);
            let millis = response.health.map(|health| health.election_timeout_millis);
            contacts.election_timeout = millis.map(Duration::from_millis);
        }
        let round_trip = sent_at.elapsed();
        let distance = contacts.probe.map_or(round_trip, |last| {
            round_trip.min(
                last.distance + DISTANCE_GROWTH_MIN.max(last.distance / DISTANCE_GROWTH_DIVISOR),
            )
        });
        contacts.probe = response.map(|response| AnsweredProbe {
            sent_at,
            round_trip,
            distance,
            health: response.health.unwrap_or_default(),
            has_spare: response.has_spare,
        });
    }

    /// Does nothing if an earlier stall has not ended.
    pub fn begin_stall(&self, since: Instant) {
        self.contacts.lock().stalled_since.get_or_insert(since);
    }

    pub fn end_stall(&self) {
        self.contacts.lock().stalled_since = None;
    }

    pub fn record_request(&self) {
        self.contacts.lock().request = Some(Instant::now());
    }
}

impl Contacts {
    /// True if the member has answered something that was sent within the last `limit`.
    pub fn has_answered_within(&self, limit: Duration, now: Instant) -> bool {
        let last = self.ack.max(self.probe.map(|probe| probe.sent_at));
        last.is_some_and(|sent_at| now - sent_at < limit)
    }
}
