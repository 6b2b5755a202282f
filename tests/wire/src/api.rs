//! Suites for the API: gRPC, JSON, TLS and authentication. Most of them expect the responses of etcd.

pub mod auth;
pub mod client_expectations;
pub mod failed_calls;
pub mod http;
pub mod json;
pub mod kernel;
pub mod lock;
pub mod memory_mix;
pub mod random;
pub mod script;
pub mod tls;
pub mod within_limits;
