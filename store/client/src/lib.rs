//! A client for Mainstay and etcd, and a library for controllers that watch keys in these databases.
//!
//! A complete controller:
//!
//! ```no_run
#![doc = include_str!("../examples/controller.rs")]
//! ```
//!
//! This program and all others in this documentation are files in `examples/`. They read the endpoints
//! of the cluster from environment variables ([`Client::from_env`]):
//!
//! ```sh
//! MAINSTAY_ENDPOINTS=db-0:2379,db-1:2379,db-2:2379 cargo run -p mainstay-client --example watch
//! ```
//!
//! To use these programs in your own crate, add `tokio` with the features `macros` and `rt-multi-thread`.
//! For typed objects, also add `serde` with the feature `derive`. The library logs through `tracing`, so install a
//! subscriber to see its warnings.
//!
//! The parts, each of which you can use alone:
//!
//! - [`Client`]: keys, transactions and leases. It keeps working while some endpoints are down. Every call
//!   has a deadline. If the response to a write is lost, the client returns [`Error::OutcomeUnknown`] and
//!   does not send the write again.
//! - [`watch`]: events of keys, each exactly once, even when connections end. If the next events have
//!   been compacted, the watch ends with [`Error::Compacted`].
//! - [`Feed`]: whole revisions of all keys, without a gap, for copies and archives.
//! - [`access`]: users, roles and permissions.
//! - [`cluster`] and [`maintenance`]: members, status, alarms and backups.
//! - [`stores`]: many separate stores in one cluster.
//! - [`concurrency`]: locks and elections, with the same keys as `etcdctl lock` and `etcdctl elect`.
//! - [`reflector`]: a local copy of a range of keys.
//! - [`resource`]: typed objects stored in keys, with status, finalizers, owners, leases and transactions.
//! - [`controller`]: the reconcile loop, caches with indexes, and a manager for several controllers.
//! - [`testing`]: a real member for your tests.
//! - [`grpc`]: calls for which the client has no method, with its login and its retries.
//!
//! No Cargo feature is on by default. With `http`, a manager can serve its probes and metrics. With `resolver`, the client can resolve
//! names without the C library.

pub mod access;
mod backoff;
mod calls;
mod client;
pub mod cluster;
pub mod concurrency;
pub mod controller;
mod endpoint;
mod environment;
mod error;
mod error_class;
mod etcd_error;
mod fence;
pub mod grpc;
mod keys;
pub mod kv;
mod lease;
pub mod maintenance;
mod outage;
pub mod reflector;
pub mod replicas;
pub mod resource;
mod route;
pub mod stores;
mod tasks;
pub mod testing;
mod tls;
mod token;
pub mod watch;

pub use client::{Builder, Client};
pub use error::Error;
pub use etcd_error::EtcdError;
pub use lease::{Lease, LeaseInfo};
pub use mainstay_proto::etcdserverpb::compare::CompareResult;
pub use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
pub use mainstay_proto::mvccpb::event::EventType;
pub use mainstay_proto::mvccpb::{Event, KeyValue};
pub use mainstay_transport::ClientFiles as TlsFiles;
#[cfg(feature = "resolver")]
pub use mainstay_transport::Resolver;
/// The version of this crate that [`controller::Metrics`] uses.
pub use prometheus_client;
pub use route::Route;
pub use tls::TlsPem;
/// The gRPC status code that [`Error::code`] returns.
pub use tonic::Code;
pub use watch::feed::{Feed, FeedError, Revision};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
