//! The settings of a client.

use std::sync::Arc;
use std::time::Duration;

use mainstay_transport::ClientFiles;
#[cfg(feature = "resolver")]
use mainstay_transport::Resolver;
use tonic::transport::Channel;

use super::{Client, DEADLINE};
use crate::calls::Calls;
use crate::endpoint::{Address, Dialler};
use crate::error::Error;
use crate::keys::Namespace;
use crate::route::Route;
use crate::tls::{Tls, TlsPem};
use crate::token::{Tokens, User};

/// The default of [`Builder::connect_timeout`].
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The settings of a [`Client`].
#[must_use]
#[derive(Clone, Default)]
pub struct Builder {
    endpoints: Vec<String>,
    tls: Option<TlsSource>,
    user: Option<User>,
    namespace: Vec<u8>,
    deadline: Option<Duration>,
    connect_timeout: Option<Duration>,
    #[cfg(feature = "resolver")]
    resolver: Option<Resolver>,
    max_response_bytes: Option<usize>,
}

/// The source of certificates.
#[derive(Clone)]
enum TlsSource {
    Opened(Arc<Tls>),
    Files(ClientFiles),
    Pem(TlsPem),
}

impl Builder {
    /// Adds the address of a member: `https://host:port`, `http://host:port` or `host:port`. Add all
    /// members: when one does not respond, the client tries the next.
    ///
    /// A unix socket is `unix:///run/db.sock`, or `unixs:///run/db.sock` with TLS. As in etcd, `unix://db:2379` is the
    /// file `db:2379` in the working directory, and the member's certificate must have the file's name up to the first colon.
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Builder {
        self.endpoints.push(endpoint.into());
        self
    }

    pub fn endpoints<E: Into<String>>(mut self, endpoints: impl IntoIterator<Item = E>) -> Builder {
        self.endpoints.extend(endpoints.into_iter().map(Into::into));
        self
    }

    /// Sets the trusted CAs and the client certificate. The files are read again for each connection, unless one is a pipe.
    pub fn tls(mut self, files: ClientFiles) -> Builder {
        self.tls = Some(TlsSource::Files(files));
        self
    }

    /// Like [`Builder::tls`], but reads the files now. So several clones of this builder can use a key from a pipe.
    ///
    /// # Errors
    /// If a file cannot be read or is invalid.
    pub fn open_tls(mut self, files: ClientFiles) -> Result<Builder, Error> {
        self.tls = Some(TlsSource::Opened(Arc::new(Tls::open(files)?)));
        Ok(self)
    }

    /// Like [`Builder::tls`], with PEM data from a Kubernetes Secret. When the Secret changes, build a
    /// new client.
    pub fn tls_pem(mut self, pem: TlsPem) -> Builder {
        self.tls = Some(TlsSource::Pem(pem));
        self
    }

    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Builder {
        self.user = Some(User {
            name: name.into(),
            password: password.into(),
            is_admin: false,
        });
        self
    }

    /// Like [`Builder::user`], for a tool that manages the cluster. It logs in even while the cluster is a standby.
    pub fn admin(mut self, name: impl Into<String>, password: impl Into<String>) -> Builder {
        self.user = Some(User {
            name: name.into(),
            password: password.into(),
            is_admin: true,
        });
        self
    }

    /// Adds this prefix to each key in requests, and removes it from keys in responses.
    pub fn namespace(mut self, prefix: impl AsRef<[u8]>) -> Builder {
        self.namespace = prefix.as_ref().to_vec();
        self
    }

    /// Sets the default deadline of a call. The default is 10 s.
    pub fn deadline(mut self, deadline: Duration) -> Builder {
        self.deadline = Some(deadline);
        self
    }

    /// Sets the time limit for opening one connection, including the TLS handshake. The default is 3 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Builder {
        self.connect_timeout = Some(timeout);
        self
    }

    /// Resolves host names like a member does, without the C library. [`Resolver::system`] creates a resolver.
    /// This method needs the Cargo feature `resolver`.
    #[cfg(feature = "resolver")]
    pub fn resolver(mut self, resolver: Resolver) -> Builder {
        self.resolver = Some(resolver);
        self
    }

    /// Limits the size of a response to a read or a transaction, in bytes. The default is no limit. A
    /// larger response is not read into memory: the call fails with [`Error::Refused`] and `OutOfRange`.
    pub fn max_response_bytes(mut self, bytes: usize) -> Builder {
        self.max_response_bytes = Some(bytes);
        self
    }

    /// # Errors
    /// [`Error::Setting`] and [`Error::Tls`] if a setting is invalid. `build` does not connect to a member.
    pub fn build(self) -> Result<Client, Error> {
        let addresses = self.addresses()?;
        let dialler = self.dialler(&addresses)?;
        let channels = addresses.iter().map(|address| dialler.open(address));
        Ok(self.client(channels.collect::<Result<_, _>>()?, true))
    }

    /// Connects now to the first endpoint that accepts a connection, in their order, and logs in there.
    ///
    /// This is for programs that retry by themselves, or must report a failure at once. The client uses only
    /// this member, and gives each call one attempt. It sends no pings, so only a deadline ends the wait for a
    /// silent member.
    ///
    /// # Errors
    /// Those of [`Builder::build`], [`Error::Connect`] for the last endpoint, and the error of the login.
    pub async fn connect_to_first(self) -> Result<Client, Error> {
        let addresses = self.addresses()?;
        let dialler = self.dialler(&addresses)?;
        let mut channel = Err(no_endpoints());
        for (endpoint, address) in self.endpoints.iter().zip(addresses) {
            let connected = dialler.connect(address).await;
            channel = connected.map_err(|reason| Error::Connect {
                endpoint: endpoint.clone(),
                reason,
            });
            if channel.is_ok() {
                break;
            }
        }
        let client = self.client(vec![channel?], false);
        client.calls.log_in(client.deadline).await?;
        Ok(client)
    }

    /// The way to the first endpoint, for connections that you open yourself. It does not connect yet.
    ///
    /// # Errors
    /// Those of [`Builder::build`].
    pub fn route(&self) -> Result<Route, Error> {
        let addresses = self.addresses()?;
        Ok(Route {
            dialler: self.dialler(&addresses)?,
            address: addresses.into_iter().next().ok_or_else(no_endpoints)?,
        })
    }

    fn addresses(&self) -> Result<Vec<Address>, Error> {
        if self.endpoints.is_empty() {
            return Err(no_endpoints());
        }
        let endpoints = self.endpoints.iter();
        endpoints
            .map(|text| Address::parse(text, self.tls.is_some()))
            .collect()
    }

    fn dialler(&self, addresses: &[Address]) -> Result<Dialler, Error> {
        let tls = match (addresses.iter().any(Address::is_tls), &self.tls) {
            (false, _) => None,
            (true, Some(TlsSource::Pem(pem))) => Some(Arc::new(Tls::of_pem(pem)?)),
            (true, Some(TlsSource::Opened(tls))) => Some(Arc::clone(tls)),
            (true, Some(TlsSource::Files(files))) => Some(Arc::new(Tls::open(files.clone())?)),
            // Trust the CAs of the system.
            (true, None) => Some(Arc::new(Tls::open(ClientFiles::default())?)),
        };
        Ok(Dialler {
            tls,
            #[cfg(feature = "resolver")]
            resolver: self.resolver.clone(),
            timeout: self.connect_timeout.unwrap_or(CONNECT_TIMEOUT),
        })
    }

    fn client(self, channels: Vec<Channel>, retries: bool) -> Client {
        // Without retries there is one channel, which may belong to any of the endpoints.
        let endpoints = if retries { self.endpoints } else { Vec::new() };
        Client {
            calls: Calls::new(channels, endpoints, Tokens::new(self.user), retries),
            namespace: Namespace::new(&self.namespace),
            deadline: self.deadline.unwrap_or(DEADLINE),
            max_response_bytes: self.max_response_bytes.unwrap_or(usize::MAX),
            fence: None,
        }
    }
}

fn no_endpoints() -> Error {
    Error::Setting {
        what: "list of endpoints",
        value: String::new(),
        reason: "it is empty".to_owned(),
    }
}

#[cfg(test)]
mod tests;
