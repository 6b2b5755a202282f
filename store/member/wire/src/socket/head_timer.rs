//! Limits the time and the memory for the head of a request, or for the preface of HTTP/2.
//!
//! The timer starts with the first byte of the head. The time between two requests is not limited,
//! because connection pools keep idle connections.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::time::{Instant, Sleep};

use crate::budget::{ClientClass, ConnectionState, LimitExceeded, Reservation, names};
use crate::limits::{HEAD_GROWTH, REQUEST_HEAD_TIME, SHORT_HEAD_BYTES};

#[derive(Default)]
pub struct HeadTimer {
    head: Option<UnfinishedHead>,
    /// Whether the connection uses HTTP/2.
    is_http2: bool,
}

struct UnfinishedHead {
    started_at: Instant,
    /// The number of earlier HTTP/1 requests.
    earlier_requests: usize,
    bytes: usize,
    reservation: Reservation,
    /// Created when the socket has no more data.
    timeout: Option<Pin<Box<Sleep>>>,
}

impl UnfinishedHead {
    fn start(connection: &Arc<ConnectionState>) -> UnfinishedHead {
        let class = match connection.is_authenticated() {
            true => ClientClass::Authenticated,
            false => ClientClass::Unauthenticated,
        };
        UnfinishedHead {
            started_at: Instant::now(),
            earlier_requests: connection.requests.received_count(),
            bytes: 0,
            reservation: Reservation::new(connection.clone(), class),
            timeout: None,
        }
    }

    fn set_bytes(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        self.bytes = bytes;
        match bytes > SHORT_HEAD_BYTES {
            true => self.reservation.set(bytes.saturating_mul(HEAD_GROWTH)),
            false => Ok(()),
        }
    }
}

impl HeadTimer {
    /// Counts bytes received over HTTP/1. Bytes that arrive while a request is being answered
    /// belong to its body, and do not count.
    pub fn count_http1(
        &mut self,
        connection: &Arc<ConnectionState>,
        count: usize,
    ) -> Result<(), LimitExceeded> {
        if self.is_http2 || connection.requests.is_active() {
            return Ok(());
        }
        let requests = connection.requests.received_count();
        if (self.head.as_ref()).is_some_and(|head| head.earlier_requests != requests) {
            self.head = None;
        }
        let head = self
            .head
            .get_or_insert_with(|| UnfinishedHead::start(connection));
        head.set_bytes(head.bytes + count)
    }

    /// Stops the timer and marks the connection as HTTP/2. Call this function after the head of each
    /// HTTP/2 frame, and after all headers of a request.
    pub fn complete(&mut self) {
        self.is_http2 = true;
        self.head = None;
    }

    /// Records the current size of the incomplete headers of an HTTP/2 request.
    pub fn count_headers(
        &mut self,
        connection: &Arc<ConnectionState>,
        bytes: usize,
    ) -> Result<(), LimitExceeded> {
        if bytes == 0 {
            return Ok(());
        }
        let head = self
            .head
            .get_or_insert_with(|| UnfinishedHead::start(connection));
        head.set_bytes(bytes)
    }

    /// Returns an error when a head has taken too long. The socket calls this when it has no more data.
    pub fn check(
        &mut self,
        cx: &mut Context<'_>,
        connection: &Arc<ConnectionState>,
    ) -> Poll<io::Error> {
        let Some(head) = &mut self.head else {
            return Poll::Pending;
        };
        let requests = &connection.requests;
        if !self.is_http2
            && (requests.is_active() || requests.received_count() != head.earlier_requests)
        {
            self.head = None;
            return Poll::Pending;
        }
        let deadline = head.started_at + REQUEST_HEAD_TIME;
        let timeout = head
            .timeout
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        ready!(timeout.as_mut().poll(cx));
        connection.count_refusal(names::STALLED_HEAD);
        let text = "the head of a request was not completed in time";
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, text))
    }
}
