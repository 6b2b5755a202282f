//! An archive in the bucket of a cloud.

use std::fs::File;
use std::io::Seek;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::buffered::BufWriter;
use object_store::path::Path as Name;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Listing, Pieces, Place};

/// S3 accepts 10,000 parts of at least 5 MiB.
const PART_BYTES_MIN: u64 = 8 << 20;
const PARTS_MAX: u64 = 9_000;
const PARALLEL_PARTS: usize = 4;

pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    /// Whether the bucket can refuse to overwrite a file.
    is_conditional: OnceCell<bool>,
    uploads: TaskTracker,
}

impl Bucket {
    pub fn new(store: Arc<dyn ObjectStore>) -> Bucket {
        Bucket {
            store,
            is_conditional: OnceCell::new(),
            uploads: TaskTracker::new(),
        }
    }

    async fn put(&self, name: &Name, content: Bytes, mode: PutMode) -> Result<bool, Error> {
        match self.store.put_opts(name, content.into(), mode.into()).await {
            Err(Error::AlreadyExists { .. }) => Ok(false),
            written => written.map(|_| true),
        }
    }

    /// Some stores ignore the condition, and some refuse each request that has one.
    async fn try_condition(&self) -> Result<bool> {
        let name = format!("probe-{:016x}", rand::random::<u64>());
        let (path, mut is_conditional) = (Name::from(&*name), false);
        // The second round tells a refusal from an outage that began after the first write.
        for _ in 0..2 {
            self.put(&path, "1".into(), PutMode::Overwrite).await?;
            is_conditional = matches!(
                self.put(&path, "2".into(), PutMode::Create).await,
                Ok(false)
            );
            if is_conditional {
                break;
            }
        }
        if let Err(error) = self.delete(&name).await {
            tracing::warn!(%error, "cannot delete {name}, so no file will expire");
        }
        if !is_conditional {
            tracing::warn!(
                "the bucket cannot refuse to overwrite a file: never run two archivers for it"
            );
        }
        Ok(is_conditional)
    }
}

#[async_trait]
impl Place for Bucket {
    async fn list(&self, folder: &str) -> Result<Listing> {
        let listed = self.store.list_with_delimiter(Some(&folder.into())).await;
        let listed = listed.context("cannot list the archive")?;
        let name = |path: &Name| path.filename().map(str::to_owned);
        let files = listed.objects.iter();
        Ok(Listing {
            folders: listed.common_prefixes.iter().filter_map(name).collect(),
            files: files
                .filter_map(|file| Some((name(&file.location)?, file.size)))
                .collect(),
        })
    }

    async fn read(&self, name: &str) -> Result<Option<Pieces>> {
        match self.store.get(&name.into()).await {
            Err(Error::NotFound { .. }) => Ok(None),
            found => Ok(Some(found?.into_stream().err_into().boxed())),
        }
    }

    async fn create(&self, name: &str, content: Bytes) -> Result<bool> {
        let name = Name::from(name);
        if *self
            .is_conditional
            .get_or_try_init(|| self.try_condition())
            .await?
        {
            return Ok(self.put(&name, content, PutMode::Create).await?);
        }
        match self.store.head(&name).await {
            Err(Error::NotFound { .. }) => Ok(self.put(&name, content, PutMode::Overwrite).await?),
            found => Ok(found.map(|_| false)?),
        }
    }

    async fn upload(&self, name: &str, mut file: File) -> Result<()> {
        file.rewind()?;
        let part = file
            .metadata()?
            .len()
            .div_ceil(PARTS_MAX)
            .max(PART_BYTES_MIN);
        let upload = BufWriter::with_capacity(self.store.clone(), name.into(), part.try_into()?);
        let cancel = CancellationToken::new();
        let _on_drop = cancel.clone().drop_guard();
        let upload = upload.with_max_concurrency(PARALLEL_PARTS);
        self.uploads.spawn(send(file, upload, cancel)).await?
    }

    async fn delete(&self, name: &str) -> Result<()> {
        match self.store.delete(&name.into()).await {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    async fn settle(&self) {
        self.uploads.close();
        self.uploads.wait().await;
    }
}

async fn send(file: File, mut upload: BufWriter, cancel: CancellationToken) -> Result<()> {
    let mut from = BufReader::with_capacity(1 << 20, tokio::fs::File::from_std(file));
    let copied = cancel
        .run_until_cancelled(tokio::io::copy_buf(&mut from, &mut upload))
        .await;
    if let Some(Ok(_)) = copied {
        return Ok(upload.shutdown().await?);
    }
    // The cloud would charge for the parts.
    if let Err(error) = upload.abort().await {
        tracing::warn!(%error, "cannot delete the parts of an unfinished upload");
    }
    copied.transpose()?;
    bail!("the upload was cancelled")
}
