//! The limits of connections and of their messages.

use std::time::Duration;

use mainstay_admission::limits::STREAM_BYTES;
use mainstay_admission::memory::Memory;

const MIB: usize = 1024 * 1024;

/// Errors quote at most this many bytes of a text that a client has sent.
pub const QUOTED_BYTES: usize = 1024;

/// Small stream messages are sent together in DATA frames of up to this size.
pub const COALESCE_BYTES: usize = 16 * 1024;

/// Stream messages of at least this size are sent without copying them.
pub const UNCOPIED_BYTES: usize = 4 * 1024;

/// A connection collects up to this many bytes for one write to its socket.
pub const WRITE_BUFFER_BYTES: usize = 63 * 1024;
/// While this many buffers of a store wait for their clients, its other connections get none.
pub const WAITING_WRITE_BUFFERS: usize = 128;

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

/// The default of `--max-concurrent-streams`, as in etcd: no limit. At a limit, gRPC libraries wait without an error, and
/// jetcd has a stream for each watcher.
pub const CONCURRENT_STREAMS: u32 = u32::MAX;

/// A connection that opens more streams is closed, unless it is authenticated and the member has the memory for them.
pub const STREAMS_MIN: usize = 10_000;

/// A message or JSON object up to this size, compressed or not, is decoded before its client is
/// authenticated. Longer ones are read only with a valid token or certificate.
pub const UNAUTHENTICATED_MESSAGE_BYTES: usize = 16 * 1024;

/// The memory of one header in addition to its name and value.
pub const HEADER_BYTES: usize = 100;

/// The memory of one decoded operation, compare or other element of a request.
pub const ELEMENT_BYTES: usize = 256;

/// The maximum memory of the requests of unauthenticated clients on one connection.
pub const UNAUTHENTICATED_CONNECTION_BYTES: usize = 4 * MIB;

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
pub const DISCARDED_REQUEST_BYTES: usize = 2 * MIB;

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
/// responses of a store exceed [`unread_bytes`].
pub const PAUSE_BYTES: usize = 4 * MIB;
pub const PAUSE_BYTES_UNDER_PRESSURE: usize = MIB / 4;
/// The same while unread responses fill the backlog.
pub const PAUSE_BYTES_WITH_FULL_BACKLOG: usize = 16 << 10;

/// While its memory is needed, a client must read something within this time, and of each stream within the longer one.
pub const UNREAD_TIME: Duration = Duration::from_secs(20);
pub const UNREAD_STREAM_TIME: Duration = Duration::from_secs(60);

/// What TLS keeps while its socket takes no more: the default of rustls.
pub const TLS_BUFFER_BYTES: usize = 64 << 10;

/// While the backlog is full, a client must read something within this time, and of each stream within the longer one.
pub const BACKLOG_TIME: Duration = Duration::from_secs(3);
pub const BACKLOG_STREAM_TIME: Duration = Duration::from_secs(10);

/// The memory limit in tests and tools.
pub const DEFAULT_MEMORY_BYTES: usize = 3072 * MIB;

/// Above these unread bytes of one store, its clients must read.
pub fn unread_bytes(memory: &Memory) -> usize {
    memory.shares().unread()
}

/// The receive windows of a stream and of a connection. Flow control keeps the rest of a waiting request at its client.
pub fn windows(memory: &Memory) -> (usize, usize) {
    let shares = memory.shares();
    (shares.stream_window(), shares.connection_window())
}

/// An authenticated connection with more streams is closed. A limit from the flag needs no second one.
pub fn streams_in_memory(memory: &Memory, concurrent_streams: u32) -> usize {
    match concurrent_streams {
        CONCURRENT_STREAMS => {
            (memory.shares().connection_streams() / STREAM_BYTES).max(STREAMS_MIN)
        }
        _ => usize::MAX,
    }
}
