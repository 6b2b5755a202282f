//! Uploads a file to a bucket in parts.

use std::io::Seek;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use object_store::path::Path as Key;
use object_store::{ObjectStore, ObjectStoreExt, WriteMultipart};
use tokio::fs::File;
use tokio::io::AsyncReadExt;

/// The size of the parts of all but very large files. S3 accepts no parts below 5 MiB.
const PART_BYTES_MIN: usize = 8 << 20;
/// S3 and Google Cloud Storage accept no more parts for one object.
const PARTS_MAX: u64 = 10_000;
/// The memory for the parts that are being sent.
const SENDING_BYTES: usize = 32 << 20;
const READ_BYTES: usize = 1 << 20;

/// Fails if `stop` resolves while the parts are being sent.
pub async fn upload(
    store: Arc<dyn ObjectStore>,
    key: &Key,
    mut from: &std::fs::File,
    stop: impl Future,
) -> Result<()> {
    from.rewind()?;
    let file = File::from_std(from.try_clone()?);
    let part_bytes = part_bytes(file.metadata().await?.len());
    let upload = store.put_multipart(key).await;
    let upload = upload.context("cannot start the upload")?;
    let mut upload = WriteMultipart::new_with_chunk_size(upload, part_bytes);
    let parallel_parts = (SENDING_BYTES / part_bytes).max(1);
    let sent = tokio::select! {
        biased;
        _ = stop => Err(anyhow::anyhow!("the upload was stopped")),
        sent = send(&mut upload, file, parallel_parts) => sent,
    };
    if let Err(error) = sent {
        // The cloud would charge for the parts of an unfinished upload.
        if let Err(error) = upload.abort().await {
            tracing::warn!(%error, "cannot delete the uploaded parts of {key}");
        }
        return Err(error);
    }
    upload.finish().await?;
    Ok(())
}

fn part_bytes(file_bytes: u64) -> usize {
    let needed = usize::try_from(file_bytes.div_ceil(PARTS_MAX)).unwrap_or(usize::MAX);
    needed.max(PART_BYTES_MIN)
}

async fn send(upload: &mut WriteMultipart, mut file: File, parallel_parts: usize) -> Result<()> {
    let mut piece = vec![0; READ_BYTES];
    loop {
        let length = file.read(&mut piece).await?;
        let Some(read) = piece.get(..length).filter(|read| !read.is_empty()) else {
            return Ok(upload.wait_for_capacity(0).await?);
        };
        upload.wait_for_capacity(parallel_parts).await?;
        upload.write(read);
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
