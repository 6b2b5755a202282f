//! Wraps the socket of a client, and inspects the HTTP/2 frames between the socket and hyper.
//!
//! hyper does not report pings, floods of frames, or unusual headers, so this file reads the head
//! of each frame. `frame_limits.rs` has the limits. A connection that exceeds them is closed as in
//! grpc-go, with GOAWAY `ENHANCE_YOUR_CALM`. Only `authority.rs` and `small_frames.rs` change the bytes
//! that hyper receives, and only `late_ack.rs` changes the order of what hyper sends.
//! A connection that is not HTTP/2 is passed through, with a time limit for request heads (`head_timer.rs`).

mod authority;
mod fields;
mod frame_limits;
mod frames;
mod goaway;
mod head_timer;
mod late_ack;
mod pending_bytes;
mod small_frames;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use frame_limits::{FrameLimits, TooMany};
use frames::{FrameHeader, Frames, HEAD_BYTES, Kind};
use goaway::Ending;
use head_timer::HeadTimer;
use late_ack::LateAck;
use pending_bytes::PendingBytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use crate::budget::ConnectionState;
use crate::limits::streams_in_memory;

/// The length of the HTTP/2 preface.
const PREFACE_BYTES: usize = 24;
/// The preface starts with `PRI`, which is not an HTTP/1 method.
const PREFACE_START: &[u8] = b"PRI";

/// The socket of a client.
pub struct Socket<I: AsyncWrite + Unpin> {
    io: I,
    connection: Arc<ConnectionState>,
    incoming: Frames,
    outgoing: Frames,
    protocol: Protocol,
    frame_limits: FrameLimits,
    /// The head of a HEADERS frame whose payload has not arrived completely.
    headers_frame: Option<FrameHeader>,
    /// Where the first small frames that can be joined begin, in the bytes that were inspected last.
    joinable_from: Option<usize>,
    pending: PendingBytes,
    head_timer: HeadTimer,
    late_ack: LateAck,
    /// Whether the last write had to wait for the client.
    is_write_blocked: bool,
    ending: Ending,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    /// Not known yet. The value is the number of received bytes, all of which match the start of the
    /// HTTP/2 preface.
    Unknown(usize),
    Http2,
    Other,
}

impl<I: AsyncWrite + Unpin> Socket<I> {
    /// A client must not send pings more often than once per `min_ping_interval`.
    pub fn new(io: I, connection: Arc<ConnectionState>, min_ping_interval: Duration) -> Socket<I> {
        Socket {
            io,
            connection,
            incoming: Frames::starting_after(PREFACE_BYTES),
            outgoing: Frames::starting_after(0),
            protocol: Protocol::Unknown(0),
            frame_limits: FrameLimits::new(min_ping_interval),
            headers_frame: None,
            joinable_from: None,
            pending: PendingBytes::default(),
            head_timer: HeadTimer::default(),
            late_ack: LateAck::default(),
            is_write_blocked: false,
            ending: Ending::Open,
        }
    }

    /// hyper enforces `--max-concurrent-streams`; the socket only logs it.
    pub fn with_stream_limits(mut self, concurrent_streams: u32) -> Socket<I> {
        self.frame_limits.streams_max = concurrent_streams as usize;
        self.frame_limits.streams_in_memory =
            streams_in_memory(self.connection.budget().memory(), concurrent_streams);
        self
    }

    /// Inspects received bytes, and returns how many of them can be passed on to hyper. The next
    /// call must get the remaining bytes again, followed by the newly received bytes.
    fn inspect_received(&mut self, bytes: &mut [u8]) -> Result<usize, TooMany> {
        if let Protocol::Unknown(seen) = self.protocol {
            let rest = PREFACE_START.get(seen..).unwrap_or_default();
            let pairs = rest.iter().zip(bytes.iter());
            let matching = pairs.take_while(|(a, b)| a == b).count();
            self.protocol = match seen + matching {
                matched if matched == PREFACE_START.len() => Protocol::Http2,
                matched if matching == bytes.len() => Protocol::Unknown(matched),
                _ => Protocol::Other,
            };
        }
        if self.protocol == Protocol::Other {
            return Ok(bytes.len());
        }
        self.frame_limits.is_authenticated = self.connection.is_authenticated();
        self.joinable_from = None;
        // The stream and the position of the previous frame, if it can be joined.
        let mut previous = None;
        let mut at = 0;
        loop {
            let left = bytes.get_mut(at..).unwrap_or_default();
            if let Some(head) = self.headers_frame {
                if !authority::fix_authority(head, left)? {
                    return Ok(at);
                }
                self.headers_frame = None;
                self.head_timer.complete();
            }
            if left.is_empty() {
                return Ok(at);
            }
            let (used, head) = self.incoming.next(left);
            at += used;
            if let Some(head) = head {
                self.head_timer.complete();
                self.frame_limits.count_received(head)?;
                self.log_exceeded();
                let start = at.checked_sub(HEAD_BYTES);
                let start = start.filter(|_| small_frames::is_joinable(head));
                if let (Some((stream, from)), Some(_)) = (previous, start)
                    && stream == head.stream
                {
                    self.joinable_from.get_or_insert(from);
                }
                previous = start.map(|start| (head.stream, start));
                self.headers_frame = Some(head).filter(|head| head.kind == Kind::Headers);
            }
        }
    }

    fn inspect_sent(&mut self, bytes: &[u8]) {
        self.connection.release_headers();
        if self.protocol == Protocol::Http2 {
            self.outgoing.for_each_header(bytes, |head| {
                self.frame_limits.count_sent(head);
                self.ending.count_sent(head);
            });
            self.log_exceeded();
        }
    }

    /// Records whether a write has to wait, and resumes reading when that ends.
    fn record_write<T>(&mut self, cx: &Context<'_>, write: Poll<T>) -> Poll<T> {
        let was_blocked = std::mem::replace(&mut self.is_write_blocked, write.is_pending());
        if was_blocked && write.is_ready() {
            cx.waker().wake_by_ref();
        }
        write
    }

    fn log_exceeded(&mut self) {
        if let Some(limit) = self.frame_limits.exceeded.take() {
            self.connection.count_refusal(limit);
        }
    }

    fn write_due_ack(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !matches!(self.late_ack, LateAck::Due(_)) {
            return Poll::Ready(Ok(()));
        }
        let write = self.late_ack.write_if_due(Pin::new(&mut self.io), cx);
        self.record_write(cx, write)
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin> AsyncRead for Socket<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        this.connection.check(cx)?;
        loop {
            if this.pending.deliver(buffer) {
                return Poll::Ready(Ok(()));
            }
            if !this.pending.fits(buffer) {
                ready!(this.read_separately(cx))?;
                continue;
            }
            let before = buffer.filled().len();
            let copied = this.pending.copy_to(buffer);
            if this.read_some(cx, buffer)?.is_pending() {
                buffer.set_filled(before);
                return this.head_timer.check(cx, &this.connection).map(Err);
            }
            let bytes_read = buffer.filled_mut().get_mut(before..).unwrap_or_default();
            if bytes_read.len() == copied {
                // The end of the stream. Pending bytes are passed on unchanged.
                this.pending.take();
                return Poll::Ready(Ok(()));
            }
            let count = bytes_read.len() - copied;
            let http1_result = this.head_timer.count_http1(&this.connection, count);
            match this.inspect_received(bytes_read) {
                Err(too_many) => return Poll::Ready(Err(this.close_with_goaway(cx, too_many))),
                Ok(passed_bytes) => this.pending.take_from(buffer, before + passed_bytes),
            }
            if let Some(from) = this.joinable_from.take()
                && let Some(frames) = buffer.filled_mut().get_mut(before + from..)
            {
                let length = small_frames::join(frames);
                buffer.set_filled(before + from + length);
            }
            let http2_result = this
                .head_timer
                .count_headers(&this.connection, this.pending.incomplete_bytes());
            http1_result.and(http2_result).map_err(io::Error::other)?;
            if buffer.filled().len() > before {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin> Socket<I> {
    /// Reads from the client. When an unauthenticated connection has used up the bytes that it may
    /// read in one turn, it lets other tasks run first. It also waits while its client does not read,
    /// because each frame that it receives can add a frame to those that wait to be sent.
    fn read_some(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(limit) = self.connection.readable_bytes() else {
            return Pin::new(&mut self.io).poll_read(cx, buffer);
        };
        if self.is_write_blocked && self.protocol == Protocol::Http2 {
            return Poll::Pending;
        }
        if limit == 0 {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let mut io = (&mut self.io).take(u64::try_from(limit).unwrap_or(u64::MAX));
        ready!(Pin::new(&mut io).poll_read(cx, buffer))?;
        self.connection.count_read(buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }

    /// Reads into a separate buffer, because the buffer of the caller is too small for the pending
    /// bytes.
    fn read_separately(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut more = [0; 1024];
        let mut more = ReadBuf::new(&mut more);
        if self.read_some(cx, &mut more)?.is_pending() {
            return self.head_timer.check(cx, &self.connection).map(Err);
        }
        let mut bytes = self.pending.take();
        bytes.extend_from_slice(more.filled());
        let passed_bytes = match more.filled() {
            [] => bytes.len(),
            _ => match self.inspect_received(&mut bytes) {
                Ok(passed_bytes) => passed_bytes,
                Err(too_many) => return Poll::Ready(Err(self.close_with_goaway(cx, too_many))),
            },
        };
        self.pending.set(bytes, passed_bytes);
        let result = self
            .head_timer
            .count_headers(&self.connection, self.pending.incomplete_bytes());
        Poll::Ready(result.map_err(io::Error::other))
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Socket<I> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.connection.check(cx)?;
        ready!(self.write_due_ack(cx))?;
        let mut filled = pieces.iter().filter(|piece| !piece.is_empty());
        if let (Some(frames), None) = (filled.next(), filled.next())
            && self.protocol == Protocol::Http2
            && self.outgoing.is_at_frame_boundary()
            && self.late_ack.hold(frames)
        {
            self.inspect_sent(frames);
            return Poll::Ready(Ok(frames.len()));
        }
        let write = match pieces {
            [only] => Pin::new(&mut self.io).poll_write(cx, only),
            _ => Pin::new(&mut self.io).poll_write_vectored(cx, pieces),
        };
        let written = ready!(self.record_write(cx, write))?;
        self.late_ack.count_sent(written);
        let mut left = written;
        for piece in pieces {
            let part = piece.get(..left.min(piece.len())).unwrap_or_default();
            self.inspect_sent(part);
            left = left.saturating_sub(part.len());
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper flushes whenever it has nothing more to send, and never inside a block of headers.
        if self.outgoing.is_at_frame_boundary() {
            self.late_ack.check(cx);
        }
        ready!(self.write_due_ack(cx))?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.ending = Ending::Final;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
