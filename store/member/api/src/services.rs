//! The handlers of the RPCs, one file per service. A handler gets a decoded request that has
//! passed `dispatch::admit`. The handler checks the request, proposes or reads, and adds the response header.

pub mod archive;
pub mod auth;
pub mod auth_monitor;
pub mod cluster;
pub mod downgrade;
pub mod election;
pub mod health;
pub mod kv;
pub mod large_response;
pub mod lease;
mod list;
pub mod lock;
pub mod maintenance;
pub mod migration;
pub mod reflection;
pub mod replicas;
pub mod snapshot;
pub mod stores;
pub mod usage;
pub mod watch;

mod contest;
mod key_watch;
mod leader;
mod range;
mod range_stream;
mod read_txn;
mod watch_rights;
