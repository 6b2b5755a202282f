//! Checks a run of the store. This crate defines a history of the clients' requests and responses, a
//! sequential model of the store, and checkers that compare the two.
//!
//! This crate must not talk to a server, read a clock or a random number, or write a file.
//! `tests/chaos` runs the processes, passes in a [`History`] and gets back [`Violation`]s, so a
//! saved history always gives the same result.
//!
//! Read next: [`history`] for what is recorded, [`guided`] for the main checker, [`wgl`] for the
//! independent one, [`watch`] and [`lease`] for the guarantees besides linearizability.

pub mod guided;
pub mod history;
pub mod key_value;
pub mod lease;
pub mod ownership;
pub mod real_time;
pub mod request;
pub mod response;
pub mod state;
pub mod timeline;
pub mod violation;
pub mod watch;
pub mod wgl;

#[cfg(test)]
mod samples;

pub use history::{Fault, History, MemberLog, Operation, Record, WatchReply, Watcher};
pub use key_value::{Event, EventKind, KeyValue};
pub use request::{Compare, DeleteRange, Put, Range, Relation, Request, Target, Txn};
pub use response::{Body, Outcome, Response};
pub use state::State;
pub use timeline::Timeline;
pub use violation::{Rule, Violation};
