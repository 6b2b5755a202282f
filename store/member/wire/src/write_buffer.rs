//! Joins the writes of an HTTP/2 connection.
//!
//! h2 flushes after each DATA frame of 256 bytes or more. A response would then need one system call for its message and
//! one for its trailers, and each call wakes the client. So [`BufferedIo`] ignores these flushes, and
//! [`WriteBuffer::drive`] sends the bytes when the connection has nothing more to do.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use mainstay_admission::{Gauge, Held};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::budget::{BlockedSocket, ConnectionState};
use crate::limits::{TLS_BUFFER_BYTES, WAITING_WRITE_BUFFERS, WRITE_BUFFER_BYTES};

/// The first allocation. It is enough for a few short responses.
const FIRST_BYTES: usize = 4 << 10;

/// Turns the buffer on. Before that, all calls go straight to the socket.
#[derive(Clone, Default)]
pub struct Switch(Arc<AtomicBool>);

impl Switch {
    pub fn turn_on(&self) {
        self.0.store(true, Relaxed);
    }

    fn is_on(&self) -> bool {
        self.0.load(Relaxed)
    }
}

struct State<I> {
    connection: Arc<ConnectionState>,
    blocked: Option<BlockedSocket>,
    has_waiting_write: bool,
    has_tls: bool,
    /// Set while the bytes outlast a turn of the connection.
    waiting: Option<Held>,
    io: I,
    switch: Switch,
    /// Has no memory while the connection is idle.
    bytes: Vec<u8>,
    /// How many of the bytes the socket has taken.
    sent: usize,
    /// Whether the socket, which may be TLS with a buffer of its own, has bytes that were not flushed.
    needs_flush: bool,
    has_received: bool,
}

/// The socket as hyper sees it. Only the task of the connection takes the lock.
pub struct BufferedIo<I>(Arc<Mutex<State<I>>>);

/// Sends what a [`BufferedIo`] has collected.
pub struct WriteBuffer<I>(Arc<Mutex<State<I>>>);

impl<I: AsyncWrite + Unpin> WriteBuffer<I> {
    pub fn new(
        io: I,
        switch: Switch,
        connection: &Arc<ConnectionState>,
        has_tls: bool,
    ) -> (WriteBuffer<I>, BufferedIo<I>) {
        let state = Arc::new(Mutex::new(State {
            connection: connection.clone(),
            blocked: None,
            has_waiting_write: false,
            has_tls,
            waiting: None,
            io,
            switch,
            bytes: Vec::new(),
            sent: 0,
            needs_flush: false,
            has_received: false,
        }));
        (WriteBuffer(state.clone()), BufferedIo(state))
    }

    /// Runs the connection that owns the [`BufferedIo`], and flushes whenever it waits.
    ///
    /// If it has just received requests, their tasks get one turn first. So the answer to a ping, which grpc-go sends with
    /// many of its requests, shares a write with their responses.
    pub fn drive<T>(
        &self,
        mut connection: impl Future<Output = T> + Unpin,
    ) -> impl Future<Output = io::Result<T>> {
        let mut has_yielded = false;
        poll_fn(move |cx| {
            let polled = Pin::new(&mut connection).poll(cx);
            let mut state = self.0.lock();
            let has_received = std::mem::take(&mut state.has_received);
            has_yielded = !has_yielded && has_received && state.needs_flush && polled.is_pending();
            if has_yielded {
                state.count_as_waiting();
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            // A connection that ends in order has waited in `poll_shutdown`. A broken one does not wait for its client.
            match (polled, state.poll_flush(cx)) {
                (Poll::Ready(output), _) => Poll::Ready(Ok(output)),
                (Poll::Pending, Poll::Ready(Err(error))) => Poll::Ready(Err(error)),
                (Poll::Pending, Poll::Ready(Ok(()))) => Poll::Pending,
                (Poll::Pending, Poll::Pending) => {
                    state.count_as_waiting();
                    Poll::Pending
                }
            }
        })
    }
}

impl<I: AsyncWrite + Unpin> State<I> {
    /// The buffers of the store that wait for their clients. At the limit, its other connections write straight to their
    /// sockets. So clients that do not read cost little memory.
    fn all_waiting(&self) -> &Gauge {
        &self.connection.budget().waiting_buffers
    }

    /// Books the socket while it takes no more.
    fn record_wait<T>(
        &mut self,
        cx: &Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.blocked = None;
        } else if self.blocked.is_none() {
            let of_tls = if self.has_tls { TLS_BUFFER_BYTES } else { 0 };
            let own = if self.is_buffering() {
                WRITE_BUFFER_BYTES
            } else {
                0
            };
            self.blocked = BlockedSocket::new(&self.connection, of_tls + own);
            self.connection.check(cx)?;
        }
        polled
    }

    fn record_write(
        &mut self,
        cx: &Context<'_>,
        write: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        self.has_waiting_write = write.is_pending();
        self.record_wait(cx, write)
    }

    fn poll_flush_socket(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.io).poll_flush(cx);
        match flushed {
            // A socket without TLS has nothing to flush, also while it is full.
            Poll::Ready(_) if self.has_waiting_write => flushed,
            _ => self.record_wait(cx, flushed),
        }
    }

    fn count_as_waiting(&mut self) {
        if self.waiting.is_none() {
            self.waiting = self.all_waiting().hold(1, usize::MAX);
        }
    }

    fn is_buffering(&self) -> bool {
        self.needs_flush
            || (self.switch.is_on() && self.all_waiting().get() < WAITING_WRITE_BUFFERS)
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest @ [_, ..]) = self.bytes.get(self.sent..) {
            let write = Pin::new(&mut self.io).poll_write(cx, rest);
            match ready!(self.record_write(cx, write))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.sent += written,
            }
        }
        self.bytes.clear();
        self.sent = 0;
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.needs_flush {
            ready!(self.poll_send(cx))?;
            self.bytes = Vec::new();
            ready!(self.poll_flush_socket(cx))?;
            (self.needs_flush, self.waiting) = (false, None);
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the number of bytes that fit.
    fn append(&mut self, piece: &[u8]) -> usize {
        let length = WRITE_BUFFER_BYTES.min(self.bytes.len() + piece.len());
        let count = length - self.bytes.len();
        let capacity = length.next_power_of_two();
        let capacity = capacity.clamp(FIRST_BYTES, WRITE_BUFFER_BYTES);
        self.bytes.reserve_exact(capacity - self.bytes.len());
        self.bytes
            .extend_from_slice(piece.get(..count).unwrap_or_default());
        count
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for BufferedIo<I> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        let read = Pin::new(&mut state.io).poll_read(cx, buffer);
        state.has_received |= read.is_ready();
        read
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for BufferedIo<I> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.0.lock();
        if !state.is_buffering() {
            let write = Pin::new(&mut state.io).poll_write_vectored(cx, pieces);
            return state.record_write(cx, write);
        }
        if state.bytes.len() == WRITE_BUFFER_BYTES && state.poll_send(cx)?.is_pending() {
            // The limits on unread responses measure a client's progress by the bytes that are accepted here.
            match std::mem::take(&mut state.sent) {
                0 => return Poll::Pending,
                sent => drop(state.bytes.drain(..sent)),
            }
        }
        state.needs_flush = true;
        Poll::Ready(Ok(pieces.iter().map(|piece| state.append(piece)).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        match state.needs_flush {
            true => Poll::Ready(Ok(())),
            false => state.poll_flush_socket(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        ready!(state.poll_flush(cx))?;
        Pin::new(&mut state.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
