//! `--import-etcd-data`: converts the directory of a stopped etcd member in place. The member keeps its id and its
//! cluster.
//!
//! ```text
//! <data-dir>/member            etcd's data, until the new directory is complete
//! <data-dir>/member.importing  the new directory while it is built
//! <data-dir>/member.etcd       etcd's data after the last import; never deleted
//! <wal-dir>/importing/         the new log while it is built, if `--wal-dir` is outside of `member`
//! <wal-dir>/etcd/              etcd's log after such an import
//! ```
//!
//! `member` and `member.importing` swap names in one step, if the file system supports that. So after a crash,
//! `member` is never incomplete: it is either the old directory or the new one. The next start finishes the import
//! or starts it again. Before the swap, a member waits until it can have a quorum (`takeover/majority.rs`).

mod import;
mod log_dir;
pub mod majority;
pub mod rehearsal;
mod room;

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_raft::{FirstData, RESTORE_ADVICE, identity};
use mainstay_snapshot::{EtcdFiles, EtcdMigration, check_no_v2_keys};
use rustix::fs::{CWD, RenameFlags, renameat_with};

pub use self::import::Import;
use self::log_dir::Log;
use crate::data_dir::foreign_data::{
    self, ETCD_DB, ETCD_SNAP, ForeignData, is_etcd_segment, is_own_segment,
};
use crate::data_dir::{
    LOG_MARK, MEMBER, MODE, WAL, etcd_guard, is_mount_point, parent, sync, sync_parent,
};
use crate::settings::Settings;

const IMPORTING_SUFFIX: &str = "importing";
const ETCD_SUFFIX: &str = "etcd";

/// Checks the directories before anything is created in them, and begins to import etcd's data if `--import-etcd-data` is
/// set. The error is the reason why the member must not start.
pub fn prepare(settings: &Settings, joins: bool) -> Result<Option<Import>> {
    let dirs = Dirs::of(settings)?;
    dirs.finish()?;
    etcd_guard::clean(&dirs.member, settings.wal_dir.as_deref())?;
    match find_data(settings, joins)? {
        Data::OfEtcd => return Import::begin(dirs, settings).map(Some),
        Data::None if settings.import_etcd_data => {
            tracing::info!("--import-etcd-data: there is no etcd data to import");
        }
        Data::None | Data::Own => {}
    }
    Ok(None)
}

/// What a member can start with.
pub enum Data {
    None,
    Own,
    /// It must be imported first.
    OfEtcd,
}

/// Changes nothing. Fails if the directories have data that the member cannot use.
pub fn find_data(settings: &Settings, joins: bool) -> Result<Data> {
    let (dir, wal_dir) = (&settings.data_dir, settings.wal_dir.as_deref());
    let dirs = Dirs::of(settings)?;
    if identity::load(&dirs.member)?.is_some() {
        etcd_guard::check(&dirs.member, wal_dir)?;
        // Earlier releases may have used the directory without removing the marks of its restore.
        let has_run = [LOG_MARK, WAL]
            .iter()
            .any(|name| dirs.member.join(name).exists());
        if !has_run && FirstData::load(&dirs.member)?.is_restored_alone() {
            check_flags_fit_one_member(settings)?;
        }
        return Ok(Data::Own);
    }
    match foreign_data::find(dir, wal_dir, joins) {
        None if settings.require_etcd_data => bail!(
            "--require-etcd-data: {} contains no data; correct --data-dir. If this member is new, or replaces a lost one, remove the flag",
            dir.display()
        ),
        None => Ok(Data::None),
        Some(ForeignData::Etcd { .. }) if settings.import_etcd_data || dirs.has_begun_import() => {
            dirs.check_not_mounted().context("--import-etcd-data")?;
            dirs.check_no_other_log().context("--import-etcd-data")?;
            Ok(Data::OfEtcd)
        }
        Some(foreign) => bail!(foreign.error_message(dir)),
    }
}

/// If each machine is restored without its cluster's flags, each serves a cluster of its own at the URLs of the old one.
fn check_flags_fit_one_member(settings: &Settings) -> Result<()> {
    let named = settings.initial_cluster.len();
    // A forced start and an intent say that the member is meant to be alone.
    ensure!(
        named == 1 || settings.force.is_some() || settings.intent_file.is_some(),
        "{} was restored as a cluster of one, but --initial-cluster names {named} members. Move the directory away, and restore it with \
         this member's --name, --initial-cluster and --initial-advertise-peer-urls. For a cluster of one, name only this member in \
         --initial-cluster. {RESTORE_ADVICE}",
        settings.data_dir.display()
    );
    Ok(())
}

struct Dirs {
    data: PathBuf,
    member: PathBuf,
    importing: PathBuf,
    log: Log,
}

/// Refuses an import after which each member would serve a cluster of its own. `etcd` is `None` if it could not be read.
pub fn check_members(settings: &Settings, etcd: Option<&EtcdMigration>) -> Result<()> {
    // The flag is often left over from a recovery.
    if settings.force.is_some()
        && etcd.is_none_or(|etcd| etcd.members.len() > 1)
        && !Dirs::of(settings)?.has_begun_import()
    {
        bail!(
            "with --force-new-cluster, this member would drop the others and serve alone; remove that flag. If they are lost, import without it, and add it for the next start"
        );
    }
    if etcd.is_some_and(|etcd| etcd.is_just_restored && etcd.members.len() == 1) {
        check_flags_fit_one_member(settings)?;
    }
    Ok(())
}

impl Dirs {
    fn of(settings: &Settings) -> Result<Dirs> {
        let given = settings.data_dir.join(MEMBER);
        // `member` may be a link. The new directory must be on the same volume as the target of the link.
        let member = match fs::canonicalize(&given) {
            Ok(real) => real,
            Err(error) if error.kind() == ErrorKind::NotFound => given.clone(),
            Err(error) => return Err(error).with_context(|| given.display().to_string()),
        };
        Ok(Dirs {
            data: settings.data_dir.clone(),
            importing: with_suffix(&member, IMPORTING_SUFFIX),
            log: Log::of(settings.wal_dir.as_deref(), &given, &member),
            member,
        })
    }

    /// Does the last steps of an import whose new directory is complete: moves etcd's log, and gives the directories
    /// their final names. Also finishes an import that was interrupted during these steps.
    fn finish(&self) -> Result<()> {
        if !self.importing.exists() {
            return Ok(());
        }
        let path_for_error = || self.importing.display().to_string();
        if !self.member.exists() && identity::load(&self.importing)?.is_some() {
            // The file system could not swap the names in one step, and only the old directory was renamed so far.
            self.swap_logs()?;
            fs::rename(&self.importing, &self.member).with_context(path_for_error)?;
            return Ok(sync_parent(&self.member)?);
        }
        if identity::load(&self.member)?.is_some() {
            if !self.importing.join(ETCD_SNAP).join(ETCD_DB).exists() {
                // An import was rolled back, and the member has been replaced since.
                return self.remove_new_directories();
            }
            // The names were swapped, so `member.importing` now holds the data of etcd.
            self.swap_logs()?;
            let new_name = free_old_name(&self.member)?;
            fs::rename(&self.importing, &new_name).with_context(path_for_error)?;
            sync_parent(&new_name)?;
            tracing::info!(to = %new_name.display(), "moved the old data of etcd");
        }
        Ok(())
    }

    /// The error message if the new directory cannot replace the old one.
    fn cannot_replace_message(&self) -> String {
        let (old, new) = (self.data.display(), with_suffix(&self.data, "new"));
        let (member, new) = (self.member.display(), new.display());
        format!(
            "{member} cannot be replaced by a new directory. Copy the data to another directory: `cp -a {old} \
             {new}`, and start with --data-dir {new} --import-etcd-data"
        )
    }

    /// Fails if the member's directory is a mount point, which cannot be renamed. Also fails if a log below it is one:
    /// that volume would move away with the old directory, and hide the new log when it is mounted again.
    fn check_not_mounted(&self) -> Result<()> {
        ensure!(!is_mount_point(&self.member), self.cannot_replace_message());
        let log = self.log.dir(&self.member);
        ensure!(
            matches!(self.log, Log::Outside(_)) || !is_mount_point(&log),
            "{} is a mount point; mount it outside of {}, and give it as --wal-dir",
            log.display(),
            self.member.display()
        );
        Ok(())
    }

    /// Whether an earlier start has imported the keys, and etcd has not run since.
    fn has_begun_import(&self) -> bool {
        let changed = |path: PathBuf| fs::metadata(path).and_then(|file| file.modified()).ok();
        let times = changed(self.importing.join(import::MARK)).zip(changed(self.database()));
        times.is_some_and(|(of_mark, of_etcd)| of_mark > of_etcd)
    }

    fn database(&self) -> PathBuf {
        self.member.join(ETCD_SNAP).join(ETCD_DB)
    }

    fn read(
        &self,
        database: &File,
        settings: &Settings,
    ) -> Result<(EtcdFiles, EtcdMigration), mainstay_snapshot::Error> {
        let (snap, log) = (self.member.join(ETCD_SNAP), self.log.dir(&self.member));
        let files = EtcdFiles::open(database, &snap, &log)?;
        let migration = EtcdMigration::read(&files, settings.membership_policy.learners_max)?;
        if !settings.accept_v2_keys {
            check_no_v2_keys(&snap, &log)?;
        }
        Ok((files, migration))
    }

    /// Only an interrupted import of an earlier release explains a log of Mainstay beside that of etcd.
    fn check_no_other_log(&self) -> Result<()> {
        if let Log::Outside(dir) = &self.log
            && let Some(path) = foreign_data::find_file(dir, is_own_segment)
            && !self.importing.exists()
        {
            bail!(
                "{} belongs to the log of another member; move it away or set another --wal-dir",
                path.display()
            );
        }
        Ok(())
    }

    /// Removes the files of an interrupted import.
    fn remove_incomplete_import(&self) -> Result<()> {
        if let Log::Outside(dir) = &self.log {
            mainstay_wal::remove_files(dir).with_context(|| dir.display().to_string())?;
            sync(dir)?;
        }
        self.remove_new_directories()
    }

    fn remove_new_directories(&self) -> Result<()> {
        remove_dir(&self.log.new_dir(&self.importing))?;
        remove_dir(&self.importing)
    }

    /// Puts the new directory in place of the old one.
    fn swap_directories(&self) -> Result<()> {
        let (new, old) = (&self.importing, &self.member);
        match renameat_with(CWD, new, CWD, old, RenameFlags::EXCHANGE) {
            Ok(()) => {}
            Err(
                rustix::io::Errno::INVAL | rustix::io::Errno::NOSYS | rustix::io::Errno::NOTSUP,
            ) => {
                // The file system cannot swap names. Rename in two steps; `finish` does the second one.
                fs::rename(old, free_old_name(old)?).with_context(|| old.display().to_string())?;
                sync_parent(old)?;
            }
            Err(error) => {
                return Err(error).with_context(|| self.cannot_replace_message());
            }
        }
        Ok(sync_parent(old)?)
    }

    /// If the logs are outside of `member`, moves that of etcd into a subdirectory, and the new one out of its subdirectory.
    fn swap_logs(&self) -> Result<()> {
        let Log::Outside(dir) = &self.log else {
            return Ok(());
        };
        let new_log = self.log.new_dir(&self.importing);
        move_files(files(dir, is_etcd_segment)?, &dir.join(ETCD_SUFFIX))?;
        move_files(files(&new_log, |_| true)?, dir)?;
        sync(dir)?;
        remove_dir(&new_log)
    }
}

fn move_files(paths: Vec<PathBuf>, to: &Path) -> Result<()> {
    for path in paths {
        create_private(to)?;
        if let Some(name) = path.file_name() {
            fs::rename(&path, to.join(name)).with_context(|| path.display().to_string())?;
        }
    }
    Ok(())
}

fn remove_dir(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| dir.display().to_string())
        }
        _ => Ok(()),
    }
}

/// `<dir>.<word>`
fn with_suffix(dir: &Path, word: &str) -> PathBuf {
    let mut name = dir.as_os_str().to_owned();
    name.push(".");
    name.push(word);
    PathBuf::from(name)
}

/// Returns `member.etcd`, from which the way back to etcd starts. So the data of an earlier import must give up this name.
/// It becomes `member.etcd-2`, or the next free number.
fn free_old_name(member: &Path) -> Result<PathBuf> {
    let name = with_suffix(member, ETCD_SUFFIX);
    let mut others =
        (2_u32..).map(|number| with_suffix(member, &format!("{ETCD_SUFFIX}-{number}")));
    if name.exists()
        && let Some(other) = others.find(|other| !other.exists())
    {
        fs::rename(&name, other).with_context(|| name.display().to_string())?;
    }
    Ok(name)
}

fn files(dir: &Path, matches: impl Fn(&str) -> bool) -> Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error).with_context(|| dir.display().to_string()),
    };
    let entries = entries.collect::<io::Result<Vec<_>>>()?;
    let matching = entries.iter().filter(|entry| {
        let name = entry.file_name();
        matches(&name.to_string_lossy())
    });
    Ok(matching.map(fs::DirEntry::path).collect())
}

fn create_private(dir: &Path) -> Result<()> {
    let made = DirBuilder::new().recursive(true).mode(MODE).create(dir);
    made.with_context(|| dir.display().to_string())
}
