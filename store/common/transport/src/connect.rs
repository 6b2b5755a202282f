//! TLS handshakes of outgoing connections.

use std::collections::VecDeque;
use std::sync::Arc;

use rustls::pki_types::UnixTime;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;

use crate::certificate_monitor::{CertificateMonitor, peer_chain};
use crate::client::{perform_handshake, server_name};
use crate::error::HandshakeError;
use crate::tls::Tls;
use crate::verified_stream::VerifiedStream;

impl Tls {
    /// Runs the handshake over `stream`. The server's certificate must contain `host`, the host
    /// name or address of the URL.
    pub async fn connect<S>(
        &self,
        stream: S,
        host: &str,
    ) -> Result<VerifiedStream<TlsStream<S>>, HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let changes = self.watch();
        let (stream, name) = perform_handshake(self.client_config()?, stream, host).await?;
        let chain = peer_chain(stream.get_ref().1);
        let monitor = CertificateMonitor::new(self.clone(), chain, Some(name), changes);
        Ok(VerifiedStream::new(stream, monitor))
    }

    /// Runs both sides of a handshake in memory, as if a member with the same files connected to `host`.
    pub fn connect_to_self(&self, host: &str) -> Result<(), HandshakeError> {
        let refusal = |error| HandshakeError::from_tls(&error);
        let failure = |error| HandshakeError::from_io(&error);
        let client = ClientConnection::new(self.client_config()?, server_name(host)?);
        let server = ServerConnection::new(self.current().server.clone());
        let mut sender = Connection::from(client.map_err(refusal)?);
        let mut receiver = Connection::from(server.map_err(refusal)?);
        while sender.wants_write() || receiver.wants_write() {
            let mut bytes = VecDeque::new();
            sender.write_tls(&mut bytes).map_err(failure)?;
            while !bytes.is_empty() {
                receiver.read_tls(&mut bytes).map_err(failure)?;
                receiver.process_new_packets().map_err(refusal)?;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        Ok(())
    }

    fn client_config(&self) -> Result<Arc<ClientConfig>, HandshakeError> {
        self.current().client.clone().ok_or_else(|| {
            HandshakeError::Other("no trusted CA file is given to verify servers".to_owned())
        })
    }

    /// True if a listener would accept the server of this connection as a client, apart from the usage of its key.
    /// `None` is a connection without TLS.
    pub fn accepts_as_client<S>(&self, stream: Option<&VerifiedStream<TlsStream<S>>>) -> bool {
        if stream.is_some() && !self.0.policy.trust_any_server {
            // The handshake has checked the same CAs and names.
            return true;
        }
        let chain = stream.map_or_else(Vec::new, |stream| peer_chain(stream.get_ref().get_ref().1));
        self.current()
            .client_verifier
            .as_ref()
            .is_none_or(|verifier| {
                chain.split_first().is_some_and(|(leaf, rest)| {
                    verifier
                        .verify_client_cert(leaf, rest, UnixTime::now())
                        .is_ok()
                })
            })
    }
}
