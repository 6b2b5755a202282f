//! The data with which `init` starts a cluster.

use std::fs::File;
use std::io::Seek as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_archive::Restore;
use tokio::io::AsyncRead;

use crate::commands::backup_file;
use crate::commands::online::archive::Location;
use crate::commands::pod::{backup, shelf::Shelf};
use crate::data_dir::parent;

pub type Backup = Box<dyn AsyncRead + Unpin>;

#[derive(Debug, Args)]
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
