//! Requests for one object. `download.rs` and `upload.rs` have those that can take long.

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::path::Path as Key;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt as _, PutMode};

use crate::{Bucket, Refused, describe};

/// Tells the contents apart that one name has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub bytes: u64,
    /// The ETag, if the service has one.
    pub tag: Option<String>,
}

impl Bucket {
    /// `None` if the object does not exist. Fails with [`Refused`] if it exists, but cannot be read. Where a wrong `None` would
    /// lose data, also ask for [`Bucket::refusal`].
    pub async fn look(&self, name: &str) -> Result<Option<Version>> {
        // Unlike HEAD, the GET of one byte fails whenever a download would fail, and its response has the reason.
        let request = |key: Key| async move {
            let first_byte = GetOptions::new().with_range(Some(0..1));
            let object = match self.store().get_opts(&key, first_byte).await {
                // An empty object has no first byte.
                Err(error @ Error::Generic { .. }) => {
                    let object = self.store().head(&key).await.ok();
                    object.filter(|object| object.size == 0).ok_or(error)?
                }
                found => {
                    let found = found?;
                    let object = found.meta.clone();
                    // A connection with an unread body cannot be used again.
                    found.into_stream().try_next().await?;
                    object
                }
            };
            Ok(Version {
                bytes: object.size,
                tag: object.e_tag,
            })
        };
        self.find(name, request).await
    }

    /// The service's reason, if it refuses to read this name. Then only a listing says that the object is absent, and that can lag.
    pub async fn refusal(&self, name: &str) -> Result<Option<Refused>> {
        match self.store().get(&self.key(name)?).await {
            Ok(_) | Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Ok(Some(Refused::of(&error).ok_or(error)?)),
        }
    }

    pub(crate) async fn find<T, F: Future<Output = Result<T, Error>>>(
        &self,
        name: &str,
        request: impl Fn(Key) -> F,
    ) -> Result<Option<T>> {
        let key = self.key(name)?;
        let mut outcome = request(key.clone()).await;
        if let Some(refused) = outcome.as_ref().err().and_then(Refused::of) {
            let is_absent = self.hides_absence(name).await.map_err(|error| {
                anyhow!(
                    "{refused}; cannot tell whether the object exists: {}",
                    describe(&error)
                )
            })?;
            if is_absent {
                return Ok(None);
            }
            // The object may be new, or the credentials.
            outcome = request(key).await;
        }
        match outcome {
            Ok(found) => Ok(Some(found)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(Refused::of(&error).map_or(anyhow!(error), Into::into)),
        }
    }

    /// Some services refuse the read of a missing object. Only there, a listing decides what a refusal means.
    async fn hides_absence(&self, refused: &str) -> Result<bool> {
        let unused = format!("{refused}.{:016x}", rand::random::<u64>());
        Ok(self.refusal(&unused).await?.is_some() && !self.is_listed(&self.key(refused)?).await?)
    }

    /// Replaces an existing object.
    pub async fn put(&self, name: &str, content: Bytes) -> Result<Version> {
        let stored = self.put_in_mode(name, content, PutMode::Overwrite).await?;
        stored.context("the bucket refuses to replace it")
    }

    /// Returns `None`, and changes nothing, if the name is taken.
    pub async fn create(&self, name: &str, content: Bytes) -> Result<Option<Version>> {
        if self.is_conditional().await? {
            return self.put_in_mode(name, content, PutMode::Create).await;
        }
        match self.look(name).await {
            Ok(None) => self.put_in_mode(name, content, PutMode::Overwrite).await,
            Err(error) if !error.is::<Refused>() => Err(error),
            Ok(Some(_)) | Err(_) => Ok(None),
        }
    }

    /// Whether [`Bucket::create`] is safe against another writer. The first call needs several requests.
    pub async fn is_conditional(&self) -> Result<bool> {
        let known = &self.shared.is_conditional;
        known
            .get_or_try_init(|| self.try_condition())
            .await
            .copied()
    }

    /// Also succeeds if the object does not exist.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match self.store().delete(&self.key(name)?).await {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    async fn put_in_mode(
        &self,
        name: &str,
        content: Bytes,
        mode: PutMode,
    ) -> Result<Option<Version>> {
        let (key, bytes) = (&self.key(name)?, content.len() as u64);
        let put = |store: Arc<dyn ObjectStore>| {
            let (payload, options) = (content.clone().into(), mode.clone().into());
            async move {
                match store.put_opts(key, payload, options).await {
                    Err(Error::AlreadyExists { .. }) => Ok(None),
                    written => Ok(Some(Version {
                        bytes,
                        tag: written?.e_tag,
                    })),
                }
            }
        };
        self.write(put).await
    }

    /// Some services ignore the condition, and some refuse each request that has one.
    async fn try_condition(&self) -> Result<bool> {
        let name = format!("probe-{:016x}", rand::random::<u64>());
        let mut is_conditional = false;
        // The second round tells a refusal from an outage that began after the first write.
        for _ in 0..2 {
            self.put_in_mode(&name, "1".into(), PutMode::Overwrite)
                .await?;
            let second = self.put_in_mode(&name, "2".into(), PutMode::Create).await;
            is_conditional = matches!(second, Ok(None));
            if is_conditional {
                break;
            }
        }
        if let Err(error) = self.delete(&name).await {
            tracing::warn!(
                "cannot delete {name}, so files may not expire: {}",
                describe(&error)
            );
        }
        if !is_conditional {
            tracing::warn!(
                "the bucket cannot refuse to overwrite a file: never run two archivers for it"
            );
        }
        Ok(is_conditional)
    }
}
