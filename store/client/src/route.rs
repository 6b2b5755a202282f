//! Connections to one member that a program opens by itself.

use std::io;
use std::time::Duration;

use mainstay_transport::{ClientTls, Socket};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::Channel;

use crate::endpoint::{Address, Dialler};
use crate::error::Error;

/// The way to one member, with the certificates and the resolver of a [`Builder`](crate::Builder). Use it for a health check
/// that needs no login, or for a page such as `/metrics`. Each method that connects opens a new connection.
#[derive(Clone)]
pub struct Route {
    pub(crate) dialler: Dialler,
    pub(crate) address: Address,
}

impl Route {
    pub fn is_tls(&self) -> bool {
        self.address.is_tls()
    }

    /// See [`Builder::connect_timeout`](crate::Builder::connect_timeout).
    pub fn connect_timeout(&self) -> Duration {
        self.dialler.timeout
    }

    /// Connects for gRPC, such as for [`Client::over`](crate::Client::over). The error is the reason.
    pub async fn channel(&self) -> Result<Channel, String> {
        self.dialler.connect(self.address.clone()).await
    }

    /// Connects, with the TLS handshake if the endpoint has TLS. The handshake offers only HTTP/2.
    pub async fn stream(&self) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        self.dialler.dial_in_time(&self.address).await
    }

    /// Connects without a handshake and without a time limit. Also returns the name that the member's certificate must have.
    pub async fn socket(&self) -> io::Result<(Socket, String)> {
        self.dialler.dial_socket(&self.address).await
    }

    /// The settings for a handshake on a [socket](Route::socket). `None` if the endpoint has no TLS.
    pub async fn tls(&self) -> Result<Option<ClientTls>, Error> {
        match self.dialler.tls.as_ref().filter(|_| self.is_tls()) {
            Some(tls) => tls.current().await.map(Some),
            None => Ok(None),
        }
    }
}
