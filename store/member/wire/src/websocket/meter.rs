//! Counts the memory of the incomplete message that a websocket is reading.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::tungstenite::Message;

use crate::budget::{ClientClass, ConnectionState, LimitExceeded, Reservation};

/// The size of the header of a ping or pong from a client, including its mask (RFC 6455, section 5.2).
const CONTROL_HEADER_BYTES: usize = 6;

/// The bytes that a websocket has read since its last complete message.
#[derive(Clone)]
pub struct Meter(Arc<Mutex<Reservation>>);

impl Meter {
    /// For a client that is not authenticated yet.
    pub fn new(connection: &Arc<ConnectionState>) -> Meter {
        let reservation = Reservation::new(connection.clone(), ClientClass::Unauthenticated);
        Meter(Arc::new(Mutex::new(reservation)))
    }

    /// Call this when the client is authenticated, or needs no authentication.
    pub fn mark_authenticated(&self) -> Result<(), LimitExceeded> {
        self.0.lock().mark_authenticated()
    }

    /// Stops counting a message that was read completely.
    pub fn release(&self, message: &Message) {
        let mut reservation = self.0.lock();
        let remaining = match message {
            // Pings and pongs can arrive between the fragments of another message. The fragments stay in memory.
            Message::Ping(payload) | Message::Pong(payload) => {
                let frame = CONTROL_HEADER_BYTES + payload.len();
                reservation.bytes().saturating_sub(frame)
            }
            _ => 0,
        };
        // Reducing a reservation cannot fail.
        let _ = reservation.set(remaining);
    }
}

/// A connection whose received bytes are counted. Reading fails if the limit is reached.
pub struct MeteredIo<I> {
    pub io: I,
    pub meter: Meter,
}

impl<I: AsyncRead + Unpin> AsyncRead for MeteredIo<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        let received = buffer.filled().len() - before;
        let result = self.meter.0.lock().grow(received);
        Poll::Ready(result.map_err(io::Error::other))
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for MeteredIo<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use mainstay_admission::RefusalCounters;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::budget::Budget;

    #[tokio::test]
    async fn an_endless_message_is_refused() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        let meter = Meter::new(&connection);
        meter.mark_authenticated().unwrap();
        let (mut client, io) = tokio::io::duplex(64);
        let mut socket = MeteredIo {
            io,
            meter: meter.clone(),
        };
        let bytes_max = connection.windows.1 / 2;
        let mut other_request = Reservation::new(connection, ClientClass::Authenticated);
        other_request.grow(bytes_max - 10).unwrap();
        let mut buffer = [0; 8];
        client.write_all(&[1; 32]).await.unwrap();
        socket.read_exact(&mut buffer).await.unwrap();
        assert!(socket.read_exact(&mut buffer).await.is_err());
        meter.release(&Message::text(""));
        assert!(socket.read_exact(&mut buffer).await.is_ok());
    }

    #[test]
    fn fragments_still_count_after_a_ping() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        let meter = Meter::new(&connection);
        let (fragments, ping) = (1000, CONTROL_HEADER_BYTES + 2);
        meter.0.lock().grow(fragments + ping).unwrap();
        meter.release(&Message::Ping("hi".into()));
        assert_eq!(meter.0.lock().bytes(), fragments);
    }
}
