//! Tests apply with a real store: replies, state, and the state after a restart must follow etcd's
//! rules.

mod auth;
mod malformed_entries;
mod model;
mod parallel_readers;
mod read_ahead;
mod rules;
mod support;
mod txn;
