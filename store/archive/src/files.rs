//! Reads and writes the files of an archive, in a directory or a bucket.

use std::fs::{DirBuilder, File};
use std::io::{BufReader, Seek};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::buffered::BufWriter;
use object_store::local::LocalFileSystem;
use object_store::path::Path as Name;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::io::AsyncWriteExt;

use crate::segment::{self, Segment};
use crate::{Key, blocking};

/// S3 accepts 10,000 parts of at least 5 MiB.
const PART_BYTES_MIN: u64 = 8 << 20;
const PARTS_MAX: u64 = 9_000;
const PARALLEL_PARTS: usize = 4;

/// The size of the parts in which a file is uploaded.
pub fn part_bytes(file_bytes: u64) -> usize {
    usize::try_from(file_bytes.div_ceil(PARTS_MAX).max(PART_BYTES_MIN)).unwrap_or(usize::MAX)
}

#[derive(Clone)]
pub struct Archive {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) key: Option<Key>,
}

impl Archive {
    pub fn new(store: Arc<dyn ObjectStore>, key: Option<Key>) -> Archive {
        Archive { store, key }
    }

    /// Only the owner can read a directory that this function creates.
    pub fn in_directory(dir: &Path, create: bool, key: Option<Key>) -> Result<Archive> {
        let shown = dir.display();
        if create {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
            created.with_context(|| format!("cannot create {shown}"))?;
        }
        ensure!(dir.is_dir(), "{shown} is not a directory");
        let store = LocalFileSystem::new_with_prefix(dir)?;
        let store = store.with_fsync(true).with_automatic_cleanup(true);
        Ok(Archive::new(Arc::new(store), key))
    }

    pub(crate) async fn read(&self, name: &str, bytes_max: u64) -> Result<Bytes> {
        let found = self.store.get(&Name::from(name)).await?;
        ensure!(
            found.meta.size <= bytes_max,
            "it has more than {bytes_max} bytes"
        );
        Ok(found.bytes().await?)
    }

    pub(crate) async fn write(&self, name: &str, content: Bytes) -> Result<()> {
        let written = self.store.put(&Name::from(name), content.into()).await;
        written
            .map(drop)
            .with_context(|| format!("cannot write {name}"))
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        match self.store.delete(&Name::from(name)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            other => other.with_context(|| format!("cannot delete {name}")),
        }
    }

    /// The content of a segment's file.
    pub(crate) fn seal(&self, name: &str, segment: &Segment) -> Result<Bytes> {
        let (plain, mut sealed) = (segment.write()?, Vec::new());
        match &self.key {
            Some(key) => key.encrypt(name, &plain[..], &mut sealed)?,
            None => sealed = plain,
        }
        Ok(sealed.into())
    }

    pub(crate) fn unseal(&self, name: &str, file: &[u8]) -> Result<Segment> {
        let Some(key) = &self.key else {
            return Segment::read(file);
        };
        let mut plain = Vec::new();
        key.decrypt(name, file, &mut plain)?;
        Segment::read(&plain)
    }

    pub(crate) async fn segment(&self, name: &str) -> Result<Segment> {
        let file = self.read(name, segment::BYTES_MAX).await;
        let segment = file.and_then(|file| self.unseal(name, &file));
        segment.with_context(|| format!("cannot read {name}"))
    }

    pub(crate) async fn upload(&self, name: &str, mut file: File, scratch: &Path) -> Result<()> {
        file.rewind()?;
        if let Some(key) = self.key.clone() {
            let (name, sealed) = (name.to_owned(), temporary(scratch)?);
            let encrypt = move || key.encrypt(&name, file, &sealed).map(|()| sealed);
            file = blocking(encrypt).await?;
            file.rewind()?;
        }
        let part = part_bytes(file.metadata()?.len());
        let upload = BufWriter::with_capacity(self.store.clone(), Name::from(name), part);
        let mut upload = upload.with_max_concurrency(PARALLEL_PARTS);
        let mut from =
            tokio::io::BufReader::with_capacity(1 << 20, tokio::fs::File::from_std(file));
        let context = || format!("cannot write {name}");
        if let Err(error) = tokio::io::copy_buf(&mut from, &mut upload).await {
            // The cloud would charge for the parts. If this fails too, the first error matters more.
            let _ = upload.abort().await;
            return Err(error).with_context(context);
        }
        upload.shutdown().await.with_context(context)
    }

    /// Copies a base into a temporary file, and verifies it.
    pub(crate) async fn download(&self, name: &str, scratch: &Path) -> Result<File> {
        let download = async {
            let mut pieces = self.store.get(&Name::from(name)).await?.into_stream();
            let mut copy = tokio::fs::File::from_std(temporary(scratch)?);
            while let Some(piece) = pieces.try_next().await? {
                copy.write_all(&piece).await?;
            }
            copy.flush().await?;
            let (mut file, key) = (copy.into_std().await, self.key.clone());
            let (name, plain) = (name.to_owned(), temporary(scratch)?);
            blocking(move || {
                if let Some(key) = key {
                    file.rewind()?;
                    key.decrypt(&name, BufReader::new(file), &plain)?;
                    file = plain;
                }
                mainstay_bbolt::trailer::verify(&file)?;
                Ok(file)
            })
            .await
        };
        download
            .await
            .with_context(|| format!("cannot read {name}"))
    }
}

/// A file without a name, so a crash leaves nothing behind.
pub fn temporary(scratch: &Path) -> Result<File> {
    tempfile::tempfile_in(scratch)
        .with_context(|| format!("cannot create a file in {}", scratch.display()))
}
