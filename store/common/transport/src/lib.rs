//! Network connections of a member: listeners, TLS, and name resolution for outgoing connections.
//!
//! A [`Tls`] holds the TLS flags of one [`Side`]: the client API or the traffic between members. It
//! reads the certificate, key, CA bundle and revocation list, reloads them when they change, and
//! gives each handshake its configuration. The main methods are `Tls::accept` for incoming
//! connections, `Tls::connect` for outgoing ones, and `Tls::reload` for changed files.
//!
//! This crate does not know the protocols inside a connection.
//!
//! Without the feature `member`, the crate has only what the client library needs: [`ClientTls`], sockets and URLs.

// Members and clients share the modules that read and verify certificates, and clients use only a part of them.
#![cfg_attr(not(feature = "member"), allow(dead_code))]

#[cfg(feature = "member")]
mod accept;
mod address;
mod allowed_names;
mod certificate;
#[cfg(feature = "member")]
mod certificate_monitor;
mod chain;
mod client;
#[cfg(feature = "member")]
mod client_verifier;
#[cfg(feature = "member")]
mod connect;
#[cfg(feature = "member")]
mod connection_limiter;
#[cfg(feature = "member")]
mod dial;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod handshake_limiter;
mod host_name;
mod host_url;
#[cfg(feature = "member")]
pub mod issue;
#[cfg(feature = "member")]
mod listen_socket;
mod policy;
mod raw_stream;
#[cfg(feature = "member")]
mod reload;
#[cfg(feature = "member")]
mod resolver;
#[cfg(feature = "member")]
mod self_signed;
mod server_verifier;
mod signatures;
mod socket;
#[cfg(feature = "member")]
mod tls;
mod tls_files;
mod trust_store;
#[cfg(feature = "member")]
mod verified_stream;
#[cfg(feature = "member")]
mod workers;

#[cfg(feature = "member")]
pub use accept::AcceptedConnection;
pub use address::{ListenAddress, RemoteAddress, unix_host, unix_path};
pub use certificate::{Certificate, CertificateRole, LoadedCertificate, public_key_of};
pub use client::{ClientFiles, ClientTls};
#[cfg(feature = "member")]
pub use connection_limiter::{ConnectionLimit, ConnectionLimiter, Eviction, Slot, host_network};
pub use error::{Error, HandshakeError, root_cause};
pub use host_url::{HostUrl, HostUrlError, is_local_url};
#[cfg(feature = "member")]
pub use listen_socket::ListenSocket;
pub use policy::{TlsPolicy, TlsVersion, supports_cipher_suite};
pub use raw_stream::RawStream;
#[cfg(feature = "member")]
pub use reload::RELOAD_INTERVAL;
#[cfg(feature = "member")]
pub use resolver::{ResolveError, Resolver};
#[cfg(feature = "member")]
pub use self_signed::self_signed;
pub use socket::{BoxedReader, BoxedWriter, DetachedSocket, Socket};
#[cfg(feature = "member")]
pub use tls::{Side, Tls};
pub use tls_files::MemberTlsFiles;
#[cfg(feature = "member")]
pub use verified_stream::VerifiedStream;
