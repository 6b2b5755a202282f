//! Listening sockets. They have the same options that Go sets on the sockets of etcd.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::task::{Context, Poll, ready};

use socket2::{Domain, Protocol, Type};
use tokio::net::{TcpListener, UnixListener};

use crate::address::{ListenAddress, RemoteAddress, canonical};
use crate::socket::{Socket, set_tcp_options};

/// Largest number of connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 4096;

/// A listening TCP or unix socket.
#[derive(Debug)]
pub enum ListenSocket {
    Tcp(TcpListener),
    Unix(UnixListener, SocketFile),
}

impl ListenSocket {
    pub fn bind(address: &ListenAddress) -> io::Result<ListenSocket> {
        ListenSocket::bind_with(address, false)
    }

    /// With `reuse_port`, other sockets that have this option too can listen on the same port.
    pub fn bind_with(address: &ListenAddress, reuse_port: bool) -> io::Result<ListenSocket> {
        match address {
            ListenAddress::Tcp(address) => {
                bind_tcp(canonical(*address), reuse_port).map(ListenSocket::Tcp)
            }
            ListenAddress::Unix(path) => {
                let (listener, file) = SocketFile::bind(path)?;
                Ok(ListenSocket::Unix(listener, file))
            }
        }
    }

    /// The address that the socket listens on. If port 0 was requested, the result has the port that the
    /// system chose.
    pub fn address(&self) -> io::Result<ListenAddress> {
        match self {
            ListenSocket::Tcp(listener) => listener.local_addr().map(ListenAddress::from),
            ListenSocket::Unix(_, file) => Ok(ListenAddress::Unix(file.path.clone())),
        }
    }

    pub async fn accept(&self) -> io::Result<(Socket, RemoteAddress)> {
        std::future::poll_fn(|context| self.poll_accept(context)).await
    }

    pub fn poll_accept(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<(Socket, RemoteAddress)>> {
        match self {
            ListenSocket::Tcp(listener) => {
                let (stream, from) = ready!(listener.poll_accept(context))?;
                if let Err(error) = set_tcp_options(&stream) {
                    // Not fatal: usually the client has closed the connection, and the next read
                    // reports it.
                    tracing::debug!(%from, %error, "cannot set the options of a connection");
                }
                Poll::Ready(Ok((Socket::Tcp(stream), RemoteAddress::from(from))))
            }
            ListenSocket::Unix(listener, _) => {
                let (stream, _) = ready!(listener.poll_accept(context))?;
                Poll::Ready(Ok((Socket::Unix(stream), RemoteAddress::Unix)))
            }
        }
    }
}

/// Binds a TCP socket. Both wildcard addresses, `0.0.0.0` and `[::]`, accept IPv4 and IPv6 if the
/// machine supports that.
fn bind_tcp(address: SocketAddr, reuse_port: bool) -> io::Result<TcpListener> {
    let address = match address.ip().is_unspecified() && has_dual_stack() {
        true => SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), address.port()),
        false => address,
    };
    let socket = new_socket(Domain::for_address(address))?;
    // Lets a restarted member bind its port while old connections linger.
    socket.set_reuse_address(true)?;
    if reuse_port {
        rustix::net::sockopt::set_socket_reuseport(&socket, true)?;
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// True if an IPv6 socket of this machine can also accept IPv4 connections.
fn has_dual_stack() -> bool {
    let mapped = SocketAddr::new(Ipv4Addr::LOCALHOST.to_ipv6_mapped().into(), 0);
    new_socket(Domain::IPV6).is_ok_and(|socket| socket.bind(&mapped.into()).is_ok())
}

fn new_socket(domain: Domain) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    if domain == Domain::IPV6 {
        // Do not rely on the system's default (`net.ipv6.bindv6only`).
        socket.set_only_v6(false)?;
    }
    Ok(socket)
}

/// The file of a unix socket. It is deleted when the listener is dropped.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    /// Device and inode. Another process may replace the file. The new file then has another identity, so
    /// `drop` does not delete it.
    identity: (u64, u64),
}

impl SocketFile {
    fn bind(path: &Path) -> io::Result<(UnixListener, SocketFile)> {
        match fs::symlink_metadata(path) {
            // Left over from a killed process.
            Ok(found) if found.file_type().is_socket() => fs::remove_file(path)?,
            Ok(_) => {
                let reason =
                    "a file that is not a socket already exists; delete it or choose another path";
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, reason));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        let listener = UnixListener::bind(path)?;
        let created = fs::symlink_metadata(path)?;
        let file = SocketFile {
            path: path.to_owned(),
            identity: (created.dev(), created.ino()),
        };
        Ok((listener, file))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let found = fs::symlink_metadata(&self.path);
        if found.is_ok_and(|found| (found.dev(), found.ino()) == self.identity)
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "cannot delete a socket file");
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    fn tcp_address(listener: &ListenSocket) -> SocketAddr {
        let Ok(ListenAddress::Tcp(address)) = listener.address() else {
            panic!("expected a TCP listener, found {listener:?}");
        };
        address
    }

    #[tokio::test]
    async fn a_wildcard_address_accepts_ipv4_and_ipv6() {
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let wildcard: SocketAddr = wildcard.parse().unwrap();
            let listener = ListenSocket::bind(&wildcard.into()).unwrap();
            let port = tcp_address(&listener).port();
            for host in ["127.0.0.1", "::1"] {
                let client = TcpStream::connect((host, port)).await.unwrap();
                let (socket, from) = listener.accept().await.unwrap();
                assert_eq!(from, RemoteAddress::Tcp(client.local_addr().unwrap()));
                assert_eq!(socket.local(), client.peer_addr().ok());
            }
        }
    }

    #[tokio::test]
    async fn a_socket_with_a_specific_address_does_not_listen_on_other_addresses() {
        let loopback: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let listener = ListenSocket::bind(&loopback.into()).unwrap();
        let port = tcp_address(&listener).port();
        assert!(TcpStream::connect(("::1", port)).await.is_err());
        let wildcard: SocketAddr = ([0, 0, 0, 0], port).into();
        let error = ListenSocket::bind(&wildcard.into()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn an_old_socket_file_is_replaced_and_deleted_at_the_end() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.sock");
        let address = ListenAddress::Unix(path.clone());
        // The standard library's listener leaves its file behind, as a killed process does.
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let first = ListenSocket::bind(&address).unwrap();
        let second = ListenSocket::bind(&address).unwrap();
        drop(first);
        let mut client = Socket::connect_unix(&path).await.unwrap();
        let (mut socket, from) = second.accept().await.unwrap();
        assert_eq!(from, RemoteAddress::Unix);
        client.write_all(b"abc").await.unwrap();
        let mut buffer = [0; 8];
        assert_eq!(socket.peek(&mut buffer).await.unwrap(), 3);
        assert_eq!(socket.read(&mut buffer).await.unwrap(), 3);
        drop(second);
        assert!(!path.exists());
        fs::write(&path, "data").unwrap();
        assert!(ListenSocket::bind(&address).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"data");
    }
}
