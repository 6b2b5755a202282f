//! Tests locks and elections on etcd and on the subject, through the gRPC services and through etcdctl.
//! The client library in etcdctl uses the same keys as these services.

pub mod ctl;
pub mod service;

use crate::support::case::{Case, case};
use crate::support::options::Flags;

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        case("lock service", service::lock),
        case("election service", service::election),
        case("contention", service::contention),
        case("cancelled while waiting", service::cancellation),
        case("lease expires", service::expiry),
        case("etcdctl lock", ctl::lock),
        case("etcdctl elect", ctl::elect),
    ]
}
