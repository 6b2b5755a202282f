//! These tests apply log entries to a real store. The replies, the state, and the state after a restart
//! must follow etcd's rules.

mod auth;
mod malformed_entries;
mod model;
mod parallel_readers;
mod read_ahead;
mod rules;
mod standby;
mod support;
mod txn;
mod unawaited;
