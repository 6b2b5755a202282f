//! Answers the ping with which grpc-go measures the bandwidth only when that measurement can matter.
//!
//! grpc-go sends this ping whenever it gets data, unless the previous one is still unanswered. With a prompt answer, each
//! short response costs both sides two more messages. The client only uses the answer to enlarge its window, which it does
//! if most of the window has arrived in the meantime. So the answer waits until much was sent, or for a short time.
//! All other pings, such as those for keepalive, are answered at once.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use mainstay_threads::tick;
use tokio::io::AsyncWrite;
use tokio::time::Sleep;

/// A PING frame with the flag ACK, and with the payload that grpc-go uses only for this purpose.
pub const ACK: &[u8] = b"\0\0\x08\x06\x01\0\0\0\0\x02\x04\x10\x10\x09\x0e\x07\x07";
/// A quarter of the smallest window.
pub const SENT_BYTES_MAX: usize = 16 << 10;
pub const DELAY_MAX: Duration = Duration::from_millis(100);

#[derive(Default)]
pub enum LateAck {
    #[default]
    None,
    Held {
        timer: Pin<Box<Sleep>>,
        sent_bytes: usize,
    },
    /// These bytes must be written before all others.
    Due(&'static [u8]),
}

impl LateAck {
    /// Returns true if `frames` is this answer, and is now held. They must begin at the boundary of a frame.
    pub fn hold(&mut self, frames: &[u8]) -> bool {
        let holds = frames == ACK && matches!(self, LateAck::None);
        if holds {
            *self = LateAck::Held {
                timer: Box::pin(tick(DELAY_MAX)),
                sent_bytes: 0,
            };
        }
        holds
    }

    pub fn count_sent(&mut self, bytes: usize) {
        if let LateAck::Held { sent_bytes, .. } = self {
            *sent_bytes += bytes;
        }
    }

    /// Makes the answer due if it has waited long enough. Call this only where another frame may follow.
    pub fn check(&mut self, cx: &mut Context<'_>) {
        if let LateAck::Held { timer, sent_bytes } = self
            && (*sent_bytes >= SENT_BYTES_MAX || timer.as_mut().poll(cx).is_ready())
        {
            *self = LateAck::Due(ACK);
        }
    }

    pub fn write_if_due(
        &mut self,
        mut io: Pin<&mut impl AsyncWrite>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while let LateAck::Due(bytes) = *self {
            let written = ready!(io.as_mut().poll_write(cx, bytes))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let rest = bytes.get(written..).filter(|rest| !rest.is_empty());
            *self = rest.map_or(LateAck::None, LateAck::Due);
        }
        Poll::Ready(Ok(()))
    }
}
