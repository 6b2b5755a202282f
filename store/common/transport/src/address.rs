//! Addresses of listeners and of the clients that connect to them.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// An address to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    Tcp(SocketAddr),
    /// Path of a unix socket.
    Unix(PathBuf),
}

impl ListenAddress {
    /// True if only local processes can connect.
    pub fn is_local(&self) -> bool {
        match self {
            ListenAddress::Tcp(address) => address.ip().to_canonical().is_loopback(),
            ListenAddress::Unix(_) => true,
        }
    }
}

impl From<SocketAddr> for ListenAddress {
    fn from(address: SocketAddr) -> ListenAddress {
        ListenAddress::Tcp(canonical(address))
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ListenAddress::Tcp(address) => address.fmt(f),
            ListenAddress::Unix(path) => path.display().fmt(f),
        }
    }
}

/// The address from which a client has connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteAddress {
    /// Never an IPv4-mapped IPv6 address: `From` converts it.
    Tcp(SocketAddr),
    /// A local process. Unix sockets have no client address.
    Unix,
}

impl RemoteAddress {
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            RemoteAddress::Tcp(address) => Some(address.ip()),
            RemoteAddress::Unix => None,
        }
    }
}

impl From<SocketAddr> for RemoteAddress {
    fn from(address: SocketAddr) -> RemoteAddress {
        RemoteAddress::Tcp(canonical(address))
    }
}

impl fmt::Display for RemoteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RemoteAddress::Tcp(address) => address.fmt(f),
            RemoteAddress::Unix => f.write_str("unix socket"),
        }
    }
}

/// Converts an IPv4-mapped IPv6 address (`::ffff:a.b.c.d`, an IPv4 client of a dual-stack listener)
/// to IPv4.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The path of the socket in a `unix://` or `unixs://` URL; `None` for other URLs, and if the URL
/// names no file. As in etcd, the host is the first part of the path: `unix://localhost:2379` is the
/// file `localhost:2379` in the working directory.
pub fn unix_path(url: &str) -> Option<&Path> {
    let without_scheme = url
        .strip_prefix("unix://")
        .or_else(|| url.strip_prefix("unixs://"))?;
    let path = without_scheme.split(['?', '#']).next().unwrap_or_default();
    (!path.is_empty() && !path.ends_with('/')).then(|| Path::new(path))
}

/// The host name that the server's certificate must contain if the server listens on a unix socket.
/// It is the file name up to the first colon, as in etcd's clients.
pub fn unix_host(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let host = name.split(':').next().unwrap_or_default();
    host.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unix_urls_give_the_same_paths_as_in_etcd() {
        let check = |url, path: Option<&str>| assert_eq!(unix_path(url), path.map(Path::new));
        check("unix:///run/a.sock", Some("/run/a.sock"));
        check("unixs://localhost:2379", Some("localhost:2379"));
        check("unix://run/a.sock", Some("run/a.sock"));
        check("unix://", None);
        check("unix:///run/", None);
        check("http://localhost:2379", None);
        assert_eq!(unix_host(Path::new("/run/a.sock")), "a.sock");
        assert_eq!(unix_host(Path::new("localhost:2379")), "localhost");
    }

    #[test]
    fn ipv4_mapped_addresses_become_ipv4() {
        let mapped: SocketAddr = "[::ffff:10.1.2.3]:5".parse().unwrap();
        let plain: SocketAddr = "10.1.2.3:5".parse().unwrap();
        assert_eq!(RemoteAddress::from(mapped), RemoteAddress::Tcp(plain));
        assert_eq!(RemoteAddress::from(mapped).to_string(), "10.1.2.3:5");
        let loopback: SocketAddr = "[::ffff:127.0.0.1]:5".parse().unwrap();
        assert!(ListenAddress::Tcp(loopback).is_local());
        assert!(!ListenAddress::from(mapped).is_local());
    }
}
