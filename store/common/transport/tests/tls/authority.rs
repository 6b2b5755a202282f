//! Connects two members that use certificates of a test CA.

use std::net::SocketAddr;
use std::path::Path;

use mainstay_pki::{Authority, Leaf, write_atomically};
use mainstay_transport::{
    AcceptedConnection, HandshakeError, MemberTlsFiles, Resolver, Side, Tls, TlsPolicy,
    VerifiedStream,
};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::client::TlsStream;

/// Writes a certificate that `authority` has signed, its key, and the bundle of trusted CAs.
pub fn write_files(
    authority: &Authority,
    dir: &Path,
    name: &str,
    leaf: &Leaf,
    trusted_cas: &str,
) -> MemberTlsFiles {
    let pair = authority.write(dir, name, leaf).unwrap();
    let ca = dir.join(format!("{name}.ca"));
    write_atomically(&ca, trusted_cas).unwrap();
    MemberTlsFiles {
        cert: pair.cert,
        key: pair.key,
        trusted_ca: Some(ca),
        ..MemberTlsFiles::default()
    }
}

pub fn open(files: MemberTlsFiles, policy: TlsPolicy) -> Tls {
    Tls::open(Side::Peer, files, policy, Resolver::system().unwrap()).unwrap()
}

pub type DialResult = Result<VerifiedStream<TlsStream<TcpStream>>, HandshakeError>;

/// Connects `client` to `server` and returns the result of each side, the server's first.
pub async fn handshake(
    server: &Tls,
    client: &Tls,
    host: &str,
) -> (Result<AcceptedConnection, HandshakeError>, DialResult) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let address: SocketAddr = listener.local_addr().unwrap();
    let accept = async {
        let (stream, peer) = listener.accept().await.unwrap();
        server.accept(stream, peer).await
    };
    let connect = async {
        let stream = TcpStream::connect(address).await.unwrap();
        client.connect(stream, host).await
    };
    tokio::join!(accept, connect)
}
