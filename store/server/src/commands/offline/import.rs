//! `mainstay import`: creates a new data directory from that of a stopped etcd member.
//!
//! The database of an etcd member can lack the newest entries of its log. So the import applies these entries, in
//! the same way as in a running member.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_apply::{AppliedPosition, CommittedEntry, EntryPayload, encode};
use mainstay_cli::stdio::named_path;
use mainstay_ids::MemberId;
use mainstay_mvcc::{Format, Options, Store};
use mainstay_snapshot::{Digest, Error, EtcdFiles, LogEntry, check_no_v2_keys};
use rustix::fs::{FlockOperation, flock};

use super::new_cluster::NewCluster;
use super::raise::Raise;
use super::replay::{self, NO_QUOTA, note_uncommitted};
use super::restore::report;
use crate::commands::backup_file::open;
use crate::data_dir::revisions::Revisions;
use crate::flags::memory::offline_store;
use crate::progress;

/// Number of entries that are applied in one batch.
const BATCH_ENTRIES: usize = 256;

#[derive(Debug, Args)]
pub struct Arguments {
    /// The stopped member's data directory.
    #[arg(long, value_parser = named_path())]
    from_data_dir: PathBuf,
    /// The stopped member's log directory, if it is not in its data directory.
    #[arg(long, value_parser = named_path())]
    from_wal_dir: Option<PathBuf>,
    /// Leaves out the log entries that the member has not recorded as committed. After a crash, these
    /// can be writes that a client was told are done.
    #[arg(long)]
    committed_only: bool,
    /// Lets the import drop etcd's v2 keys.
    #[arg(long)]
    accept_v2_keys: bool,
    #[command(flatten)]
    cluster: NewCluster,
    #[command(flatten)]
    raise: Raise,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let asked = arguments.raise.revisions()?;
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
    if !arguments.accept_v2_keys {
        check_no_v2_keys(&member_dir.join("snap"), &log)?;
    }
    drop(step);
    let is_only_voter = match files.is_only_voter() {
        Err(Error::UnknownMembers(_)) => false,
        known => known?,
    };
    let entries = kept_entries(&files, is_only_voter, arguments.committed_only);
    // Any other member may lack writes that the rest of its cluster has acknowledged.
    let revisions = match is_only_voter && asked.bump() == 0 {
        true => Revisions::Kept,
        false => asked,
    };
    let mut dir = arguments.cluster.begin()?;
    let options = offline_store(dir.store());
    let start_position = AppliedPosition {
        log: Some(files.applied),
        membership: None,
    };
    let mut imported = progress::import(
        files.database.try_clone()?,
        &options,
        &start_position,
        mainstay_snapshot::Restoration::default(),
    )
    .with_context(path_for_error)?;
    let store = apply(&options, entries, &mut imported.digest)?;
    if !entries.is_empty() {
        println!("applied {} entries of the log", entries.len());
        imported.keys = u64::try_from(store.stats().keys).unwrap_or(0);
    }
    drop(store);
    imported.revision = mark_initial(&options, &dir.applied, revisions.bump())?;
    if arguments.raise.mark_compacted {
        imported.digest.add(&imported.revision.to_be_bytes());
    }
    dir.prepare_revisions(&mut imported, revisions)?;
    let (term, index) = entries
        .last()
        .map_or((files.applied.term, files.applied.index), |last| {
            (last.term, last.index)
        });
    report(&dir, &imported, revisions);
    println!(
        "the source has log index {index} of term {term}; of several members, import the one with the highest term, and then the highest index"
    );
    dir.finish(imported.digest)
}

/// A member learns that an entry is committed only after a client may have learnt it. So all entries are kept by default.
fn kept_entries(files: &EtcdFiles, is_only_voter: bool, committed_only: bool) -> &[LogEntry] {
    let tail = &files.tail;
    // In a cluster with one voter, all entries are committed.
    let count = match is_only_voter {
        true => tail.entries.len(),
        false => tail
            .entries
            .partition_point(|entry| entry.index <= tail.commit),
    };
    let (committed, later) = tail.entries.split_at(count);
    if committed_only {
        return committed;
    }
    note_uncommitted("import", later.len() as u64);
    &tail.entries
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
            EntryPayload::Command(encode(MemberId::NONE, entry.index, caller, NO_QUOTA, body)?)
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
/// `applied`, the position at which the new cluster starts. Raises the revision by `bump`, and returns it.
fn mark_initial(options: &Options, applied: &AppliedPosition, bump: u64) -> Result<i64> {
    let (store, mut writer) = Store::open(options.clone())?;
    let revision = store.revision().checked_add_unsigned(bump);
    let revision = revision.with_context(|| format!("the revision cannot be raised by {bump}"))?;
    let mut batch = writer.begin();
    if bump > 0 {
        batch.raise_format(Format::Refills);
        batch.raise_revision(revision)?;
    }
    batch.commit(applied.encode())?;
    store.flush()?;
    Ok(revision)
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
