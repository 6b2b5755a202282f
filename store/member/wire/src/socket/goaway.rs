//! The GOAWAY frames that hyper does not send (RFC 9113, section 6.8).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use tokio::io::AsyncWrite;

use super::Socket;
use super::frame_limits::TooMany;
use super::frames::{FrameHeader, Kind};
use super::late_ack::LateAck;
use crate::budget::names;

/// The head of the frame after its length: its type, no flags, and stream 0.
const HEAD_END: &[u8] = b"\x07\0\0\0\0\0";
const HIGHEST_STREAM: u32 = 0x7fff_ffff;
const NO_ERROR: u32 = 0;
const ENHANCE_YOUR_CALM: u32 = 11;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Open,
    /// hyper's first GOAWAY excludes no stream. It sends the second when the client has answered a ping.
    Announced,
    Final,
}

impl Ending {
    pub fn count_sent(&mut self, head: FrameHeader) {
        if head.kind == Kind::GoAway {
            *self = match self {
                Ending::Open => Ending::Announced,
                Ending::Announced | Ending::Final => Ending::Final,
            };
        }
    }
}

impl<I: AsyncWrite + Unpin> Socket<I> {
    /// Closes the connection of a client that has exceeded a limit.
    pub(super) fn close_with_goaway(&mut self, cx: &mut Context<'_>, cause: TooMany) -> io::Error {
        let limit = cause.limit().unwrap_or(names::PING_RATE);
        self.connection.count_refusal(limit);
        let reason = cause.reason();
        self.close(cx, HIGHEST_STREAM, ENHANCE_YOUR_CALM, reason);
        io::Error::other(format!("connection closed: {reason}"))
    }

    /// Sends a GOAWAY frame first, if no other frame is partly sent and the socket accepts it immediately.
    fn close(&mut self, cx: &mut Context<'_>, last_stream: u32, code: u32, reason: &str) {
        self.ending = Ending::Final;
        if self.outgoing.is_at_frame_boundary() && !matches!(self.late_ack, LateAck::Due(_)) {
            let (last_stream, code) = (last_stream.to_be_bytes(), code.to_be_bytes());
            let payload = [&last_stream, &code, reason.as_bytes()].concat();
            let length = u8::try_from(payload.len()).unwrap_or_default();
            let goaway = [&[0, 0, length], HEAD_END, &payload].concat();
            let mut left = goaway.as_slice();
            while let Poll::Ready(Ok(written @ 1..)) = Pin::new(&mut self.io).poll_write(cx, left) {
                left = left.get(written..).unwrap_or_default();
            }
            let _ = Pin::new(&mut self.io).poll_flush(cx);
        }
        let _ = Pin::new(&mut self.io).poll_shutdown(cx);
    }
}

/// Tells a client that has not answered the announcement which of its calls were never read, so that it can send them elsewhere.
impl<I: AsyncWrite + Unpin> Drop for Socket<I> {
    fn drop(&mut self) {
        if self.ending == Ending::Announced && !self.is_write_blocked {
            let mut cx = Context::from_waker(Waker::noop());
            self.close(&mut cx, self.frame_limits.newest_stream, NO_ERROR, "");
        }
    }
}
