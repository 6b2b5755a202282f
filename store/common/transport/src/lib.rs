//! Network connections of a member: listeners, TLS, and name resolution for outgoing connections.
//!
//! A [`Tls`] holds the TLS flags of one [`Side`]: the client API or the traffic between members. It
//! reads the certificate, key, CA bundle and revocation list, reloads them when they change, and
//! gives each handshake its configuration. The main methods are `Tls::accept` for incoming
//! connections, `Tls::connect` for outgoing ones, and `Tls::reload` for changed files.
//!
//! This crate does not know the protocols inside a connection.

mod accept;
mod address;
mod allowed_names;
mod certificate;
mod certificate_monitor;
mod chain;
mod client;
mod client_verifier;
mod connect;
mod connection_limiter;
mod dial;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod handshake_limiter;
mod host_name;
mod host_url;
pub mod issue;
mod listen_socket;
mod policy;
mod raw_stream;
mod reload;
mod resolver;
mod self_signed;
mod server_verifier;
mod signatures;
mod socket;
mod tls;
mod tls_files;
mod trust_store;
mod verified_stream;
mod workers;

pub use accept::AcceptedConnection;
pub use address::{ListenAddress, RemoteAddress, unix_host, unix_path};
pub use certificate::{Certificate, CertificateRole, LoadedCertificate, public_key_of};
pub use client::{ClientFiles, ClientTls};
pub use connection_limiter::{ConnectionLimit, ConnectionLimiter, Eviction, Slot, host_network};
pub use error::{Error, HandshakeError, root_cause};
pub use host_url::{HostUrl, HostUrlError, is_local_url};
pub use listen_socket::ListenSocket;
pub use policy::{TlsPolicy, TlsVersion, supports_cipher_suite};
pub use raw_stream::RawStream;
pub use reload::RELOAD_INTERVAL;
pub use resolver::{ResolveError, Resolver};
pub use self_signed::self_signed;
pub use socket::{BoxedReader, BoxedWriter, DetachedSocket, Socket};
pub use tls::{Side, Tls};
pub use tls_files::MemberTlsFiles;
pub use verified_stream::VerifiedStream;
