//! Builds the new directory in two steps. The first does all that takes time or space, and leaves etcd able to start. The second shuts
//! etcd out.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use mainstay_ids::MemberId;
use mainstay_raft::{FirstData, Identity, ImportedLog, identity};
use mainstay_snapshot::{EtcdMigration, ImportSummary};
use mainstay_wal::Wal;
use rustix::fs::{FlockOperation, flock};

use super::{Dirs, check_members, create_private, remove_dir, room};
use crate::data_dir::{MODE, STORE, etcd_guard, sync, sync_parent};
use crate::flags::memory::offline_store;
use crate::settings::Settings;

/// This file is in the new directory between the two steps.
pub const MARK: &str = "waiting";

/// An import after its first step.
pub struct Import {
    dirs: Dirs,
    pub migration: EtcdMigration,
    summary: ImportSummary,
    /// Locked, so that etcd cannot start meanwhile.
    _database: File,
}

impl Import {
    /// Imports the keys and the log. After a failure, the files of etcd are as before.
    pub(super) fn begin(dirs: Dirs, settings: &Settings) -> Result<Import> {
        let database = open_locked(&dirs.database()).context("--import-etcd-data")?;
        let (migration, summary) = or_undo(&dirs, fill_directory(&dirs, &database, settings))?;
        Ok(Import {
            dirs,
            migration,
            summary,
            _database: database,
        })
    }

    pub fn identity(&self) -> Identity {
        Identity {
            member: self.migration.member,
            cluster: self.migration.cluster,
        }
    }

    pub fn first_data(&self) -> Result<FirstData> {
        let new = &self.dirs.importing;
        FirstData::load(new).with_context(|| new.display().to_string())
    }

    /// Frees the space, and keeps only the mark. The next start imports again, because etcd may run before it.
    pub fn give_up(self) -> Result<()> {
        let new = &self.dirs.importing;
        remove_dir(&new.join(STORE))?;
        mainstay_wal::remove_files(&self.dirs.log.new_dir(new)).context("raft log")
    }

    /// Replaces the directory of etcd.
    pub fn complete(self) -> Result<()> {
        or_undo(&self.dirs, self.seal())?;
        tracing::info!(
            member = self.migration.member.to_string(),
            cluster = self.migration.cluster.to_string(),
            keys = self.summary.keys,
            leases = self.summary.leases,
            revision = self.summary.revision,
            log_entries = self.migration.entries.len(),
            "imported the data of etcd"
        );
        let swapped = self.dirs.swap_directories();
        swapped
            .and_then(|()| self.dirs.finish())
            .context("--import-etcd-data")
    }

    fn seal(&self) -> Result<()> {
        let new = &self.dirs.importing;
        fs::remove_file(new.join(MARK)).context(MARK)?;
        // The member already has a cluster and must not form a new one.
        identity::save(new, self.identity(), true)?;
        etcd_guard::place(new);
        sync(&new.join(STORE))?;
        sync(new)
    }
}

fn write_log(dir: &Path, migration: &EtcdMigration) -> Result<()> {
    create_private(dir)?;
    let wal = Wal::open(mainstay_wal::Options::new(dir)).context("raft log")?;
    let log = ImportedLog {
        applied: migration
            .applied
            .log
            .context("the database does not contain its position in the log")?,
        entries: &migration.entries,
        term: migration.term,
        // openraft cannot store a term without a vote. If the member has not voted in this term, record that it
        // voted for itself. This vote does no harm, because the next election has a later term.
        vote: match migration.vote {
            MemberId::NONE => migration.member,
            vote => vote,
        },
        commit: migration.commit,
    };
    let written = log.write(&wal).context("raft log");
    let written = written.and_then(|()| Ok(mainstay_raft::make_room_for_start(&wal)?));
    wal.close();
    written?;
    sync(dir)?;
    Ok(sync_parent(dir)?)
}

fn fill_directory(
    dirs: &Dirs,
    database: &File,
    settings: &Settings,
) -> Result<(EtcdMigration, ImportSummary)> {
    let path_for_error = || dirs.database().display().to_string();
    let (new, store) = (&dirs.importing, dirs.importing.join(STORE));
    tracing::info!(database = path_for_error(), "importing the data of etcd");
    let (files, migration) = dirs.read(database, settings).with_context(path_for_error)?;
    check_members(settings, Some(&migration))?;
    dirs.remove_incomplete_import()?;
    create_private(new).with_context(|| dirs.cannot_replace_message())?;
    let summary = migration.import(&files, &offline_store(&store));
    let summary = summary.with_context(path_for_error)?;
    fs::set_permissions(&store, fs::Permissions::from_mode(MODE)).with_context(path_for_error)?;
    let log = dirs.log.new_dir(new);
    write_log(&log, &migration)?;
    room::check_after_import(&store, &log)?;
    for warning in &summary.warnings {
        tracing::warn!("{warning}");
    }
    match migration.is_just_restored {
        true => FirstData::save_restored(new, summary.digest.0, files.applied.index)?,
        false => FirstData::save_ran_as_etcd(new, &migration.describe(&files, &summary)?)?,
    }
    File::create(new.join(MARK)).context(MARK)?;
    Ok((migration, summary))
}

/// Removes the new directory if a step has failed.
fn or_undo<T>(dirs: &Dirs, step: Result<T>) -> Result<T> {
    if step.is_err()
        && let Err(left) = dirs.remove_incomplete_import()
    {
        tracing::warn!(
            error = format!("{left:#}"),
            "cannot remove the files of the failed import"
        );
    }
    step.context("--import-etcd-data")
}

/// Locks the database, as etcd does while it runs.
fn open_locked(path: &Path) -> Result<File> {
    let file = File::open(path).with_context(|| path.display().to_string())?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            bail!("{} is in use: stop etcd first", path.display())
        }
        Err(error) => Err(error).with_context(|| path.display().to_string()),
    }
}
