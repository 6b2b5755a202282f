//! Many clients that connect at the same time, over in-memory streams.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use mainstay_transport::{MemberTlsFiles, Tls, TlsPolicy};
use rcgen::{CertificateParams, KeyPair, PKCS_RSA_SHA256, RsaKeySize, SigningKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::authority::open;

const CLIENTS: usize = 50;

/// Both sides use the same self-signed certificate, which is also the trusted CA.
fn create_tls(dir: &Path, key: &KeyPair) -> Tls {
    let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let files = MemberTlsFiles {
        cert: dir.join("own.crt"),
        key: dir.join("own.key"),
        trusted_ca: Some(dir.join("own.crt")),
        ..MemberTlsFiles::default()
    };
    fs::write(&files.cert, params.self_signed(key).unwrap().pem()).unwrap();
    fs::write(&files.key, key.serialize_pem()).unwrap();
    open(files, TlsPolicy::default())
}

/// CPU time of this thread in nanoseconds: the first field of `schedstat`.
fn cpu_nanos() -> u128 {
    let text = fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    text.split(' ').next().unwrap().parse().unwrap()
}

/// CPU time for one signature with `key` on this machine, in microseconds.
fn signature_micros(key: &KeyPair) -> u128 {
    let before = cpu_nanos();
    for _ in 0..CLIENTS {
        key.sign(b"handshake").unwrap();
    }
    (cpu_nanos() - before) / 1000 / CLIENTS as u128
}

#[tokio::test]
async fn the_listener_thread_does_no_cryptography() {
    let dir = tempfile::tempdir().unwrap();
    let key = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_4096).unwrap();
    let server = create_tls(dir.path(), &key);
    let (to_server, mut from_clients) = tokio::sync::mpsc::unbounded_channel();
    let client = server.clone();
    // The clients run on their own thread.
    let clients = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let dials = (0..CLIENTS).map(|_| {
                let (client_end, server_end) = tokio::io::duplex(64 << 10);
                to_server.send(server_end).unwrap();
                let client = client.clone();
                tokio::spawn(async move {
                    let mut stream = client.connect(client_end, "localhost").await.unwrap();
                    // These bytes arrive together with the last message of the handshake, or right after it.
                    stream.write_all(b"hello").await.unwrap();
                    stream.flush().await.unwrap();
                    stream.read_u8().await.unwrap()
                })
            });
            for dial in dials.collect::<Vec<_>>() {
                assert_eq!(dial.await.unwrap(), b'!');
            }
        });
    });
    let before = cpu_nanos();
    let mut tasks = Vec::new();
    while let Some(stream) = from_clients.recv().await {
        let server = server.clone();
        tasks.push(tokio::spawn(async move {
            let from = SocketAddr::from(([127, 0, 0, 1], 1));
            let mut accepted = server.accept(stream, from).await.unwrap();
            let mut hello = [0; 5];
            accepted.stream.read_exact(&mut hello).await.unwrap();
            assert_eq!(&hello, b"hello");
            accepted.stream.write_all(b"!").await.unwrap();
            accepted.stream.flush().await.unwrap();
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    let micros_each = (cpu_nanos() - before) / 1000 / CLIENTS as u128;
    clients.join().unwrap();
    let signature = signature_micros(&key);
    assert!(
        micros_each < signature * 3 / 4,
        "the listener thread used {micros_each} us of CPU time per handshake; a signature takes {signature} us"
    );
}
