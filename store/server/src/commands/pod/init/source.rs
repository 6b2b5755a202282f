//! The data with which `init` starts a cluster.

use std::fs::File;
use std::io::Seek as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{ArgGroup, Args, Command, Id};
use mainstay_archive::Restore;
use tokio::io::AsyncRead;

use crate::commands::backup_file;
use crate::commands::online::archive::Location;
use crate::commands::pod::{backup, shelf::Shelf};
use crate::data_dir::parent;

pub type Backup = Box<dyn AsyncRead + Unpin>;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("of_archive").multiple(true).requires("archive").args(flags_of_restore()))]
pub struct Source {
    /// Starts with the data of this backup of Mainstay or etcd: a file, a URL, `DIR/latest`, or `-` for standard input. Fails if
    /// a member has data.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["archive", "Target"])]
    restore: Option<PathBuf>,
    /// Starts with the data of this archive. The flags below are those of `archive restore`.
    #[arg(long, value_name = "DIR")]
    archive: Option<PathBuf>,
    /// A file with the key of the archive.
    #[arg(long, value_name = "FILE", requires = "archive")]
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
            (Some(path), _) => open_backup(path).await?,
            (None, Some(dir)) => self.build(dir).await?,
            (None, None) => return Ok(None),
        };
        Ok(Some(Box::new(tokio::fs::File::from(file))))
    }

    async fn build(&self, dir: &Path) -> Result<File> {
        let location = Location {
            dir: dir.to_owned(),
            encryption_key_file: self.encryption_key_file.clone(),
        };
        let archive = location.open_to_read().await?;
        let (mut file, restored) = self
            .from_archive
            .build(&archive, &std::env::temp_dir())
            .await?;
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

async fn open_backup(path: &Path) -> Result<File> {
    let shelf = Shelf::open(parent(path))?;
    if path.ends_with("latest") && !path.exists() {
        let newest = shelf
            .names()
            .await?
            .into_iter()
            .rfind(|name| backup::cluster_of(name).is_some());
        let newest = newest
            .with_context(|| format!("{} has no scheduled backup", parent(path).display()))?;
        println!("restoring {newest}");
        return backup_file::open(&shelf.path(&newest));
    }
    match backup_file::open(path) {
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
