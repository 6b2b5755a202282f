//! The raft log on disk: append-only segments, one writer thread, one fdatasync per batch.
//!
//! The log stores the entries, the vote, the purge point (the newest removed entry) and the committed hint
//! (the last index known to be committed). It does not know raft's rules or the content of payloads, and it
//! does not use tonic. It does not lock its directory. It never returns bytes that failed their checksum.
//! After a failed write or sync it stops permanently.
//!
//! Read next: `docs/internals/formats.md#the-format-of-the-log` for the format, then `wal.rs`, `writer.rs`,
//! `recovery.rs`.

pub mod storage;

mod batch;
mod bytes_at;
mod entry;
mod error;
mod index;
mod inspect;
#[cfg(test)]
mod interleavings;
mod manual_writer;
mod mark;
mod mark_writer;
mod options;
mod read;
mod record;
mod recovery;
mod replay;
mod salvage;
mod segment;
mod segments;
mod shared;
mod spare;
mod sync;
mod tail;
mod visible_log;
mod wal;
mod window;
mod writer;

pub use entry::{Callback, Entry, EntryId, Recovery, State, TornTail};
pub use error::Error;
pub use inspect::{LogItem, LogRecord, inspect, last_entry};
pub use manual_writer::ManualWriter;
pub use mark::{ID_FILE, MarkOptions};
#[cfg(feature = "planted-faults")]
pub use options::Faults;
pub use options::{
    BATCH_BYTES_MAX, NoObserver, Observer, Options, RECORD_BYTES_MAX, SEGMENT_BYTES,
    SEGMENT_BYTES_MAX, TAIL_BYTES_MAX,
};
pub use recovery::CheckedLog;
pub use salvage::Salvage;
pub use segment::remove_files;
pub use wal::Wal;
