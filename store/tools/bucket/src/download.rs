//! Downloads that continue at their offset. `object_store` does that only ten times, and only in the first three minutes.

use std::fs::File;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path as Key;
use object_store::{Error, GetOptions, GetRange, GetResult, ObjectStoreExt, Result};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep};

use crate::{Bucket, Version};

pub type Pieces = BoxStream<'static, anyhow::Result<Bytes>>;

/// A download fails if its attempts bring no byte for this long.
const PATIENCE: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_secs(1);

/// Since when attempts fail.
#[derive(Default)]
struct Outage(Option<Instant>);

impl Outage {
    async fn wait(&mut self, error: Error) -> Result<()> {
        let is_gone = matches!(error, Error::NotFound { .. } | Error::Precondition { .. });
        if is_gone || self.0.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
            return Err(error);
        }
        sleep(PAUSE).await;
        Ok(())
    }
}

impl Bucket {
    /// A bucket that has never answered probably has a wrong address, so that fails at once.
    async fn begin(&self, key: Key) -> Result<GetResult> {
        let mut outage = Outage::default();
        loop {
            match self.store().get(&key).await {
                Err(error @ Error::Generic { .. }) if self.shared.has_answered.load(Relaxed) => {
                    outage.wait(error).await?
                }
                outcome => {
                    return outcome.inspect(|_| self.shared.has_answered.store(true, Relaxed));
                }
            }
        }
    }

    /// Like [`Bucket::look`], with the content. The stream fails if the object is replaced meanwhile.
    pub async fn read(&self, name: &str) -> anyhow::Result<Option<(Version, Pieces)>> {
        let Some(first) = self.find(name, |key| self.begin(key)).await? else {
            return Ok(None);
        };
        let version = Version {
            bytes: first.meta.size,
            tag: first.meta.e_tag.clone(),
        };
        Ok(Some((version, self.resuming(first).err_into().boxed())))
    }

    fn resuming(&self, first: GetResult) -> BoxStream<'static, Result<Bytes>> {
        let object = first.meta.clone();
        let bucket = self.clone();
        Box::pin(async_stream::try_stream! {
            let mut pieces = first.into_stream();
            let mut offset = 0;
            let bar = mainstay_cli::progress::bytes("received", object.size);
            let mut outage = Outage::default();
            while let Some(piece) = pieces.next().await {
                match piece {
                    // The service sends again what the download has already.
                    Ok(piece) if piece.is_empty() => {}
                    Ok(piece) => {
                        offset += piece.len() as u64;
                        bar.set_position(offset);
                        outage = Outage::default();
                        yield piece;
                    }
                    Err(_) if offset == object.size => break,
                    Err(error) => {
                        outage.wait(error).await?;
                        let rest = GetOptions::new()
                            .with_range(Some(GetRange::Offset(offset)))
                            .with_if_match(object.e_tag.clone());
                        let next = bucket.store().get_opts(&object.location, rest).await;
                        pieces = futures::stream::iter([next.map(GetResult::into_stream)]).try_flatten().boxed();
                    }
                }
            }
        })
    }

    pub async fn download(&self, name: &str, to: &File) -> anyhow::Result<()> {
        const FAILURE: &str = "cannot write the local copy";
        let found = self.read(name).await?;
        let (_, mut pieces) = found.context("the bucket or the object does not exist")?;
        let mut file = tokio::fs::File::from_std(to.try_clone()?);
        while let Some(piece) = pieces.try_next().await? {
            file.write_all(&piece).await.context(FAILURE)?;
        }
        file.flush().await.context(FAILURE)
    }
}

#[cfg(test)]
mod tests {
    use object_store::RetryConfig;
    use object_store::aws::AmazonS3Builder;
    use tokio::io::{AsyncBufReadExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Cuts each response after two of the six bytes.
    async fn serve(listener: TcpListener, is_replaced: bool) {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut lines = BufReader::new(&mut socket).lines();
            let mut offset = 0;
            let mut status = 200;
            while let Some(line) = lines
                .next_line()
                .await
                .unwrap()
                .filter(|line| !line.is_empty())
            {
                if let Some(range) = line.strip_prefix("range: bytes=") {
                    offset = range[..1].parse().unwrap();
                    status = status.max(206);
                } else if is_replaced && line.starts_with("if-match") {
                    status = 412;
                }
            }
            let length = if status == 412 { 2 } else { 6 - offset };
            let head = format!(
                "HTTP/1.1 {status} X\r\nETag: a\r\nContent-Range: bytes {offset}-5/6\r\nContent-Length: {length}"
            );
            let response = format!("{head}\r\n\r\n{}", &"abcdef"[offset..offset + 2]);
            socket.write_all(response.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_download_continues_after_the_retries_of_the_library_unless_the_object_is_another() {
        for (is_replaced, expected) in [(false, Some(b"abcdef".to_vec())), (true, None)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let builder = AmazonS3Builder::new()
                .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
                .with_allow_http(true)
                .with_bucket_name("b")
                .with_access_key_id("a")
                .with_secret_access_key("s")
                .with_retry(RetryConfig {
                    max_retries: 0,
                    ..RetryConfig::default()
                });
            tokio::spawn(serve(listener, is_replaced));
            let clients = crate::Clients::of(builder.build().unwrap());
            let bucket = Bucket::new("", Vec::new(), move || Ok(clients.clone())).unwrap();
            let (_, pieces) = bucket.read("k").await.unwrap().unwrap();
            assert_eq!(pieces.map_ok(Vec::from).try_concat().await.ok(), expected);
        }
    }
}
