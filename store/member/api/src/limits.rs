//! The limits of calls. Admission, logins and the wire layer have their own.

#[cfg(test)]
mod page;

use std::time::Duration;

use mainstay_admission::memory::Memory;
use mainstay_wire::http::ConnectionSettings;
use mainstay_wire::limits::{CONCURRENT_STREAMS, DEFAULT_MEMORY_BYTES};

/// A gRPC message can be this much larger than `--max-request-bytes` before the transport refuses
/// it (etcd: `grpcOverheadBytes`).
pub const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

/// The most bytes that etcd adds to a request when it encodes it as a proposal: 3 for the header of the
/// proposal (2 for the tag, 1 for the length), and 11 for the request id (1 for the tag, 10 for the value).
/// With this number, the largest value that a put accepts is the same as in etcd: 1 572 839 bytes for a
/// key of one byte.
pub const PROPOSAL_OVERHEAD_BYTES: usize = 14;

/// Large reads run on scan threads: one for each core, within these bounds. Further reads wait.
pub const SCAN_THREADS_MIN: usize = 4;
pub const SCAN_THREADS_MAX: usize = 16;

/// Lists of at most this many keys are read on the client thread. Using another thread would cost
/// more.
pub const INLINE_LIST_KEYS: i64 = 8;

/// Responses up to this size are encoded on the client thread, in about 50 us.
pub const INLINE_RESPONSE_BYTES: usize = 256 * 1024;

/// Responses up to this size are compressed on the client thread, in about 1 ms.
pub const INLINE_COMPRESSED_BYTES: usize = 64 * 1024;

/// The maximum number of backups that are being sent. Others wait.
pub const CONCURRENT_BACKUPS: usize = 4;
/// Up to this limit, the memory is enough for half as many.
pub const SMALL_MEMBER_BYTES: usize = 512 << 20;

/// A chunk of a RangeStream ends with the record that takes it above this many times `--max-request-bytes`.
pub const STREAM_CHUNK_FACTOR: usize = 8;

/// The upload of a backup fails if the disk has less free space than this, and less than a tenth.
pub const RESTORE_FREE_BYTES: u64 = 1 << 30;

/// How long a member tries to delete the store of a failed restore. The next restore under that name deletes it too.
pub const RESTORE_CANCEL_TIME: Duration = Duration::from_secs(60);

/// When a store moves away, its connections have this time for their last responses. Then their streams are cut.
pub const DEPARTURE_TIME: Duration = Duration::from_millis(200);

/// Bytes of a backup in one message, as in etcd.
pub const BACKUP_MESSAGE_BYTES: usize = 32 * 1024;

/// Messages of a backup that go to the client thread together.
pub const BACKUP_BATCH_MESSAGES: usize = 16;

/// The client of a backup gets a message at least this often, without data if there is none yet.
pub const BACKUP_NOTICE_INTERVAL: Duration = Duration::from_secs(2);

/// A backup fails if its client reads nothing for this long. The store cannot free compacted records meanwhile.
pub const BACKUP_STALL_TIME: Duration = Duration::from_secs(300);

/// Reflection streams that can be open at the same time. A tool can keep one open while it runs.
pub const CONCURRENT_REFLECTION_STREAMS: usize = 64;

/// The maximum size of a reflection request. It contains the name of a symbol or a file.
pub const REFLECTION_REQUEST_BYTES: usize = 4096;

/// Longer values of `tracestate` and `traceparent` are ignored. The standard (W3C Trace Context)
/// requires support for this length.
pub const TRACE_HEADER_BYTES: usize = 512;

/// Keys in the first chunk of a RangeStream, as in etcd.
pub const STREAM_FIRST_CHUNK_KEYS: usize = 10;

/// JSON can be this many times as long as the largest gRPC message: base64 adds a third, and names
/// and white space add more. After the conversion, the limit for gRPC messages applies.
pub const JSON_GROWTH: usize = 4;

/// JSON and messages up to this size are converted on the client thread.
pub const INLINE_JSON_BYTES: usize = 16 * 1024;

/// The memory of a stream of the gateway in addition to that of its RPC, as measured.
pub const JSON_STREAM_BYTES: usize = 8 * 1024;

/// The read buffer of a websocket.
pub const WEBSOCKET_BUFFER_BYTES: usize = 8 * 1024;

/// A longer message of a websocket is sent in several frames. A websocket keeps the memory of its longest frame.
pub const WEBSOCKET_FRAME_BYTES: usize = 16 * 1024;

/// A new connection waits this long for memory that transit has. Probes usually wait for a second.
pub const CONNECTION_ROOM_TIME: Duration = Duration::from_millis(500);

/// The maximum number of values of `client-api-version` that get their own time series. Further
/// values share one series with the label value `other`.
pub const CLIENT_VERSIONS: usize = 16;

/// The maximum length of a `client-api-version`. Longer ones count as `other`.
pub const CLIENT_VERSION_BYTES: usize = 32;

/// For this time, the watches of a new stream that have a start revision wait at the limit of their store.
pub const WATCH_RESUME_TIME: Duration = Duration::from_secs(60);

/// A stream with the metadata `hasleader` ends after this many election timeouts without a leader, as in etcd.
pub const LEADERLESS_ELECTION_TIMEOUTS: u32 = 3;

/// The limits that flags can change.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `--max-request-bytes`: the maximum size of an encoded proposal.
    pub request_bytes: usize,
    pub memory: Memory,
    /// `--max-client-connections`.
    pub connections: usize,
    /// `--max-txn-ops`: the maximum number of compares or operations in one list of a txn.
    pub txn_ops: usize,
    /// Whether `--auto-compaction-retention` limits the history of the default store.
    pub compacts: bool,
    /// `--election-timeout`.
    pub election_timeout: Duration,
    /// `--max-concurrent-streams` per connection.
    pub concurrent_streams: u32,
    /// `--grpc-keepalive-min-time`: the minimum time between pings. If a client sends them more often,
    /// its connection is closed. 0 means 5 minutes, as in grpc-go.
    pub keepalive_min_time: Duration,
    /// `--grpc-keepalive-interval`. 0 sends no pings.
    pub keepalive_interval: Duration,
    /// `--grpc-keepalive-timeout`.
    pub keepalive_timeout: Duration,
    /// `--warning-unary-request-duration`: slower unary calls are logged.
    pub slow_request: Duration,
    /// `--warning-apply-duration`: slower reads are logged.
    pub slow_apply: Duration,
}

impl Limits {
    pub(crate) fn of_connections(&self) -> ConnectionSettings {
        ConnectionSettings {
            concurrent_streams: self.concurrent_streams,
            keepalive_min_time: self.keepalive_min_time,
            keepalive_interval: self.keepalive_interval,
            keepalive_timeout: self.keepalive_timeout,
        }
    }

    /// The time limit for consensus: 5 seconds for disks and queues, and two election timeouts
    /// (etcd: `ReqTimeout`).
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// The maximum size of a gRPC request.
    pub fn message_bytes(&self) -> usize {
        self.request_bytes.saturating_add(GRPC_OVERHEAD_BYTES)
    }

    /// The maximum length of a JSON object in bytes.
    pub fn json_bytes(&self) -> usize {
        self.message_bytes().saturating_mul(JSON_GROWTH)
    }

    /// Whether a request with this encoded size leads to a proposal above `--max-request-bytes`.
    pub fn exceeds_request_bytes(&self, encoded_bytes: usize) -> bool {
        let field_bytes = 1 + prost::length_delimiter_len(encoded_bytes) + encoded_bytes;
        field_bytes.saturating_add(PROPOSAL_OVERHEAD_BYTES) > self.request_bytes
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            request_bytes: 1_572_864,
            memory: Memory::new(DEFAULT_MEMORY_BYTES),
            connections: 65_536,
            txn_ops: 128,
            compacts: false,
            election_timeout: Duration::from_secs(1),
            concurrent_streams: CONCURRENT_STREAMS,
            keepalive_min_time: Duration::from_secs(5),
            keepalive_interval: Duration::from_secs(2 * 60 * 60),
            keepalive_timeout: Duration::from_secs(20),
            slow_request: Duration::from_millis(300),
            slow_apply: Duration::from_millis(100),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use mainstay_proto::etcdserverpb::PutRequest;

    use super::*;

    #[test]
    fn the_largest_value_is_that_of_etcd() {
        let limits = Limits::default();
        let put = |bytes: usize| PutRequest {
            key: "k".into(),
            value: vec![0; bytes].into(),
            ..Default::default()
        };
        assert!(!limits.exceeds_request_bytes(put(1_572_839).encoded_len()));
        assert!(limits.exceeds_request_bytes(put(1_572_840).encoded_len()));
    }

    #[test]
    fn defaults_are_those_of_etcd() {
        let limits = Limits::default();
        assert_eq!(limits.request_timeout(), Duration::from_secs(7));
        assert_eq!(limits.message_bytes(), 2_097_152);
    }
}
