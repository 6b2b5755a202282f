//! A TLS stream that closes when the other side's certificate is no longer valid.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::certificate_monitor::CertificateMonitor;
use crate::error::HandshakeError;

/// After the other side's certificate has become invalid, reads and writes fail with a
/// [`HandshakeError`] inside the I/O error. Writes must fail too: the server of a watch, for example,
/// can write for hours without receiving anything.
pub struct VerifiedStream<S> {
    stream: S,
    /// Checks the certificate in the background, so that reads and writes only look at the result.
    monitor: AbortHandle,
    monitor_result: oneshot::Receiver<HandshakeError>,
    error: Option<HandshakeError>,
}

impl<S> Drop for VerifiedStream<S> {
    fn drop(&mut self) {
        self.monitor.abort();
    }
}

impl<S> VerifiedStream<S> {
    pub(crate) fn new(stream: S, certificates: CertificateMonitor) -> VerifiedStream<S> {
        let (sender, monitor_result) = oneshot::channel();
        let monitor = tokio::spawn(async move {
            // `send` fails if the connection has been closed already.
            let _ = sender.send(certificates.wait_until_invalid().await);
        });
        VerifiedStream {
            stream,
            monitor: monitor.abort_handle(),
            monitor_result,
            error: None,
        }
    }

    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S> VerifiedStream<S> {
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let error = match &self.error {
            Some(error) => error.clone(),
            None => match Pin::new(&mut self.monitor_result).poll(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(result) => {
                    // The monitor ends early only if the runtime is shutting down.
                    let error = result.unwrap_or(HandshakeError::Closed);
                    if error != HandshakeError::Closed {
                        tracing::warn!(reason = %error, "closing an open connection");
                    }
                    self.error.insert(error).clone()
                }
            },
        };
        Err(io::Error::new(io::ErrorKind::PermissionDenied, error))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for VerifiedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for VerifiedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
