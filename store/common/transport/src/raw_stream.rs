//! The stream below a TLS connection: buffers in memory during the handshake, the socket
//! afterwards. So the cryptography of a handshake can run on another thread, while the runtime's
//! thread reads and writes the socket.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The bytes that a handshake has received, and the bytes that it wants to send.
#[derive(Default)]
pub(crate) struct HandshakeBuffers {
    pub received: Vec<u8>,
    /// The other side has closed the connection.
    pub ended: bool,
    pub to_send: Vec<u8>,
}

/// The stream that rustls reads and writes.
pub struct RawStream<S>(State<S>);

enum State<S> {
    Handshake(Arc<Mutex<HandshakeBuffers>>),
    Open {
        socket: S,
        /// Received during the handshake but not part of it: the beginning of the first request.
        first_bytes: Vec<u8>,
    },
}

impl<S> RawStream<S> {
    pub(crate) fn for_handshake(buffers: Arc<Mutex<HandshakeBuffers>>) -> RawStream<S> {
        RawStream(State::Handshake(buffers))
    }

    /// Switches to the socket once the handshake is done. `rest` contains the received bytes that
    /// were not passed to the handshake.
    pub(crate) fn open(&mut self, socket: S, rest: &[u8]) {
        let mut first_bytes = match &self.0 {
            State::Handshake(buffers) => std::mem::take(&mut buffers.lock().received),
            State::Open { .. } => Vec::new(),
        };
        first_bytes.extend_from_slice(rest);
        self.0 = State::Open {
            socket,
            first_bytes,
        };
    }

    /// The socket; `None` during the handshake.
    pub fn socket(&self) -> Option<&S> {
        match &self.0 {
            State::Handshake(_) => None,
            State::Open { socket, .. } => Some(socket),
        }
    }
}

/// Moves bytes from the front of `bytes` into `buffer`, as many as fit.
fn take_front(bytes: &mut Vec<u8>, buffer: &mut ReadBuf<'_>) {
    let count = bytes.len().min(buffer.remaining());
    buffer.put_slice(&bytes[..count]);
    match count == bytes.len() {
        // Free the memory.
        true => *bytes = Vec::new(),
        false => drop(bytes.drain(..count)),
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for RawStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.0 {
            State::Open {
                socket,
                first_bytes,
            } if first_bytes.is_empty() => Pin::new(socket).poll_read(context, buffer),
            State::Open { first_bytes, .. } => {
                take_front(first_bytes, buffer);
                Poll::Ready(Ok(()))
            }
            State::Handshake(buffers) => {
                let mut buffers = buffers.lock();
                if buffers.received.is_empty() && !buffers.ended {
                    // No waker is needed: `Tls::perform_handshake` polls again when it has received more bytes.
                    return Poll::Pending;
                }
                take_front(&mut buffers.received, buffer);
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RawStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            State::Open { socket, .. } => Pin::new(socket).poll_write(context, bytes),
            State::Handshake(buffers) => {
                buffers.lock().to_send.extend_from_slice(bytes);
                Poll::Ready(Ok(bytes.len()))
            }
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            State::Open { socket, .. } => Pin::new(socket).poll_write_vectored(context, slices),
            State::Handshake(buffers) => {
                let to_send = &mut buffers.lock().to_send;
                let before = to_send.len();
                slices
                    .iter()
                    .for_each(|slice| to_send.extend_from_slice(slice));
                Poll::Ready(Ok(to_send.len() - before))
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.socket().is_none_or(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            State::Open { socket, .. } => Pin::new(socket).poll_flush(context),
            State::Handshake(_) => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            State::Open { socket, .. } => Pin::new(socket).poll_shutdown(context),
            State::Handshake(_) => Poll::Ready(Ok(())),
        }
    }
}
