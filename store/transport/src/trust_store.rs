//! Verifies certificates by the rules of Go's `crypto/x509`. People create certificates with
//! openssl and test them with etcd, but webpki refuses some of these certificates: those of X.509
//! version 1, self-signed ones that are their own CA, and those with the extended key usage `any`.
//!
//! This module checks only certificates that webpki has not accepted. It never accepts a certificate
//! that Go refuses. If a certificate needs a rule of Go that is missing here, such as name
//! constraints, this module refuses it.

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
}

impl std::fmt::Debug for TrustStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Trust({} roots)", self.roots.len())
    }
}

impl TrustStore {
    pub fn new(
        bundle: &[CertificateDer<'static>],
        crls: &[CertificateRevocationListDer<'static>],
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<TrustStore, Error> {
        let mut roots = Vec::new();
        for der in bundle {
            let root =
                parse(der).map_err(|error| Error::Verifier(format!("trusted CA: {error}")))?;
            let subject = root.subject().as_raw().to_vec();
            let der = der.clone();
            roots.push(Root { subject, der });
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

    /// The roots that may sign other certificates at the time `now`. Two kinds of roots are left out:
    /// - A root that limits the length of chains. webpki ignores this limit; only `verify` checks it.
    /// - A leaf certificate in the CA file. webpki would accept new certificates that the owner of the
    ///   leaf signs. `verify` accepts only the leaf certificate itself.
    pub fn roots_for_webpki(
        &self,
        purpose: Purpose,
        now: UnixTime,
    ) -> impl Iterator<Item = &CertificateDer<'static>> {
        let may_sign_now = move |root: &&Root| {
            parse(&root.der).is_ok_and(|parsed| {
                may_sign(&parsed, usize::MAX, true) && self.check(&parsed, purpose, now).is_ok()
            })
        };
        self.roots.iter().filter(may_sign_now).map(|root| &root.der)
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
    /// intermediates together with the leaf.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let parsed = parse(leaf)?;
        self.check(&parsed, purpose, now)?;
        if self.roots.iter().any(|root| root.der == *leaf) {
            return Ok(());
        }
        let intermediates: Vec<_> = intermediates
            .iter()
            .filter_map(|der| parse(der).ok())
            .collect();
        let mut search = Search {
            trust: self,
            purpose,
            now,
            signatures_left: SIGNATURES_MAX,
        };
        search.extend(&[&parsed], &intermediates)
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
}

impl Search<'_> {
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
        if has_constraints || !may_sign(issuer, chain.len() - 1, is_root) {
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

/// True if `issuer` may sign in a chain. `intermediates` is the number of certificates between the issuer and the
/// leaf. A certificate of X.509 version 1 does not say whether it is a CA, so it may sign only if it is a root.
fn may_sign(issuer: &X509Certificate<'_>, intermediates: usize, is_root: bool) -> bool {
    let (Ok(constraints), Ok(usage)) = (issuer.basic_constraints(), issuer.key_usage()) else {
        return false;
    };
    let is_ca = match constraints {
        Some(constraints) => {
            let max = constraints.value.path_len_constraint;
            constraints.value.ca && max.is_none_or(|max| intermediates as u64 <= u64::from(max))
        }
        None => is_root && issuer.version() != X509Version::V3,
    };
    is_ca && usage.is_none_or(|usage| usage.value.key_cert_sign())
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(der) {
        // `extensions_map` fails if an extension appears twice.
        Ok(([], certificate)) if certificate.extensions_map().is_ok() => Ok(certificate),
        _ => Err(CertificateError::BadEncoding),
    }
}
