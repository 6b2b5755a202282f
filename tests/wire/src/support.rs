//! What all suites share: the command line, clusters, connections and certificates.

pub mod case;
pub mod certificates;
pub mod cluster;
pub mod command;
pub mod disk;
pub mod http_endpoint;
pub mod network;
pub mod options;
pub mod plain_http;
pub mod probes;
pub mod raw;
pub mod reflect;
pub mod server_pair;
pub mod target;
