//! Continuous backup. An archiver asks the cluster twice a second what has changed in all its stores, and writes the answers
//! into *segments*. With a *base*, a backup of one store, they give that store at any later revision.
//!
//! A *cut* is all stores at one commit. A *timeline* is a row of cuts that one history has had: it grows only while the
//! cluster proves that it has the last one.
//!
//! Read `docs/internals/formats.md#the-format-of-an-archive`, then `segment.rs`, `reader.rs` and `archiver.rs`.

pub mod archiver;
mod backup;
pub mod calls;
mod check;
pub mod commands;
mod delete;
pub mod encrypted_backup;
mod encryption;
mod files;
mod history;
mod locate;
#[cfg(test)]
mod model;
mod newest;
pub mod pages;
mod place;
mod planted;
mod reader;
mod restore;
mod saved;
mod segment;
mod state;
mod target;
mod timeline;
mod unsaved;
mod v1;

pub use encryption::Key;
pub use files::{Archive, split_store_folder};
pub use newest::state_of_backup;
pub use restore::{Restore, Restored};
pub use saved::Saved;
pub use target::Target;
pub use timeline::number as timeline_number;

use std::time::Duration;

use jiff::Timestamp;

/// Milliseconds. As a time, since 1970.
type Millis = i64;

fn now() -> Millis {
    Timestamp::now().as_millisecond()
}

fn millis(duration: Duration) -> Millis {
    Millis::try_from(duration.as_millis()).unwrap_or(Millis::MAX)
}

fn timestamp(time: Millis) -> Timestamp {
    Timestamp::from_millisecond(time).unwrap_or_default()
}

/// Runs work that blocks or needs much CPU time on another thread. The model test needs one thread to be repeatable.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    match cfg!(test) {
        true => work(),
        false => tokio::task::spawn_blocking(work).await?,
    }
}
