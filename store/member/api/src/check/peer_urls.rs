//! Checks the peer URLs of a new or changed member by the rules of etcd.

use mainstay_transport::{HostUrl, unix_path};

use crate::error::Error;

/// Returns the URLs without surrounding blanks. There must be at least one. Each must either be an
/// http or https URL with only a host and a port, or contain the path of a unix socket.
pub fn peer_urls(urls: &[String]) -> Result<Vec<String>, Error> {
    let mut trimmed_urls = Vec::with_capacity(urls.len());
    for url in urls.iter().map(|url| url.trim()) {
        if !is_peer_url(url) {
            return Err(Error::MemberBadUrls);
        }
        trimmed_urls.push(url.to_owned());
    }
    match trimmed_urls.is_empty() {
        true => Err(Error::MemberBadUrls),
        false => Ok(trimmed_urls),
    }
}

fn is_peer_url(url: &str) -> bool {
    let has_port = |url: HostUrl| url.host_and_port().is_ok();
    unix_path(url).is_some() || (!url.ends_with('/') && HostUrl::parse(url).is_ok_and(has_port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_around_urls_are_removed() {
        let given = ["https://b.1:2", " http://[::1]:1 ", "unix:///run/a"];
        let urls = peer_urls(&given.map(str::to_owned)).unwrap();
        assert_eq!(urls, ["https://b.1:2", "http://[::1]:1", "unix:///run/a"]);
    }

    #[test]
    fn invalid_urls_are_refused() {
        assert_eq!(peer_urls(&[]), Err(Error::MemberBadUrls));
        for bad in [
            "",
            "a:1",
            "http://a",
            "http://a:",
            "http://a:x",
            "http://a:70000",
            "http://a:1/",
            "http://a:1/path",
            "http://::1:1",
            "http://:1",
            "ftp://a:1",
            "unix://",
            "unix:a",
        ] {
            let result = peer_urls(&["http://good:1".to_owned(), bad.to_owned()]);
            assert_eq!(result, Err(Error::MemberBadUrls), "{bad}");
        }
    }
}
