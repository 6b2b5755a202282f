//! A local HTTP server that replaces all hosts of a cloud: the bucket, and the services that issue credentials.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use http::header;
use mainstay_bucket::{Bucket, Environment};
use mainstay_operator_api::backup::Destination;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::bucket::settings;

/// A pattern and a response body. If a request contains the pattern, the server responds with the body. A body that
/// starts with `<Error>` has the status 400, or 403 if it contains `AccessDenied`.
type Answer = (&'static str, &'static str);

pub struct Cloud {
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Cloud {
    /// Requests that match none of `answers` get an empty response with status 200.
    pub async fn start<const N: usize>(answers: [Answer; N]) -> Cloud {
        Cloud::serve(answers, None).await
    }

    /// A server with this certificate and key.
    pub async fn start_with_tls((certificate, key): (String, String)) -> Cloud {
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = config.with_no_client_auth();
        let config = config.with_single_cert(chain, key).unwrap();
        Cloud::serve([], Some(Arc::new(config).into())).await
    }

    async fn serve<const N: usize>(answers: [Answer; N], tls: Option<TlsAcceptor>) -> Cloud {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = requests.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                match &tls {
                    Some(tls) => respond(tls.accept(stream).await.unwrap(), &answers, &log).await,
                    None => respond(stream, &answers, &log).await,
                }
            }
        });
        Cloud { address, requests }
    }

    /// All requests so far, with head and body.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }

    /// Stores an object. All requests go to this server. Returns all requests that the server has received.
    pub async fn put(
        &self,
        destination: &Destination,
        secret: Option<&Path>,
        environment: Environment<'_>,
    ) -> Vec<String> {
        let settings = settings(destination, secret, environment).unwrap();
        let redirect = Redirect(self.address);
        let connect = move || settings.connect_through(redirect.clone());
        put(&Bucket::new("", Vec::new(), connect).unwrap()).await;
        self.requests()
    }
}

pub async fn put(bucket: &Bucket) {
    bucket.put("db/a.db", "content".into()).await.unwrap();
}

async fn respond(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    answers: &[Answer],
    log: &Mutex<Vec<String>>,
) {
    let request = read(&mut stream).await;
    let answer = answers
        .iter()
        .find(|(pattern, _)| request.contains(pattern));
    let body = answer.map_or("", |(_, body)| body);
    let status = match body.starts_with("<Error>") {
        true if body.contains("AccessDenied") => "403 Forbidden",
        true => "400 Bad Request",
        false => "200 OK",
    };
    let head = format!("HTTP/1.1 {status}\r\nETag: \"a\"\r\nConnection: close");
    let response = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    log.lock().push(request);
    stream.write_all(response.as_bytes()).await.unwrap();
}

/// Reads a complete request.
pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let (mut text, mut piece) = (String::new(), [0; 4096]);
    loop {
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.split("content-length: ").nth(1);
            let length = length.and_then(|rest| rest.lines().next()?.parse().ok());
            if body.len() >= length.unwrap_or(0) {
                return text;
            }
        }
        let read = stream.read(&mut piece).await.unwrap();
        assert!(read > 0, "the request is cut off: {text}");
        text.push_str(std::str::from_utf8(&piece[..read]).unwrap());
    }
}

/// Sends all requests to one address. The header `host` still contains the original host.
#[derive(Clone, Debug)]
struct Redirect(SocketAddr);

impl HttpConnector for Redirect {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Redirect {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let host = request.uri().authority().unwrap().as_str().parse().unwrap();
        request.headers_mut().insert(header::HOST, host);
        let path = request.uri().path_and_query().unwrap();
        let uri = format!("http://{}{path}", self.0).parse().unwrap();
        *request.uri_mut() = uri;
        let options = ClientOptions::new().with_allow_http(true);
        let client = ReqwestConnector::default().connect(&options).unwrap();
        client.execute(request).await
    }
}
