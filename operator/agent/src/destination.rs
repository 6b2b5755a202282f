//! A destination for snapshots: a directory in a volume, or a bucket.

use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use mainstay_operator_api::backup::Destination as DestinationSpec;
use object_store::ObjectStoreExt;
use tokio::fs::{self, File};
use tokio::io::{AsyncWriteExt, BufReader};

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
        if let Some(bucket) = Bucket::open(&destination, credentials)? {
            return Ok(Destination::Bucket(bucket));
        }
        let folder = destination
            .volume
            .context("--destination has neither a volume nor a bucket")?;
        let path = folder.path.unwrap_or_default();
        Ok(Destination::Folder(path_within(volume, &path)?))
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
                let key = bucket.key(name)?;
                let sent = bucket.upload(&key, from, stop).await;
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
                let key = bucket.key(name)?;
                let download = bucket.store.get(&key).await;
                let download = download.with_context(|| format!("cannot read {key}"))?;
                let written = write_pieces(download.into_stream(), to).await;
                written.with_context(|| format!("cannot read {key}"))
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
                let key = bucket.key(name)?;
                match bucket.store.delete(&key).await {
                    Err(object_store::Error::NotFound { .. }) => Ok(()),
                    other => other.with_context(|| format!("cannot delete {key}")),
                }
            }
        }
    }
}

/// Writes a download into a file.
async fn write_pieces(
    mut pieces: impl Stream<Item = object_store::Result<Bytes>> + Unpin,
    to: &Path,
) -> Result<()> {
    let mut file = File::create(to).await?;
    while let Some(piece) = pieces.next().await {
        file.write_all(&piece?).await?;
    }
    Ok(flush(&mut file).await?)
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
mod tests {
    use std::fs;
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn paths_outside_of_the_volume_are_refused() {
        let root = Path::new("/backup");
        assert_eq!(path_within(root, "a/b").unwrap(), Path::new("/backup/a/b"));
        for path in ["../etc", "/etc", "a/../../b"] {
            assert!(path_within(root, path).is_err(), "{path}");
        }
    }

    #[test]
    fn object_keys_start_with_the_prefix() {
        for (prefix, name, expected) in [
            ("", "a.db", "a.db"),
            ("nightly", "a.db", "nightly/a.db"),
            ("/prod/nightly/", "a.db", "prod/nightly/a.db"),
            ("prod", "old/a.db", "prod/old/a.db"),
        ] {
            assert_eq!(
                Bucket::in_memory(prefix).key(name).unwrap().as_ref(),
                expected
            );
        }
        for name in ["a//b", "../a"] {
            assert!(Bucket::in_memory("").key(name).is_err(), "{name}");
        }
    }

    #[tokio::test]
    async fn a_bucket_stores_returns_and_deletes_files() {
        let dir = tempfile::tempdir().unwrap();
        let destination = Destination::Bucket(Bucket::in_memory("nightly"));
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        // Two full parts and a smaller one.
        let content: Vec<u8> = (0..(16 << 20) + 7).map(|at| (at % 251) as u8).collect();
        fs::write(&from, &content).unwrap();
        let stored = destination.put("a.db", &from, pending::<()>()).await;
        stored.unwrap();
        destination.get("a.db", &to).await.unwrap();
        assert!(fs::read(&to).unwrap() == content);
        destination.delete("a.db").await.unwrap();
        destination.delete("a.db").await.unwrap();
        let error = destination.get("a.db", &to).await.unwrap_err();
        assert!(format!("{error:#}").contains("nightly/a.db"), "{error:#}");
    }

    #[tokio::test]
    async fn a_volume_stores_returns_and_deletes_files() {
        let dir = tempfile::tempdir().unwrap();
        let json = r#"{"volume": {"claimName": "x", "path": "nightly"}}"#;
        let destination = Destination::open(json, dir.path(), Path::new("/none")).unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        fs::write(&from, "content").unwrap();
        let stored = destination.put("a.db", &from, pending::<()>()).await;
        stored.unwrap();
        destination.get("a.db", &to).await.unwrap();
        assert_eq!(fs::read(&to).unwrap(), b"content");
        assert!(dir.path().join("nightly/a.db").exists());
        destination.delete("a.db").await.unwrap();
        destination.delete("a.db").await.unwrap();
        assert!(destination.get("a.db", &to).await.is_err());
    }

    #[tokio::test]
    async fn a_failed_or_stopped_backup_leaves_nothing_in_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, from) = (dir.path().join("backups"), dir.path().join("from"));
        fs::write(&from, "content").unwrap();
        let destination = Destination::Folder(folder.clone());
        let count = || fs::read_dir(&folder).unwrap().count();
        // The source is a folder instead of a file. It can be opened, but reading it fails.
        let failed = destination.put("a.db", dir.path(), pending::<()>()).await;
        assert!(failed.is_err() && count() == 0, "{failed:?}");
        // The pod of an earlier attempt was killed.
        fs::write(folder.join("a.part"), "con").unwrap();
        let stopped = destination.put("a.db", &from, ready(())).await;
        assert!(stopped.is_err() && count() == 0, "{stopped:?}");
        fs::write(folder.join("a.part"), "con").unwrap();
        destination.delete("a.db").await.unwrap();
        assert_eq!(count(), 0);
    }

    /// If the error of the full disk were lost, the operator would report a damaged snapshot and would not enlarge the volume.
    #[tokio::test]
    async fn a_full_disk_is_reported_although_only_the_last_write_fails() {
        let pieces = futures::stream::iter([Ok(Bytes::from_static(b"a"))]);
        let error = write_pieces(pieces, Path::new("/dev/full")).await;
        let error = error.unwrap_err().to_string();
        assert!(error.contains("No space left on device"), "{error}");
    }
}
