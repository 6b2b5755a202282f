//! Fault tests with real processes. A test starts members, sends requests and records each request. It
//! kills members, pauses them and cuts their power. Then it checks the recorded history with `tests/model`.
//!
//! This crate must not depend on the implementation of the server. Most scenarios use only etcd's flags
//! and API, so they also run against etcd, which shows that the tests themselves are correct. Some scenarios, for example
//! `members` and `snapshot`, also read the data files and the log output of Mainstay. Our own clients
//! never retry a request: if a response is lost, the outcome is recorded as unknown. [`go_client`] has the retries of etcd's library.
//!
//! Read next: [`session`] for the steps of a run, [`faults`] for the injected faults, [`disk`] for
//! power cuts, [`scenario`] for the scenarios. Half-failures are in [`links`], [`volume`], [`damage`] and
//! [`name_server`]; [`progress`] and [`bounds`] are their checkers.

pub mod bounds;
pub mod bulk;
pub mod call;
pub mod checkers;
pub mod client;
pub mod cluster;
pub mod collector;
pub mod connection;
pub mod convert;
pub mod damage;
pub mod disk;
pub mod faults;
pub mod go_client;
pub mod lease_load;
pub mod links;
pub mod load;
pub mod lock;
pub mod lock_load;
pub mod name_server;
pub mod options;
pub mod pattern;
pub mod progress;
pub mod recorder;
pub mod relay;
pub mod replica;
pub mod route;
pub mod scenario;
pub mod session;
pub mod storage;
pub mod stores;
pub mod tally;
pub mod volume;
pub mod watch_load;

/// Runs the scenarios that the command line selects.
pub fn run() -> std::process::ExitCode {
    mainstay_harness::suite::run(scenario::SUITES, options::Options::prepare)
}
