//! Which certificates a handshake accepts, and which error it reports for the others.

use mainstay_transport::{HandshakeError, TlsPolicy, TlsVersion};
use time::Duration;

use mainstay_pki::{Authority, Leaf, write_atomically};

use crate::authority::{handshake, open, write_files};

/// A client with this certificate connects to a member with this policy.
struct Case {
    leaf: Leaf,
    policy: TlsPolicy,
    host: &'static str,
}

impl Default for Case {
    fn default() -> Case {
        Case {
            leaf: Leaf::default(),
            policy: TlsPolicy::default(),
            host: "127.0.0.1",
        }
    }
}

/// The member's error; `None` if it accepts the client.
async fn error_for(case: Case) -> Option<HandshakeError> {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let server = write_files(
        &authority,
        dir.path(),
        "server",
        &Leaf::default(),
        &authority.pem(),
    );
    let client = write_files(
        &authority,
        dir.path(),
        "client",
        &case.leaf,
        &authority.pem(),
    );
    let (server_result, _) = handshake(
        &open(server, case.policy),
        &open(client, TlsPolicy::default()),
        case.host,
    )
    .await;
    server_result.err()
}

#[tokio::test]
async fn a_valid_certificate_is_accepted_and_its_fields_are_read() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let server = write_files(
        &authority,
        dir.path(),
        "server",
        &Leaf::default(),
        &authority.pem(),
    );
    let client = write_files(
        &authority,
        dir.path(),
        "client",
        &Leaf::default(),
        &authority.pem(),
    );
    let (server, client) = (
        open(server, TlsPolicy::default()),
        open(client, TlsPolicy::default()),
    );
    let (server_result, client_result) = handshake(&server, &client, "localhost").await;
    let certificate = server_result.unwrap().certificate.unwrap();
    assert_eq!(certificate.common_name.as_deref(), Some("member"));
    assert_eq!(certificate.dns_names, ["localhost"]);
    assert_eq!(certificate.fingerprint.len(), 64);
    assert!(client_result.is_ok());
    assert_eq!(
        server.loaded_certificates().len(),
        2,
        "the member's certificate and the CA's"
    );
}

#[tokio::test]
async fn validity_purpose_and_names_are_checked() {
    let expired = Leaf {
        not_after: Duration::hours(-1),
        ..Leaf::default()
    };
    let case = |leaf| Case {
        leaf,
        ..Case::default()
    };
    assert_eq!(
        error_for(case(expired)).await,
        Some(HandshakeError::Expired)
    );
    let early = Leaf {
        not_before: Duration::hours(1),
        ..Leaf::default()
    };
    assert_eq!(
        error_for(case(early)).await,
        Some(HandshakeError::NotYetValid)
    );
    let server_only = Leaf {
        for_clients: false,
        ..Leaf::default()
    };
    assert_eq!(
        error_for(case(server_only)).await,
        Some(HandshakeError::WrongPurpose)
    );
    let allow_cn = |allowed: &str| Case {
        policy: TlsPolicy {
            allowed_cns: vec![allowed.into()],
            ..TlsPolicy::default()
        },
        ..Case::default()
    };
    assert_eq!(error_for(allow_cn("member")).await, None);
    assert_eq!(
        error_for(allow_cn("other")).await,
        Some(HandshakeError::NotAllowed)
    );
    let allow_host = |allowed: &str| Case {
        policy: TlsPolicy {
            allowed_hostnames: vec![allowed.into()],
            ..TlsPolicy::default()
        },
        ..Case::default()
    };
    assert_eq!(error_for(allow_host("localhost")).await, None);
    assert_eq!(
        error_for(allow_host("elsewhere")).await,
        Some(HandshakeError::NotAllowed)
    );
}

#[tokio::test]
async fn a_server_needs_an_allowed_name_and_then_counts_as_a_client() {
    for (allowed, for_clients, expected) in [
        ("member", true, true),
        ("other", true, false),
        ("member", false, true),
    ] {
        let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
        let files = |name, leaf| write_files(&authority, dir.path(), name, &leaf, &authority.pem());
        let server = open(
            files(
                "server",
                Leaf {
                    for_clients,
                    ..Leaf::default()
                },
            ),
            TlsPolicy::default(),
        );
        let policy = TlsPolicy {
            allowed_cns: vec![allowed.into()],
            ..TlsPolicy::default()
        };
        let client = open(files("client", Leaf::default()), policy);
        let (_accepted, stream) = handshake(&server, &client, "localhost").await;
        let is_client = stream.map(|stream| client.accepts_as_client(Some(&stream)));
        assert_eq!(
            is_client,
            expected.then_some(true).ok_or(HandshakeError::NotAllowed)
        );
        assert_eq!(client.allows_own_names().unwrap(), expected);
        assert!(!client.accepts_as_client::<()>(None));
    }
}

#[tokio::test]
async fn a_client_must_connect_from_a_host_in_its_certificate() {
    let from_loopback = |names: &[&str]| Case {
        leaf: Leaf {
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            ..Leaf::default()
        },
        policy: TlsPolicy {
            verify_source: true,
            ..TlsPolicy::default()
        },
        ..Case::default()
    };
    assert_eq!(
        error_for(from_loopback(&["10.0.0.9"])).await,
        Some(HandshakeError::WrongName)
    );
    assert_eq!(
        error_for(from_loopback(&["10.0.0.9", "127.0.0.1"])).await,
        None
    );
    assert_eq!(error_for(from_loopback(&["localhost"])).await, None);
    assert_eq!(error_for(from_loopback(&[])).await, None);
}

#[tokio::test]
async fn both_sides_refuse_an_unknown_ca() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, theirs) = (
        Authority::new("ours").unwrap(),
        Authority::new("theirs").unwrap(),
    );
    let server = write_files(&ours, dir.path(), "server", &Leaf::default(), &ours.pem());
    let unknown = write_files(
        &theirs,
        dir.path(),
        "unknown",
        &Leaf::default(),
        &ours.pem(),
    );
    let server = open(server, TlsPolicy::default());
    let (server_result, _) =
        handshake(&server, &open(unknown, TlsPolicy::default()), "127.0.0.1").await;
    assert_eq!(server_result.err(), Some(HandshakeError::UnknownAuthority));
    let distrusting = write_files(
        &ours,
        dir.path(),
        "distrusting",
        &Leaf::default(),
        &theirs.pem(),
    );
    let distrusting = open(distrusting, TlsPolicy::default());
    let (_, client_result) = handshake(&server, &distrusting, "127.0.0.1").await;
    assert_eq!(client_result.err(), Some(HandshakeError::UnknownAuthority));
}

#[tokio::test]
async fn the_certificate_of_a_server_must_contain_its_host_name() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let elsewhere = Leaf {
        names: vec!["elsewhere.example".into()],
        ..Leaf::default()
    };
    let server = write_files(
        &authority,
        dir.path(),
        "server",
        &elsewhere,
        &authority.pem(),
    );
    let client = write_files(
        &authority,
        dir.path(),
        "client",
        &Leaf::default(),
        &authority.pem(),
    );
    let (server, client) = (
        open(server, TlsPolicy::default()),
        open(client, TlsPolicy::default()),
    );
    let (_, client_result) = handshake(&server, &client, "127.0.0.1").await;
    assert_eq!(client_result.err(), Some(HandshakeError::WrongName));
    let (_, client_result) = handshake(&server, &client, "elsewhere.example").await;
    assert!(client_result.is_ok());
}

#[tokio::test]
async fn only_revoked_certificates_are_refused() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let crl = dir.path().join("crl");
    write_atomically(&crl, &authority.revocation_list(&[8]).unwrap()).unwrap();
    let mut server_files = write_files(
        &authority,
        dir.path(),
        "server",
        &Leaf::default(),
        &authority.pem(),
    );
    server_files.crl = Some(crl);
    let server = open(server_files, TlsPolicy::default());
    for (serial, expected) in [(8, Some(HandshakeError::Revoked)), (9, None)] {
        let leaf = Leaf {
            serial,
            ..Leaf::default()
        };
        let client = write_files(&authority, dir.path(), "client", &leaf, &authority.pem());
        let (server_result, _) =
            handshake(&server, &open(client, TlsPolicy::default()), "127.0.0.1").await;
        assert_eq!(server_result.err(), expected);
    }
}

#[tokio::test]
async fn both_sides_need_a_common_tls_version() {
    let old = TlsPolicy {
        max_version: TlsVersion::Tls12,
        ..TlsPolicy::default()
    };
    let new = TlsPolicy {
        min_version: TlsVersion::Tls13,
        ..TlsPolicy::default()
    };
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let create_files = |name| {
        write_files(
            &authority,
            dir.path(),
            name,
            &Leaf::default(),
            &authority.pem(),
        )
    };
    let (server_result, _) = handshake(
        &open(create_files("a"), new),
        &open(create_files("b"), old),
        "127.0.0.1",
    )
    .await;
    assert_eq!(server_result.err(), Some(HandshakeError::Incompatible));
}
