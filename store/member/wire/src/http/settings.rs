//! The limits that hyper enforces for a connection.

use std::time::Duration;

use hyper_util::rt::TokioTimer;
use hyper_util::server::conn::auto::Builder;

use crate::budget::{ConnectionExecutor, ConnectionState, names};
use crate::limits::{
    ERROR_RESETS, HEADER_LIST_BYTES, HTTP1_BUFFER_BYTES, PENDING_RESETS, SEND_BUFFER_BYTES,
};

/// The limits of a connection that flags can change.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionSettings {
    pub concurrent_streams: u32,
    pub keepalive_min_time: Duration,
    pub keepalive_interval: Duration,
    pub keepalive_timeout: Duration,
}

pub fn builder(
    limits: &ConnectionSettings,
    connection: &ConnectionState,
    executor: ConnectionExecutor,
) -> Builder<ConnectionExecutor> {
    let mut builder = Builder::new(executor);
    builder
        .http1()
        .timer(TokioTimer::new())
        // hyper's timeout for reading headers would also close idle connections. `socket.rs` has a
        // time limit for request heads instead.
        .header_read_timeout(None)
        .max_buf_size(HTTP1_BUFFER_BYTES);
    let (of_stream, of_connection) = connection.windows;
    let interval = Some(limits.keepalive_interval).filter(|interval| !interval.is_zero());
    builder
        .http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(of_stream as u32)
        .initial_connection_window_size(of_connection as u32)
        .max_concurrent_streams(Some(limits.concurrent_streams).filter(|max| *max < u32::MAX))
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES)
        .max_pending_accept_reset_streams(PENDING_RESETS)
        .max_local_error_reset_streams(ERROR_RESETS)
        .keep_alive_interval(interval)
        .keep_alive_timeout(limits.keepalive_timeout)
        // grpc-go sends no `date` header either. hyper would have to format the date again every second.
        .auto_date_header(false);
    builder
}

/// The name of the limit, if hyper has closed the connection because of one of its own limits.
pub fn limit_of_hyper(error: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    if error.downcast_ref::<hyper::Error>()?.is_parse_too_large() {
        return Some(names::HEADER_BYTES);
    }
    let error = error.source()?.downcast_ref::<h2::Error>()?;
    let is_limit = error.is_library() && error.reason() == Some(h2::Reason::ENHANCE_YOUR_CALM);
    is_limit.then_some(names::HTTP2_LIBRARY)
}
