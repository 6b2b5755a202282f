//! Restricts HTTP requests by host name and web origin, and can disable the JSON gateway. gRPC
//! requests are not restricted: they need HTTP/2 and a content type that no web page can send to
//! another site.

use std::collections::BTreeSet;

use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use mainstay_transport::{Certificate, CertificateRole, HostUrl, Tls};

use crate::grpc::{Body, text};
use crate::shorten::shorten;

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// `--cors`, `--host-whitelist` and `--enable-grpc-gateway`. By default, only the pages of other sites are refused.
#[derive(Clone, Debug)]
pub struct HttpAccess {
    /// The origins whose pages can use this member, in the form of [`web_origin`].
    pub origins: AllowList,
    /// The host names by which clients without TLS can call this member.
    pub hosts: AllowList,
    /// The host names that the settings give to this member, in lower case.
    pub own_names: BTreeSet<String>,
    /// Whether the paths below `/v3/` are disabled.
    pub gateway_disabled: bool,
}

impl Default for HttpAccess {
    fn default() -> HttpAccess {
        HttpAccess {
            origins: AllowList::Only(BTreeSet::new()),
            hosts: AllowList::All,
            own_names: BTreeSet::new(),
            gateway_disabled: false,
        }
    }
}

/// The allowed names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowList {
    All,
    Only(BTreeSet<String>),
}

impl AllowList {
    fn allows(&self, name: &str) -> bool {
        match self {
            AllowList::All => true,
            AllowList::Only(names) => names.contains(name),
        }
    }
}

impl HttpAccess {
    /// Returns an error response if the host of a request is not allowed.
    pub fn check_host<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        let host = host(request);
        if self.hosts.allows(host) {
            return None;
        }
        let host = &*shorten(host);
        tracing::warn!(
            host,
            "refused an HTTP request: its host is not in --host-whitelist"
        );
        let content = format!(
            "The Host header of the request names {host:?}, which is not a known \
             name of this member.\nUse TLS, or add the name to --host-whitelist.\n"
        );
        let status = StatusCode::MISDIRECTED_REQUEST;
        Some(text(status, content))
    }

    /// Whether a request comes from a page of another site that `--cors` does not list. A browser names the origin in
    /// each request that can read or change keys. Most programs name none.
    pub fn is_from_other_site<B>(&self, request: &Request<B>, tls: &[Tls]) -> bool {
        let origins = request.headers().get_all(header::ORIGIN);
        origins.iter().any(|origin| {
            let is_own = |origin| self.is_own(origin, authority(request), &own_certificates(tls));
            !origin.is_empty()
                && self.allowed_origin(Some(origin)).is_none()
                && !origin.to_str().is_ok_and(is_own)
        })
    }

    /// Whether an origin is an address of this member, as websocket libraries send it. It is not enough that a name equals
    /// `Host`: the owner of any name can point it to this member (DNS rebinding).
    fn is_own(&self, origin: &str, authority: &str, certificates: &[Certificate]) -> bool {
        let origin = HostUrl::parse(origin);
        let called = HostUrl::parse(&format!("http://{authority}"));
        let (Ok(origin), Ok(called)) = (origin, called) else {
            return false;
        };
        let port = |url: &HostUrl| url.port.unwrap_or(default_port(&origin));
        let is_same_port = port(&origin) == port(&called);
        let equals_host = is_same_port && origin.host == called.host;
        if origin.ip().is_some() || origin.host == "localhost" {
            return equals_host;
        }
        let mut certified = certificates.iter().flat_map(|it| &it.dns_names);
        let is_named = self.own_names.contains(&origin.host)
            || certified.any(|name| name.eq_ignore_ascii_case(&origin.host));
        // A wildcard also covers the other sites of its domain.
        let is_covered = (certificates.iter()).any(|it| it.has_wildcard_for(&origin.host));
        (is_named && (is_same_port || origin.port.is_none())) || (is_covered && equals_host)
    }

    /// The value of `Access-Control-Allow-Origin` for this origin, or `None` if `--cors` does not list it.
    pub fn allowed_origin(&self, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
        if self.origins == AllowList::All {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = origin?;
        let url = HostUrl::parse(origin.to_str().ok()?).ok()?;
        (self.origins.allows(&web_origin(&url))).then(|| origin.clone())
    }
}

/// One spelling for each origin: browsers leave out the default port, and etcd's `--cors` needs it.
pub fn web_origin(url: &HostUrl) -> String {
    let scheme = if url.tls { "https" } else { "http" };
    let port = url.port.unwrap_or(default_port(url));
    format!("{scheme}://{}:{port}", url.host)
}

fn default_port(url: &HostUrl) -> u16 {
    if url.tls { HTTPS_PORT } else { HTTP_PORT }
}

/// Read for each request, because certificates are reloaded.
fn own_certificates(tls: &[Tls]) -> Vec<Certificate> {
    let loaded = tls.iter().flat_map(Tls::loaded_certificates);
    let own = loaded.filter(|it| it.role == CertificateRole::Listening);
    own.map(|it| it.certificate).collect()
}

/// Allows pages of `origin` to read the response.
pub fn allow_origin(headers: &mut HeaderMap, origin: HeaderValue) {
    const METHODS: HeaderValue = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
    const HEADERS: HeaderValue = HeaderValue::from_static("accept, content-type, authorization");
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, METHODS);
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HEADERS);
}

/// The host and port that a request calls. HTTP/2 has them in the URI.
fn authority<B>(request: &Request<B>) -> &str {
    if let Some(authority) = request.uri().authority() {
        return authority.as_str();
    }
    let host = request.headers().get(header::HOST);
    host.and_then(|host| host.to_str().ok()).unwrap_or_default()
}

/// The host of a request without the port.
fn host<B>(request: &Request<B>) -> &str {
    if let Some(host) = request.uri().host() {
        return without_brackets(host);
    }
    let host = authority(request);
    match host.rsplit_once(':') {
        // An IPv6 address without a port contains colons and ends with a bracket.
        Some((name, port)) if !port.ends_with(']') => without_brackets(name),
        _ => host,
    }
}

fn without_brackets(host: &str) -> &str {
    let inner = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    inner.unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only(names: &[&str]) -> AllowList {
        AllowList::Only(names.iter().map(|name| (*name).to_owned()).collect())
    }

    fn request_to(host: &str) -> Request<()> {
        let builder = Request::builder().header(header::HOST, host);
        builder.body(()).unwrap()
    }

    #[test]
    fn hosts_are_compared_without_their_port() {
        let access = HttpAccess {
            hosts: only(&["a.example", "::1"]),
            ..Default::default()
        };
        for host in ["a.example", "a.example:2379", "[::1]:2379"] {
            assert!(access.check_host(&request_to(host)).is_none(), "{host}");
        }
        for host in ["b.example", "localhost:2379", "127.0.0.1", ""] {
            let refusal = access.check_host(&request_to(host));
            assert_eq!(refusal.unwrap().status(), 421, "{host}");
        }
        let by_uri = Request::builder().uri("http://a.example:1/health");
        assert!(access.check_host(&by_uri.body(()).unwrap()).is_none());
        assert!(
            HttpAccess::default()
                .check_host(&request_to("any"))
                .is_none()
        );
    }

    #[test]
    fn a_page_needs_a_listed_origin_or_an_own_address() {
        let access = HttpAccess {
            origins: only(&["https://app.example:443"]),
            own_names: BTreeSet::from(["db.example".to_owned(), "localhost".to_owned()]),
            ..Default::default()
        };
        for (origin, host, is_refused) in [
            ("", "any.example:2379", false),
            ("https://app.example", "127.0.0.1:2379", false),
            ("https://app.example:443", "127.0.0.1:2379", false),
            ("http://app.example", "127.0.0.1:2379", true),
            ("https://app.example:8443", "127.0.0.1:2379", true),
            ("https://app.example.org", "127.0.0.1:2379", true),
            ("null", "127.0.0.1:2379", true),
            ("http://127.0.0.1:2379", "127.0.0.1:2379", false),
            ("http://[::1]:2379", "[::1]:2379", false),
            ("https://10.0.0.1", "10.0.0.1:443", false),
            ("http://localhost:2379", "LOCALHOST:2379", false),
            ("http://localhost:3000", "localhost:2379", true),
            ("http://localhost", "localhost:2379", true),
            ("http://10.0.0.2:2379", "10.0.0.1:2379", true),
            ("http://db.example:2379", "db.example:2379", false),
            ("https://db.example", "127.0.0.1:2379", false),
            ("http://db.example:8080", "db.example:2379", true),
            ("http://page.example:2379", "page.example:2379", true),
        ] {
            let mut request = request_to(host);
            let value = HeaderValue::from_static(origin);
            request.headers_mut().insert(header::ORIGIN, value);
            let found = access.is_from_other_site(&request, &[]);
            assert_eq!(found, is_refused, "{origin} at {host}");
        }
        assert!(!access.is_from_other_site(&request_to("any.example"), &[]));
    }

    #[test]
    fn a_wildcard_of_the_certificate_counts_only_for_the_called_name() {
        let certificates = [Certificate {
            common_name: None,
            dns_names: vec!["DB.example".to_owned(), "*.pods.example".to_owned()],
            addresses: Vec::new(),
            not_after: std::time::UNIX_EPOCH,
            lifetime: std::time::Duration::ZERO,
            fingerprint: String::new(),
        }];
        let is_own = |origin, host| HttpAccess::default().is_own(origin, host, &certificates);
        assert!(is_own("https://db.example:1", "10.0.0.1:1"));
        assert!(is_own("https://a.pods.example:1", "a.pods.example:1"));
        assert!(!is_own("https://b.pods.example:1", "a.pods.example:1"));
        assert!(!is_own("https://other.example:1", "other.example:1"));
    }

    #[test]
    fn only_allowed_origins_get_a_header() {
        let page = HeaderValue::from_static("http://a:1");
        assert_eq!(HttpAccess::default().allowed_origin(Some(&page)), None);
        let allow_all = HttpAccess {
            origins: AllowList::All,
            ..Default::default()
        };
        assert_eq!(allow_all.allowed_origin(None).unwrap(), "*");
        assert_eq!(allow_all.allowed_origin(Some(&page)).unwrap(), "*");
        let access = HttpAccess {
            origins: only(&["http://a:1"]),
            ..Default::default()
        };
        assert_eq!(access.allowed_origin(Some(&page)).unwrap(), "http://a:1");
        assert_eq!(
            access.allowed_origin(Some(&HeaderValue::from_static("http://b:1"))),
            None
        );
        assert_eq!(access.allowed_origin(None), None);
    }
}
