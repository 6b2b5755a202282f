//! Monitors the certificates of open connections, and reports when one is no longer valid.

use std::time::{Duration, SystemTime};

use rustls::CommonState;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::sync::watch;

use crate::certificate::Certificate;
use crate::error::HandshakeError;
use crate::handshake_limiter::HANDSHAKE_TIMEOUT;
use crate::tls::Tls;

/// Verifies the other side's certificates again when one of them expires and when the trusted CAs
/// or revocation lists change. An open connection ends when the other side's certificate has expired
/// or is revoked, or when the CA of that certificate is no longer trusted.
pub struct CertificateMonitor {
    tls: Tls,
    chain: Vec<CertificateDer<'static>>,
    /// The host name that this member connected to; `None` for an accepted connection.
    server: Option<ServerName<'static>>,
    changes: watch::Receiver<u64>,
    /// When each certificate of the chain expires.
    expiries: Vec<SystemTime>,
    verified_at: SystemTime,
}

/// Longest sleep before the clock is read again, because the system time may have been changed.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);

/// Returns once `expiry` has passed. Never returns if `expiry` is `None`.
async fn wait_until_expired(expiry: Option<SystemTime>) {
    let Some(expiry) = expiry else {
        return std::future::pending().await;
    };
    while let Ok(left) = expiry.duration_since(SystemTime::now()) {
        tokio::time::sleep(left.min(CLOCK_INTERVAL)).await;
    }
}

/// The certificate chain that the other side has presented.
pub(crate) fn peer_chain(state: &CommonState) -> Vec<CertificateDer<'static>> {
    let presented = state.peer_certificates().unwrap_or_default();
    presented
        .iter()
        .map(|der| der.clone().into_owned())
        .collect()
}

impl CertificateMonitor {
    /// `server` is the host name that this member connected to; `None` for an accepted connection.
    pub(crate) fn new(
        tls: Tls,
        chain: Vec<CertificateDer<'static>>,
        server: Option<ServerName<'static>>,
        changes: watch::Receiver<u64>,
    ) -> CertificateMonitor {
        let certificates = chain.iter().filter_map(Certificate::read);
        // A certificate is valid until the end of its last second.
        let expiries = certificates.map(|one| one.not_after + Duration::from_secs(1));
        CertificateMonitor {
            expiries: expiries.collect(),
            tls,
            chain,
            server,
            changes,
            // The handshake has verified the chain, but the exact time is unknown. Use the earliest
            // possible time: a handshake lasts at most `HANDSHAKE_TIMEOUT`.
            verified_at: SystemTime::now() - HANDSHAKE_TIMEOUT,
        }
    }

    /// Returns the reason once the other side's certificate is no longer valid.
    pub async fn wait_until_invalid(mut self) -> HandshakeError {
        loop {
            let expired = wait_until_expired(self.next_expiry());
            tokio::select! {
                Ok(()) = self.changes.changed() => {}
                () = expired => {}
            }
            self.verified_at = SystemTime::now();
            let workers = self.tls.0.workers.clone();
            // After a reload, the certificates of all open connections are verified. That is too
            // much work for a thread that serves connections.
            let verified = workers.run(move || (self.verify(), self)).await;
            match verified {
                Ok((Ok(()), monitor)) => self = monitor,
                Ok((Err(error), _)) | Err(error) => return error,
            }
        }
    }

    /// When the next certificate of the chain expires.
    fn next_expiry(&self) -> Option<SystemTime> {
        let expiries = self.expiries.iter().copied();
        expiries.filter(|end| *end > self.verified_at).min()
    }

    fn verify(&self) -> Result<(), HandshakeError> {
        let config = self.tls.current();
        let end_entity = self.chain.first();
        let rest = self.chain.get(1..).unwrap_or_default();
        let time = UnixTime::now();
        let verified = match (
            &self.server,
            &config.client_verifier,
            &config.server_verifier,
        ) {
            (None, Some(verifier), _) => {
                let Some(end_entity) = end_entity else {
                    return Err(HandshakeError::NoCertificate);
                };
                verifier
                    .verify_client_cert(end_entity, rest, time)
                    .map(drop)
            }
            (Some(name), _, Some(verifier)) => {
                let Some(end_entity) = end_entity else {
                    return Err(HandshakeError::NoCertificate);
                };
                verifier
                    .verify_server_cert(end_entity, rest, name, &[], time)
                    .map(drop)
            }
            _ => Ok(()),
        };
        verified.map_err(|error| HandshakeError::from_tls(&error))
    }
}
