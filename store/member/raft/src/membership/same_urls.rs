//! Compares two lists of peer URLs, by their text or by the addresses to which their host names
//! resolve, as in etcd. So a host name in one flag and its address in another are equal.

use std::collections::BTreeSet;
use std::time::Duration;

use mainstay_transport::{HostUrl, Resolver};
use tokio::time::{Instant, sleep};

/// How long to retry names that do not resolve, because the DNS record of a new pod may appear
/// late. This timeout and `RETRY_PAUSE` are the same as in etcd.
pub const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The result of a comparison without name resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UrlComparison {
    Same,
    Different,
    /// The host names must be resolved to decide.
    NeedsLookup,
}

/// The parts of a URL that must be equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Endpoint {
    tls: bool,
    host: String,
    port: Option<u16>,
    is_name: bool,
}

impl Endpoint {
    fn of(url: &str) -> Endpoint {
        let Ok(parsed) = HostUrl::parse(url) else {
            // The path of a unix socket, or an invalid URL.
            return Endpoint {
                tls: false,
                host: url.to_owned(),
                port: None,
                is_name: false,
            };
        };
        Endpoint {
            tls: parsed.tls,
            // As in etcd, `localhost` is never resolved.
            is_name: parsed.ip().is_none() && parsed.host != "localhost",
            host: parsed.host,
            port: parsed.port,
        }
    }

    /// Resolves the host name and returns one endpoint per address. An endpoint with an IP address
    /// is returned as it is.
    async fn resolve(
        self,
        resolver: &Resolver,
        deadline: Instant,
    ) -> Result<BTreeSet<Endpoint>, String> {
        if !self.is_name {
            return Ok(BTreeSet::from([self]));
        }
        loop {
            let error = match resolver.lookup(&self.host).await {
                Ok(addresses) => {
                    let with_host = |host: String| Endpoint {
                        host,
                        is_name: false,
                        ..self.clone()
                    };
                    return Ok(addresses
                        .iter()
                        .map(ToString::to_string)
                        .map(with_host)
                        .collect());
                }
                Err(error) => error.to_string(),
            };
            if Instant::now() + RETRY_PAUSE > deadline {
                return Err(error);
            }
            tracing::warn!(
                host = self.host,
                error,
                "a host name does not resolve; retrying"
            );
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Compares two lists by their text. Order, case, a slash at the end and different forms of an IPv6
/// address do not matter.
pub fn compare_text(a: &[String], b: &[String]) -> UrlComparison {
    let (a, b) = (endpoints(a), endpoints(b));
    if a == b {
        return UrlComparison::Same;
    }
    let has_names = a.iter().chain(&b).any(|endpoint| endpoint.is_name);
    match a.len() == b.len() && has_names {
        true => UrlComparison::NeedsLookup,
        false => UrlComparison::Different,
    }
}

fn endpoints(urls: &[String]) -> Vec<Endpoint> {
    let mut endpoints: Vec<Endpoint> = urls.iter().map(|url| Endpoint::of(url)).collect();
    endpoints.sort();
    endpoints
}

/// Compares two lists and resolves host names if necessary. Fails with the resolver error if a name
/// does not resolve before the deadline.
pub async fn same_urls(
    a: &[String],
    b: &[String],
    resolver: &Resolver,
    deadline: Instant,
) -> Result<bool, String> {
    match compare_text(a, b) {
        UrlComparison::Same => return Ok(true),
        UrlComparison::Different => return Ok(false),
        UrlComparison::NeedsLookup => {}
    }
    let mut unmatched = Vec::new();
    for endpoint in endpoints(b) {
        unmatched.push(endpoint.resolve(resolver, deadline).await?);
    }
    for endpoint in endpoints(a) {
        let addresses = endpoint.resolve(resolver, deadline).await?;
        let Some(index) = unmatched
            .iter()
            .position(|other| !addresses.is_disjoint(other))
        else {
            return Ok(false);
        };
        unmatched.swap_remove(index);
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(urls: &str) -> Vec<String> {
        urls.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn different_forms_of_a_url_are_equal() {
        for (a, b, expected) in [
            (
                "http://a:1 http://b:2",
                "http://b:2 http://a:1",
                UrlComparison::Same,
            ),
            (
                "http://HOST.example:1/",
                "http://host.example:1",
                UrlComparison::Same,
            ),
            (
                "http://[::1]:1",
                "http://[0:0:0:0:0:0:0:1]:1",
                UrlComparison::Same,
            ),
            (
                "https://[FE80::A]:443",
                "https://[fe80::a]:443",
                UrlComparison::Same,
            ),
            (
                "http://10.0.0.1:1",
                "http://10.0.0.2:1",
                UrlComparison::Different,
            ),
            (
                "http://localhost:1",
                "http://127.0.0.1:1",
                UrlComparison::Different,
            ),
            (
                "http://a:1",
                "http://a:1 http://b:1",
                UrlComparison::Different,
            ),
            (
                "http://a:1",
                "http://10.0.0.1:1",
                UrlComparison::NeedsLookup,
            ),
            ("unix://a/b", "unix://a/b", UrlComparison::Same),
        ] {
            assert_eq!(compare_text(&list(a), &list(b)), expected, "{a} {b}");
        }
    }

    #[tokio::test]
    async fn the_error_contains_the_name_that_does_not_resolve() {
        let resolver = Resolver::system().unwrap();
        let deadline = Instant::now();
        let (a, b) = (
            list("http://no.such.name.invalid:1"),
            list("http://10.0.0.1:1"),
        );
        let error = same_urls(&a, &b, &resolver, deadline).await.unwrap_err();
        assert!(error.contains("no.such.name.invalid"), "{error}");
        // URLs with equal text need no resolution.
        assert_eq!(same_urls(&a, &a, &resolver, deadline).await, Ok(true));
    }
}
