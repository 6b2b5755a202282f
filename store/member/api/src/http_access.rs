//! Restricts HTTP requests by host name and web origin, and can disable the JSON gateway. gRPC
//! requests are not restricted: they need HTTP/2 and a content type that no web page can send to
//! another site.

use std::collections::BTreeSet;

use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};

use crate::shorten::shorten;
use crate::wire::grpc::{Body, text};

/// `--cors`, `--host-whitelist` and `--enable-grpc-gateway`. By default every request is allowed,
/// as in etcd.
#[derive(Clone, Debug, Default)]
pub struct HttpAccess {
    /// Origins whose pages can read responses, as `scheme://host:port`.
    pub origins: AllowList,
    /// The host names by which clients without TLS can call this member. This protects against DNS
    /// rebinding, where the host name of a web page points to this member.
    pub hosts: AllowList,
    /// Whether the paths below `/v3/` are disabled.
    pub gateway_disabled: bool,
}

/// The allowed names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowList {
    #[default]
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

    /// Whether a request is a write that needs no CORS preflight request and comes from a web page
    /// whose origin is not allowed. Without this check the write would succeed, although the page
    /// cannot read the response. Programs such as `curl` send no origin, so they are not affected.
    pub fn is_cross_site_write<B>(&self, request: &Request<B>) -> bool {
        let headers = request.headers();
        let Some(origin) = headers.get(header::ORIGIN) else {
            return false;
        };
        let is_read = matches!(
            *request.method(),
            Method::GET | Method::HEAD | Method::OPTIONS
        );
        !is_read
            && is_safelisted(headers.get(header::CONTENT_TYPE))
            && self.allowed_origin(Some(origin)).is_none()
    }

    /// The value of `Access-Control-Allow-Origin` for this origin, or `None` if it is not allowed.
    pub fn allowed_origin(&self, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
        if self.origins == AllowList::All {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = origin?;
        let allowed = origin.to_str().is_ok_and(|name| self.origins.allows(name));
        allowed.then(|| origin.clone())
    }
}

/// Whether a browser sends this content type to other sites without a preflight request
/// (`CORS-safelisted request-header` in the Fetch standard).
fn is_safelisted(content_type: Option<&HeaderValue>) -> bool {
    const SAFELISTED: [&str; 3] = [
        "text/plain",
        "application/x-www-form-urlencoded",
        "multipart/form-data",
    ];
    let Some(content_type) = content_type else {
        return true;
    };
    let content_type = content_type.to_str().unwrap_or_default();
    let essence = content_type.split(';').next().unwrap_or_default().trim();
    SAFELISTED
        .iter()
        .any(|safelisted| essence.eq_ignore_ascii_case(safelisted))
}

/// Allows pages of `origin` to read the response.
pub fn allow_origin(headers: &mut HeaderMap, origin: HeaderValue) {
    const METHODS: HeaderValue = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
    const HEADERS: HeaderValue = HeaderValue::from_static("accept, content-type, authorization");
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, METHODS);
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HEADERS);
}

/// The host of a request without the port. HTTP/2 has it in the URI.
fn host<B>(request: &Request<B>) -> &str {
    if let Some(host) = request.uri().host() {
        return without_brackets(host);
    }
    let host = request.headers().get(header::HOST);
    let host = host.and_then(|host| host.to_str().ok()).unwrap_or_default();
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
    fn pages_of_other_sites_cannot_write() {
        let access = HttpAccess {
            origins: only(&["http://a:1"]),
            ..Default::default()
        };
        let request = |method: &str, origin: &str, content: &str| {
            let mut request = Request::builder().method(method);
            for (name, value) in [(header::ORIGIN, origin), (header::CONTENT_TYPE, content)] {
                if !value.is_empty() {
                    request = request.header(name, value);
                }
            }
            request.body(()).unwrap()
        };
        let form = "application/x-www-form-urlencoded";
        for content in ["text/plain", "Text/Plain; charset=utf-8", form, ""] {
            let refuses = |origin| access.is_cross_site_write(&request("POST", origin, content));
            assert!(refuses("http://b:1") && refuses("null"), "{content}");
            // `curl -d` sends a form and no origin.
            assert!(!refuses("") && !refuses("http://a:1"), "{content}");
            let allow_all = HttpAccess::default();
            assert!(!allow_all.is_cross_site_write(&request("POST", "http://b:1", content)));
        }
        // A JSON request is not refused here, because a browser sends a preflight request before it.
        assert!(!access.is_cross_site_write(&request("POST", "http://b:1", "application/json")));
        assert!(!access.is_cross_site_write(&request("GET", "http://b:1", "")));
    }

    #[test]
    fn only_allowed_origins_get_a_header() {
        let page = HeaderValue::from_static("http://a:1");
        let allow_all = HttpAccess::default();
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
