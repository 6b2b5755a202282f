pub mod keys;
pub mod kv;
pub mod lease;
pub mod maintenance;
pub mod raw;
pub mod txn;
pub mod watch;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::compare::known_state::KnownState;
use crate::compare::request::{Metadata, Op, Request};

/// Number of watch streams for random watchers. In addition there is stream 0, the witness, which watches all keys.
pub const STREAMS: usize = 3;
/// Every n-th seed uses clusters with three members.
const THREE_MEMBERS_EVERY: u64 = 5;
/// In every n-th seed, the servers choose the ids of some leases. etcd and the subject choose
/// different ids, which changes the hash of the keys, so such a seed requests no hash.
const SERVER_LEASE_IDS_EVERY: u64 = 4;
/// A seed begins with this many operations that are mostly puts, so that later requests find keys.
const FILL_OPERATIONS: usize = 25;
/// The generator deactivates an alarm after this many operations, because the servers refuse most writes
/// while an alarm is active.
const ALARM_OPERATIONS: usize = 8;

/// Generates random requests. The next request depends only on the seed and the earlier responses
/// of the reference (etcd).
#[derive(Debug)]
pub struct Generator {
    pub rng: StdRng,
    pub seed: u64,
    pub server_chooses_lease_ids: bool,
    operation_count: usize,
    alarm_since: usize,
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            seed,
            server_chooses_lease_ids: seed % SERVER_LEASE_IDS_EVERY == 3,
            operation_count: 0,
            alarm_since: 0,
        }
    }

    /// The size of the clusters for `seed`.
    pub fn members(seed: u64) -> usize {
        match seed % THREE_MEMBERS_EVERY == THREE_MEMBERS_EVERY - 1 {
            true => 3,
            false => 1,
        }
    }

    pub fn next(&mut self, state: &KnownState) -> Op {
        self.operation_count += 1;
        let member = self.rng.random_range(0..state.size);
        let request = self.request(state);
        let metadata = match self.rng.random_range(0..40) {
            0 => Metadata::HasLeader,
            1 => Metadata::ApiVersion,
            2 => Metadata::BadApiVersion,
            _ => Metadata::None,
        };
        // The metadata of a watch belongs to its stream, not to each request.
        let metadata = match request {
            Request::WatchCreate { .. } | Request::WatchCancel { .. } => Metadata::None,
            Request::WatchProgress { .. } | Request::WatchUnset { .. } => Metadata::None,
            Request::Raw { .. } => Metadata::None,
            _ => metadata,
        };
        Op {
            member,
            metadata,
            request,
        }
    }

    fn request(&mut self, state: &KnownState) -> Request {
        if self.operation_count <= FILL_OPERATIONS && self.rng.random_bool(0.7) {
            return kv::simple_put(self);
        }
        if state.alarms.is_empty() {
            self.alarm_since = self.operation_count;
        } else if self.operation_count - self.alarm_since > ALARM_OPERATIONS {
            return maintenance::disarm(state);
        }
        match self.rng.random_range(0..100) {
            0..18 => kv::put(self, state),
            18..25 => kv::delete(self),
            25..43 => kv::range(self, state),
            43..48 => kv::range_stream(self, state),
            48..66 => txn::request(self, state),
            66..69 => kv::compact(self, state),
            69..82 => watch::request(self, state),
            82..91 => lease::request(self, state),
            91..97 => maintenance::request(self, state),
            _ => raw::request(self),
        }
    }
}
