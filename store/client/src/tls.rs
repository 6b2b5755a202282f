//! The client certificate and the trusted CAs. The client reads the files again for each connection,
//! so the next connection after a rotation uses the new files.

use mainstay_transport::{ClientFiles, ClientTls};
use parking_lot::Mutex;

use crate::error::Error;

/// HTTP/2, which gRPC needs.
const ALPN: &[&[u8]] = &[b"h2"];

/// The TLS configuration of a client, and the files that it is read from.
pub(crate) struct Tls {
    /// `None` if the configuration came from PEM data or a pipe, and cannot change.
    files: Option<ClientFiles>,
    /// The last valid configuration. It is used while the files are invalid, for example because the
    /// certificate is already new but its key is still the old one.
    last_valid: Mutex<ClientTls>,
}

/// Certificates in PEM, as in a Kubernetes Secret.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsPem {
    /// The trusted CAs.
    pub trusted_ca: Vec<u8>,
    /// The client certificate, followed by its intermediate certificates.
    pub certificate: Vec<u8>,
    /// The private key of the certificate.
    pub key: Vec<u8>,
}

impl std::fmt::Debug for TlsPem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TlsPem")
    }
}

impl Tls {
    pub(crate) fn open(files: ClientFiles) -> Result<Tls, Error> {
        let last_valid = Mutex::new(ClientTls::open(&files, ALPN)?);
        // A pipe gives its content only once, and opening it again can block for ever.
        let pair = files.pair.iter().flat_map(|(cert, key)| [cert, key]);
        let can_read_again = pair.chain(&files.trusted_ca).all(|path| path.is_file());
        Ok(Tls {
            files: can_read_again.then_some(files),
            last_valid,
        })
    }

    pub(crate) fn of_pem(pem: &TlsPem) -> Result<Tls, Error> {
        let pair = (&pem.certificate[..], &pem.key[..]);
        let tls = ClientTls::from_pem(&pem.trusted_ca, pair, ALPN)?;
        Ok(Tls {
            files: None,
            last_valid: Mutex::new(tls),
        })
    }

    /// Reads the files on a blocking thread and returns the current configuration.
    pub(crate) async fn current(&self) -> Result<ClientTls, Error> {
        let Some(files) = self.files.clone() else {
            return Ok(self.last_valid.lock().clone());
        };
        let read = tokio::task::spawn_blocking(move || ClientTls::open(&files, ALPN)).await;
        let mut last_valid = self.last_valid.lock();
        match read {
            Ok(Ok(tls)) => *last_valid = tls,
            Ok(Err(error)) => {
                tracing::warn!(%error, "invalid TLS files, using the previous ones");
            }
            // The runtime is shutting down.
            Err(_) => {}
        }
        Ok(last_valid.clone())
    }
}
