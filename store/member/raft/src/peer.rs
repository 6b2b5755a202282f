//! The protocol between members: frames, and the connections to the other members. It knows nothing of
//! consensus. Other modules send the messages, and the module `handler` responds to them.

pub mod client;
pub mod connection;
pub mod dial;
pub mod first_data;
pub mod frame;
pub mod fuzzing;
pub mod handshake;
pub mod idle;
pub mod links;
pub mod own_place;
pub mod pace;
pub mod peers;
pub mod protocol;
pub mod reachability;
pub mod rehearsal;
pub mod simulated;
pub mod spare;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mainstay_ids::MemberId;

use self::links::Link;

/// Why a request to another member failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("member {member} cannot be reached: {source}")]
    Unreachable { member: MemberId, source: io::Error },
    #[error("the connection to member {member} was lost before it responded")]
    Lost { member: MemberId },
    #[error("member {member} did not respond in time")]
    Timeout { member: MemberId },
    #[error("the request to member {member} was cancelled because it was no longer needed")]
    Cancelled { member: MemberId },
    #[error("member {member} is so far behind that it needs a snapshot")]
    TooSlow { member: MemberId },
    #[error("cannot decode the response of member {member}: {source}")]
    Decode {
        member: MemberId,
        source: prost::DecodeError,
    },
}

impl PeerError {
    /// True if nothing was sent, so the request has certainly not been carried out.
    pub fn never_sent(&self) -> bool {
        matches!(self, PeerError::Unreachable { .. })
    }
}

/// Traffic with one member, for metrics.
#[derive(Debug, Default)]
pub struct Traffic {
    pub sent_bytes: AtomicU64,
    pub received_bytes: AtomicU64,
    pub sent_failures: AtomicU64,
    pub(crate) link: Arc<Link>,
    /// The bytes of a snapshot that are yet to be sent to the member.
    pub snapshot_remaining_bytes: AtomicU64,
    /// Round-trip times of requests: sum in microseconds, and count.
    pub round_trip_micros: AtomicU64,
    pub round_trips: AtomicU64,
    /// Histogram of the round-trip times. The first bucket ends at [`ROUND_TRIP_BOUND_MICROS`], and each
    /// further bound is twice the previous one. Times above the last bound are not counted in any bucket.
    pub round_trip_buckets: [AtomicU64; ROUND_TRIP_BUCKETS],
}

/// The first bound of `etcd_network_peer_round_trip_time_seconds`, and the number of bounds.
pub const ROUND_TRIP_BOUND_MICROS: u64 = 100;
pub const ROUND_TRIP_BUCKETS: usize = 16;

pub type SharedTraffic = Arc<Traffic>;

impl Traffic {
    pub fn count_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn count_received(&self, bytes: usize) {
        self.received_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn record_round_trip(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.round_trip_micros.fetch_add(micros, Ordering::Relaxed);
        self.round_trips.fetch_add(1, Ordering::Relaxed);
        let mut bound = ROUND_TRIP_BOUND_MICROS;
        for bucket in &self.round_trip_buckets {
            if micros <= bound {
                bucket.fetch_add(1, Ordering::Relaxed);
                return;
            }
            bound *= 2;
        }
    }

    pub fn count_failure(&self) {
        self.sent_failures.fetch_add(1, Ordering::Relaxed);
    }
}
