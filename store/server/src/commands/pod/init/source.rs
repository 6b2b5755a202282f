//! The data with which `init` starts a cluster.

use std::fs::File;
use std::io::Seek as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Args, Command, Id};
use mainstay_archive::Restore;
use mainstay_proto::admin::Stamp;
use tokio::io::AsyncRead;

use crate::commands::online::archive::Location;
use crate::commands::pod::{backup_key, config::Config, lineage, shelf::Shelf};
use crate::data_dir::parent;

pub type Backup = Box<dyn AsyncRead + Unpin>;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("of_archive").multiple(true).requires("archive").conflicts_with("restore").args(flags_of_restore()))]
pub struct Source {
    /// Starts with the data of this backup of Mainstay or etcd: a file, a URL, `DIR/latest`, or `-` for standard input. Fails if
    /// a member has data.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["archive", "Target"])]
    restore: Option<PathBuf>,
    /// Restores a scheduled backup although a later cluster has saved backups beside it.
    #[arg(long, requires = "restore", conflicts_with_all = ["archive", "of_archive", "encryption_key_file"])]
    ignore_later_backups: bool,
    /// Starts with the data of this archive. The flags below are those of `archive restore`.
    #[arg(long, value_name = "DIR")]
    archive: Option<PathBuf>,
    /// A file with the key of the archive.
    #[arg(
        long,
        value_name = "FILE",
        requires = "archive",
        conflicts_with = "restore"
    )]
    encryption_key_file: Option<PathBuf>,
    #[command(flatten)]
    from_archive: Restore,
}

fn flags_of_restore() -> Vec<Id> {
    let command = Restore::augment_args(Command::new("restore"));
    command
        .get_arguments()
        .map(|flag| flag.get_id().clone())
        .collect()
}

impl Source {
    pub fn is_given(&self) -> bool {
        self.restore.is_some() || self.archive.is_some()
    }

    /// `None` for an empty cluster.
    pub async fn open(&self) -> Result<Option<Backup>> {
        let file = match (&self.restore, &self.archive) {
            (Some(path), _) if path == Path::new("-") => {
                return Ok(Some(Box::new(tokio::io::stdin())));
            }
            (Some(path), _) if self.ignore_later_backups => open_backup(path).await?,
            (Some(path), _) => {
                check_not_replaced(path).await?;
                open_backup(path).await?
            }
            (None, Some(dir)) => self.build(dir).await?,
            (None, None) => return Ok(None),
        };
        Ok(Some(Box::new(tokio::fs::File::from(file))))
    }

    /// Of the backup, if that is one of this release.
    pub async fn own_stamp(&self, config: &Config) -> Result<Option<Stamp>> {
        let is_own =
            |path: &&Path| config.owns_backups && config.backups.as_deref() == Some(parent(path));
        let Some(path) = self.restore.as_deref().filter(is_own) else {
            return Ok(None);
        };
        let backups = Shelf::open(parent(path))?.list().await?;
        let named = backups.iter().find(|saved| path.ends_with(&saved.name));
        Ok(named
            .or(lineage::latest(&backups)
                .ok()
                .filter(|_| path.ends_with("latest")))
            .and_then(|saved| saved.stamp))
    }

    async fn build(&self, dir: &Path) -> Result<File> {
        let location = Location {
            dir: dir.to_owned(),
            encryption_key_file: self.encryption_key_file.clone(),
        };
        ensure!(
            !self.from_archive.keep_revision,
            "a restore in a pod always raises the revision"
        );
        let archive = location.open_to_read().await?;
        let (mut file, restored) = self
            .from_archive
            .build(&archive, &std::env::temp_dir())
            .await?;
        let target = &self.from_archive.target;
        if target.time.is_some() && target.timeline.is_none() {
            let newest = Shelf::open(dir)?
                .folders()
                .await?
                .iter()
                .flat_map(|name| mainstay_archive::timeline_number(name))
                .max();
            ensure!(
                newest <= restored.timeline.parse().ok(),
                "a later timeline exists, so this time may be left from an earlier restore; set restore.time=latest, or add --timeline={} to restore.extraArgs",
                restored.timeline
            );
        }
        let time = restored
            .time
            .map_or("an unknown time".to_owned(), |time| time.to_string());
        println!(
            "restoring revision {} at {time} of timeline {}",
            restored.revision, restored.timeline
        );
        for note in restored.notes {
            println!("note: {note}");
        }
        file.rewind()?;
        Ok(file)
    }
}

/// A value can stay in Git long after its restore.
async fn check_not_replaced(path: &Path) -> Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some(cluster) = lineage::cluster_of(&name) else {
        return Ok(());
    };
    let names = Shelf::open(parent(path))?
        .names()
        .await
        .context("cannot look for later backups; init.ignoreBackups skips that")?;
    let later = names.iter().rfind(|other| {
        other.as_str() > &*name && lineage::cluster_of(other).is_some_and(|it| it != cluster)
    });
    later.map_or(Ok(()), |later| bail!("nothing was restored, because a later cluster has saved {later}; if that was an empty cluster or a drill, or you want this older backup, set init.ignoreBackups"))
}

async fn open_backup(path: &Path) -> Result<File> {
    let shelf = Shelf::open(parent(path))?;
    if path.ends_with("latest") && !path.exists() {
        let backups = shelf.list().await?;
        let newest = &lineage::latest(&backups)
            .with_context(|| parent(path).display().to_string())?
            .name;
        println!("restoring {newest}");
        return backup_key::open(&shelf.path(newest));
    }
    match backup_key::open(path) {
        Ok(file) => Ok(file),
        Err(error) => Err(error.context(match shelf.names().await {
            Ok(names) => format!("cannot open {path:?} (the directory has {names:?})"),
            Err(_) => format!("cannot open {path:?}"),
        })),
    }
}

#[test]
fn a_flag_for_an_archive_never_starts_an_empty_cluster() {
    let parses = |line: &str| {
        Source::augment_args(Command::new("init"))
            .try_get_matches_from(line.split(' '))
            .is_ok()
    };
    for flag in [
        "--time=2026-01-01T00:00:00Z",
        "--timeline=1",
        "--accept-older-users",
    ] {
        assert!(!parses(&format!("init {flag}")), "{flag}");
        assert!(parses(&format!("init --archive=a {flag}")), "{flag}");
    }
    assert!(parses("init") && parses("init --restore=a"));
}
