//! The fallback verifier: verifies certificates by the rules of Go's `crypto/x509`. People create
//! certificates with openssl and test them with etcd, but webpki refuses some of these certificates:
//! those of X.509 version 1, self-signed ones that are their own CA, and those with the extended key
//! usage `any`.
//!
//! This module checks only certificates that webpki has not accepted. It refuses a CA with name
//! constraints, because only webpki supports them. docs/reference/configuration.md says where it is less strict
//! than Go.

use std::collections::HashSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::{CertificateError, DistinguishedName};
use x509_parser::oid_registry::{self as oid, Oid};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate, X509Version};

use crate::error::Error;
use crate::signatures;

/// Largest number of certificates between the leaf and the root. Real chains have one or two.
const INTERMEDIATES_MAX: usize = 5;
/// Largest number of signatures that are verified for one handshake. Each takes up to 0.1 ms.
const SIGNATURES_MAX: usize = 20;

/// Critical extensions that this module supports.
const SUPPORTED_EXTENSIONS: &[Oid<'static>] = &[
    oid::OID_X509_EXT_KEY_USAGE,
    oid::OID_X509_EXT_EXTENDED_KEY_USAGE,
    oid::OID_X509_EXT_BASIC_CONSTRAINTS,
    oid::OID_X509_EXT_SUBJECT_ALT_NAME,
    oid::OID_X509_EXT_CERTIFICATE_POLICIES,
    oid::OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
    // An exception: only webpki supports name constraints, and `verify_issuer` refuses CAs that have them.
    // The extension is in this list so that `roots_for_webpki` does not leave out these CAs.
    oid::OID_X509_EXT_NAME_CONSTRAINTS,
];

/// What a certificate is presented for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    Server,
}

/// The certificates of a trusted CA file, and the revoked certificates.
pub(crate) struct TrustStore {
    roots: Vec<Root>,
    /// Issuer and serial number, both in DER.
    revoked: HashSet<(Vec<u8>, Vec<u8>)>,
    algorithms: WebPkiSupportedAlgorithms,
}

struct Root {
    subject: Vec<u8>,
    der: CertificateDer<'static>,
    /// Only webpki may verify chains that end at this root.
    is_strict: bool,
}

impl std::fmt::Debug for TrustStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Trust({} roots)", self.roots.len())
    }
}

impl TrustStore {
    /// `strict_cas` is [`TlsPolicy::strict_cas`](crate::TlsPolicy::strict_cas).
    pub fn new(
        bundle: &[CertificateDer<'static>],
        crls: &[CertificateRevocationListDer<'static>],
        algorithms: WebPkiSupportedAlgorithms,
        strict_cas: &[String],
    ) -> Result<TrustStore, Error> {
        let mut roots = Vec::new();
        for der in bundle {
            let root =
                parse(der).map_err(|error| Error::Verifier(format!("trusted CA: {error}")))?;
            roots.push(Root {
                subject: root.subject().as_raw().to_vec(),
                der: der.clone(),
                is_strict: strict_cas.iter().any(|name| has_common_name(&root, name)),
            });
        }
        let mut revoked = HashSet::new();
        for list in crls {
            let (_, list) = CertificateRevocationList::from_der(list)
                .map_err(|error| Error::Verifier(format!("revocation list: {error}")))?;
            let issuer = list.issuer().as_raw();
            let serials = list.iter_revoked_certificates();
            revoked.extend(serials.map(|entry| (issuer.to_vec(), entry.raw_serial().to_vec())));
        }
        Ok(TrustStore {
            roots,
            revoked,
            algorithms,
        })
    }

    /// The subject names of all roots.
    pub fn subjects(&self) -> Vec<DistinguishedName> {
        let contents = |root: &Root| Some(signatures::der_contents(&root.subject)?.0.to_vec());
        let names = self.roots.iter().filter_map(contents);
        names
            .map(|name| DistinguishedName::in_sequence(&name))
            .collect()
    }

    /// The roots that may sign other certificates at the time `now`, each with the number of
    /// intermediates that it allows. Two kinds of roots are left out:
    /// - A root that limits the length of chains, unless it is strict. `verify` checks this limit
    ///   for intermediates in any order.
    /// - A leaf certificate in the CA file. webpki would accept new certificates that the owner of the
    ///   leaf signs. `verify` accepts only the leaf certificate itself.
    pub fn roots_for_webpki(
        &self,
        purpose: Purpose,
        now: UnixTime,
    ) -> impl Iterator<Item = (usize, &CertificateDer<'static>)> {
        self.roots.iter().filter_map(move |root| {
            let parsed = parse(&root.der).ok()?;
            self.check(&parsed, purpose, now).ok()?;
            let max = intermediates_max(&parsed, true)?;
            (root.is_strict || max == usize::MAX).then_some((max, &root.der))
        })
    }

    /// The next time at which a root becomes valid or expires.
    pub fn next_change(&self, now: SystemTime) -> Option<SystemTime> {
        let at = |seconds: i64| {
            let seconds = Duration::from_secs(u64::try_from(seconds).ok()?);
            UNIX_EPOCH.checked_add(seconds)
        };
        let roots = self.roots.iter().filter_map(|root| parse(&root.der).ok());
        let times = roots.flat_map(|root| {
            let validity = root.validity();
            let end = validity.not_after.timestamp().saturating_add(1);
            [at(validity.not_before.timestamp()), at(end)]
        });
        times.flatten().filter(|time| *time > now).min()
    }

    /// Looks for a chain from the leaf certificate to a root. The other side has sent the
    /// intermediates together with the leaf. Returns `None` if only webpki may verify this chain. If
    /// all roots are strict, the certificates are not even parsed.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Option<Result<(), CertificateError>> {
        if self.roots.iter().all(|root| root.is_strict) {
            return None;
        }
        let mut search = Search {
            trust: self,
            purpose,
            now,
            signatures_left: SIGNATURES_MAX,
            met_strict_root: false,
        };
        let verdict = search.start(leaf, intermediates);
        (verdict.is_ok() || !search.met_strict_root).then_some(verdict)
    }

    /// Runs the checks that each certificate of a chain must pass, including the root.
    fn check(
        &self,
        certificate: &X509Certificate<'_>,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now < certificate.validity().not_before.timestamp() {
            return Err(CertificateError::NotValidYet);
        }
        if now > certificate.validity().not_after.timestamp() {
            return Err(CertificateError::Expired);
        }
        let issuer = certificate.issuer().as_raw().to_vec();
        let serial = certificate.tbs_certificate.raw_serial().to_vec();
        if self.revoked.contains(&(issuer, serial)) {
            return Err(CertificateError::Revoked);
        }
        let mut extensions = certificate.extensions().iter();
        if extensions.any(|one| one.critical && !SUPPORTED_EXTENSIONS.contains(&one.oid)) {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        let usage = certificate.extended_key_usage();
        let usage = usage.map_err(|_| CertificateError::BadEncoding)?;
        let allows_purpose = usage.is_none_or(|usage| match purpose {
            Purpose::Client => usage.value.any || usage.value.client_auth,
            Purpose::Server => usage.value.any || usage.value.server_auth,
        });
        match allows_purpose {
            true => Ok(()),
            false => Err(CertificateError::InvalidPurpose),
        }
    }
}

/// One search for a chain.
struct Search<'a> {
    trust: &'a TrustStore,
    purpose: Purpose,
    now: UnixTime,
    signatures_left: usize,
    met_strict_root: bool,
}

impl Search<'_> {
    fn start(
        &mut self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), CertificateError> {
        let parsed = parse(leaf)?;
        self.trust.check(&parsed, self.purpose, self.now)?;
        let is_leaf = |root: &Root| root.der == *leaf && !root.is_strict;
        if self.trust.roots.iter().any(is_leaf) {
            return Ok(());
        }
        let intermediates: Vec<_> = intermediates
            .iter()
            .filter_map(|der| parse(der).ok())
            .collect();
        self.extend(&[&parsed], &intermediates)
    }

    /// Looks for the issuer of the last certificate in `chain`, recursively up to a root.
    fn extend(
        &mut self,
        chain: &[&X509Certificate<'_>],
        intermediates: &[X509Certificate<'_>],
    ) -> Result<(), CertificateError> {
        let mut reason = CertificateError::UnknownIssuer;
        let Some(last) = chain.last() else {
            return Err(reason);
        };
        let issuer = last.issuer().as_raw();
        let trust = self.trust;
        for root in trust.roots.iter().filter(|root| root.subject == issuer) {
            if root.is_strict {
                self.met_strict_root = true;
                continue;
            }
            match self.verify_issuer(&parse(&root.der)?, chain, true) {
                Ok(()) => return Ok(()),
                Err(other) => reason = other,
            }
        }
        if chain.len() > INTERMEDIATES_MAX {
            return Err(reason);
        }
        for next in intermediates
            .iter()
            .filter(|next| next.subject().as_raw() == issuer)
        {
            let same_key =
                |one: &&X509Certificate<'_>| one.public_key().raw == next.public_key().raw;
            if chain.iter().any(same_key) {
                continue;
            }
            let found = self.verify_issuer(next, chain, false).and_then(|()| {
                let longer: Vec<_> = chain.iter().copied().chain([next]).collect();
                self.extend(&longer, intermediates)
            });
            match found {
                Ok(()) => return Ok(()),
                Err(other) => reason = other,
            }
        }
        Err(reason)
    }

    fn verify_issuer(
        &mut self,
        issuer: &X509Certificate<'_>,
        chain: &[&X509Certificate<'_>],
        is_root: bool,
    ) -> Result<(), CertificateError> {
        let (Some(last), Some(signatures_left)) =
            (chain.last(), self.signatures_left.checked_sub(1))
        else {
            return Err(CertificateError::UnknownIssuer);
        };
        // Only webpki supports name constraints.
        let has_constraints = !matches!(issuer.name_constraints(), Ok(None));
        let may_sign = intermediates_max(issuer, is_root).is_some_and(|max| chain.len() - 1 <= max);
        if has_constraints || !may_sign {
            return Err(CertificateError::UnknownIssuer);
        }
        self.trust.check(issuer, self.purpose, self.now)?;
        self.signatures_left = signatures_left;
        match signatures::is_signed_by(issuer.public_key(), last, &self.trust.algorithms) {
            true => Ok(()),
            false => Err(crate::error::unsupported::of_issuer(issuer, last)),
        }
    }
}

/// How many certificates may be between `issuer` and the leaf; `None` if `issuer` may not sign. A
/// certificate of X.509 version 1 does not say whether it is a CA, so it may sign only if it is a root.
fn intermediates_max(issuer: &X509Certificate<'_>, is_root: bool) -> Option<usize> {
    let (constraints, usage) = (issuer.basic_constraints().ok()?, issuer.key_usage().ok()?);
    let is_old_root = is_root && [X509Version::V1, X509Version::V2].contains(&issuer.version());
    let (is_ca, max) = match constraints {
        // Only version 3 has extensions, but x509-parser reads them for every version.
        Some(_) if issuer.version() != X509Version::V3 && !is_old_root => return None,
        Some(constraints) => (constraints.value.ca, constraints.value.path_len_constraint),
        None => (is_old_root, None),
    };
    let may_sign = is_ca && usage.is_none_or(|usage| usage.value.key_cert_sign());
    may_sign.then(|| max.map_or(usize::MAX, |max| max as usize))
}

/// A `*` at the end of `pattern` matches any text.
fn has_common_name(certificate: &X509Certificate<'_>, pattern: &str) -> bool {
    let name = certificate.subject().iter_common_name().last();
    let name = name.and_then(|name| name.as_str().ok()).unwrap_or_default();
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(der) {
        // `extensions_map` fails if an extension appears twice.
        Ok(([], certificate)) if certificate.extensions_map().is_ok() => Ok(certificate),
        _ => Err(CertificateError::BadEncoding),
    }
}
