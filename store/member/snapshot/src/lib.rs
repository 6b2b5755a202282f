//! Backups in etcd's format, a bbolt file that etcd's tools can read.
//!
//! [`export`] writes a store into such a file, [`import`] creates a new store from one, [`status`]
//! summarises one, and [`trailer`] handles the checksum at its end. [`EtcdMigration`] reads a
//! stopped etcd member. Mainstay uses this format only for import and export. Every row has the
//! format that etcd 3.7.1 writes and accepts.
//!
//! Files are untrusted: for any content, reading ends with rows or with an error, and uses limited
//! memory. This crate must not use gRPC, and its operations do not go through Raft. Read
//! `docs/internals/formats.md#the-format-of-backups`, then `store/common/bbolt/src/reader.rs` and `export.rs`.

mod auth;
mod changes;
mod error;
mod etcd_files;
mod etcd_log;
mod etcd_members;
mod etcd_migration;
mod etcd_request;
mod etcd_snap;
mod etcd_v2;
mod export;
mod import;
mod member;
mod raft_state;
mod status;
mod stores;
mod without_version;

use mainstay_bbolt::{revision, schema};

pub use auth::Auth;
pub use changes::{changes, has_stamp};
pub use error::Error;
pub use etcd_files::EtcdFiles;
pub use etcd_log::{LogEntry, LogTail, read_log_tail};
pub use etcd_migration::EtcdMigration;
pub use etcd_v2::check_no_v2_keys;
pub use export::{Content, Control, export, export_packed, export_stream};
pub use import::{
    Digest, ImportSummary, Origin, Restoration, RowsOf, auth, import, import_rows,
    import_with_stores, origin, own_settings, standbys, stores, voters,
};
pub use mainstay_bbolt::{self as bbolt, trailer};
pub use member::Member;
pub use status::{Status, StoreStatus, status};
pub use without_version::copy_without_version;
