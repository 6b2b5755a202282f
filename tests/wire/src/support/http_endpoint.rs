use std::sync::Arc;

use anyhow::Result;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::api::tls::client;

/// The HTTP/1.1 endpoint of a member, with the TLS settings if it uses TLS.
#[derive(Clone, Debug)]
pub struct HttpEndpoint {
    pub port: u16,
    tls: Option<Arc<ClientConfig>>,
}

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl HttpEndpoint {
    pub fn new(port: u16, tls: Option<Arc<ClientConfig>>) -> HttpEndpoint {
        HttpEndpoint { port, tls }
    }

    /// Opens a new connection.
    pub async fn open(&self) -> Result<Box<dyn Stream>> {
        Ok(match &self.tls {
            Some(config) => Box::new(client::dial(self.port, config.clone()).await?),
            None => Box::new(TcpStream::connect(("127.0.0.1", self.port)).await?),
        })
    }

    /// The value of the `Host` header.
    pub fn host(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

impl From<u16> for HttpEndpoint {
    fn from(port: u16) -> HttpEndpoint {
        HttpEndpoint::new(port, None)
    }
}

impl From<&HttpEndpoint> for HttpEndpoint {
    fn from(endpoint: &HttpEndpoint) -> HttpEndpoint {
        endpoint.clone()
    }
}
