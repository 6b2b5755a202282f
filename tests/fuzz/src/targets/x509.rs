//! The fallback verifier for certificates. The parts of the input are a root, intermediates and a leaf,
//! each without its signature. The target signs each one with the key of the previous one.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aws_lc_rs::signature::Ed25519KeyPair;
use mainstay_transport::Certificate;
use mainstay_transport::fuzzing::fallback_accepts;
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, RootCertStore};
use x509_parser::asn1_rs::Any;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::input::{join, parts};

type Der = CertificateDer<'static>;

const CHAIN_MAX: usize = 4;
/// 1 January 2030.
const NOW: u64 = 1_893_456_000;
/// One key for each position in a chain, and a last one that no certificate has.
static KEYS: LazyLock<Vec<Ed25519KeyPair>> = LazyLock::new(|| {
    let key = |position| Ed25519KeyPair::from_pkcs8_maybe_unchecked(&pkcs8(position)).unwrap();
    (0..=CHAIN_MAX).map(key).collect()
});

pub fn run(input: &[u8]) -> bool {
    let mut parts = parts(input);
    parts.truncate(CHAIN_MAX);
    let chain = parts.iter().enumerate();
    let chain = chain.map(|(at, part)| sign(part, at.saturating_sub(1)));
    let chain: Vec<Der> = chain.collect();
    let (root, leaf) = (&chain[0], &chain[chain.len() - 1]);
    let between = chain.get(1..chain.len() - 1).unwrap_or_default();
    let fields = Certificate::read(leaf);
    if !fallback_accepts(root, between, leaf, at(NOW)) {
        return false;
    }
    assert!(fields.is_some(), "the server cannot read an accepted leaf");
    let forged = sign(parts[parts.len() - 1], CHAIN_MAX);
    assert!(!fallback_accepts(root, between, &forged, at(NOW)));
    let end = parse(leaf).validity().not_after.timestamp();
    assert!(!fallback_accepts(root, between, leaf, at(end as u64 + 1)));
    if leaf == root {
        return true;
    }
    check_issuer(&parse(root), true);
    match between {
        [] => check_with_webpki(root, between, leaf),
        [only] if !fallback_accepts(root, &[], leaf, at(NOW)) => {
            check_issuer(&parse(only), false);
            check_with_webpki(root, between, leaf);
        }
        [first, second] => {
            let reversed = [second.clone(), first.clone()];
            assert!(fallback_accepts(root, &reversed, leaf, at(NOW)));
        }
        _ => {}
    }
    true
}

/// Go's rule: an issuer is a CA of version 3, or a root of an older version.
fn check_issuer(issuer: &X509Certificate<'_>, is_root: bool) {
    let version = issuer.version();
    let is_old_root = is_root && [X509Version::V1, X509Version::V2].contains(&version);
    let is_ca = version == X509Version::V3 && issuer.is_ca();
    assert!(is_ca || is_old_root, "an issuer of {version} is not a CA");
}

/// webpki may refuse the format of an accepted chain, but not its times or signatures.
fn check_with_webpki(root: &Der, intermediates: &[Der], leaf: &Der) {
    use CertificateError::{BadSignature, ExpiredContext, NotValidYetContext};
    let mut roots = RootCertStore::empty();
    if roots.add(root.clone()).is_err() {
        return;
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let webpki = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .unwrap();
    if let Err(rustls::Error::InvalidCertificate(
        error @ (BadSignature | ExpiredContext { .. } | NotValidYetContext { .. }),
    )) = webpki.verify_client_cert(leaf, intermediates, at(NOW))
    {
        panic!("webpki refuses the chain: {error}");
    }
}

fn at(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

fn parse(der: &Der) -> X509Certificate<'_> {
    X509Certificate::from_der(der).unwrap().1
}

/// The Ed25519 key for a position in the chain.
fn pkcs8(position: usize) -> Vec<u8> {
    let head = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    [&head[..], &[position as u8; 32]].concat()
}

fn sign(fields: &[u8], key: usize) -> Der {
    let signed = sequence(fields);
    let signature = KEYS[key].sign(&signed);
    let algorithm_and_head = b"\x30\x05\x06\x03\x2b\x65\x70\x03\x41\x00";
    sequence(&[&signed[..], algorithm_and_head, signature.as_ref()].concat()).into()
}

fn sequence(contents: &[u8]) -> Vec<u8> {
    let head = match (contents.len() as u16).to_be_bytes() {
        [0, low @ 0..=0x7f] => vec![0x30, low],
        [0, low] => vec![0x30, 0x81, low],
        [high, low] => vec![0x30, 0x82, high, low],
    };
    [&head, contents].concat()
}

/// The input for a chain. A certificate without extensions becomes one of version 1.
fn seed(chain: &[CertificateParams]) -> Vec<u8> {
    let key = |position| rcgen::KeyPair::try_from(pkcs8(position)).unwrap();
    let part = |position: usize| {
        let above = position.saturating_sub(1);
        let issuer = Issuer::from_params(&chain[above], key(above));
        let certificate = chain[position].signed_by(&key(position), &issuer).unwrap();
        let parsed = parse(certificate.der());
        let (_, fields) = Any::from_der(parsed.tbs_certificate.as_ref()).unwrap();
        let version_bytes = if parsed.extensions().is_empty() { 5 } else { 0 };
        fields.data[version_bytes..].to_vec()
    };
    join(&(0..chain.len()).map(part).collect::<Vec<_>>())
}

pub fn seeds() -> Vec<Vec<u8>> {
    let plain = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(7_u64.into());
        params.not_before = rcgen::date_time_ymd(2029, 12, 31);
        params.not_after = rcgen::date_time_ymd(2030, 1, 2);
        params
    };
    let ca = |name, constraints| {
        let mut params = plain(name);
        params.is_ca = IsCa::Ca(constraints);
        params.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign];
        params
    };
    let mut leaf = plain("leaf");
    let names = CertificateParams::new(["a.example".to_owned(), "127.0.0.1".to_owned()]).unwrap();
    leaf.subject_alt_names = names.subject_alt_names;
    leaf.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ClientAuth,
        ExtendedKeyUsagePurpose::Any,
    ];
    let root = ca("root", BasicConstraints::Constrained(2));
    let middle = |name| ca(name, BasicConstraints::Unconstrained);
    vec![
        seed(std::slice::from_ref(&root)),
        seed(&[plain("root"), plain("leaf")]),
        seed(&[root.clone(), leaf.clone()]),
        seed(&[root.clone(), middle("a"), plain("leaf")]),
        seed(&[root, middle("a"), middle("b"), leaf]),
    ]
}
