//! At a stop, keeps an HTTP/2 connection until its client has closed it. A client sends frames while it reads. At a closed
//! socket they would draw a reset, which discards the end of the last response.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::{TaskTracker, TaskTrackerToken};

pub struct Linger<I> {
    io: I,
    stop: CancellationToken,
    lingering: TaskTracker,
    /// `None` before the first bytes.
    is_http2: Option<bool>,
    /// Set once the sending half is closed.
    token: Option<TaskTrackerToken>,
}

impl<I> Linger<I> {
    pub fn new(io: I, stop: CancellationToken, lingering: TaskTracker) -> Self {
        Linger {
            io,
            stop,
            lingering,
            is_http2: None,
            token: None,
        }
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for Linger<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        self.is_http2
            .get_or_insert_with(|| buffer.filled().starts_with(b"PRI "));
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Linger<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.token.is_none() {
            ready!(Pin::new(&mut self.io).poll_shutdown(cx))?;
            if self.is_http2 != Some(true) || !self.stop.is_cancelled() {
                return Poll::Ready(Ok(()));
            }
            self.token = Some(self.lingering.token());
        }
        let mut bytes = [0; 512];
        loop {
            let mut buffer = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut self.io).poll_read(cx, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn only_http2_at_a_stop_waits_for_the_client() {
        for (request, stops, waits) in [
            ("PRI * ", true, true),
            ("PRI * ", false, false),
            ("POST /", true, false),
        ] {
            let (mut client, server) = duplex(100);
            let mut server = Linger::new(server, CancellationToken::new(), TaskTracker::new());
            client.write_all(request.as_bytes()).await.unwrap();
            server.read_u32().await.unwrap();
            if stops {
                server.stop.cancel();
            }
            assert_eq!(server.shutdown().now_or_never().is_none(), waits);
            assert_eq!(server.lingering.len(), usize::from(waits));
            assert!(client.read_u8().await.is_err());
            drop(client);
            server.shutdown().await.unwrap();
        }
    }
}
