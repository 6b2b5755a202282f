//! Sends changes to watches. Each event is encoded once, and a watch is a cursor, not a queue.
//!
//! The applier publishes changes to the [`Hub`]. The hub encodes them once, adds them to a ring of
//! limited size, and informs each stream that has a matching watch. The rest happens on the stream's
//! own task, which pulls responses with [`Stream::next`]. So a slow client costs only its cursor and a
//! limited batch of events, and never delays the applier. If the ring no longer has the revision that
//! a cursor needs, the stream reads the history of the store.
//!
//! This crate must not know gRPC or etcd's error texts (they are passed in as [`CancelReasons`]),
//! and must not block the caller of [`Hub::publish`]. Read `hub.rs` next, then `stream.rs`.

mod control;
mod error;
mod event;
mod group;
mod held;
mod history;
mod hub;
#[cfg(test)]
mod interleavings;
mod interval_tree;
mod keeper;
mod large_revision;
mod mailbox;
mod matcher;
mod options;
mod outgoing;
mod pending_revisions;
mod positions;
mod prev_keys;
mod response;
mod ring;
mod stats;
mod stream;
mod sync;
mod unread;
mod wanted;
mod watched;
mod watcher;

pub use control::{StreamControl, StreamEnded};
pub use hub::Hub;
pub use options::{CancelReasons, HeaderIds, HeaderSource, Options, STALL_TIME, Shared};
pub use response::Frame;
pub use stats::Stats;
pub use stream::Stream;
