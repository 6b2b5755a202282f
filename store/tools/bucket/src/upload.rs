//! Uploads a file to a bucket in parts.

use std::io::Seek;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use object_store::path::Path as Key;
use object_store::{Error, MultipartUpload, ObjectStore, ObjectStoreExt};
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;

use crate::{Bucket, describe};

const ATTEMPTS: u32 = 6;
const PAUSE: Duration = Duration::from_secs(5);
/// The size of the parts of all but very large files. S3 accepts no parts below 5 MiB.
const PART_BYTES_MIN: usize = 8 << 20;
/// S3 and Google Cloud Storage accept no more parts for one object.
const PARTS_MAX: u64 = 10_000;
/// The memory for the parts that are being sent.
const SENDING_BYTES: usize = 32 << 20;
/// Each request has a time limit. So parts share the link only while they take less than this.
const FAST_PART: Duration = Duration::from_secs(15);

#[derive(Debug, thiserror::Error)]
#[error("cannot start the upload")]
struct NotBegun;

impl Bucket {
    /// Stores a file in parts. Fails if `stop` resolves while the data is being sent.
    pub async fn upload(&self, name: &str, from: &std::fs::File, stop: impl Future) -> Result<()> {
        let key = &self.key(name)?;
        let stop = pin!(async { drop(stop.await) });
        let stop = futures::FutureExt::shared(stop);
        let mut attempts = 0;
        loop {
            attempts += 1;
            let before = self.store();
            match self
                .write(|store| attempt(store, key, from, stop.clone()))
                .await
            {
                // An upload of `object_store` keeps the credentials with which it began.
                Err(error) if stop.peek().is_none() && !Arc::ptr_eq(&before, &self.store()) => {
                    tracing::warn!(
                        "uploading again with the new credentials: {}",
                        describe(&error)
                    )
                }
                // A first attempt that cannot even begin probably has a wrong address.
                Err(error)
                    if attempts < ATTEMPTS
                        && (attempts > 1 || !error.is::<NotBegun>())
                        && matches!(error.downcast_ref(), Some(Error::Generic { .. })) =>
                {
                    if tokio::time::timeout(PAUSE, stop.clone()).await.is_ok() {
                        return Err(error);
                    }
                }
                outcome => return outcome,
            }
        }
    }
}

async fn attempt(
    store: Arc<dyn ObjectStore>,
    key: &Key,
    mut from: &std::fs::File,
    stop: impl Future,
) -> Result<()> {
    from.rewind()?;
    let file = File::from_std(from.try_clone()?);
    let part_bytes = part_bytes(file.metadata().await?.len());
    let upload = store.put_multipart(key).await;
    let mut upload = upload.context(NotBegun)?;
    let sent = tokio::select! {
        biased;
        _ = stop => Err(anyhow::anyhow!("the upload was stopped")),
        sent = send(&mut *upload, file, part_bytes) => sent,
    };
    if let Err(error) = sent {
        // The cloud would charge for the parts of an unfinished upload.
        if let Err(error) = upload.abort().await {
            tracing::warn!(%error, "cannot delete the uploaded parts of {key}");
        }
        return Err(error);
    }
    Ok(())
}

fn part_bytes(file_bytes: u64) -> usize {
    let needed = usize::try_from(file_bytes.div_ceil(PARTS_MAX)).unwrap_or(usize::MAX);
    needed.max(PART_BYTES_MIN)
}

async fn send(upload: &mut dyn MultipartUpload, mut file: File, part_bytes: usize) -> Result<()> {
    let bytes = file.metadata().await?.len();
    let bar = mainstay_cli::progress::bytes("sent", bytes);
    let mut left = bytes.div_ceil(part_bytes as u64).max(1);
    let mut sending = JoinSet::new();
    let mut parallel = 1;
    loop {
        while left > 0 && sending.len() < parallel {
            let mut part = Vec::with_capacity(part_bytes);
            (&mut file)
                .take(part_bytes as u64)
                .read_to_end(&mut part)
                .await?;
            let began = Instant::now();
            let request = upload.put_part(part.into());
            sending.spawn(async move { request.await.map(|()| began.elapsed()) });
            left -= 1;
        }
        parallel = match sending.join_next().await.transpose()?.transpose()? {
            Some(time) if time < FAST_PART => (SENDING_BYTES / part_bytes).max(1),
            Some(_) => 1,
            None => return Ok(upload.complete().await.map(drop)?),
        };
        bar.inc(part_bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_backup_fits_into_the_parts_that_s3_accepts() {
        let ten_thousand_small_parts = PARTS_MAX * PART_BYTES_MIN as u64;
        for bytes in [
            0,
            1,
            2 << 30,
            ten_thousand_small_parts + 1,
            100 << 30,
            5 << 40,
        ] {
            let part = part_bytes(bytes) as u64;
            assert!(bytes.div_ceil(part) <= PARTS_MAX, "{bytes}");
            assert!((5 << 20..=5 << 30).contains(&part), "{bytes}");
        }
    }
}
