//! Continuous backup. An archiver is an ordinary client: it stores a backup, the *base*, and then the
//! events of every revision, in *segments*. Any revision or second since then can be restored.
//!
//! A *timeline* is one history without a gap. After a gap, a restore or a loss of writes, the archiver
//! starts another one. Files never change, and their names are the only index.
//!
//! Read `docs/internals/archive-format.md`, then `catalogue.rs`, `archiver.rs` and `restore.rs`.

pub mod archiver;
mod backup;
mod catalogue;
mod changes;
pub mod commands;
mod encryption;
mod files;
mod history;
mod restore;
mod retention;
mod segment;
mod stores;
mod target;
#[cfg(test)]
mod tests;

pub use encryption::Key;
pub use files::{Archive, part_bytes};
pub use restore::{Restore, Restored};
pub use target::Target;

use jiff::Timestamp;

/// Milliseconds since 1970.
type Millis = i64;

fn now() -> Millis {
    Timestamp::now().as_millisecond()
}

fn timestamp(time: Millis) -> Timestamp {
    Timestamp::from_millisecond(time).unwrap_or_default()
}

/// Runs work that blocks or needs much CPU time on another thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(work).await?
}
