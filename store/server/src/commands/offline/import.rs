//! `mainstay import`: creates a new data directory from that of a stopped etcd member.
//!
//! The database of an etcd member can lack the newest entries of its log. So the import applies these entries, in
//! the same way as in a running member.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_apply::{AppliedPosition, CommittedEntry, EntryPayload, LogPosition, encode};
use mainstay_mvcc::{Options, Store};
use mainstay_snapshot::{LogEntry, LogTail, Origin, origin, read_log_tail, v2_warning};
use rustix::fs::{FlockOperation, flock};

use super::new_cluster::NewCluster;
use super::replay::{self, NO_QUOTA};
use super::restore::report;
use crate::commands::backup_file::open;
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
    let origin = origin(file.try_clone()?).with_context(path_for_error)?;
    let log = arguments.from_wal_dir.clone();
    let log = log.unwrap_or_else(|| member_dir.join("wal"));
    let step = progress::step("reading the log");
    let tail = read_log_tail(&log, origin.index).with_context(|| log.display().to_string())?;
    let warning = v2_warning(&member_dir.join("snap"), &log);
    drop(step);
    if let Some(warning) = warning {
        eprintln!("warning: {warning}");
    }
    let entries = committed_entries(&origin, tail);
    let dir = arguments.cluster.begin()?;
    let options = Options::new(dir.store());
    let start_position = match entries.is_empty() {
        true => dir.applied.clone(),
        false => AppliedPosition {
            log: Some(LogPosition {
                term: origin.term,
                index: origin.index,
            }),
            membership: None,
        },
    };
    let mut imported = progress::import(
        file,
        &options,
        &start_position,
        mainstay_snapshot::Restoration::default(),
    )
    .with_context(path_for_error)?;
    if !entries.is_empty() {
        let store = apply(&options, &entries)?;
        println!("applied {} entries of the log", entries.len());
        imported.revision = store.revision();
        imported.keys = u64::try_from(store.stats().keys).unwrap_or(0);
        drop(store);
        mark_initial(&options, &dir.applied)?;
    }
    report(&dir, &imported);
    dir.finish()
}

/// The committed entries. In a cluster with one voter, all entries are committed. In other clusters, the import ignores
/// the entries after the member's commit index. They may be committed too, so it prints a warning.
fn committed_entries(origin: &Origin, mut tail: LogTail) -> Vec<LogEntry> {
    if origin.voters > 1 {
        let total_count = tail.entries.len();
        tail.entries.retain(|entry| entry.index <= tail.commit);
        let ignored_count = total_count - tail.entries.len();
        if ignored_count > 0 {
            eprintln!(
                "warning: {ignored_count} entries after index {} are ignored: this member does not know whether \
                 they are committed; import from the member with the longest log",
                tail.commit
            );
        }
    }
    tail.entries
}

/// Applies the entries to the imported store, then flushes and returns the store.
fn apply(options: &Options, entries: &[LogEntry]) -> Result<Store> {
    let (store, mut applier) = replay::open(options)?;
    let _step = progress::step("applying the log");
    for chunk in entries.chunks(BATCH_ENTRIES) {
        let batch: Vec<CommittedEntry> = chunk.iter().map(convert).collect::<Result<_>>()?;
        applier.apply(&batch)?;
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
