//! An archive in the bucket of a cloud.

use std::fs::File;
use std::io::{Read, Seek};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path as Name;
use object_store::{Error, ObjectStoreExt, PutMode};
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Damaged, END_BYTES, Listing, Pieces, Place};

/// A longer file is sent in parts.
const REQUEST_BYTES_MAX: u64 = 8 << 20;
/// A dead connection must not hold up all segments for minutes.
const SHORT_LIMIT: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;
const SILENT: &str = "the bucket does not answer";

pub struct Bucket {
    bucket: mainstay_bucket::Bucket,
    /// Whether the bucket can refuse to overwrite a file.
    is_conditional: OnceCell<bool>,
    uploads: TaskTracker,
}

impl Bucket {
    pub fn new(bucket: mainstay_bucket::Bucket) -> Bucket {
        Bucket {
            bucket,
            is_conditional: OnceCell::new(),
            uploads: TaskTracker::new(),
        }
    }

    /// A refusal is about the file only if the same credentials can list the bucket. Azure refuses a cold file with status 409.
    async fn get<T, F: Future<Output = Result<T, Error>>>(
        &self,
        name: &str,
        request: impl Fn(Name) -> F,
    ) -> Result<Option<T>> {
        let is_refusal = |error: &Error| {
            matches!(
                error,
                Error::PermissionDenied { .. } | Error::AlreadyExists { .. }
            )
        };
        let mut outcome = request(self.bucket.key(name)?).await;
        if outcome.as_ref().is_err_and(is_refusal) {
            self.list("").await?;
            outcome = request(self.bucket.key(name)?).await;
        }
        match outcome {
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) if is_refusal(&error) => Err(Damaged::refused(name).into()),
            found => Ok(Some(found?)),
        }
    }

    /// `object_store` fails at a key such as `FOLDER//x` or `FOLDER/./x`. These sort before `0`, and so before all our names.
    async fn list_past_stray_objects(&self, folder: &str) -> Result<Listing> {
        let folder = self.bucket.within(folder)?;
        let list_after = |name: &str| {
            anyhow::Ok(
                folder
                    .store()
                    .list_with_offset(Some(&folder.prefix), &folder.key(name)?),
            )
        };
        let mut listing = Listing::default();
        let mut objects = list_after("0")?;
        while let Some(object) = objects.try_next().await? {
            match &Vec::from_iter(object.location.parts().skip(folder.prefix.parts().count()))[..] {
                [] => {}
                [file] => listing.files.push((file.as_ref().to_owned(), object.size)),
                [inner, ..] => {
                    ensure!(
                        listing.folders.iter().all(|known| known != inner.as_ref()),
                        "a key in it has `//` or `/./`"
                    );
                    listing.folders.push(inner.as_ref().to_owned());
                    objects = list_after(&format!("{}0", inner.as_ref()))?;
                }
            }
        }
        Ok(listing)
    }

    /// Some stores ignore the condition, and some refuse each request that has one.
    async fn try_condition(&self) -> Result<bool> {
        let name = format!("probe-{:016x}", rand::random::<u64>());
        let (path, mut is_conditional) = (self.bucket.key(&name)?, false);
        // The second round tells a refusal from an outage that began after the first write.
        for _ in 0..2 {
            self.bucket
                .put(&path, "1".into(), PutMode::Overwrite)
                .await?;
            is_conditional = matches!(
                self.bucket.put(&path, "2".into(), PutMode::Create).await,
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
        let listed = self
            .bucket
            .store()
            .list_with_delimiter(Some(&self.bucket.key(folder)?))
            .await;
        if let Err(Error::InvalidPath { .. }) = listed {
            return self
                .list_past_stray_objects(folder)
                .await
                .context("cannot list the archive; move this object out of it");
        }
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
        let pieces = self
            .get(name, |key| async move { self.bucket.read(&key).await })
            .await?;
        Ok(pieces.map(|pieces| pieces.err_into().boxed()))
    }

    async fn read_end(&self, name: &str) -> Result<Option<Bytes>> {
        // Azure has no ranges that count from the end.
        let request = |key| async move {
            let store = self.bucket.store();
            match store.head(&key).await?.size {
                0 => Ok(Bytes::new()),
                size => {
                    store
                        .get_range(&key, size.saturating_sub(END_BYTES)..size)
                        .await
                }
            }
        };
        timeout(SHORT_LIMIT, self.get(name, request))
            .await
            .context(SILENT)?
    }

    async fn create(&self, name: &str, content: Bytes) -> Result<bool> {
        let name = self.bucket.key(name)?;
        if *self
            .is_conditional
            .get_or_try_init(|| self.try_condition())
            .await?
        {
            let limit =
                SHORT_LIMIT + Duration::from_secs(content.len() as u64 / BYTES_PER_SECOND_MIN);
            return timeout(limit, self.bucket.put(&name, content, PutMode::Create))
                .await
                .context(SILENT)?;
        }
        match self.bucket.store().head(&name).await {
            Err(Error::NotFound { .. }) => {
                Ok(self.bucket.put(&name, content, PutMode::Overwrite).await?)
            }
            found => Ok(found.map(|_| false)?),
        }
    }

    async fn upload(&self, name: &str, mut file: File) -> Result<()> {
        let key = self.bucket.key(name)?;
        if file.metadata()?.len() <= REQUEST_BYTES_MAX {
            let mut content = Vec::new();
            file.rewind()?;
            file.read_to_end(&mut content)?;
            return self
                .bucket
                .put(&key, content.into(), PutMode::Overwrite)
                .await
                .and_then(|is_stored| {
                    is_stored
                        .then_some(())
                        .context("the bucket refuses to replace it")
                });
        }
        let cancel = CancellationToken::new();
        let _on_drop = cancel.clone().drop_guard();
        let bucket = self.bucket.clone();
        self.uploads
            .spawn(async move { bucket.upload(&key, &file, cancel.cancelled()).await })
            .await?
    }

    async fn delete(&self, name: &str) -> Result<()> {
        match self.bucket.store().delete(&self.bucket.key(name)?).await {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    async fn settle(&self) {
        self.uploads.close();
        self.uploads.wait().await;
    }
}
