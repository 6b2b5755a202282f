//! Parses the URLs of listeners and members by etcd's rules.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use mainstay_transport::{HostUrl, ListenAddress, unix_path};

use super::error::FlagError;
use super::name::{self, Name};
use super::values::Values;
use crate::settings::{ListenUrl, Settings};

/// The URLs of a flag, sorted. An empty flag means its default, as in etcd.
pub fn list(values: &Values, flag: Name) -> Result<Vec<String>, FlagError> {
    match values.text(flag) {
        "" => split(flag.default(), flag),
        given => split(given, flag),
    }
}

/// `--advertise-client-urls`. Each start publishes the client URLs again, so they can follow the default route.
pub fn advertised_to_clients(
    values: &Values,
    listeners: &[ListenUrl],
) -> Result<Vec<String>, FlagError> {
    const FLAG: Name = name::ADVERTISE_CLIENT_URLS;
    let urls = list(values, FLAG)?;
    let replaced = (urls == [FLAG.default()]).then(|| of_default_route(listeners));
    Ok(replaced.flatten().unwrap_or(urls))
}

/// What etcd advertises instead of its default URL if it listens on `0.0.0.0`. `None` on a machine without a default route.
pub fn of_default_route(listeners: &[ListenUrl]) -> Option<Vec<String>> {
    match listeners.first()?.address {
        ListenAddress::Tcp(address) if address.ip() == Ipv4Addr::UNSPECIFIED => {
            let ip = address_of_default_route().ok()?;
            Some(vec![format!("http://{ip}:{}", address.port())])
        }
        _ => None,
    }
}

/// To connect a UDP socket sends nothing. The target is reserved for examples, so no network has its own route to it.
fn address_of_default_route() -> std::io::Result<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.connect((Ipv4Addr::new(203, 0, 113, 1), 9))?;
    Ok(socket.local_addr()?.ip())
}

/// Parses a list of URLs, sorts it and removes duplicates, as in etcd.
pub fn split(given: &str, flag: impl Display) -> Result<Vec<String>, FlagError> {
    let mut urls = Vec::new();
    for url in given.split(',').map(str::trim) {
        check(url).map_err(|reason| {
            FlagError::new(format!(
                "invalid value {given:?} for flag -{flag}: {reason}"
            ))
        })?;
        urls.push(url.trim_end_matches('/').to_owned());
    }
    urls.sort();
    urls.dedup();
    Ok(urls)
}

/// The addresses to listen on. The list is empty if the flag is empty and has no default.
pub fn listeners(values: &Values, flag: Name) -> Result<Vec<ListenUrl>, FlagError> {
    if values.text(flag).is_empty() && flag.default().is_empty() {
        return Ok(Vec::new());
    }
    let urls = list(values, flag)?;
    urls.iter()
        .map(|url| {
            let address = address(url);
            let address =
                address.map_err(|reason| FlagError::new(format!("--{flag}: {reason}")))?;
            Ok(ListenUrl {
                address,
                tls: is_tls(url),
                reuse_port: values.boolean(name::SOCKET_REUSE_PORT),
            })
        })
        .collect()
}

pub fn is_tls(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("unixs://")
}

/// Checks the URL of a member: http or https with only a host and a port, or a unix socket.
pub fn check(url: &str) -> Result<(), String> {
    if url.starts_with("unix:") || url.starts_with("unixs:") {
        let path_error =
            || format!("URL must name a socket file, for example unix:///run/member.sock: {url}");
        return unix_path(url).map(|_| ()).ok_or_else(path_error);
    }
    host_and_port(url).map(drop)
}

/// The host and port of an http or https URL.
pub fn host_and_port(url: &str) -> Result<(String, u16), String> {
    let parsed = HostUrl::parse(url);
    let parts = parsed.and_then(|parsed| {
        parsed
            .host_and_port()
            .map(|(host, port)| (host.to_owned(), port))
    });
    parts.map_err(|error| format!("{error}: {url}"))
}

/// The local address of connections to other members, if the feature gate `SetMemberLocalAddr` is
/// on: the first IP address among the advertised peer URLs that other machines can reach.
pub fn peer_source(settings: &Settings) -> Option<IpAddr> {
    let mut gates = settings.features.iter();
    gates.find(|gate| gate.name == "SetMemberLocalAddr" && gate.enabled)?;
    let urls = settings.advertised_peer_urls.iter();
    let mut addresses = urls.filter_map(|url| host_and_port(url).ok()?.0.parse::<IpAddr>().ok());
    let source = addresses.find(|ip| !ip.is_loopback() && !ip.is_unspecified());
    if source.is_none() {
        tracing::warn!(
            "--feature-gates SetMemberLocalAddr has no effect: --initial-advertise-peer-urls has no \
             IP address that other machines can reach"
        );
    }
    source
}

/// The address to listen on. The host must be an IP address or `localhost`, as in etcd.
fn address(url: &str) -> Result<ListenAddress, String> {
    if let Some(path) = unix_path(url) {
        return Ok(ListenAddress::Unix(path.to_owned()));
    }
    let (host, port) = host_and_port(url)?;
    let ip = match host.as_str() {
        "localhost" => Ok(Ipv4Addr::LOCALHOST.into()),
        host => host.parse(),
    };
    let ip = ip.map_err(|_| format!("expected IP in URL for binding ({url})"))?;
    Ok(SocketAddr::new(ip, port).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_urls_are_checked() {
        for good in [
            "http://10.0.0.1:2380",
            "https://a.example:1",
            "http://etcd.1:2380",
            "http://[::1]:80/",
            "unix:///run/a.sock",
            "unixs://localhost:2379",
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        let error = check("http://10.0.0.1").unwrap_err();
        assert!(error.contains("does not have the form"), "{error}");
        assert!(
            check("http://a:1/path")
                .unwrap_err()
                .contains("must not contain a path")
        );
        assert!(check("ftp://a:1").unwrap_err().contains("scheme must be"));
        for bad in ["a:1", "unix://", "unix:a.sock"] {
            assert!(check(bad).is_err(), "{bad}");
        }
        assert!(check("").is_err());
    }

    #[test]
    fn duplicate_urls_are_removed() {
        let urls = split("http://b:1, http://a:1,http://b:1/", "listen-peer-urls");
        assert_eq!(urls.unwrap(), ["http://a:1", "http://b:1"]);
    }

    #[test]
    fn listeners_need_an_ip_address_or_a_socket_file() {
        let assert_address =
            |url, expected: &str| assert_eq!(address(url).unwrap().to_string(), expected);
        assert_address("http://localhost:2379", "127.0.0.1:2379");
        assert_address("http://[::1]:5", "[::1]:5");
        assert_address("http://[::ffff:10.0.0.1]:5", "10.0.0.1:5");
        assert_address("unix:///run/a.sock", "/run/a.sock");
        assert_address("unixs://localhost:2379", "localhost:2379");
        assert_eq!(
            address("http://host.example:1"),
            Err("expected IP in URL for binding (http://host.example:1)".to_owned())
        );
    }
}
