//! An archive in the bucket of a cloud.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{Read, Seek};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use async_trait::async_trait;
use bytes::Bytes;
use mainstay_bucket::{Refused, Version};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Damaged, Listing, Pieces, Place, end_of};
use crate::segment::Checksum;

/// A longer file is sent in parts.
const REQUEST_BYTES_MAX: u64 = 8 << 20;
/// A dead connection must not hold up all segments for minutes.
const SHORT_LIMIT: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;
const SILENT: &str = "the bucket does not answer";
/// More than the segments that an archiver stores between two checks of its files.
const KNOWN_MAX: usize = 128;

pub struct Bucket {
    bucket: mainstay_bucket::Bucket,
    /// The files that were last written or compared. While one keeps its version, its checksum needs no download.
    known: Mutex<VecDeque<Known>>,
    uploads: TaskTracker,
}

struct Known {
    name: String,
    version: Version,
    checksum: Option<Checksum>,
}

impl Bucket {
    pub fn new(bucket: mainstay_bucket::Bucket) -> Bucket {
        Bucket {
            bucket,
            known: Mutex::default(),
            uploads: TaskTracker::new(),
        }
    }

    async fn look(&self, name: &str) -> Result<Option<Version>> {
        let found = timeout(SHORT_LIMIT, self.bucket.look(name)).await;
        found
            .context(SILENT)?
            .map_err(|error| as_damage(name, error))
    }

    fn remember(&self, name: &str, version: Version, checksum: Option<Checksum>) {
        let mut known = self.known.lock();
        known.retain(|file| file.name != name);
        known.truncate(KNOWN_MAX - 1);
        if version
            .tag
            .as_ref()
            .is_some_and(|tag| !tag.trim_matches('"').is_empty())
        {
            let name = name.to_owned();
            known.push_front(Known {
                name,
                version,
                checksum,
            });
        }
    }

    fn recall(&self, name: &str, version: &Version) -> Option<Option<Checksum>> {
        let known = self.known.lock();
        let file = known
            .iter()
            .find(|file| file.name == name && file.version == *version);
        file.map(|file| file.checksum)
    }
}

fn as_damage(name: &str, error: anyhow::Error) -> anyhow::Error {
    match error.downcast::<Refused>() {
        Ok(refused) => Damaged::refused(name, refused).into(),
        Err(other) => other,
    }
}

fn listing_of(listed: Result<mainstay_bucket::Listing>) -> Result<Listing> {
    let listed = listed.context("cannot list the archive")?;
    let files = listed.files.into_iter();
    Ok(Listing {
        folders: listed.folders,
        files: files.map(|file| (file.name, file.bytes)).collect(),
        ends_early: listed.ends_early,
    })
}

fn time_limit(bytes: u64) -> Duration {
    SHORT_LIMIT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

#[async_trait]
impl Place for Bucket {
    async fn list(&self, folder: &str) -> Result<Listing> {
        listing_of(self.bucket.list(folder).await)
    }

    async fn list_start(&self, folder: &str) -> Result<Listing> {
        listing_of(self.bucket.list_start(folder).await)
    }

    async fn read(&self, name: &str) -> Result<Option<Pieces>> {
        let found = self.bucket.read(name).await;
        let found = found.map_err(|error| as_damage(name, error))?;
        Ok(found.map(|(_, pieces)| pieces))
    }

    async fn size(&self, name: &str) -> Result<Option<u64>> {
        Ok(self.look(name).await?.map(|version| version.bytes))
    }

    async fn refusal(&self, name: &str) -> Result<Option<Damaged>> {
        let answer = timeout(SHORT_LIMIT, self.bucket.refusal(name)).await;
        let refusal = answer.context(SILENT)??;
        Ok(refusal.map(|refused| Damaged::refused(name, refused)))
    }

    async fn checksum(&self, name: &str) -> Result<Option<Checksum>> {
        let Some(seen) = self.look(name).await? else {
            return Ok(None);
        };
        if let Some(checksum) = self.recall(name, &seen) {
            self.remember(name, seen, checksum);
            return Ok(checksum);
        }
        let download = async {
            let Some((version, pieces)) = self.bucket.read(name).await? else {
                return Ok(None);
            };
            let checksum = end_of(pieces).await?;
            self.remember(name, version, checksum);
            Ok(checksum)
        };
        let found = timeout(time_limit(seen.bytes), download).await;
        found
            .map_err(|_| anyhow!(SILENT))?
            .map_err(|error| as_damage(name, error))
    }

    async fn create(&self, name: &str, content: Bytes) -> Result<bool> {
        // On a distant bucket, this test can take longer than the limit of one write.
        let tested = timeout(3 * SHORT_LIMIT, self.bucket.is_conditional()).await;
        tested.context(SILENT)??;
        let (limit, checksum) = (
            time_limit(content.len() as u64),
            content.last_chunk().copied(),
        );
        let created = timeout(limit, self.bucket.create(name, content)).await;
        let Some(version) = created.context(SILENT)?? else {
            return Ok(false);
        };
        self.remember(name, version, checksum);
        Ok(true)
    }

    async fn upload(&self, name: &str, mut file: File) -> Result<()> {
        if file.metadata()?.len() <= REQUEST_BYTES_MAX {
            let mut content = Vec::new();
            file.rewind()?;
            file.read_to_end(&mut content)?;
            return self.bucket.put(name, content.into()).await.map(drop);
        }
        let cancel = CancellationToken::new();
        let _on_drop = cancel.clone().drop_guard();
        let (bucket, name) = (self.bucket.clone(), name.to_owned());
        self.uploads
            .spawn(async move { bucket.upload(&name, &file, cancel.cancelled()).await })
            .await?
    }

    async fn delete(&self, name: &str) -> Result<()> {
        self.bucket.delete(name).await
    }

    async fn settle(&self) {
        self.uploads.close();
        self.uploads.wait().await;
    }

    fn is_metered(&self) -> bool {
        true
    }
}

#[tokio::test]
async fn a_file_that_another_writer_has_replaced_has_its_new_checksum() {
    let bucket = mainstay_bucket::Bucket::in_memory("db").unwrap();
    let place = Bucket::new(bucket.clone());
    assert!(place.create("a", vec![1; 40].into()).await.unwrap());
    assert_eq!(place.checksum("a").await.unwrap(), Some([1; 32]));
    for (content, expected) in [(vec![2; 40], Some([2; 32])), (Vec::new(), None)] {
        bucket.put("a", content.into()).await.unwrap();
        assert_eq!(place.checksum("a").await.unwrap(), expected);
    }
    assert_eq!(place.size("a").await.unwrap(), Some(0));
    bucket.delete("a").await.unwrap();
    assert_eq!(place.size("a").await.unwrap(), None);
}
