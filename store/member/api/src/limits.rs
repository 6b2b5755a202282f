//! All limits of the client-facing API.

#[cfg(test)]
mod page;

use std::time::Duration;

use mainstay_threads::memory::Memory;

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

/// The maximum number of threads that hash passwords. There is at most one thread per two cores.
/// Argon2id uses 19 MiB on each thread.
pub const HASHING_THREADS: usize = 4;

/// Added to the nice value of the threads that hash passwords. When all cores are busy, the value 5
/// gives such a thread a third of the CPU time that a thread with normal priority gets.
pub const HASHING_NICENESS: i32 = 5;

/// The maximum number of logins in one queue. A queue belongs to one trusted user at an address, or to
/// all untrusted users of an address. At 20 hashes per second, logins in a longer queue would time out.
/// A user is trusted at an address after a successful login from that address.
pub const HASHING_QUEUE_LENGTH: usize = 128;

/// The maximum number of active queues for untrusted users. The queues for trusted users have the
/// same limit. Queues take turns, so a login waits for at most one login of each other queue.
pub const HASHING_QUEUES: usize = 128;

/// The maximum length of a password. A login with a longer one fails, and the password is not hashed.
pub const PASSWORD_BYTES: usize = 512;

/// bcrypt uses at most this many bytes of a password.
pub const BCRYPT_BYTES: usize = 72;

/// A login with a longer user name is refused, unless a user with this name exists. etcd has no limit.
pub const USER_NAME_BYTES: usize = 512;

/// Reflection streams that can be open at the same time. A tool can keep one open while it runs.
pub const CONCURRENT_REFLECTION_STREAMS: usize = 64;

/// The maximum size of a reflection request. It contains the name of a symbol or a file.
pub const REFLECTION_REQUEST_BYTES: usize = 4096;

/// Longer values of `tracestate` and `traceparent` are ignored. The standard (W3C Trace Context)
/// requires support for this length.
pub const TRACE_HEADER_BYTES: usize = 512;

/// Errors quote at most this many bytes of a text that a client has sent.
pub const QUOTED_BYTES: usize = 1024;

/// The maximum number of pairs of user and address whose failed logins are counted.
pub const THROTTLED_USERS: usize = 10_000;

/// The maximum number of addresses from which failed logins of untrusted users are counted.
pub const THROTTLED_NETWORKS: usize = 10_000;

/// The maximum number of pairs of user and address that count as trusted after a successful login.
pub const TRUSTED_USERS: usize = 10_000;

/// Keys in the first chunk of a RangeStream, as in etcd.
pub const STREAM_FIRST_CHUNK_KEYS: usize = 10;

/// Small stream messages are sent together in DATA frames of up to this size.
pub const COALESCE_BYTES: usize = 16 * 1024;

/// Stream messages of at least this size are sent without copying them.
pub const UNCOPIED_BYTES: usize = 4 * 1024;

/// A connection collects up to this many bytes for one write to its socket.
pub const WRITE_BUFFER_BYTES: usize = 63 * 1024;
/// While this many buffers of a store wait for their clients, its other connections get none.
pub const WAITING_WRITE_BUFFERS: usize = 128;

/// The bounds for the HTTP/2 receive window of one stream.
const STREAM_WINDOW_BYTES: (usize, usize) = (64 << 10, 2 * MIB);

/// A request that is still incomplete after this time is slow.
pub const UPLOAD_TIME: Duration = Duration::from_millis(500);

/// The most bytes of the long requests that one store has in progress. More would only wait for the log, and time out there.
pub const UPLOAD_BYTES: usize = 64 * MIB;

/// Bytes of one stream that can wait in the send buffer.
pub const SEND_BUFFER_BYTES: usize = 48 * 1024;

/// The maximum number of streams of one connection that the client has reset and the server has not
/// accepted yet. Above it, the server closes the connection (CVE-2023-44487). The default of h2 is
/// 20, but clients cancel all their calls while a member is paused. An unauthenticated connection
/// cannot come near this number, because it reads only `UNAUTHENTICATED_READ_BYTES` at a time.
pub const PENDING_RESETS: usize = 100_000;

/// The maximum number of streams that h2 resets in the life of one connection because of an error
/// of the client. Its default is 1,024, but grpc-java causes such errors when calls time out. The
/// resets use memory until they are sent. So an unauthenticated connection is not read while its
/// client does not read (`socket.rs`).
pub const ERROR_RESETS: usize = 100_000;

/// The maximum size of the headers of one HTTP/2 request.
pub const HEADER_LIST_BYTES: u32 = 64 * 1024;

/// The buffer for the head of an HTTP/1 request.
pub const HTTP1_BUFFER_BYTES: usize = 64 * 1024;

/// JSON can be this many times as long as the largest gRPC message: base64 adds a third, and names
/// and white space add more. After the conversion, the limit for gRPC messages applies.
pub const JSON_GROWTH: usize = 4;

/// JSON and messages up to this size are converted on the client thread.
pub const INLINE_JSON_BYTES: usize = 16 * 1024;

/// The read buffer of a websocket.
pub const WEBSOCKET_BUFFER_BYTES: usize = 8 * 1024;

/// A longer message of a websocket is sent in several frames.
pub const WEBSOCKET_FRAME_BYTES: usize = 64 * 1024;

/// The maximum number of values of `client-api-version` that get their own time series. Further
/// values share one series with the label value `other`.
pub const CLIENT_VERSIONS: usize = 16;

/// The maximum length of a `client-api-version`. Longer ones count as `other`.
pub const CLIENT_VERSION_BYTES: usize = 32;

/// The default of `--max-concurrent-streams`, as in etcd: no limit. At a limit, gRPC libraries wait without an error, and
/// jetcd has a stream for each watcher.
pub const CONCURRENT_STREAMS: u32 = u32::MAX;

/// The work of one watch response. At the default rate, a member sends a store 131,072 of them in a second.
pub const STORE_EVENT_WORK: usize = 512;

/// A connection that opens more streams is closed, unless it is authenticated and the member has the memory for them.
pub const STREAMS_MIN: usize = 10_000;

/// A message or JSON object up to this size, compressed or not, is decoded before its client is
/// authenticated. Longer ones are read only with a valid token or certificate.
pub const UNAUTHENTICATED_MESSAGE_BYTES: usize = 16 * 1024;

/// The memory of a call that waits for its client: its stream and its task, as measured.
pub const WAITING_CALL_BYTES: usize = 8 * 1024;

/// The memory of one header in addition to its name and value.
pub const HEADER_BYTES: usize = 100;

/// The memory of one decoded operation, compare or other element of a request.
pub const ELEMENT_BYTES: usize = 256;

/// The maximum memory of the requests of unauthenticated clients: for one connection, and for all connections.
pub const UNAUTHENTICATED_CONNECTION_BYTES: usize = 4 * MIB;
pub const UNAUTHENTICATED_BYTES: usize = 32 * MIB;

/// The memory of an unread response in addition to its text, as measured: the encoded headers and
/// the state of the stream.
pub const UNREAD_CALL_BYTES: usize = 2 * 1024;

/// Unauthenticated connections together get 1/`UNAUTHENTICATED_CPU_DIVISOR` of the time of one client
/// thread. When they have used more, they must wait.
/// Each wait is shortened by `UNAUTHENTICATED_CPU_BURST`, so a short burst of work causes no wait.
pub const UNAUTHENTICATED_CPU_DIVISOR: u32 = 4;
pub const UNAUTHENTICATED_CPU_BURST: Duration = Duration::from_millis(8);

/// An unauthenticated connection reads at most this many bytes before other work can run on its
/// client thread. A request can be as short as 12 bytes, so this is up to 341 requests.
pub const UNAUTHENTICATED_READ_BYTES: usize = 4 * 1024;

/// The maximum number of header fields in one request. The encoded size does not limit their memory
/// well, because HPACK can encode a field of 100 bytes in one byte.
pub const HEADER_FIELDS: usize = 256;

/// Long messages that are decompressed at the same time. Others wait.
pub const CONCURRENT_DECOMPRESSIONS: usize = 2;

/// If a request is answered before its end, up to this many bytes of the rest are read and
/// discarded. This is what a client can send before it sees the response.
pub const DISCARDED_REQUEST_BYTES: usize = STREAM_WINDOW_BYTES.1;

/// The time limit for reading the rest of a request that was answered before its end.
pub const DISCARDED_REQUEST_TIME: Duration = Duration::from_secs(1);

/// A request times out if its client sends nothing for this long.
pub const STALLED_REQUEST_TIME: Duration = Duration::from_secs(30);

/// The time limit for the head of an HTTP/1 request or the preface of HTTP/2, from its first byte.
/// There is no limit for the time between requests.
pub const REQUEST_HEAD_TIME: Duration = Duration::from_secs(30);

/// An incomplete request head counts against the memory limits if it is longer than `SHORT_HEAD_BYTES`.
/// Its size is multiplied by `HEAD_GROWTH`, because we have measured that its buffers use that much memory.
pub const SHORT_HEAD_BYTES: usize = 4 * 1024;
pub const HEAD_GROWTH: usize = 5;

/// A connection with this much unread data is monitored.
pub const MONITORED_BYTES: usize = 8 << 10;

/// If more than `PAUSE_BYTES` of responses for a client have become ready since it last read anything,
/// its next requests wait until it reads. `PAUSE_BYTES_UNDER_PRESSURE` applies instead while the unread
/// responses of a store exceed [`Limits::unread_bytes`].
pub const PAUSE_BYTES: usize = 4 * MIB;
pub const PAUSE_BYTES_UNDER_PRESSURE: usize = MIB / 4;

/// While its memory is needed, a client must read something within this time, and of each stream within the longer one.
pub const UNREAD_TIME: Duration = Duration::from_secs(20);
pub const UNREAD_STREAM_TIME: Duration = Duration::from_secs(60);

/// For this time, the watches of a new stream that have a start revision wait at the limit of their store.
pub const WATCH_RESUME_TIME: Duration = Duration::from_secs(60);

/// The memory of a stream, as measured.
pub const STREAM_BYTES: usize = 20 << 10;

const MIB: usize = 1024 * 1024;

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
    /// Above these unread bytes of one store, its clients must read.
    pub(crate) fn unread_bytes(memory: &Memory) -> usize {
        (memory.limit() / 8).min(256 * MIB)
    }

    /// The receive windows of a stream and of a connection. Flow control keeps the rest of a waiting request at its client.
    pub(crate) fn windows(memory: &Memory) -> (usize, usize) {
        let (least, most) = STREAM_WINDOW_BYTES;
        let limit = memory.limit();
        ((limit / 4096).clamp(least, most), limit.min(1024 * MIB))
    }

    /// An authenticated connection with more streams is closed. A limit from the flag needs no second one.
    pub(crate) fn streams_in_memory(&self) -> usize {
        match self.concurrent_streams {
            CONCURRENT_STREAMS => (self.memory.limit() / 6 / STREAM_BYTES).max(STREAMS_MIN),
            _ => usize::MAX,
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
            memory: Memory::new(3072 * MIB),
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
