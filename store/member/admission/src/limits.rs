//! The limits of a store, and the memory of calls and streams.

use std::time::Duration;

const MIB: usize = 1024 * 1024;

/// The limits of a store whose settings name none. A small Kubernetes cluster stays far below them.
pub const STORE_QUOTA_BYTES: i64 = 512 << 20;
pub const STORE_MEMORY_BYTES: i64 = 64 << 20;
pub const STORE_REQUESTS_PER_SECOND: i64 = 1000;
pub const STORE_BYTES_PER_SECOND: i64 = 64 << 20;
pub const STORE_WATCHERS: i64 = 10_000;
/// After a pause, a store may send this many requests at once.
pub const STORE_REQUEST_BURST: f64 = 100.0;

/// A store may have this many writes in the log on each member, and all stores together three quarters of `WRITE_PERMITS`.
/// A write needs one more permit for each `STORE_WRITE_PERMIT_BYTES`, and all of them if it uses the whole allowance.
pub const STORE_WRITE_PERMITS: usize = 64;
pub const STORE_WRITE_PERMIT_BYTES: u64 = 16 << 10;
pub const WRITE_PERMITS: usize = 8192;

/// The work of one request may be a quarter of the memory of its store, and at least this.
pub const STORE_ALLOWANCE_MIN: u64 = 16 << 20;
pub const WORK_PER_SECOND_OF_CPU: f64 = (256 << 20) as f64;
/// The work that is charged for the renewal of a lease.
pub const STORE_RENEWAL_WORK: usize = 4 << 10;

/// Lease calls to the leader: of one store, and the size of their pool.
pub const STORE_LEASE_CALLS: usize = 64;
pub const LEASE_CALLS: usize = 256;

/// A store with very low limits may still have open calls with this memory, and this many watch streams.
pub const STORE_CALL_BYTES_MIN: usize = 4 * MIB;
pub const STORE_WATCH_STREAMS_MIN: usize = 128;

/// The least time that a store's request has for the reads that apply has left to it.
pub const STORE_LATE_READ_TIME: Duration = Duration::from_secs(10);

/// The work of one watch response. At the default rate, a member sends a store 131,072 of them in a second.
pub const STORE_EVENT_WORK: usize = 512;

/// The memory of a call that waits for its client: its stream and its task, as measured.
pub const WAITING_CALL_BYTES: usize = 8 * 1024;

/// The memory of a stream, as measured.
pub const STREAM_BYTES: usize = 20 << 10;

/// A limit of the settings as a number.
pub fn limit(setting: i64) -> usize {
    usize::try_from(setting)
        .ok()
        .filter(|limit| *limit > 0)
        .unwrap_or(usize::MAX)
}
