//! The scheduled backups in a directory or a bucket.
//!
//! Beside the backup `NAME` lies the empty file `.NAME.ID-NUMBER`, with a stamp that the cluster committed after it had sent that
//! backup. A cluster that proves the stamp has had all writes of the backup.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use mainstay_bucket::Location;
use mainstay_proto::admin::Stamp;
use mainstay_snapshot::bbolt::Form;

pub struct Shelf {
    path: PathBuf,
    location: Location,
}

pub struct Saved {
    pub name: String,
    pub bytes: u64,
    /// Older releases wrote none.
    pub stamp: Option<Stamp>,
}

fn is_backup(file: &str) -> bool {
    Form::split(file).is_some_and(|(stem, _)| !stem.is_empty())
}

fn stamp_file(backup: &str, stamp: Stamp) -> String {
    format!(".{backup}.{:x}-{}", stamp.id, stamp.number)
}

fn stamp_in(file: &str, backup: &str) -> Option<Stamp> {
    let rest = file
        .strip_prefix('.')?
        .strip_prefix(backup)?
        .strip_prefix('.')?;
    let (id, number) = rest.split_once('-')?;
    Some(Stamp {
        id: u64::from_str_radix(id, 16).ok()?,
        number: number.parse().ok()?,
    })
}

impl Shelf {
    pub fn open(path: &Path) -> Result<Shelf> {
        Ok(Shelf {
            location: Location::open(path)?,
            path: path.to_owned(),
        })
    }

    pub fn is_local(&self) -> bool {
        matches!(self.location, Location::Local(_))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// The names of folders end with a slash.
    async fn entries(&self) -> Result<Vec<(String, u64)>> {
        let Location::Bucket(bucket) = &self.location else {
            let entries = fs::read_dir(&self.path)?.map(|entry| {
                let entry = entry?;
                let metadata = entry.metadata()?;
                let end = if metadata.is_dir() { "/" } else { "" };
                Ok((
                    format!("{}{end}", entry.file_name().display()),
                    metadata.len(),
                ))
            });
            return entries.collect();
        };
        let found = bucket.list("").await?;
        let files = found.files.into_iter().map(|file| (file.name, file.bytes));
        let folders = found.folders.iter().map(|folder| (format!("{folder}/"), 0));
        Ok(files.chain(folders).collect())
    }

    async fn sorted_entries(&self) -> Result<Vec<(String, u64)>> {
        let mut entries = self
            .entries()
            .await
            .with_context(|| format!("cannot list {}", self.path.display()))?;
        entries.sort();
        Ok(entries)
    }

    /// An archive has one for each timeline.
    pub async fn folders(&self) -> Result<Vec<String>> {
        let entries = self.sorted_entries().await?;
        Ok(entries
            .iter()
            .filter_map(|(name, _)| name.strip_suffix('/'))
            .map(str::to_owned)
            .collect())
    }

    /// Sorted by name.
    pub async fn list(&self) -> Result<Vec<Saved>> {
        let entries = self.sorted_entries().await?;
        let backups = entries.iter().filter(|(name, _)| is_backup(name));
        let saved = backups.map(|(name, bytes)| Saved {
            name: name.clone(),
            bytes: *bytes,
            stamp: entries
                .iter()
                .rev()
                .find_map(|(file, _)| stamp_in(file, name)),
        });
        Ok(saved.collect())
    }

    pub async fn names(&self) -> Result<Vec<String>> {
        Ok(self
            .list()
            .await?
            .into_iter()
            .map(|saved| saved.name)
            .collect())
    }

    pub async fn add_stamp(&self, backup: &str, stamp: Stamp) -> Result<()> {
        let name = stamp_file(backup, stamp);
        match &self.location {
            Location::Local(dir) => Ok(fs::write(dir.join(name), "")?),
            Location::Bucket(bucket) => bucket.put(&name, "".into()).await.map(drop),
        }
    }

    pub async fn delete(&self, saved: &Saved) -> Result<()> {
        let stamp = saved.stamp.map(|stamp| stamp_file(&saved.name, stamp));
        for name in [&saved.name].into_iter().chain(&stamp) {
            let failure = || format!("cannot delete {name}");
            match &self.location {
                Location::Local(dir) => fs::remove_file(dir.join(name)).with_context(failure)?,
                Location::Bucket(bucket) => bucket.delete(name).await.with_context(failure)?,
            }
        }
        println!("Deleted {}", saved.name);
        Ok(())
    }

    /// A retention policy can lock a stamp a little longer than its backup.
    pub async fn delete_lone_stamps(&self) -> Result<()> {
        let Location::Bucket(bucket) = &self.location else {
            return Ok(());
        };
        let entries = self.sorted_entries().await?;
        for (file, _) in &entries {
            let backup = file
                .strip_prefix('.')
                .and_then(|rest| Some(rest.rsplit_once('.')?.0));
            if let Some(backup) =
                backup.filter(|name| is_backup(name) && stamp_in(file, name).is_some())
                && entries.iter().all(|(name, _)| name != backup)
                && bucket.look(backup).await?.is_none()
            {
                bucket
                    .delete(file)
                    .await
                    .with_context(|| format!("cannot delete {file}"))?;
            }
        }
        Ok(())
    }
}
