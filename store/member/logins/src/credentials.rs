//! The credentials of a request, not verified yet.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::{Extensions, HeaderMap, header::AUTHORIZATION};
use mainstay_transport::RemoteAddress;
use zeroize::Zeroizing;

/// The header with the token. If it is missing, the header `authorization` is used.
const TOKEN: &str = "token";
/// An optional prefix of the token in both headers.
const BEARER: &str = "Bearer ";
/// A JSON proxy of etcd sends this header. The certificate is then the one of the proxy, not of the
/// client.
const GATEWAY_HEADER: &str = "grpcgateway-accept";

/// The address of the client.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddress(pub SocketAddr);

/// The common name of the verified client certificate. Empty if the certificate has none.
#[derive(Clone, Debug)]
pub struct CertificateName(pub Arc<str>);

/// The same for a client of the JSON API. It gives no rights.
#[derive(Clone, Debug)]
pub struct LoggedName(pub Arc<str>);

/// The credentials of one request. Contains `None` if the request has no token, and its connection has
/// no address and no certificate, as with a unix socket.
#[derive(Clone, Default)]
pub struct Credentials(Option<Arc<RawCredentials>>);

#[derive(Default)]
struct RawCredentials {
    /// The inner `None` means that the header is not valid text.
    token: Option<Option<Zeroizing<String>>>,
    certificate_name: Option<Arc<str>>,
    logged_name: Option<LoggedName>,
    address: Option<SocketAddr>,
}

impl Credentials {
    /// Reads the headers, and the extensions that `serve.rs` has added.
    pub fn from_request(headers: &HeaderMap, extensions: &Extensions) -> Credentials {
        let token = headers.get(TOKEN).or_else(|| headers.get(AUTHORIZATION));
        let certificate = extensions.get::<CertificateName>();
        let address = extensions.get::<ClientAddress>();
        if token.is_none() && certificate.is_none() && address.is_none() {
            return Credentials::default();
        }
        let token = token.map(|value| {
            let text = std::str::from_utf8(value.as_bytes()).ok()?;
            let token = text.strip_prefix(BEARER).unwrap_or(text);
            Some(Zeroizing::new(token.to_owned()))
        });
        let certificate_name = certificate
            .filter(|_| !headers.contains_key(GATEWAY_HEADER))
            .map(|name| name.0.clone());
        Credentials(Some(Arc::new(RawCredentials {
            token,
            certificate_name,
            logged_name: certificate
                .map(|name| LoggedName(name.0.clone()))
                .or_else(|| extensions.get().cloned()),
            address: address.map(|address| address.0),
        })))
    }

    /// `Some(None)` means that the request has a token header, but its value is not valid UTF-8.
    pub fn token(&self) -> Option<Option<&str>> {
        let token = self.0.as_ref()?.token.as_ref()?;
        Some(token.as_ref().map(|token| token.as_str()))
    }

    pub fn certificate_name(&self) -> Option<&str> {
        self.0.as_ref()?.certificate_name.as_deref()
    }

    /// For logs only.
    pub fn connection_name(&self) -> Option<&str> {
        Some(&self.0.as_ref()?.logged_name.as_ref()?.0)
    }

    pub fn address(&self) -> Option<IpAddr> {
        self.remote().ip()
    }

    /// The address and port of the client.
    pub fn remote(&self) -> RemoteAddress {
        let address = self.0.as_ref().and_then(|raw| raw.address);
        address.map_or(RemoteAddress::Unix, RemoteAddress::Tcp)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(pairs: &[(&'static str, &'static [u8])]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::from_bytes(value).unwrap());
        }
        headers
    }

    #[test]
    fn the_token_header_overrides_authorization_and_both_can_have_a_bearer_prefix() {
        let token = |pairs: &[(&'static str, &'static [u8])]| {
            let credentials = Credentials::from_request(&headers(pairs), &Extensions::new());
            credentials.token().map(|token| token.map(str::to_owned))
        };
        assert_eq!(token(&[]), None);
        let both: &[(&str, &[u8])] = &[("authorization", b"b.2"), ("token", b"a.1")];
        assert_eq!(token(both), Some(Some("a.1".into())));
        assert_eq!(
            token(&[("authorization", b"Bearer b.2")]),
            Some(Some("b.2".into()))
        );
        assert_eq!(token(&[("token", b"Bearer a.1")]), Some(Some("a.1".into())));
        assert_eq!(token(&[("token", b"\xff")]), Some(None));
    }

    #[test]
    fn certificates_of_json_gateways_are_ignored() {
        let mut extensions = Extensions::new();
        extensions.insert(CertificateName("alice".into()));
        let direct = Credentials::from_request(&headers(&[]), &extensions);
        assert_eq!(direct.certificate_name(), Some("alice"));
        let gateway = headers(&[(GATEWAY_HEADER, b"application/json")]);
        let via_gateway = Credentials::from_request(&gateway, &extensions);
        assert_eq!(via_gateway.certificate_name(), None);
        assert_eq!(via_gateway.connection_name(), Some("alice"));
        let nobody = Credentials::from_request(&headers(&[]), &Extensions::new());
        assert_eq!(nobody.certificate_name(), None);
    }

    #[test]
    fn debug_output_has_no_secrets() {
        let credentials =
            Credentials::from_request(&headers(&[("token", b"secret.1")]), &Extensions::new());
        assert!(!format!("{credentials:?}").contains("secret"));
    }
}
