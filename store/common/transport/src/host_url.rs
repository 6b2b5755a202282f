//! Parses `http://host:port`, as etcd reads the URLs of members.
//!
//! Almost any text before the port is accepted as a host. Host names in private networks can contain underscores or end with
//! a number. The URL rules of browsers are too strict for these names.

use std::net::IpAddr;

/// A TCP URL without a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostUrl {
    pub tls: bool,
    /// In lower case. An IP address is in its shortest form and without brackets.
    pub host: String,
    /// `None` if the URL has no port. There is no default port.
    pub port: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostUrlError {
    #[error("URL scheme must be http, https, unix, or unixs")]
    Scheme,
    #[error("URL address does not have the form \"host:port\"")]
    HostPort,
    #[error("URL must not contain a path")]
    Path,
}

impl HostUrl {
    /// Parses a URL. It may end with a slash.
    pub fn parse(url: &str) -> Result<HostUrl, HostUrlError> {
        let (scheme, rest) = url.split_once("://").ok_or(HostUrlError::Scheme)?;
        let tls = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            _ => return Err(HostUrlError::Scheme),
        };
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let path = rest.get(authority.len()..).unwrap_or_default();
        let (host, port) = split(authority).ok_or(HostUrlError::HostPort)?;
        if !matches!(path, "" | "/") {
            return Err(HostUrlError::Path);
        }
        let host = host.to_lowercase();
        let host = host
            .parse()
            .map_or(host, |address: IpAddr| address.to_string());
        Ok(HostUrl { tls, host, port })
    }

    /// Host and port; an error if the URL has no port.
    pub fn host_and_port(&self) -> Result<(&str, u16), HostUrlError> {
        match self.port {
            Some(port) => Ok((&self.host, port)),
            None => Err(HostUrlError::HostPort),
        }
    }

    /// The host, if it is an IP address.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

/// Whether only this machine can connect to the URL: it names a unix socket, `localhost` or a loopback address.
pub fn is_local_url(url: &str) -> bool {
    let is_loopback =
        |url: HostUrl| url.host == "localhost" || url.ip().is_some_and(|ip| ip.is_loopback());
    crate::unix_path(url).is_some() || HostUrl::parse(url).is_ok_and(is_loopback)
}

/// Splits `host:port` into the host, without brackets, and the port.
fn split(authority: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => {
            let (address, after_bracket) = rest.split_once(']')?;
            let port = after_bracket.strip_prefix(':');
            if !address.contains(':') || (port.is_none() && !after_bracket.is_empty()) {
                return None;
            }
            (address, port)
        }
        None => match authority.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        },
    };
    let is_forbidden =
        |c: char| c.is_whitespace() || c.is_control() || matches!(c, '@' | '[' | ']' | '\\');
    if host.is_empty() || host.contains(is_forbidden) {
        return None;
    }
    let port = match port {
        Some(port) if port.bytes().all(|digit| digit.is_ascii_digit()) => Some(port.parse().ok()?),
        Some(_) => return None,
        None => None,
    };
    Some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusual_host_names_are_accepted() {
        for (url, tls, host, port) in [
            ("http://10.0.0.1:2380", false, "10.0.0.1", Some(2380)),
            ("https://a.example:443/", true, "a.example", Some(443)),
            ("http://etcd.1:80", false, "etcd.1", Some(80)),
            ("http://xn--a:1", false, "xn--a", Some(1)),
            ("http://under_score:1", false, "under_score", Some(1)),
            ("HTTP://Node-0:1", false, "node-0", Some(1)),
            ("http://[0:0::1]:1", false, "::1", Some(1)),
            ("https://a", true, "a", None),
        ] {
            let host = host.to_owned();
            assert_eq!(
                HostUrl::parse(url),
                Ok(HostUrl { tls, host, port }),
                "{url}"
            );
        }
    }

    #[test]
    fn invalid_urls_are_refused() {
        use HostUrlError::{HostPort, Path, Scheme};
        for (url, error) in [
            ("", Scheme),
            ("a:1", Scheme),
            ("ftp://a:1", Scheme),
            ("http://", HostPort),
            ("http://:1", HostPort),
            ("http://a:", HostPort),
            ("http://a:x", HostPort),
            ("http://a:+1", HostPort),
            ("http://a:70000", HostPort),
            ("http://::1:1", HostPort),
            ("http://[::1:1", HostPort),
            ("http://[::1]1", HostPort),
            ("http://a b:1", HostPort),
            ("http://me@a:1", HostPort),
            ("http://a:1/path", Path),
            ("http://a:1?q", Path),
        ] {
            assert_eq!(HostUrl::parse(url), Err(error), "{url}");
        }
    }
}
