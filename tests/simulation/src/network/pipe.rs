//! One direction of a connection. As in TCP, a lost packet stops all later bytes until it is sent again, and each
//! further loss doubles the pause.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::io::ReadBuf;

use crate::trace::now;
use crate::weather::Link;

/// The size of the sender's buffer, and of the receiver's window.
pub const BUFFER_BYTES: usize = 512 << 10;
const PACKET_BYTES: usize = 1400;
/// So many transmissions pass while no acknowledgement comes back.
const UNACKNOWLEDGED_MAX: u32 = 10;
/// The limits of Linux for the pause before a retransmission.
pub const RETRY_PAUSE_MIN: Duration = Duration::from_millis(200);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(120);

#[derive(Default)]
pub struct Pipe {
    unsent: BytesMut,
    /// Each with the time of its arrival. An empty one is the end of the stream.
    in_flight: VecDeque<(Duration, BytesMut)>,
    /// In flight, or received and not read.
    window_bytes: usize,
    received: VecDeque<BytesMut>,
    end: StreamEnd,
    unacknowledged: u32,
    retry_at: Duration,
    retry_pause: Duration,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum StreamEnd {
    #[default]
    NotYet,
    Unsent,
    InFlight,
    Received,
}

pub struct Path<'a> {
    pub link: &'a Link,
    pub back: &'a Link,
    /// This connection's share of the tick.
    pub time_to_send: Duration,
}

impl Pipe {
    pub fn has_much_to_send(&self) -> bool {
        self.unsent.len() > PACKET_BYTES && self.retry_at <= now()
    }

    pub fn transmit(&mut self, path: &Path<'_>, random: &mut StdRng) {
        if self.unsent.is_empty() && self.end != StreamEnd::Unsent || now() < self.retry_at {
            return;
        }
        let Path { link, back, .. } = path;
        self.unacknowledged = if back.is_cut {
            self.unacknowledged + 1
        } else {
            0
        };
        let is_large = self.unsent.len() > PACKET_BYTES;
        if link.is_cut
            || self.unacknowledged > UNACKNOWLEDGED_MAX
            || link.loses_large_packets && is_large
            || link.loss > 0.0 && random.random_bool(link.loss)
        {
            let first_pause = RETRY_PAUSE_MIN + link.delay + back.delay;
            self.retry_pause = (self.retry_pause * 2).max(first_pause).min(RETRY_PAUSE_MAX);
            self.retry_at = now() + self.retry_pause;
            return;
        }
        self.retry_pause = Duration::ZERO;
        let capacity = match is_large {
            true => (path.time_to_send.as_secs_f64() * link.bytes_per_second as f64) as usize,
            false => PACKET_BYTES,
        };
        let bytes = capacity
            .min(self.unsent.len())
            .min(BUFFER_BYTES - self.window_bytes);
        let arrival = now() + link.delay.mul_f64(random.random_range(0.8..=1.0));
        if self.unsent.is_empty() {
            self.end = StreamEnd::InFlight;
        } else if bytes == 0 {
            return;
        }
        self.window_bytes += bytes;
        self.in_flight
            .push_back((arrival, self.unsent.split_to(bytes)));
        self.wake_writer();
    }

    /// True if bytes have arrived.
    pub fn deliver(&mut self) -> bool {
        let mut has_bytes = false;
        while let Some((_, bytes)) = self
            .in_flight
            .pop_front_if(|(arrival, _)| *arrival <= now())
        {
            if bytes.is_empty() {
                self.end = StreamEnd::Received;
            } else {
                self.received.push_back(bytes);
                has_bytes = true;
            }
            self.wake_reader();
        }
        has_bytes
    }

    pub fn poll_read(&mut self, context: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<()> {
        let Some(first) = self.received.front_mut() else {
            if self.end == StreamEnd::Received {
                return Poll::Ready(());
            }
            self.reader = Some(context.waker().clone());
            return Poll::Pending;
        };
        let bytes = first.split_to(first.len().min(buffer.remaining()));
        buffer.put_slice(&bytes);
        self.window_bytes -= bytes.len();
        self.received.pop_front_if(|first| first.is_empty());
        Poll::Ready(())
    }

    pub fn poll_write(&mut self, context: &Context<'_>, bytes: &[u8]) -> Poll<usize> {
        let room = BUFFER_BYTES - self.unsent.len();
        if room == 0 {
            self.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let bytes = &bytes[..room.min(bytes.len())];
        self.unsent.extend_from_slice(bytes);
        Poll::Ready(bytes.len())
    }

    pub fn shut_down(&mut self) {
        if self.end == StreamEnd::NotYet {
            self.end = StreamEnd::Unsent;
        }
    }

    pub fn wake_reader(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    pub fn wake_writer(&mut self) {
        self.writer.take().into_iter().for_each(Waker::wake);
    }
}
