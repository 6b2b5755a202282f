//! Checks that the TLS code of members and of the operator accepts the created certificates.

use std::time::{Duration as StdDuration, SystemTime};

use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_plan::observed::{Leaf, Plane};
use mainstay_transport::{
    ClientTls, HandshakeError, MemberTlsFiles, Resolver, Side, Tls, TlsPolicy,
};
use time::Duration;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::*;
use crate::render::{ClusterInfo, Settings, args, strict_cas};

fn request(purpose: Purpose) -> CertificateRequest {
    CertificateRequest {
        common_name: "root".into(),
        names: vec!["*.a-peer.n.svc".into(), "127.0.0.1".into()],
        purpose,
        lifetime: Duration::days(90),
    }
}

#[test]
fn a_certificate_has_the_requested_content_and_a_client_can_load_it() {
    let now = SystemTime::now();
    let authority = new_ca("a", Duration::days(3650), now).unwrap();
    let leaf = issue_leaf(&authority, &request(Purpose::Member), now).unwrap();
    let [parsed] = &read_certificates(leaf.certificate.as_bytes())[..] else {
        panic!("expected exactly one certificate");
    };
    assert_eq!(parsed.common_name, "root");
    assert_eq!(parsed.names, ["*.a-peer.n.svc", "127.0.0.1"]);
    let left = parsed.not_after.duration_since(now).unwrap();
    assert!(
        left <= StdDuration::from_secs(90 * 86400) && left > StdDuration::from_secs(89 * 86400)
    );
    let (ca, cert) = (
        authority.certificate.as_bytes(),
        leaf.certificate.as_bytes(),
    );
    let client_tls = ClientTls::from_pem(ca, (cert, leaf.key.as_bytes()), &[b"h2"]);
    assert!(client_tls.is_ok());
}

/// If a name were missing, the operator would issue the certificate again and again.
#[test]
fn a_certificate_has_all_names_of_its_request() {
    let extra = [
        "2001:DB8::10",
        "fd00:0:0:0:0:0:0:5",
        "::ffff:192.0.2.1",
        "192.0.2.2",
        "DB.example.com",
        "*.example.com",
    ];
    let names = CertificateNames {
        cluster: "a",
        namespace: "n",
        domain: "cluster.local",
    };
    let request = CertificateRequest {
        names: names.server(&extra.map(str::to_owned)),
        ..request(Purpose::Member)
    };
    let now = SystemTime::now();
    let authority = new_ca("a", Duration::days(1), now).unwrap();
    let leaf = issue_leaf(&authority, &request, now).unwrap();
    let parsed = read_certificates(leaf.certificate.as_bytes());
    for name in &request.names {
        assert!(parsed[0].names.contains(name), "{name}");
    }
}

#[test]
fn certificates_have_the_key_usages_of_their_purpose() {
    let now = SystemTime::now();
    let authority = new_ca("a", Duration::days(3650), now).unwrap();
    for (purpose, has_server_auth) in [(Purpose::Member, true), (Purpose::Client, false)] {
        let leaf = issue_leaf(&authority, &request(purpose), now).unwrap();
        let (_, pem) = x509_parser::pem::parse_x509_pem(leaf.certificate.as_bytes()).unwrap();
        let (_, ca) = x509_parser::pem::parse_x509_pem(authority.certificate.as_bytes()).unwrap();
        let (_, parsed) = X509Certificate::from_der(&pem.contents).unwrap();
        let (_, ca) = X509Certificate::from_der(&ca.contents).unwrap();
        let usage = parsed.extended_key_usage().unwrap().unwrap().value;
        assert_eq!(
            (usage.server_auth, usage.client_auth),
            (has_server_auth, true)
        );
        assert!(!parsed.is_ca() && ca.is_ca());
        assert_eq!(parsed.issuer(), ca.subject());
    }
}

#[test]
fn a_bundle_contains_each_certificate_once() {
    let now = SystemTime::now();
    let ca_pem = |name| new_ca(name, Duration::days(1), now).unwrap().certificate;
    let (old, new) = (ca_pem("old"), ca_pem("new"));
    let both = bundle(&[&old, &new, &old.replace('\n', "\r\n"), "junk"]);
    let names: Vec<_> = read_certificates(both.as_bytes())
        .into_iter()
        .map(|item| item.common_name)
        .collect();
    assert_eq!(names, ["old", "new"]);
    assert_eq!(both, format!("{old}{new}"));
    assert_eq!(bundle(&[&format!("\u{feff}{}{new}", old.trim_end())]), both);
}

#[test]
fn two_cas_with_the_same_name_are_distinguished() {
    let now = SystemTime::now();
    let make = || new_ca("same", Duration::days(1), now).unwrap();
    let (one, other) = (make(), make());
    let leaf = issue_leaf(&one, &request(Purpose::Client), now).unwrap();
    let is_issued_by = |authority: &CertificateWithKey| {
        is_signed_by(
            leaf.certificate.as_bytes(),
            authority.certificate.as_bytes(),
        )
    };
    assert!(is_issued_by(&one) && !is_issued_by(&other));
    assert!(!is_signed_by(b"junk", one.certificate.as_bytes()));
}

/// Whether members of the cluster `db` in `prod` accept a connection on their peer port. The arguments say which certificate
/// of which cluster the client presents. The same CA signs all certificates.
async fn is_accepted_on_the_peer_port(leaf: Leaf, (name, namespace): (&str, &str)) -> bool {
    let (spec, annotations) = (MainstayClusterSpec::default(), Default::default());
    let settings = Settings::default();
    let info = |name, namespace| ClusterInfo {
        name,
        namespace,
        uid: "5f1c",
        annotations: &annotations,
        spec: &spec,
        settings: &settings,
    };
    let now = SystemTime::now();
    let member = info("db", "prod");
    let ca_name = ca_common_name(&member, Plane::Peer, now);
    let shared_ca = new_ca(&ca_name, Duration::days(1), now).unwrap();
    let issue = |request: &CertificateRequest| super::issue_leaf(&shared_ca, request, now).unwrap();
    let member_certificate = issue(&super::request(&member, Leaf::Peer));
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let files = MemberTlsFiles {
        cert: file("tls.crt", &member_certificate.certificate),
        key: file("tls.key", &member_certificate.key),
        trusted_ca: Some(file("ca.crt", &shared_ca.certificate)),
        ..MemberTlsFiles::default()
    };
    let args = args::of(&member);
    let allowed_hostnames = args
        .iter()
        .filter_map(|arg| arg.strip_prefix("--peer-cert-allowed-hostname="));
    let strict_cas = strict_cas::variable(&member).unwrap().value.unwrap();
    let policy = TlsPolicy {
        strict_cas: strict_cas.split(',').map(str::to_owned).collect(),
        client_cert_auth: true,
        allowed_hostnames: allowed_hostnames.map(str::to_owned).collect(),
        ..TlsPolicy::default()
    };
    let tls = Tls::open(Side::Peer, files, policy, Resolver::system().unwrap()).unwrap();
    let presented = issue(&super::request(&info(name, namespace), leaf));
    let pair = (presented.certificate.as_bytes(), presented.key.as_bytes());
    let client = ClientTls::from_pem(shared_ca.certificate.as_bytes(), pair, &[]).unwrap();
    let (server_stream, client_stream) = tokio::io::duplex(1 << 16);
    let host = member.host(2);
    let client_address = std::net::SocketAddr::from(([192, 0, 2, 1], 1));
    let (accepted, _connected) = tokio::join!(
        tls.accept(server_stream, client_address),
        client.connect(client_stream, &host)
    );
    match accepted {
        Ok(_) => true,
        Err(HandshakeError::NotAllowed) => false,
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn the_name_of_a_ca_is_short_and_matches_the_strict_cas() {
    let (spec, annotations) = (MainstayClusterSpec::default(), Default::default());
    for length in 1..=63 {
        let info = ClusterInfo {
            name: "db",
            namespace: &"n".repeat(length),
            uid: "5f1c",
            annotations: &annotations,
            spec: &spec,
            settings: &Settings::default(),
        };
        let patterns = strict_cas::variable(&info).unwrap().value.unwrap();
        for (plane, pattern) in Plane::ALL.into_iter().zip(patterns.split(',')) {
            let name = ca_common_name(&info, plane, SystemTime::now());
            let prefix = pattern.trim().strip_suffix('*').unwrap();
            assert!(name.len() <= 64 && name.starts_with(prefix), "{name:?}");
        }
    }
}

#[tokio::test]
async fn only_members_of_the_cluster_are_accepted_on_the_peer_port() {
    assert!(is_accepted_on_the_peer_port(Leaf::Peer, ("db", "prod")).await);
    for leaf in [Leaf::Client, Leaf::Operator] {
        assert!(
            !is_accepted_on_the_peer_port(leaf, ("db", "prod")).await,
            "{leaf:?}"
        );
    }
    for other in [("db", "test"), ("db2", "prod")] {
        assert!(
            !is_accepted_on_the_peer_port(Leaf::Peer, other).await,
            "{other:?}"
        );
    }
}
