//! The current TLS configuration of one [`Side`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::{Mutex, RwLock};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, ServerConfig};
use tokio::sync::watch;

use crate::allowed_names::AllowedNames;
use crate::certificate::{Certificate, CertificateRole, LoadedCertificate};
use crate::client_verifier;
use crate::error::{Error, HandshakeError};
use crate::handshake_limiter::HandshakeLimiter;
use crate::policy::TlsPolicy;
use crate::resolver::Resolver;
use crate::server_verifier::ServerVerifier;
use crate::tls_files::{CertAndKey, FileContents, MemberTlsFiles, certified_key};
use crate::trust_store::TrustStore;
use crate::workers::Workers;

/// Which TLS flags apply: those of the client API (`--cert-file` …) or those of the traffic between
/// members (`--peer-cert-file` …).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Client,
    Peer,
}

impl Side {
    pub fn label(self) -> &'static str {
        match self {
            Side::Client => "client",
            Side::Peer => "peer",
        }
    }
}

/// TLS of one [`Side`]. Clones share the configuration. It changes when the TLS files change.
#[derive(Clone)]
pub struct Tls(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub side: Side,
    pub files: MemberTlsFiles,
    pub policy: TlsPolicy,
    pub resolver: Resolver,
    pub handshakes: HandshakeLimiter,
    pub workers: Workers,
    /// Failed handshakes, by reason.
    errors: Mutex<BTreeMap<&'static str, u64>>,
    current: RwLock<Arc<LoadedConfig>>,
    /// Counts the reloads.
    reloads: watch::Sender<u64>,
}

/// The configuration built from the files when they were last read successfully.
pub(crate) struct LoadedConfig {
    pub digest: Vec<u8>,
    /// The next time at which a trusted CA expires or becomes valid. Then the configuration must be
    /// built again.
    pub rebuild_at: Option<SystemTime>,
    pub server: Arc<ServerConfig>,
    /// `None` if no trusted CA is given to verify servers.
    pub client: Option<Arc<ClientConfig>>,
    pub client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    pub server_verifier: Option<Arc<ServerVerifier>>,
    pub certificates: Vec<LoadedCertificate>,
    pub first_issuer_to_end: Option<Certificate>,
}

impl Tls {
    /// Reads the files and builds the configuration. Fails if the files or flags are invalid.
    pub fn open(
        side: Side,
        files: MemberTlsFiles,
        policy: TlsPolicy,
        resolver: Resolver,
    ) -> Result<Tls, Error> {
        let config = LoadedConfig::build(&FileContents::read(&files)?, &policy)?;
        if config.certificates.iter().any(|it| {
            it.role != CertificateRole::Trusted && it.certificate.not_after < SystemTime::now()
        }) {
            tracing::warn!(
                side = side.label(),
                "a certificate of this member has expired; replace the file"
            );
        }
        Ok(Tls(Arc::new(Inner {
            side,
            files,
            policy,
            resolver,
            handshakes: HandshakeLimiter::default(),
            workers: Workers::default(),
            errors: Mutex::default(),
            current: RwLock::new(Arc::new(config)),
            reloads: watch::Sender::new(0),
        })))
    }

    /// Whether a member with the same flags would allow the names in the certificates of this one.
    pub fn allows_own_names(&self) -> Result<bool, Error> {
        let names = AllowedNames::of(&self.0.policy)?;
        let contents = FileContents::read(&self.0.files)?;
        let pairs = contents.dialling.iter().chain([&contents.listening]);
        Ok(pairs
            .filter_map(|pair| pair.chain.first())
            .all(|leaf| names.verify(leaf).is_ok()))
    }

    pub fn side(&self) -> Side {
        self.0.side
    }

    /// The certificates in use.
    pub fn loaded_certificates(&self) -> Vec<LoadedCertificate> {
        self.current().certificates.clone()
    }

    pub fn first_issuer_to_end(&self) -> Option<Certificate> {
        self.current().first_issuer_to_end.clone()
    }

    /// Each file with certificates, and the one of them that ends last. The own certificate also ends with an issuer.
    pub fn last_to_end(&self) -> Vec<(std::path::PathBuf, crate::Certificate)> {
        let files = &self.0.files;
        let roles = [
            (CertificateRole::Listening, Some(&files.cert)),
            (CertificateRole::Dialling, files.client_cert.as_ref()),
            (CertificateRole::Trusted, files.trusted_ca.as_ref()),
        ];
        let last = |role: CertificateRole| {
            self.loaded_certificates()
                .into_iter()
                .filter(|it| it.role == role)
                .map(|it| it.certificate)
                .max_by_key(|it| it.not_after)
        };
        roles
            .into_iter()
            .filter_map(|(role, file)| file.cloned().zip(last(role)))
            .chain(
                self.first_issuer_to_end()
                    .map(|issuer| (files.cert.clone(), issuer)),
            )
            .collect()
    }

    /// How often changed files have been loaded since the start.
    pub fn reloads(&self) -> u64 {
        *self.0.reloads.borrow()
    }

    /// Failed handshakes since the start, by [`HandshakeError::label`].
    pub fn handshake_errors(&self) -> BTreeMap<&'static str, u64> {
        self.0.errors.lock().clone()
    }

    pub(crate) fn count_error(&self, error: &HandshakeError) {
        let mut errors = self.0.errors.lock();
        *errors.entry(error.label()).or_default() += 1;
    }

    pub(crate) fn current(&self) -> Arc<LoadedConfig> {
        self.0.current.read().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.0.reloads.subscribe()
    }

    pub(crate) fn replace(&self, config: LoadedConfig) {
        *self.0.current.write() = Arc::new(config);
        self.0.reloads.send_modify(|count| *count += 1);
    }
}

impl LoadedConfig {
    pub(crate) fn build(
        contents: &FileContents,
        policy: &TlsPolicy,
    ) -> Result<LoadedConfig, Error> {
        let provider = policy.provider()?;
        let versions = policy.versions()?;
        let algorithms = provider.signature_verification_algorithms;
        let trust = contents.trusted.as_ref();
        let trust = trust
            .map(|bundle| TrustStore::new(bundle, &contents.crls, algorithms, &policy.strict_cas));
        let trust = trust.transpose()?.map(Arc::new);
        let client_verifier = client_verifier::build(contents, trust.as_ref(), policy, &provider)?;
        let server_verifier = match &trust {
            _ if policy.trust_any_server => Some(ServerVerifier::accept_any(&provider)),
            Some(trust) => Some(ServerVerifier::with_roots(
                trust,
                &contents.crls,
                &provider,
                AllowedNames::of(policy)?,
            )?),
            None => None,
        };
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|error| Error::Verifier(error.to_string()))?;
        let server = match &client_verifier {
            Some(verifier) => server.with_client_cert_verifier(verifier.clone()),
            None => server.with_no_client_auth(),
        };
        let mut server = server.with_cert_resolver(certified_key(&contents.listening, &provider)?);
        server.alpn_protocols.clone_from(&policy.alpn);
        // Session resumption is off: a resumed session presents no certificate, so a client whose
        // certificate has expired or was revoked would be accepted.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let client = match &server_verifier {
            Some(verifier) => Some(Arc::new(client_config(
                contents, policy, &provider, verifier,
            )?)),
            None => None,
        };
        Ok(LoadedConfig {
            digest: contents.digest.clone(),
            rebuild_at: trust.and_then(|trust| trust.next_change(SystemTime::now())),
            server: Arc::new(server),
            client,
            client_verifier,
            server_verifier,
            certificates: list_certificates(contents),
            first_issuer_to_end: Certificate::first_issuer_to_end(
                &contents.listening.chain,
                contents.trusted.as_deref().unwrap_or_default(),
            ),
        })
    }
}

fn client_config(
    contents: &FileContents,
    policy: &TlsPolicy,
    provider: &Arc<CryptoProvider>,
    verifier: &Arc<ServerVerifier>,
) -> Result<ClientConfig, Error> {
    let pair = contents.dialling.as_ref().unwrap_or(&contents.listening);
    let mut config = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&policy.versions()?)
        .map_err(|error| Error::Verifier(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_client_cert_resolver(certified_key(pair, provider)?);
    config.alpn_protocols.clone_from(&policy.alpn);
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn list_certificates(contents: &FileContents) -> Vec<LoadedCertificate> {
    let leaf = |role, pair: &CertAndKey| {
        let certificate = Certificate::read(pair.chain.first()?)?;
        Some(LoadedCertificate { role, certificate })
    };
    let mut list: Vec<LoadedCertificate> = leaf(CertificateRole::Listening, &contents.listening)
        .into_iter()
        .collect();
    list.extend(
        contents
            .dialling
            .iter()
            .filter_map(|pair| leaf(CertificateRole::Dialling, pair)),
    );
    let trusted = contents.trusted.iter().flatten();
    list.extend(trusted.filter_map(|der| {
        let certificate = Certificate::read(der)?;
        Some(LoadedCertificate {
            role: CertificateRole::Trusted,
            certificate,
        })
    }));
    list
}
