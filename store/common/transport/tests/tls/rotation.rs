//! Changes of TLS files while connections are open.

use std::time::Duration;

use mainstay_transport::{
    AcceptedConnection, Error, HandshakeError, MemberTlsFiles, Tls, TlsPolicy, self_signed,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use mainstay_pki::{Authority, Leaf, write_atomically};

use crate::authority::{DialResult, handshake, open, write_files};

/// Much longer than a verification takes.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Waits until the connection is closed, and returns the reason.
async fn closing_reason(accepted: &mut AcceptedConnection) -> Option<HandshakeError> {
    let error = accepted.stream.read(&mut [0; 1]).await.err()?;
    error.get_ref()?.downcast_ref::<HandshakeError>().cloned()
}

async fn connect(server: &Tls, client: &Tls) -> (AcceptedConnection, DialResult) {
    let (accepted, dialled) = handshake(server, client, "127.0.0.1").await;
    assert!(dialled.is_ok());
    (accepted.unwrap(), dialled)
}

#[tokio::test]
async fn removing_a_ca_closes_the_connections_it_verified() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (
        Authority::new("old").unwrap(),
        Authority::new("new").unwrap(),
    );
    let ca_bundle = old.pem() + &new.pem();
    let server = open(
        write_files(&new, dir.path(), "server", &Leaf::default(), &ca_bundle),
        TlsPolicy::default(),
    );
    let client = |authority: &Authority, name| {
        open(
            write_files(authority, dir.path(), name, &Leaf::default(), &ca_bundle),
            TlsPolicy::default(),
        )
    };
    let (mut with_old, _a) = connect(&server, &client(&old, "a")).await;
    let (mut with_new, _b) = connect(&server, &client(&new, "b")).await;
    assert!(!server.reload().unwrap(), "nothing has changed");

    write_atomically(&dir.path().join("server.ca"), &new.pem()).unwrap();
    assert!(server.reload().unwrap());
    assert_eq!(server.reloads(), 1);
    let reason = timeout(TIMEOUT, closing_reason(&mut with_old)).await;
    assert_eq!(reason, Ok(Some(HandshakeError::UnknownAuthority)));
    let (accepted, _) = handshake(&server, &client(&old, "c"), "127.0.0.1").await;
    assert_eq!(accepted.err(), Some(HandshakeError::UnknownAuthority));
    // The connection `with_old` has noticed the reload, so `with_new` has had time to check its certificate
    // too. A short wait is enough to see that `with_new` stays open.
    let reason = timeout(Duration::from_millis(200), closing_reason(&mut with_new)).await;
    assert!(reason.is_err(), "the connection must stay open");
}

#[tokio::test]
async fn revoking_a_certificate_closes_its_connection() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let crl = dir.path().join("crl");
    write_atomically(&crl, &authority.revocation_list(&[]).unwrap()).unwrap();
    let mut server_files = write_files(
        &authority,
        dir.path(),
        "server",
        &Leaf::default(),
        &authority.pem(),
    );
    server_files.crl = Some(crl.clone());
    let server = open(server_files, TlsPolicy::default());
    let client = write_files(
        &authority,
        dir.path(),
        "client",
        &Leaf::default(),
        &authority.pem(),
    );
    let (mut accepted, _dialled) = connect(&server, &open(client, TlsPolicy::default())).await;
    // 7 is the serial number of `Leaf::default()`.
    write_atomically(&crl, &authority.revocation_list(&[7]).unwrap()).unwrap();
    assert!(server.reload().unwrap());
    let reason = timeout(TIMEOUT, closing_reason(&mut accepted)).await;
    assert_eq!(reason, Ok(Some(HandshakeError::Revoked)));
    let written = accepted.stream.write_all(b"late").await;
    assert!(written.is_err(), "writes fail too");
}

#[tokio::test]
async fn an_expired_certificate_closes_its_connection() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let new_files = |name, leaf| write_files(&authority, dir.path(), name, &leaf, &authority.pem());
    let server = open(new_files("server", Leaf::default()), TlsPolicy::default());
    let short_lived_leaf = Leaf {
        not_after: time::Duration::seconds(3),
        ..Leaf::default()
    };
    let client = open(new_files("short", short_lived_leaf), TlsPolicy::default());
    let (mut accepted, _dialled) = connect(&server, &client).await;
    // The connection must close although no file has changed.
    let reason = timeout(TIMEOUT, closing_reason(&mut accepted)).await;
    assert_eq!(reason, Ok(Some(HandshakeError::Expired)));
}

#[tokio::test]
async fn an_expired_ca_closes_the_connections_it_verified() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let short_lived_ca = Authority::valid_for("short", time::Duration::seconds(3)).unwrap();
    let ca_bundle = authority.pem() + &short_lived_ca.pem();
    let server = write_files(
        &authority,
        dir.path(),
        "server",
        &Leaf::default(),
        &ca_bundle,
    );
    let server = open(server, TlsPolicy::default());
    let client = write_files(
        &short_lived_ca,
        dir.path(),
        "client",
        &Leaf::default(),
        &ca_bundle,
    );
    let client = open(client, TlsPolicy::default());
    let (mut accepted, _dialled) = connect(&server, &client).await;
    tokio::spawn(server.clone().watch_files());
    let reason = timeout(TIMEOUT, closing_reason(&mut accepted)).await;
    assert_eq!(reason, Ok(Some(HandshakeError::Expired)));
    let (accepted, _) = handshake(&server, &client, "127.0.0.1").await;
    assert_eq!(accepted.err(), Some(HandshakeError::Expired));
}

#[tokio::test]
async fn a_new_certificate_without_its_key_is_not_used() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let server_files = write_files(
        &authority,
        dir.path(),
        "server",
        &Leaf::default(),
        &authority.pem(),
    );
    let server = open(server_files.clone(), TlsPolicy::default());
    let before = server.loaded_certificates();
    let (cert, key) = authority.issue(&Leaf::default()).unwrap();
    write_atomically(&server_files.cert, &cert).unwrap();
    assert!(matches!(server.reload(), Err(Error::KeyMismatch { .. })));
    assert_eq!(server.loaded_certificates(), before);
    let client = write_files(
        &authority,
        dir.path(),
        "client",
        &Leaf::default(),
        &authority.pem(),
    );
    let client = open(client, TlsPolicy::default());
    drop(connect(&server, &client).await);
    write_atomically(&server_files.key, &key).unwrap();
    assert!(server.reload().unwrap());
    assert_ne!(server.loaded_certificates(), before);
    drop(connect(&server, &client).await);
}

#[test]
fn errors_name_the_unusable_file() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
    let good = write_files(
        &authority,
        dir.path(),
        "good",
        &Leaf::default(),
        &authority.pem(),
    );
    let error_of = |files: MemberTlsFiles, policy: TlsPolicy| {
        let resolver = mainstay_transport::Resolver::system().unwrap();
        let opened = Tls::open(mainstay_transport::Side::Client, files, policy, resolver);
        opened.err().unwrap().to_string()
    };
    let missing = MemberTlsFiles {
        cert: dir.path().join("nothing"),
        ..good.clone()
    };
    assert!(error_of(missing, TlsPolicy::default()).contains("nothing"));
    let empty = dir.path().join("empty");
    write_atomically(&empty, "").unwrap();
    let keyless = MemberTlsFiles {
        key: empty,
        ..good.clone()
    };
    assert!(error_of(keyless, TlsPolicy::default()).ends_with("contains no private key"));
    let strict = TlsPolicy {
        client_cert_auth: true,
        ..TlsPolicy::default()
    };
    let without_ca = MemberTlsFiles {
        trusted_ca: None,
        ..good
    };
    assert!(error_of(without_ca, strict).contains("no trusted CA"));
}

#[tokio::test]
async fn a_self_signed_certificate_is_created_once() {
    let dir = tempfile::tempdir().unwrap();
    let files = self_signed(dir.path(), &["127.0.0.1".to_owned()], 1).unwrap();
    let pem = std::fs::read(&files.cert).unwrap();
    assert_eq!(self_signed(dir.path(), &[], 1).unwrap(), files);
    assert_eq!(std::fs::read(&files.cert).unwrap(), pem);
    let trusting = TlsPolicy {
        trust_any_server: true,
        ..TlsPolicy::default()
    };
    let tls = open(files, trusting);
    let (accepted, dialled) = handshake(&tls, &tls, "127.0.0.1").await;
    assert!(accepted.is_ok() && dialled.is_ok());
}
