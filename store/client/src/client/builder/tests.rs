//! Tests of the ways to connect, with servers in this process.

use std::path::Path;

use tokio::io::AsyncReadExt as _;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::service::Routes;
use tonic::transport::Server;

use super::*;

/// Starts a gRPC server without services, which responds `Unimplemented` to every call. Returns its URL.
fn serve(path: &Path) -> String {
    let incoming = UnixListenerStream::new(UnixListener::bind(path).unwrap());
    let router = Server::builder().add_routes(Routes::default());
    tokio::spawn(router.serve_with_incoming(incoming));
    format!("unix://{}", path.display())
}

#[tokio::test]
async fn a_call_reaches_a_server_on_a_unix_socket() {
    let dir = tempfile::tempdir().unwrap();
    let url = serve(&dir.path().join("db.sock"));
    let client = Client::builder().endpoint(url).build().unwrap();
    let error = client.get("k").await.unwrap_err();
    assert!(error.is_unimplemented(), "{error}");
}

#[tokio::test]
async fn tls_on_a_unix_socket_asks_for_the_name_of_the_file() {
    const TLS_HANDSHAKE: u8 = 22;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db.example:2379");
    let listener = UnixListener::bind(&path).unwrap();
    let files = ClientFiles {
        skip_verify: true,
        ..ClientFiles::default()
    };
    let url = format!("unixs://{}", path.display());
    let client = Client::builder().endpoint(url).tls(files).build().unwrap();
    tokio::spawn(client.get("k").into_future());

    let (mut stream, _) = listener.accept().await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), TLS_HANDSHAKE);
    let _version = stream.read_u16().await.unwrap();
    let mut hello = vec![0; stream.read_u16().await.unwrap().into()];
    stream.read_exact(&mut hello).await.unwrap();
    let name_after_its_length = "\x00\x0adb.example";
    assert!(String::from_utf8_lossy(&hello).contains(name_after_its_length));
}

#[tokio::test]
async fn connecting_skips_endpoints_that_are_down_and_logs_in() {
    let dir = tempfile::tempdir().unwrap();
    let down = format!("unix://{}/down.sock", dir.path().display());
    let up = serve(&dir.path().join("up.sock"));
    let builder = || Client::builder().endpoints([&down, &up, &down]);

    let client = builder().connect_to_first().await.unwrap();
    assert!(client.get("k").await.unwrap_err().is_unimplemented());
    let error = builder()
        .user("u", "p")
        .connect_to_first()
        .await
        .unwrap_err();
    assert!(error.is_unimplemented(), "{error}");
    assert!(error.to_string().starts_with("Authenticate: "), "{error}");
}

#[tokio::test]
async fn a_failure_to_connect_names_the_last_endpoint_and_its_reason() {
    let dir = tempfile::tempdir().unwrap();
    let url = |name| format!("unix://{}/{name}", dir.path().display());
    let builder = Client::builder().endpoints([url("first"), url("last")]);
    let error = builder.connect_to_first().await.unwrap_err().to_string();
    let expected = format!("{}: No such file or directory", url("last"));
    assert!(error.starts_with(&expected), "{error}");
}

#[tokio::test]
async fn the_connect_timeout_ends_a_handshake_without_response() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let files = ClientFiles {
        skip_verify: true,
        ..ClientFiles::default()
    };
    let builder = Client::builder()
        .endpoint(silent.local_addr().unwrap().to_string())
        .tls(files)
        .connect_timeout(Duration::from_millis(10));
    let error = builder.connect_to_first().await.unwrap_err().to_string();
    assert!(error.ends_with("the connection took too long"), "{error}");
}

#[tokio::test]
async fn tls_files_from_a_pipe_are_read_once() {
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("ca");
    let created = std::process::Command::new("mkfifo").arg(&pipe).status();
    assert!(created.unwrap().success());
    let files = ClientFiles {
        trusted_ca: Some(pipe.clone()),
        ..ClientFiles::default()
    };
    let ca = mainstay_pki::Authority::new("ca").unwrap().pem();
    std::thread::spawn(move || std::fs::write(pipe, ca).unwrap());
    let builder = Client::builder().open_tls(files).unwrap();

    // Nobody writes to the pipe again, so a second read would never end.
    let socket = dir.path().join("db.example:2379");
    let listener = UnixListener::bind(&socket).unwrap();
    for _ in 0..2 {
        let client = builder
            .clone()
            .endpoint(format!("unixs://{}", socket.display()));
        tokio::spawn(client.connect_to_first());
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u8().await.unwrap();
    }
}
