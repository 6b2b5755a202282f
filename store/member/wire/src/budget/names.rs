//! The names of limits: the field `limit` in the log, and the label of `mainstay_refused_total`.

pub const REQUEST_BYTES: &str = "request_bytes";
pub const REQUEST_CONNECTION_BYTES: &str = "request_bytes_of_connection";
pub const UNAUTHENTICATED_BYTES: &str = "unauthenticated_bytes";
pub const UNAUTHENTICATED_CONNECTION_BYTES: &str = "unauthenticated_bytes_of_connection";
pub const UNAUTHENTICATED_MESSAGE: &str = "unauthenticated_message";
pub const OPEN_STREAMS: &str = "open_streams";
pub const STALLED_REQUEST: &str = "stalled_request";
pub const STALLED_HEAD: &str = "stalled_request_head";
pub const UNREAD_RESPONSES: &str = "unread_answers";
pub const UNREAD_STREAMS: &str = "unread_streams";
pub const BACKLOG: &str = "backlog";
pub const STREAM_RESETS: &str = "stream_resets";
pub const CONTROL_FRAMES: &str = "control_frames";
pub const HEADER_FIELDS: &str = "header_fields";
pub const CROSS_SITE_WRITE: &str = "cross_site_write";

pub const MAX_REQUEST_BYTES: &str = "max-request-bytes";
pub const MAX_CONCURRENT_STREAMS: &str = "max-concurrent-streams";
pub const PING_RATE: &str = "grpc-keepalive-min-time";
pub const PING_TIMEOUT: &str = "grpc-keepalive-timeout";
pub const HEADER_BYTES: &str = "header_bytes";
pub const HTTP2_LIBRARY: &str = "http2_frames";
pub const REFLECTION_STREAMS: &str = "reflection_streams";

/// The metrics page shows these from the start, and the others from their first refusal.
pub const ALL: &[&str] = &[
    REQUEST_BYTES,
    REQUEST_CONNECTION_BYTES,
    UNAUTHENTICATED_BYTES,
    UNAUTHENTICATED_CONNECTION_BYTES,
    UNAUTHENTICATED_MESSAGE,
    OPEN_STREAMS,
    STALLED_REQUEST,
    STALLED_HEAD,
    UNREAD_RESPONSES,
    UNREAD_STREAMS,
    BACKLOG,
    STREAM_RESETS,
    CONTROL_FRAMES,
    HEADER_FIELDS,
    CROSS_SITE_WRITE,
];
