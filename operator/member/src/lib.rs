//! The operator's client for one member: the etcd API over TLS ([`Member`]), and the port for probes and
//! metrics over plain HTTP ([`probe_port`]).
//!
//! Every call has a timeout. This crate makes no decisions.

mod calls;
mod connect;
mod error;
pub mod member_info;
pub mod metrics;
pub mod probe_port;

pub use calls::Member;
pub use connect::{Address, Credentials};
pub use error::Error;
pub use mainstay_client::EtcdError;
pub use mainstay_client::{cluster, maintenance};
