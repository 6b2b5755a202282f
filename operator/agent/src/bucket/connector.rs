//! HTTP connections for `object_store`. They resolve names and verify certificates in the same way as the rest of Mainstay.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use http::{Request, Uri, header};
use http_body_util::BodyExt;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use mainstay_transport::{ClientFiles, ClientTls, Resolver};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Timeouts for opening a connection, and for the head of the response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone)]
pub struct Connector {
    tls: ClientTls,
    resolver: Resolver,
}

impl Connector {
    /// `trusted_ca` replaces the CAs of the system.
    pub fn new(trusted_ca: Option<PathBuf>) -> Result<Connector> {
        let files = ClientFiles {
            trusted_ca,
            ..ClientFiles::default()
        };
        Ok(Connector {
            tls: ClientTls::open(&files, &[b"http/1.1"])?,
            resolver: Resolver::system()?,
        })
    }
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Connector")
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

type BoxedResult<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> std::result::Result<HttpResponse, HttpError> {
        let http_error = |kind| move |error| HttpError::new_boxed(kind, error);
        let connected = match timeout(CONNECT_TIMEOUT, self.dial(request.uri())).await {
            Ok(connected) => connected,
            Err(_) => Err("no connection within 10 seconds".into()),
        };
        let stream = connected.map_err(http_error(HttpErrorKind::Connect))?;
        match timeout(RESPONSE_TIMEOUT, send(stream, request)).await {
            Ok(response) => response.map_err(http_error(HttpErrorKind::Request)),
            Err(_) => Err(HttpError::new_boxed(
                HttpErrorKind::Timeout,
                "no response within 120 seconds".into(),
            )),
        }
    }
}

impl Connector {
    async fn dial(&self, uri: &Uri) -> BoxedResult<Box<dyn Stream>> {
        let host = uri.host().ok_or("the URL has no host")?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let secure = uri.scheme_str() == Some("https");
        let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
        let mut reason = format!("{host} has no address").into();
        for address in self.resolver.lookup(host).await? {
            match TcpStream::connect((address, port)).await {
                Ok(stream) if secure => return Ok(Box::new(self.tls.connect(stream, host).await?)),
                Ok(stream) => return Ok(Box::new(stream)),
                Err(error) => reason = error.into(),
            }
        }
        Err(reason)
    }
}

async fn send(stream: Box<dyn Stream>, request: HttpRequest) -> BoxedResult<HttpResponse> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let (mut head, body) = request.into_parts();
    let authority = head.uri.authority().map(ToString::to_string);
    if let Some(authority) = authority
        && !head.headers.contains_key(header::HOST)
    {
        head.headers.insert(header::HOST, authority.parse()?);
    }
    // In HTTP/1.1 only proxies get the whole URL.
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
    head.uri = path.parse()?;
    let response = sender.send_request(Request::from_parts(head, body)).await?;
    let body = |body: hyper::body::Incoming| {
        let http_error = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        HttpResponseBody::new(body.map_err(http_error))
    };
    Ok(response.map(body))
}

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
