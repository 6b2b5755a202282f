//! Connects to one member step by step, and tells a person which step fails.

use std::io::ErrorKind;
use std::time::{Duration, SystemTime};

use mainstay_client::{Builder, Error, Route};
use mainstay_transport::{Certificate, ClientFiles, ClientTls, HandshakeError, root_cause};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, timeout_at};

const ALPN: &[&[u8]] = &[b"h2"];
/// The preface of HTTP/2, with empty settings.
const HELLO: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// Of the name or the route.
    #[error("{0}")]
    NoConnection(String),
    /// The machine has answered that no process listens on the port.
    #[error("{0}")]
    NotListening(String),
    #[error("the port takes connections, but does not answer")]
    Silent,
    #[error("the connection was closed without an answer; is this the port for clients?")]
    Closed,
    #[error("this is not the port for clients: it does not speak gRPC")]
    OtherProtocol,
    #[error("this port needs TLS: use https://, and give --cacert")]
    NeedsTls,
    #[error("this port does not speak TLS: use http://")]
    HasNoTls,
    #[error("the member's certificate has expired")]
    Expired,
    #[error("TLS has failed: {0}; check the address and --cacert")]
    Handshake(String),
    #[error("the member refuses this client's certificate ({0}); check --cert and --key")]
    Refused(String),
}

impl Obstacle {
    /// Whether its machine has answered, so that the network is not the cause.
    pub fn is_near(&self) -> bool {
        !matches!(self, Obstacle::NoConnection(_))
    }

    /// Whether a restart of the member cannot be the cause.
    pub fn is_lasting(&self) -> bool {
        !matches!(
            self,
            Obstacle::NoConnection(_)
                | Obstacle::NotListening(_)
                | Obstacle::Silent
                | Obstacle::Closed
        )
    }
}

/// Tries the first endpoint, and returns the member's certificate, or an issuer that ends earlier. The outer error is about the settings.
pub async fn check(
    builder: &Builder,
    limit: Duration,
) -> Result<Result<Option<Certificate>, Obstacle>, Error> {
    let route = builder.route()?;
    let deadline = Instant::now() + limit;
    let outcome = attempt(&route, route.tls().await?, deadline).await;
    if !matches!(outcome, Err(Obstacle::Closed | Obstacle::OtherProtocol)) {
        return Ok(outcome);
    }
    // A server often just closes a connection of the wrong kind. This attempt sends no credentials.
    let anonymous = ClientFiles {
        skip_verify: true,
        ..ClientFiles::default()
    };
    let anonymous_tls = ClientTls::open(&anonymous, ALPN)?;
    let other_kind = attempt(&route, (!route.is_tls()).then_some(anonymous_tls), deadline).await;
    Ok(match other_kind {
        Ok(_) if route.is_tls() => Err(Obstacle::HasNoTls),
        Ok(_) | Err(Obstacle::Refused(_)) => Err(Obstacle::NeedsTls),
        Err(_) => outcome,
    })
}

async fn attempt(
    route: &Route,
    tls: Option<ClientTls>,
    deadline: Instant,
) -> Result<Option<Certificate>, Obstacle> {
    let dialled = timeout_at(deadline, route.socket()).await;
    let (socket, name) = match dialled.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(dialled) => dialled,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            return Err(Obstacle::NotListening(root_cause(&error)));
        }
        Err(error) => return Err(Obstacle::NoConnection(root_cause(&error))),
    };
    let talk = async {
        let Some(tls) = tls else {
            return greet(socket).await.map(|()| None);
        };
        let stream = tls
            .connect(socket, &name)
            .await
            .map_err(|error| match error {
                HandshakeError::Timeout => Obstacle::Silent,
                HandshakeError::Closed => Obstacle::Closed,
                HandshakeError::NotTls => Obstacle::HasNoTls,
                HandshakeError::Expired => Obstacle::Expired,
                HandshakeError::NoProtocol => Obstacle::OtherProtocol,
                other => Obstacle::Handshake(other.to_string()),
            })?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| {
            let own = Certificate::read(chain.first()?)?;
            // The handshake has succeeded, so it does not need an issuer that has expired.
            let ends_first = |issuer: &Certificate| {
                (SystemTime::now()..own.not_after).contains(&issuer.not_after)
            };
            Certificate::first_issuer_to_end(chain, &[])
                .filter(ends_first)
                .or(Some(own))
        });
        greet(stream).await.map(|()| certificate)
    };
    timeout_at(deadline, talk)
        .await
        .unwrap_or(Err(Obstacle::Silent))
}

async fn greet(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<(), Obstacle> {
    // With TLS 1.3, only the read tells why a write has failed.
    let sent = stream.write_all(HELLO).await.and(stream.flush().await);
    let mut answer = [0; 4];
    match stream
        .read_exact(&mut answer)
        .await
        .and(sent)
        .map(|()| answer)
    {
        Ok([0, _, _, 4]) => Ok(()),
        Ok(_) => Err(Obstacle::OtherProtocol),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            Err(Obstacle::Refused(error.to_string()))
        }
        Err(_) => Err(Obstacle::Closed),
    }
}
