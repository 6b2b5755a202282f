//! Reads and writes keys through a cluster's client Service.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_chaos::connection::Connection;
use mainstay_chaos::convert;
use sha2::{Digest, Sha256};
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::load::ClientService;

const POLL: Duration = Duration::from_millis(200);
/// The time limit for one call of [`with_connection`], including all of its requests.
const LIMIT: Duration = Duration::from_secs(60);

/// The newest revision of a cluster and a description of each key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    pub revision: i64,
    pub keys: Vec<String>,
}

impl Content {
    pub fn read(cluster: &Cluster) -> Result<Content> {
        with_connection(cluster, async |connection| {
            let request = convert::range("\0", "\0", 0, 0, false);
            let response = connection.kv().range(request).await?.into_inner();
            let keys = response.kvs.into_iter().map(|mut kv| {
                // The value itself would be too long for an error message.
                kv.value = Sha256::digest(&kv.value).to_vec().into();
                format!("{kv:?}")
            });
            Ok(Content {
                revision: response.header.map_or(0, |header| header.revision),
                keys: keys.collect(),
            })
        })
    }

    /// Returns an error if a restored cluster has different keys or does not have a later revision.
    pub fn compare(&self, restored: &Content) -> Result<()> {
        for (original, restored) in self.keys.iter().zip(&restored.keys) {
            if original != restored {
                bail!("the restored key differs:\n{original}\n{restored}");
            }
        }
        let (backup_count, restored_count) = (self.keys.len(), restored.keys.len());
        if backup_count != restored_count {
            bail!("the backup contains {backup_count} keys, but {restored_count} were restored");
        }
        let (old, new) = (self.revision, restored.revision);
        if new <= old {
            bail!("the restored revision {new} must be later than revision {old} of the backup");
        }
        Ok(())
    }
}

/// Writes 32 MiB, so that a backup to S3 needs a multipart upload. All keys are written twice, and
/// some are deleted again.
pub fn fill(cluster: &Cluster) -> Result<()> {
    with_connection(cluster, async |connection| {
        let mut kv = connection.kv();
        for number in 0..512 {
            let key = format!("backed up/{:03}", number % 256);
            // 64 KiB, different for each write.
            let value = format!("{number:064}").repeat(1024);
            kv.put(convert::put(&key, &value, 0, false)).await?;
        }
        for number in (0..256).step_by(8) {
            let key = format!("backed up/{number:03}");
            kv.delete_range(convert::delete(&key, "", false)).await?;
        }
        Ok(())
    })
}

pub fn put(cluster: &Cluster, key: &str, value: &str) -> Result<()> {
    with_connection(cluster, async |connection| {
        let put = convert::put(key, value, 0, false);
        connection.kv().put(put).await?;
        Ok(())
    })
}

/// Returns an error if `revision` is not compacted.
pub fn expect_compacted(cluster: &Cluster, revision: i64) -> Result<()> {
    with_connection(cluster, async |connection| {
        let request = convert::range("\0", "\0", revision, 0, false);
        match connection.kv().range(request).await {
            Err(status) if status.message().ends_with("revision has been compacted") => Ok(()),
            other => bail!("revision {revision} should be compacted: {other:?}"),
        }
    })
}

/// Waits until the Service forwards connections to a member. kube-proxy updates its rules a moment
/// after a pod was replaced.
async fn wait_reachable(connection: &Connection) {
    let request = convert::range("\0", "\0", 0, 1, false);
    while connection.kv().range(request.clone()).await.is_err() {
        sleep(POLL).await;
    }
}

/// Connects to the client Service and runs `requests`, within [`LIMIT`].
pub fn with_connection<T>(
    cluster: &Cluster,
    requests: impl AsyncFnOnce(Connection) -> Result<T>,
) -> Result<T> {
    let runtime = Runtime::new().context("cannot start the runtime of the client")?;
    let service = ClientService::of(cluster)?;
    runtime.block_on(async {
        let connection = service.connect()?;
        let result = timeout(LIMIT, async {
            wait_reachable(&connection).await;
            requests(connection).await
        });
        let result = result.await;
        result.with_context(|| format!("no response from {} within {LIMIT:?}", service.host))?
    })
}
