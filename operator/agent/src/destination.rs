//! A destination for snapshots: a directory in a volume, or a bucket.

use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, bail};
use mainstay_archive::{Archive, Key};
use mainstay_bucket::Refused;
use mainstay_operator_api::backup::Destination as DestinationSpec;
use tokio::fs::{self, File};
use tokio::io::BufReader;

use super::{Bucket, flush, remove, unless_stopped};

/// Size of the pieces in which files are copied.
const COPY_BYTES: usize = 8 << 20;

pub enum Destination {
    Folder(PathBuf),
    Bucket(Bucket),
}

impl Destination {
    pub fn open(json: &str, volume: &Path, credentials: &Path) -> Result<Destination> {
        let destination: DestinationSpec =
            serde_json::from_str(json).context("--destination is invalid")?;
        if let Some(bucket) = crate::bucket::open(&destination, credentials)? {
            return Ok(Destination::Bucket(bucket));
        }
        let folder = destination
            .volume
            .context("--destination has neither a volume nor a bucket")?;
        let path = folder.path.unwrap_or_default();
        Ok(Destination::Folder(path_within(volume, &path)?))
    }

    /// The archive in the folder `name`.
    pub fn archive(&self, name: &str, create: bool, key: Option<Key>) -> Result<Archive> {
        match self {
            Destination::Folder(root) => {
                Archive::in_directory(&path_within(root, name)?, create, key)
            }
            Destination::Bucket(bucket) => Ok(Archive::new(bucket.within(name)?, key)),
        }
    }

    /// False if the folder `name` is known to be missing. A bucket has no folders, so it lists one as empty.
    pub fn may_have_folder(&self, name: &str) -> Result<bool> {
        match self {
            Destination::Folder(root) => Ok(path_within(root, name)?.try_exists()?),
            Destination::Bucket(_) => Ok(true),
        }
    }

    /// Stores a file under a name. In a volume the file gets this name only when it is complete, so a crash never leaves
    /// an incomplete file under this name. Fails if `stop` resolves while the data is being copied.
    ///
    /// After an error, deletes the incomplete data. Otherwise the data would take space forever, because no later backup
    /// overwrites it.
    pub async fn put(&self, name: &str, from: &Path, stop: impl Future) -> Result<()> {
        match self {
            Destination::Folder(folder) => {
                let to = path_within(folder, name)?;
                let stored = unless_stopped(stop, copy_atomically(from, &to)).await;
                if stored.is_err()
                    && let Err(error) = remove(&incomplete_path(&to))
                {
                    tracing::warn!("{error:#}");
                }
                stored.with_context(|| copy_error(from, &to))
            }
            Destination::Bucket(bucket) => {
                let key = bucket.path(name)?;
                let sent = bucket.upload(name, &std::fs::File::open(from)?, stop).await;
                sent.with_context(|| format!("cannot store {key}"))
            }
        }
    }

    /// Copies a stored file into a local one.
    pub async fn get(&self, name: &str, to: &Path) -> Result<()> {
        match self {
            Destination::Folder(folder) => {
                let from = path_within(folder, name)?;
                let copied = copy(&from, to).await;
                copied.with_context(|| copy_error(&from, to))
            }
            Destination::Bucket(bucket) => {
                let key = bucket.path(name)?;
                let file = std::fs::File::create(to)?;
                let written = bucket.download(name, &file).await;
                written.with_context(|| format!("cannot read {key}"))?;
                Ok(file.sync_all()?)
            }
        }
    }

    /// Whether a file is stored under this name.
    pub async fn has(&self, name: &str) -> Result<bool> {
        match self {
            Destination::Folder(folder) => Ok(fs::try_exists(path_within(folder, name)?).await?),
            Destination::Bucket(bucket) => match bucket.look(name).await {
                Err(error) if error.is::<Refused>() => Ok(true),
                found => Ok(found
                    .with_context(|| format!("cannot read {name}"))?
                    .is_some()),
            },
        }
    }

    /// The name of each stored file, and when it was stored, in seconds since the Unix epoch. Leaves out subfolders.
    pub async fn list(&self) -> Result<Vec<(String, i64)>> {
        match self {
            Destination::Folder(folder) => match list_folder(folder) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
                other => other.with_context(|| format!("cannot list {}", folder.display())),
            },
            Destination::Bucket(bucket) => {
                let listing = bucket.list("").await.context("cannot list the bucket")?;
                let files = listing.files.into_iter();
                Ok(files.map(|file| (file.name, file.written_at)).collect())
            }
        }
    }

    /// Deletes a stored file. Also succeeds if the file does not exist.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match self {
            Destination::Folder(folder) => {
                let path = path_within(folder, name)?;
                // If a pod was killed while it stored the file, only the incomplete file exists.
                remove(&incomplete_path(&path))?;
                remove(&path)
            }
            Destination::Bucket(bucket) => {
                let key = bucket.path(name)?;
                let deleted = bucket.delete(name).await;
                deleted.with_context(|| format!("cannot delete {key}"))
            }
        }
    }
}

fn list_folder(folder: &Path) -> std::io::Result<Vec<(String, i64)>> {
    // Another job can rename or delete a file at any time.
    let describe = |entry: std::fs::DirEntry| {
        let age = entry
            .metadata()
            .ok()?
            .modified()
            .ok()?
            .duration_since(UNIX_EPOCH);
        let seconds = i64::try_from(age.unwrap_or_default().as_secs()).ok()?;
        Some((entry.file_name().into_string().ok()?, seconds))
    };
    let entries = std::fs::read_dir(folder)?;
    entries
        .filter_map(|entry| entry.map(describe).transpose())
        .collect()
}

/// Joins the paths, and refuses a path that leads out of the volume.
fn path_within(root: &Path, path: &str) -> Result<PathBuf> {
    let relative = Path::new(path);
    let inside = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::CurDir);
    if !relative.components().all(inside) {
        bail!("{path:?} leads out of the volume");
    }
    Ok(root.join(relative))
}

/// Copies a file. The copy has a temporary name until it is complete.
async fn copy_atomically(from: &Path, to: &Path) -> Result<()> {
    let folder = to.parent().context("the file has no parent directory")?;
    fs::create_dir_all(folder).await?;
    let incomplete = incomplete_path(to);
    copy(from, &incomplete).await?;
    fs::rename(&incomplete, to).await?;
    Ok(File::open(folder).await?.sync_all().await?)
}

/// The name of a file while it is being stored.
fn incomplete_path(path: &Path) -> PathBuf {
    path.with_extension("part")
}

async fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    let mut source = BufReader::with_capacity(COPY_BYTES, File::open(from).await?);
    let mut target = File::create(to).await?;
    tokio::io::copy_buf(&mut source, &mut target).await?;
    flush(&mut target).await
}

fn copy_error(from: &Path, to: &Path) -> String {
    format!("cannot copy {} to {}", from.display(), to.display())
}

#[cfg(test)]
mod tests;
