//! The file of a backup, on this machine, in a bucket, or in a pipe.

use std::fmt;
use std::fs::File;
use std::io::{self, IsTerminal as _, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use mainstay_apply::DEFAULT_STORE_NAME;
use mainstay_archive::{Key, encrypted_backup};
use mainstay_bucket::{Bucket, Location};
use mainstay_cli::stdio::{self, BinaryOutput};
use mainstay_cli::{Output, Usage};
use mainstay_connect::backup::{NewFile, unpack};
use mainstay_snapshot::bbolt::{Form, Input};
use serde::Serialize;

use super::offline::stopped::Position;
use crate::process::signals;
use crate::{data_dir, progress};

/// Where the temporary files for this backup are.
pub fn scratch(path: &Path) -> PathBuf {
    match Location::is_url(path) || stdio::is_dash(path) {
        true => std::env::temp_dir(),
        false => data_dir::parent(path).to_owned(),
    }
}

fn local_copy(bucket: &Bucket, url: &Path) -> Result<File> {
    let is_folder = bucket.is_root() || url.to_string_lossy().ends_with('/');
    ensure!(
        !is_folder,
        Usage(format!(
            "{} must end with the name of a file",
            url.display()
        ))
    );
    temporary()
}

fn temporary() -> Result<File> {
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
}

fn copy_of_input() -> Result<File> {
    let mut input = stdio::input("the backup")?;
    ensure!(
        !input.is_terminal(),
        Usage::new("`-` reads the backup from the standard input, but that is a terminal")
    );
    let (mut file, _bar) = (temporary()?, progress::step("reading the standard input"));
    let bytes =
        io::copy(&mut input, &mut file).context("cannot copy the standard input to TMPDIR")?;
    ensure!(
        bytes > 0,
        "the standard input is empty, so there is no backup"
    );
    file.rewind()?;
    Ok(file)
}

/// Each call downloads the backup again if it is in a bucket.
pub fn open(path: &Path) -> Result<File> {
    open_with_key(path, None)
}

/// Like [`open`], but decrypts a backup that is encrypted.
pub fn open_with_key(path: &Path, key: Option<&Key>) -> Result<File> {
    let (file, name) = (open_as_stored(path)?, path.display());
    let needed = match file.metadata()?.is_file() {
        true => encrypted_backup::key_id(&file)?,
        false => None,
    };
    match (needed, key) {
        (None, _) => Ok(file),
        (Some(id), None) => bail!(
            "{name} is encrypted with the key that has the id {id}; first run `mainstay snapshot decrypt`, or in the \
             chart set continuousBackup.encryptionKeySecret"
        ),
        (Some(_), Some(key)) => {
            let mut plain = temporary()?;
            encrypted_backup::decrypt(&file, key, &plain)
                .with_context(|| format!("cannot decrypt {name}"))?;
            plain.rewind()?;
            Ok(plain)
        }
    }
}

/// Like [`open`], but leaves an encrypted backup as it is.
pub fn open_as_stored(path: &Path) -> Result<File> {
    if stdio::is_dash(path) {
        return copy_of_input();
    }
    let Location::Bucket(bucket) = Location::open(path)? else {
        return File::open(path).with_context(|| path.display().to_string());
    };
    let mut file = local_copy(&bucket, path)?;
    let _bar = progress::step("downloading");
    transfer(bucket.download("", &file))
        .with_context(|| format!("cannot copy {} to TMPDIR", path.display()))?;
    file.rewind()?;
    Ok(file)
}

pub enum NewBackup {
    Local(NewFile),
    /// The reader gets only a backup that is complete, as etcd's file. Until then it is compressed.
    Piped {
        out: BinaryOutput,
        file: File,
    },
    InBucket {
        bucket: Bucket,
        url: PathBuf,
        key: Option<Key>,
        file: File,
    },
}

impl NewBackup {
    pub fn create(destination: &Path) -> Result<NewBackup> {
        NewBackup::create_with_key(destination, None)
    }

    /// The key applies only to a bucket.
    pub fn create_with_key(destination: &Path, key: Option<Key>) -> Result<NewBackup> {
        Ok(match Location::open(destination)? {
            _ if stdio::is_dash(destination) => NewBackup::Piped {
                out: BinaryOutput::new("a backup")?,
                file: temporary()?,
            },
            Location::Local(path) => NewBackup::Local(NewFile::create(&path)?),
            Location::Bucket(bucket) => NewBackup::InBucket {
                file: local_copy(&bucket, destination)?,
                url: destination.to_owned(),
                bucket,
                key,
            },
        })
    }

    pub fn file(&self) -> &File {
        match self {
            NewBackup::Local(new) => new.file(),
            NewBackup::InBucket { file, .. } | NewBackup::Piped { file, .. } => file,
        }
    }

    /// The form of its [file](NewBackup::file).
    pub fn form(&self) -> Form {
        match self {
            NewBackup::Local(new) => new.form(),
            NewBackup::InBucket { url, .. } => Form::of_name(url),
            NewBackup::Piped { .. } => Form::Compressed,
        }
    }

    /// Gives the complete backup its name, and reports it. `version` is that of the server, or empty.
    pub fn finish(self, version: &str) -> Result<()> {
        self.finish_as(Output::default(), version, None)
    }

    /// Like [`NewBackup::finish`]. Only a stopped member has a `position`.
    pub fn finish_as(
        self,
        output: Output,
        version: &str,
        position: Option<Position>,
    ) -> Result<()> {
        let file = self.file().try_clone()?;
        let bytes = match self {
            NewBackup::Piped { .. } => Input::open(&file)?.bytes(),
            _ => file.metadata()?.len(),
        };
        let path = self.deliver()?;
        let saved = Saved {
            file: path.to_string_lossy().into_owned(),
            bytes,
            server_version: Some(version).filter(|version| !version.is_empty()),
            position,
        };
        stdio::report_written(&path, output.render(&saved, &saved)?)?;
        warn_about_standbys(&file)?;
        warn_about_argon2id_users(&file)
    }

    fn deliver(self) -> Result<PathBuf> {
        match self {
            NewBackup::Local(new) => new.rename(),
            NewBackup::Piped { out, file } => {
                out.send_with(|out| unpack(&file, out)).map(|()| "-".into())
            }
            NewBackup::InBucket {
                bucket,
                url,
                key,
                mut file,
            } => {
                if let Some(key) = key {
                    let encrypted = temporary()?;
                    encrypted_backup::encrypt(&file, &key, &encrypted)
                        .context("cannot encrypt the backup in TMPDIR")?;
                    file = encrypted;
                }
                let _bar = progress::step("uploading");
                transfer(async { bucket.upload("", &file, signals::install()?.recv()).await })
                    .with_context(|| format!("cannot store {}", url.display()))?;
                Ok(url)
            }
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Saved<'a> {
    file: String,
    bytes: u64,
    server_version: Option<&'a str>,
    #[serde(flatten)]
    position: Option<Position>,
}

impl fmt::Display for Saved<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.position.iter()).try_for_each(|position| writeln!(f, "{position}"))?;
        writeln!(f, "Snapshot saved at {}", self.file)?;
        (self.server_version.iter()).try_for_each(|version| writeln!(f, "Server version {version}"))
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
