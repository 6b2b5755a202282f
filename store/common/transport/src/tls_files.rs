//! Reads the files of the TLS flags: certificates, keys, CA bundles and revocation lists.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{Error as TlsError, InconsistentKeys};

use crate::certificate::public_key_of;
use crate::error::{Error, unsupported};

/// Largest accepted file in bytes. A larger one is certainly the wrong file.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The paths in the TLS flags of one [`Side`](crate::Side).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberTlsFiles {
    /// `--cert-file` and `--key-file`: the certificate that this member presents to its clients. Unless
    /// `client_cert` and `client_key` are given, the member also presents it when it connects to a server.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// `--client-cert-file` and `--client-key-file`: presented to servers.
    pub client_cert: Option<PathBuf>,
    pub client_key: Option<PathBuf>,
    /// `--trusted-ca-file`: a PEM bundle.
    pub trusted_ca: Option<PathBuf>,
    /// `--client-crl-file`: PEM or DER.
    pub crl: Option<PathBuf>,
}

/// A certificate chain with its key.
pub(crate) struct CertAndKey {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    pub cert_path: PathBuf,
    pub key_path: PathBuf,
}

/// The contents of all files, read together.
pub(crate) struct FileContents {
    /// Presented to clients.
    pub listening: CertAndKey,
    /// Presented when this member connects to a server. If `None`, the member presents `listening`.
    pub dialling: Option<CertAndKey>,
    pub trusted: Option<Vec<CertificateDer<'static>>>,
    pub crls: Vec<CertificateRevocationListDer<'static>>,
    /// SHA-256 over the contents of all files. Unlike modification times, it detects every change.
    pub digest: Vec<u8>,
}

impl CertAndKey {
    pub fn read(cert: &Path, key: &Path) -> Result<CertAndKey, Error> {
        read_pair(cert, key, &mut read)
    }

    /// Parses the PEM certificate and key of a Kubernetes Secret. Error messages use the file names
    /// `tls.crt` and `tls.key` for them.
    pub fn parse(cert: &[u8], key: &[u8]) -> Result<CertAndKey, Error> {
        let names = [Path::new("tls.crt"), Path::new("tls.key")];
        let mut read = |path: &Path| Ok(if path == names[0] { cert } else { key }.to_vec());
        read_pair(names[0], names[1], &mut read)
    }
}

impl fmt::Debug for FileContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileContents").finish_non_exhaustive()
    }
}

impl FileContents {
    pub fn read(files: &MemberTlsFiles) -> Result<FileContents, Error> {
        let mut digest = Context::new(&SHA256);
        let mut read_file = |path: &Path| -> Result<Vec<u8>, Error> {
            let bytes = read(path)?;
            digest.update(&bytes.len().to_le_bytes());
            digest.update(&bytes);
            Ok(bytes)
        };
        let listening = read_pair(&files.cert, &files.key, &mut read_file)?;
        let dialling = match (&files.client_cert, &files.client_key) {
            (Some(cert), Some(key)) => Some(read_pair(cert, key, &mut read_file)?),
            _ => None,
        };
        let trusted = match &files.trusted_ca {
            Some(path) => Some(parse_certificates(path, &read_file(path)?)?),
            None => None,
        };
        let crls = match &files.crl {
            Some(path) => revocation_lists(path, &read_file(path)?)?,
            None => Vec::new(),
        };
        Ok(FileContents {
            listening,
            dialling,
            trusted,
            crls,
            digest: digest.finish().as_ref().to_vec(),
        })
    }
}

/// Loads a certificate with its key. Fails if they do not match, so that the error appears when the
/// files are loaded and not at the first handshake.
pub(crate) fn certified_key(
    pair: &CertAndKey,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, Error> {
    let mismatch = |error: &TlsError| Error::KeyMismatch {
        cert: pair.cert_path.clone(),
        key: pair.key_path.clone(),
        reason: error.to_string(),
    };
    let key = provider.key_provider.load_private_key(pair.key.clone_key());
    let key = key.map_err(|error| mismatch(&error))?;
    let expected_key = pair.chain.first().and_then(|der| public_key_of(der));
    if key.public_key().map(|public| public.to_vec()) != expected_key {
        return Err(mismatch(&InconsistentKeys::KeyMismatch.into()));
    }
    let certified = CertifiedKey::new(pair.chain.clone(), key);
    Ok(Arc::new(SingleCertAndKey::from(certified)))
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let io_error = |source| Error::Io {
        path: path.to_owned(),
        source,
    };
    let length = fs::metadata(path).map_err(io_error)?.len();
    if length > FILE_BYTES_MAX {
        return Err(malformed(
            path,
            format!("the file is too large ({length} bytes)"),
        ));
    }
    fs::read(path).map_err(io_error)
}

/// Reads the certificates of a PEM bundle.
pub(crate) fn read_bundle(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    parse_certificates(path, &read(path)?)
}

fn malformed(path: &Path, reason: impl ToString) -> Error {
    Error::Malformed {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

fn read_pair(
    cert: &Path,
    key: &Path,
    read_file: &mut impl FnMut(&Path) -> Result<Vec<u8>, Error>,
) -> Result<CertAndKey, Error> {
    let chain = parse_certificates(cert, &read_file(cert)?)?;
    unsupported::check_own(cert, &chain)?;
    let pem = read_file(key)?;
    let found = PrivateKeyDer::from_pem_slice(&pem);
    let key_der = found.map_err(|_| unsupported::of_file(key, &pem, "private key"))?;
    Ok(CertAndKey {
        chain,
        key: key_der,
        cert_path: cert.to_owned(),
        key_path: key.to_owned(),
    })
}

/// Parses the certificates of a PEM bundle, in order. `path` is for error messages.
pub(crate) fn parse_certificates(
    path: &Path,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, Error> {
    // Invalid sections are skipped. Go skips them too.
    let found = CertificateDer::pem_slice_iter(pem).filter_map(Result::ok);
    let found: Vec<_> = found.collect();
    match found.is_empty() {
        true => Err(unsupported::of_file(path, pem, "certificate")),
        false => Ok(found),
    }
}

/// Parses the revocation lists of a PEM file, or the single list of a DER file.
fn revocation_lists(
    path: &Path,
    bytes: &[u8],
) -> Result<Vec<CertificateRevocationListDer<'static>>, Error> {
    let is_pem = bytes.windows(10).any(|window| window == b"-----BEGIN");
    if !is_pem {
        return Ok(vec![CertificateRevocationListDer::from(bytes.to_vec())]);
    }
    let mut lists = Vec::new();
    for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(bytes) {
        let (kind, der) = section.map_err(|error| malformed(path, error))?;
        if kind == SectionKind::Crl {
            lists.push(CertificateRevocationListDer::from(der));
        }
    }
    match lists.is_empty() {
        true => Err(Error::Empty {
            path: path.to_owned(),
            what: "revocation list",
        }),
        false => Ok(lists),
    }
}
