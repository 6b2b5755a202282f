//! The file of a backup, on this machine or in a bucket.

use std::fs::File;
use std::io::Seek;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use mainstay_apply::DEFAULT_STORE_NAME;
use mainstay_bucket::{Bucket, Location};
use mainstay_connect::backup::NewFile;

use crate::process::signals;
use crate::{data_dir, progress};

/// Where the temporary files for this backup are.
pub fn scratch(path: &Path) -> PathBuf {
    match Location::is_url(path) {
        true => std::env::temp_dir(),
        false => data_dir::parent(path).to_owned(),
    }
}

fn local_copy(bucket: &Bucket, url: &Path) -> Result<File> {
    let is_folder = bucket.prefix.filename().is_none() || url.to_string_lossy().ends_with('/');
    ensure!(
        !is_folder,
        "{} must end with the name of a file",
        url.display()
    );
    tempfile::tempfile().context("cannot create a file in TMPDIR")
}

/// Has a thread of its own, because some callers are in a runtime and some are not.
fn transfer(work: impl Future<Output = Result<()>> + Send) -> Result<()> {
    let run = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(work)
    };
    std::thread::scope(|scope| scope.spawn(run).join())
        .map_err(|_| anyhow!("the transfer has failed"))?
        .map_err(|error| anyhow!(mainstay_bucket::describe(&error)))
}

/// Each call downloads the backup again if it is in a bucket.
pub fn open(path: &Path) -> Result<File> {
    let Location::Bucket(bucket) = Location::open(path)? else {
        return File::open(path).with_context(|| path.display().to_string());
    };
    let mut file = local_copy(&bucket, path)?;
    let _bar = progress::step("downloading");
    transfer(bucket.download(&bucket.prefix, &file))
        .with_context(|| format!("cannot copy {} to TMPDIR", path.display()))?;
    file.rewind()?;
    Ok(file)
}

pub enum NewBackup {
    Local(NewFile),
    InBucket {
        bucket: Bucket,
        url: PathBuf,
        file: File,
    },
}

impl NewBackup {
    pub fn create(destination: &Path) -> Result<NewBackup> {
        Ok(match Location::open(destination)? {
            Location::Local(path) => NewBackup::Local(NewFile::create(&path)?),
            Location::Bucket(bucket) => NewBackup::InBucket {
                file: local_copy(&bucket, destination)?,
                url: destination.to_owned(),
                bucket,
            },
        })
    }

    pub fn file(&self) -> &File {
        match self {
            NewBackup::Local(new) => new.file(),
            NewBackup::InBucket { file, .. } => file,
        }
    }

    /// Gives the complete backup its name, and reports it. `version` is that of the server, or empty.
    pub fn finish(self, version: &str) -> Result<()> {
        let file = self.file().try_clone()?;
        let saved = match self {
            NewBackup::Local(new) => new.rename()?,
            NewBackup::InBucket { bucket, url, .. } => {
                let _bar = progress::step("uploading");
                transfer(async {
                    bucket
                        .upload(&bucket.prefix, &file, signals::install()?.recv())
                        .await
                })
                .with_context(|| format!("cannot store {}", url.display()))?;
                url
            }
        };
        println!("Snapshot saved at {}", saved.display());
        if !version.is_empty() {
            println!("Server version {version}");
        }
        warn_about_standbys(&file)?;
        warn_about_argon2id_users(&file)
    }
}

/// A backup job that nobody has changed after a migration saves the same old data every day.
pub fn warn_about_standbys(file: &File) -> Result<()> {
    for name in mainstay_snapshot::standbys(file.try_clone()?)? {
        let what = if name == DEFAULT_STORE_NAME {
            "this backup".to_owned()
        } else {
            format!("the store {name:?}")
        };
        eprintln!(
            "warning: {what} was saved from a standby, so the copy that serves may have later writes"
        );
    }
    Ok(())
}

/// Warns about users that would be unable to log in if this backup were restored into etcd.
fn warn_about_argon2id_users(file: &File) -> Result<()> {
    let users = mainstay_snapshot::auth(file.try_clone()?)?.users_without_bcrypt_hash();
    if !users.is_empty() {
        eprintln!(
            "warning: etcd cannot verify the passwords of {}, because they are hashed with Argon2id; before \
             the next backup, start the members with --password-hash=bcrypt and set these passwords again",
            users.join(", ")
        );
    }
    Ok(())
}
