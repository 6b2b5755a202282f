//! TLS handshakes of accepted connections.

mod wrong_protocol;

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::address::RemoteAddress;
use crate::certificate::Certificate;
use crate::certificate_monitor::{CertificateMonitor, peer_chain};
use crate::error::HandshakeError;
use crate::handshake_limiter::{HANDSHAKE_TIMEOUT, HandshakeSlot};
use crate::raw_stream::{HandshakeBuffers, RawStream};
use crate::tls::Tls;
use crate::verified_stream::VerifiedStream;
use wrong_protocol::ClientProtocol;

/// Longest time to send the TLS alert to a client whose handshake failed.
const ALERT_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of bytes that the server reads and discards from a client whose handshake failed.
const DISCARDED_BYTES_MAX: u64 = 64 << 10;
/// Read size during a handshake. A `ClientHello` has about 1,500 bytes.
const READ_BYTES: usize = 4 << 10;

/// Closes a connection after a failed handshake, but first gives the client time to receive the alert
/// with the reason. If the server closed a socket that has unread bytes, the connection would be reset
/// and the alert would be lost. With TLS 1.3 there are often unread bytes: a client sends its first
/// request before the server checks the client's certificate.
async fn close_after_alert(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let send_alert = async {
        stream.shutdown().await?;
        tokio::io::copy(
            &mut stream.take(DISCARDED_BYTES_MAX),
            &mut tokio::io::sink(),
        )
        .await
    };
    let _ = timeout(ALERT_TIMEOUT, send_alert).await;
}

/// A connection after its TLS handshake.
pub struct AcceptedConnection<S = TcpStream> {
    /// Fails once the client's certificate is no longer valid.
    pub stream: VerifiedStream<TlsStream<RawStream<S>>>,
    /// The client's certificate. The client has proven that it has the private key.
    pub certificate: Option<Certificate>,
}

impl Tls {
    /// Runs the handshake with a client. `from` is the client's address. Counts errors by reason;
    /// the caller logs them.
    pub async fn accept<S>(
        &self,
        stream: S,
        from: impl Into<RemoteAddress>,
    ) -> Result<AcceptedConnection<S>, HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        // Subscribe to reloads of the TLS files now, so that a reload during the handshake is noticed.
        let changes = self.watch();
        let handshake = async {
            let mut slot = self.0.handshakes.acquire().await;
            self.perform_handshake(stream, &mut slot).await
        };
        let accepted = match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => self.check_source(stream, from.into(), changes).await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(HandshakeError::Timeout),
        };
        if let Err(error) = &accepted {
            self.count_error(error);
        }
        accepted
    }

    /// Reads and writes the socket on this thread; the cryptography runs on the worker threads.
    async fn perform_handshake<S>(
        &self,
        mut socket: S,
        slot: &mut HandshakeSlot,
    ) -> Result<TlsStream<RawStream<S>>, HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let buffers = Arc::new(Mutex::new(HandshakeBuffers::default()));
        let raw_stream = RawStream::for_handshake(buffers.clone());
        let config = wrong_protocol::with_client_alpn(self.current().server.clone());
        let mut handshake = TlsAcceptor::from(config).accept(raw_stream);
        // Received bytes that do not yet form a complete TLS record.
        let mut partial = Vec::new();
        let mut is_first = true;
        loop {
            tokio::select! {
                received = receive(&mut socket, &mut partial, &buffers) => received?,
                () = slot.evicted() => return Err(HandshakeError::TooManyHandshakes),
            }
            let protocol = ClientProtocol::detect(&buffers.lock().received);
            if std::mem::take(&mut is_first)
                && let Some(plain @ (ClientProtocol::Http1 | ClientProtocol::Http2)) = protocol
            {
                let error = HandshakeError::PlainClient;
                plain.refuse(socket, &error.to_string()).await;
                return Err(error);
            }
            slot.start_work()?;
            let work = move || {
                let mut context = Context::from_waker(Waker::noop());
                let polled = Pin::new(&mut handshake).poll(&mut context);
                (handshake, polled)
            };
            let polled;
            (handshake, polled) = self.0.workers.run(work).await?;
            slot.mark_waiting_for_client();
            let to_send = std::mem::take(&mut buffers.lock().to_send);
            let sent = tokio::select! {
                sent = send(&mut socket, &to_send) => sent,
                () = slot.evicted() => return Err(HandshakeError::TooManyHandshakes),
            };
            match polled {
                Poll::Ready(Ok(mut stream)) => {
                    sent?;
                    stream.get_mut().0.open(socket, &partial);
                    return Ok(stream);
                }
                Poll::Ready(Err(error)) => {
                    drop(handshake);
                    close_after_alert(socket).await;
                    return Err(HandshakeError::from_io(&error));
                }
                Poll::Pending => sent?,
            }
        }
    }

    /// Checks the client's address against its certificate, if `TlsPolicy::verify_source` is set,
    /// and returns the connection.
    async fn check_source<S>(
        &self,
        stream: TlsStream<RawStream<S>>,
        from: RemoteAddress,
        changes: tokio::sync::watch::Receiver<u64>,
    ) -> Result<AcceptedConnection<S>, HandshakeError> {
        let chain = peer_chain(stream.get_ref().1);
        let certificate = chain.first().and_then(Certificate::read);
        if self.0.policy.verify_source
            && let (Some(certificate), Some(from)) = (&certificate, from.ip())
            && !self.allows_source(certificate, from).await
        {
            return Err(HandshakeError::WrongName);
        }
        let monitor = CertificateMonitor::new(self.clone(), chain, None, changes);
        Ok(AcceptedConnection {
            stream: VerifiedStream::new(stream, monitor),
            certificate,
        })
    }

    /// etcd's rule for peers: if a certificate names hosts or addresses, the client must connect
    /// from one of them.
    async fn allows_source(&self, certificate: &Certificate, from: IpAddr) -> bool {
        let from = from.to_canonical();
        if certificate.addresses.is_empty() && certificate.dns_names.is_empty() {
            return true;
        }
        if certificate.addresses.contains(&from) {
            return true;
        }
        let names = &certificate.dns_names;
        self.0.resolver.has_address(names, from).await
    }
}

/// Reads until a TLS record is complete or the connection ends, then passes the bytes to the
/// handshake. A client that sends byte by byte therefore does not occupy a worker thread for each
/// byte.
async fn receive(
    socket: &mut (impl AsyncRead + Unpin),
    partial: &mut Vec<u8>,
    buffers: &Mutex<HandshakeBuffers>,
) -> Result<(), HandshakeError> {
    let mut ended = false;
    while !ended && complete_records_length(partial) == 0 {
        partial.reserve(READ_BYTES);
        let read = socket.read_buf(partial).await;
        ended = read.map_err(|error| HandshakeError::from_io(&error))? == 0;
    }
    let length = match ended {
        true => partial.len(),
        false => complete_records_length(partial),
    };
    let rest = partial.split_off(length);
    let received = std::mem::replace(partial, rest);
    let mut buffers = buffers.lock();
    buffers.received.extend(received);
    buffers.ended = ended;
    Ok(())
}

async fn send(socket: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), HandshakeError> {
    let sent = async {
        socket.write_all(bytes).await?;
        socket.flush().await
    };
    sent.await.map_err(|error| HandshakeError::from_io(&error))
}

/// Total length of the complete TLS records at the start of `received` (RFC 8446, section 5.1).
/// Returns the length of `received` if the bytes are not TLS, so that the handshake fails with the
/// right error.
fn complete_records_length(received: &[u8]) -> usize {
    /// Change cipher spec, alert, handshake, application data.
    const KINDS: std::ops::RangeInclusive<u8> = 20..=23;
    const HEADER: usize = 5;
    let mut total = 0;
    while let Some(rest) = received.get(total..) {
        match rest {
            [kind, ..] if !KINDS.contains(kind) => return received.len(),
            [_, _, _, high, low, body @ ..] => {
                let length = usize::from(u16::from_be_bytes([*high, *low]));
                if body.len() < length {
                    break;
                }
                total += HEADER + length;
            }
            _ => break,
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_records_reach_the_handshake() {
        let hello = [22, 3, 1, 0, 2, 9, 9];
        let both = [&hello[..], &hello[..6]].concat();
        for (received, length) in [
            (&hello[..], 7),
            (&hello[..4], 0),
            (&hello[..6], 0),
            (&both[..], 7),
            (b"GET / HTTP/1.1", 14),
            (b"", 0),
        ] {
            assert_eq!(complete_records_length(received), length, "{received:?}");
        }
    }
}
