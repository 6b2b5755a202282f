//! The client-facing API of a member: etcd's gRPC API and its HTTP paths, on one port.
//!
//! [`Api`] receives a request, finds its RPC by the path, and checks the request. Then it proposes
//! the request (`store/member/raft`) or reads the local store (`store/member/mvcc`). It knows
//! gRPC codes and the error texts of etcd. This crate must not decide what a command does:
//! `store/member/apply` does that, with the same result on every member.
//!
//! Read `dispatch.rs` next, then `services/kv.rs` and `error.rs`. The intended differences from
//! etcd are in `docs/reference/differences-from-etcd.md`.

mod audit;
mod check;
mod context;
mod dispatch;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod gateway;
mod header;
mod http;
mod index_limit;
mod limits;
mod load;
mod member_feed;
mod metadata;
mod meter;
mod metrics;
mod not_ready;
mod outcome;
mod request_log;
pub mod rights;
mod serve;
mod services;
mod spans;
mod store_limits;

pub use audit::{AuditLog, AuditPart};
pub use context::{
    CLUSTER_VERSION, Context, ContextParts, Feature, SERVER_VERSION, STORAGE_VERSION,
};
pub use error::Error;
pub use http::{Listener, Protocols, member::InactiveMember};
pub use index_limit::enforce_index_limit;
pub use limits::Limits;
pub use mainstay_admission::RefusalCounters;
pub use mainstay_logins::{
    Jwt, JwtError, LoginSettings, PasswordAlgorithm, SIGN_METHODS, TokenKind,
};
pub use mainstay_wire::grpc::Body;
pub use mainstay_wire::http::access::{AllowList, HttpAccess, web_origin};
pub use metrics::StorageMetrics;
pub use not_ready::{NotReady, Start, serve_not_ready};
pub use serve::{Api, ConnectionEnd, ConnectionInfo};
pub use services::maintenance::alarm_name;
pub use services::stores::{cancel_abandoned_restores, cancel_interrupted_restores};
pub use services::watch::reasons as watch_reasons;
pub use spans::Spans;
pub use store_limits::log_store_limits;
