//! `mainstay import`: creates a new data directory from that of a stopped etcd member.
//!
//! The database of an etcd member can lack the newest entries of its log. So the import applies these entries, in
//! the same way as in a running member.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_apply::{AppliedPosition, CommittedEntry, EntryPayload, encode};
use mainstay_mvcc::{Options, Store};
use mainstay_snapshot::{Digest, Error, EtcdFiles, LogEntry, v2_warning};
use rustix::fs::{FlockOperation, flock};

use super::new_cluster::NewCluster;
use super::replay::{self, NO_QUOTA};
use super::restore::report;
use crate::commands::backup_file::open;
use crate::flags::memory::offline_store;
use crate::progress;

/// Number of entries that are applied in one batch.
const BATCH_ENTRIES: usize = 256;

#[derive(Debug, Args)]
pub struct Arguments {
    /// The stopped member's data directory.
    #[arg(long)]
    from_data_dir: PathBuf,
    /// The stopped member's log directory, if it is not in its data directory.
    #[arg(long)]
    from_wal_dir: Option<PathBuf>,
    #[command(flatten)]
    cluster: NewCluster,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let member_dir = arguments.from_data_dir.join("member");
    let path = member_dir.join("snap/db");
    if member_dir.join("snap").is_file() {
        let dir = arguments.from_data_dir.display();
        bail!(
            "{dir} has the data of Mainstay, not of etcd: use `mainstay snapshot save --data-dir`"
        );
    }
    let path_for_error = || path.display().to_string();
    let file = open(&path)?;
    lock(&file, &path)?;
    let log = arguments.from_wal_dir.clone();
    let log = log.unwrap_or_else(|| member_dir.join("wal"));
    let step = progress::step("reading the log");
    let files =
        EtcdFiles::open(&file, &member_dir.join("snap"), &log).with_context(path_for_error)?;
    let warning = v2_warning(&member_dir.join("snap"), &log);
    drop(step);
    if let Some(warning) = warning {
        eprintln!("warning: {warning}");
    }
    let entries = committed_entries(&files)?;
    let dir = arguments.cluster.begin()?;
    let options = offline_store(dir.store());
    let start_position = match entries.is_empty() {
        true => dir.applied.clone(),
        false => AppliedPosition {
            log: Some(files.applied),
            membership: None,
        },
    };
    let mut imported = progress::import(
        files.database.try_clone()?,
        &options,
        &start_position,
        mainstay_snapshot::Restoration::default(),
    )
    .with_context(path_for_error)?;
    if !entries.is_empty() {
        let store = apply(&options, entries, &mut imported.digest)?;
        println!("applied {} entries of the log", entries.len());
        imported.revision = store.revision();
        imported.keys = u64::try_from(store.stats().keys).unwrap_or(0);
        drop(store);
        mark_initial(&options, &dir.applied)?;
    }
    report(&dir, &imported);
    dir.finish(imported.digest)
}

/// The committed entries. In a cluster with one voter, all entries are committed. In other clusters, the import ignores
/// the entries after the member's commit index. They may be committed too, so it prints a warning.
fn committed_entries(files: &EtcdFiles) -> Result<&[LogEntry]> {
    let tail = &files.tail;
    match files.is_only_voter() {
        Ok(true) => return Ok(&tail.entries),
        Ok(false) | Err(Error::UnknownMembers(_)) => {}
        Err(error) => return Err(error.into()),
    }
    let count = tail
        .entries
        .partition_point(|entry| entry.index <= tail.commit);
    let (committed, ignored) = tail.entries.split_at(count);
    if !ignored.is_empty() {
        eprintln!(
            "warning: {} entries after index {} are ignored: this member does not know whether \
             they are committed; import from the member with the longest log",
            ignored.len(),
            tail.commit
        );
    }
    Ok(committed)
}

/// Applies the entries to the imported store, then flushes and returns the store.
fn apply(options: &Options, entries: &[LogEntry], digest: &mut Digest) -> Result<Store> {
    let (store, mut applier) = replay::open(options)?;
    let _step = progress::step("applying the log");
    for chunk in entries.chunks(BATCH_ENTRIES) {
        let batch: Vec<CommittedEntry> = chunk.iter().map(convert).collect::<Result<_>>()?;
        applier.apply(&batch)?;
        for (entry, converted) in chunk.iter().zip(&batch) {
            if matches!(converted.payload, EntryPayload::Command(_)) {
                digest.add(&entry.data);
            }
        }
    }
    store.flush()?;
    Ok(store)
}

fn convert(entry: &LogEntry) -> Result<CommittedEntry> {
    let payload = match entry.command()? {
        Some((caller, body)) => {
            EntryPayload::Command(encode(0, entry.index, caller, NO_QUOTA, body)?)
        }
        None => EntryPayload::Blank,
    };
    Ok(CommittedEntry {
        term: entry.term,
        index: entry.index,
        payload,
    })
}

/// Marks the store as the initial data of its new cluster: replaces the applied position from etcd's log with
/// `applied`, the position at which the new cluster starts.
fn mark_initial(options: &Options, applied: &AppliedPosition) -> Result<()> {
    let (store, mut writer) = Store::open(options.clone())?;
    writer.begin().commit(applied.encode())?;
    Ok(store.flush()?)
}

/// Locks the database file. Fails if etcd is running, because etcd holds a lock on this file.
fn lock(file: &File, path: &Path) -> Result<()> {
    match flock(file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(()),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            bail!("{} is in use: stop etcd first", path.display())
        }
        Err(error) => Err(error).with_context(|| path.display().to_string()),
    }
}
