//! `mainstay snapshot save --data-dir`: makes a backup from the directory of a stopped member.
//!
//! The newest writes of a member are only in its log. Opening the store or the log changes their
//! files, so this module copies both, and applies the log to the copy of the store.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use mainstay_apply::CommittedEntry;
use mainstay_cli::stdio::named_path;
use mainstay_connect::CONNECTION_FLAGS;
use mainstay_mvcc::POINTER_FILE;
use mainstay_raft::{DataError, describe, identity};
use mainstay_snapshot::bbolt::{Form, Writer};
use mainstay_snapshot::{export, origin};
use mainstay_wal::{MarkOptions, Wal};
use serde::Serialize;

use super::inspect::lock_member;
use super::replay;
use crate::data_dir::foreign_data::is_own_segment;
use crate::data_dir::{LOG_DIR_FILE, LOG_MARK, MODE, STORE, WAL};
use crate::flags::memory::offline_store;
use crate::progress;

/// Entries are applied in batches of this size.
const BATCH_BYTES: usize = 4 << 20;

#[derive(Debug, Args)]
#[group(requires = "data_dir", conflicts_with = CONNECTION_FLAGS)]
pub struct Stopped {
    /// Reads the data directory of a stopped member instead of asking a running one. Changes nothing
    /// in the directory.
    #[arg(long, value_parser = named_path())]
    pub data_dir: Option<PathBuf>,
    /// The member's log directory, if it was moved since the member stopped.
    #[arg(long, value_parser = named_path())]
    wal_dir: Option<PathBuf>,
    /// Leaves out the log entries that the member has not recorded as committed. After a crash, these
    /// can be writes that a client was told are done.
    #[arg(long)]
    committed_only: bool,
}

/// Where the backup ends.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Position {
    revision: i64,
    log_index: u64,
    term: u64,
    other_stores: usize,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (revision, index, term) = (self.revision, self.log_index, self.term);
        match self.other_stores {
            0 => write!(f, "Revision {revision}, log index {index} of term {term}"),
            // The revision of the default store does not show which member has the newest data.
            others => write!(
                f,
                "Log index {index} of term {term}, with the default store and {others} more"
            ),
        }
    }
}

impl Stopped {
    /// Writes the backup with its checksum into `file`. The copies are made in `scratch_parent`.
    pub fn save(
        &self,
        data_dir: &Path,
        file: File,
        form: Form,
        scratch_parent: &Path,
    ) -> Result<Position> {
        let (member, _lock) = lock_member(data_dir)?;
        let log_dir = self.log_dir(&member);
        check_complete(&member, &log_dir)?;
        let scratch = tempfile::Builder::new()
            .prefix("mainstay-backup-")
            .permissions(fs::Permissions::from_mode(MODE))
            .tempdir_in(scratch_parent)
            .with_context(|| scratch_parent.display().to_string())?;
        let (store_copy, log_copy) = (scratch.path().join(STORE), scratch.path().join(WAL));
        let step = progress::step("copying the store and the log");
        copy(&member.join(STORE), &store_copy, &|_| true)?;
        let is_log_file = |name: &str| is_own_segment(name) || name == mainstay_wal::ID_FILE;
        copy(&log_dir, &log_copy, &is_log_file)?;
        step.set_message("applying the log");
        let mut log_options = mainstay_wal::Options::new(log_copy);
        (log_options.sync, log_options.zero_next_segment) = (false, false);
        log_options.mark = copy_mark(&member, scratch.path())?;
        let opened = Wal::open(log_options.clone()).map_err(|error| {
            // The check of a start also tells how much of a damaged log can be kept.
            match mainstay_raft::check_data(log_options, &store_copy) {
                Err(DataError::Lost(what, _)) => anyhow::Error::msg(what),
                _ => error.into(),
            }
        });
        let wal = opened.with_context(|| copy_of(&log_dir))?;
        let opened = replay::open(&offline_store(store_copy));
        let (store, mut applier) = opened.with_context(|| copy_of(&member.join(STORE)))?;

        let log_end = wal.state().last.map_or(0, |last| last.index);
        let applied = applier.applied().index();
        let recorded = wal.state().committed.and_then(describe::committed_index);
        let committed = recorded.unwrap_or(0).min(log_end).max(applied);
        let last = if self.committed_only {
            committed
        } else {
            log_end
        };
        loop {
            let next = applier.applied().log.as_ref().map_or(0, |at| at.index + 1);
            if next > last {
                break;
            }
            applier.apply(&read_entries(&wal, next, last)?)?;
        }
        drop(step);
        let tenants = applier.applied_state().tenants();
        let bytes = tenants
            .others()
            .map(|tenant| tenant.store().logical_bytes());
        let bytes = bytes.sum::<i64>() + store.logical_bytes();
        let bar = progress::bytes("writing the backup", bytes.unsigned_abs());
        let mut writer = Writer::new(file, form)?;
        export(&store, &mut writer, &|read| bar.inc(read))?;
        drop(bar);
        let file = mainstay_connect::backup::finish(writer)?;
        file.sync_all()?;
        // A single voter has committed every entry that is on its disk.
        if origin(file)?.voters > 1 {
            replay::note_uncommitted("backup", last.saturating_sub(committed));
        }
        Ok(Position {
            revision: store.revision(),
            log_index: applier.applied().index(),
            term: applier.applied().term(),
            other_stores: tenants.others().count(),
        })
    }

    fn log_dir(&self, member: &Path) -> PathBuf {
        let recorded = || {
            fs::read_to_string(member.join(LOG_DIR_FILE))
                .ok()
                .map(PathBuf::from)
        };
        let found = self.wal_dir.clone().or_else(recorded);
        found.unwrap_or_else(|| member.join(WAL))
    }
}

/// The mark shows whether the log is an older copy, or that of another member.
fn copy_mark(member: &Path, scratch: &Path) -> Result<Option<MarkOptions>> {
    let (mark, path) = (member.join(LOG_MARK), scratch.join(LOG_MARK));
    let Some(saved) = identity::load(member)?.filter(|_| mark.exists()) else {
        return Ok(None);
    };
    fs::write(&path, fs::read(&mark).with_context(|| copy_of(&mark))?)?;
    Ok(Some(MarkOptions {
        path,
        owner: saved.identity.member.0,
        accept_loss: false,
    }))
}

/// Reads some entries of `from..=last`, starting with `from`.
fn read_entries(wal: &Wal, from: u64, last: u64) -> Result<Vec<CommittedEntry>> {
    let entries = wal.read(from, last.saturating_add(1), BATCH_BYTES)?;
    ensure!(
        entries.first().is_some_and(|first| first.id.index == from),
        "neither the store nor the log has entry {from}; is the store an older copy?"
    );
    let entries: Option<Vec<CommittedEntry>> =
        entries.into_iter().map(describe::to_apply).collect();
    entries.context("the log has an entry of an unknown kind; use the release that wrote it")
}

/// A missing store or log would open as an empty one, and the backup would silently lack data.
fn check_complete(member: &Path, log_dir: &Path) -> Result<()> {
    let pointer = member.join(STORE).join(POINTER_FILE);
    fs::metadata(&pointer).with_context(|| format!("no store: {}", pointer.display()))?;
    ensure!(
        !mainstay_raft::is_being_forced(&member.join(STORE)),
        "a start with --force-new-cluster has discarded log entries, and has not finished; repeat it, or save from another member"
    );
    mainstay_raft::check_no_difference(&member.join(STORE))?;
    let mut files = fs::read_dir(log_dir).into_iter().flatten().flatten();
    ensure!(
        files.any(|file| is_own_segment(&file.file_name().to_string_lossy())),
        "{} has no log, so the newest writes would be missing; name its directory with --wal-dir",
        log_dir.display()
    );
    Ok(())
}

fn copy_of(dir: &Path) -> String {
    format!("the copy of {}", dir.display())
}

/// Copies a directory. The copies are writable even if the originals are not.
fn copy(from: &Path, to: &Path, is_wanted: &dyn Fn(&str) -> bool) -> Result<()> {
    let failed = |path: &Path| format!("cannot copy {} to {}", path.display(), to.display());
    fs::create_dir(to).with_context(|| failed(from))?;
    for entry in fs::read_dir(from).with_context(|| failed(from))? {
        let name = entry.with_context(|| failed(from))?.file_name();
        let (source, target) = (from.join(&name), to.join(&name));
        if !is_wanted(&name.to_string_lossy()) || name == "lost+found" {
            continue;
        }
        if source.is_dir() {
            copy(&source, &target, is_wanted)?;
        } else {
            let copy_file = || io::copy(&mut File::open(&source)?, &mut File::create(&target)?);
            copy_file().with_context(|| failed(&source))?;
        }
    }
    Ok(())
}
