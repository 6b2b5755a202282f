//! Completes segments and stores them, in order. While the archive cannot be written, they wait in
//! memory. When that is full, the feed waits, and only the history of the cluster has the writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use backon::{ConstantBuilder, Retryable};
use futures::{StreamExt, stream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Archiver, STORE_SEGMENT};
use crate::catalogue::{Delta, Timeline};
use crate::segment::Segment;
use crate::{blocking, timestamp};

/// Compressed bytes.
const WAITING_BYTES_MAX: u32 = 128 << 20;
/// Only a leader knows the leases. A segment waits through an election, but not for a lost cluster.
const LEASES_LIMIT: Duration = Duration::from_secs(20);
const LEASES_AFTER_STOP: Duration = Duration::from_secs(2);
const PARALLEL_LEASES: usize = 64;

impl Archiver<'_> {
    pub(super) async fn upload(
        &self,
        timeline: &Timeline,
        mut closed: mpsc::Receiver<(Delta, Segment)>,
        stopping: &CancellationToken,
    ) -> Result<()> {
        let room = Semaphore::new(WAITING_BYTES_MAX as usize);
        let (sealed, mut waiting) = mpsc::unbounded_channel();
        let sealing = async {
            let sealed = sealed;
            while let Some((delta, mut segment)) = closed.recv().await {
                segment.leases = self.leases(&segment, stopping).await;
                let (archive, name) = (self.archive.clone(), timeline.delta_name(&delta));
                let until = segment.marks.last().map(|mark| timestamp(mark.time));
                let content = blocking(move || archive.seal(&name, &segment)).await?;
                let bytes = u32::try_from(content.len())
                    .unwrap_or(u32::MAX)
                    .min(WAITING_BYTES_MAX);
                let _ = sealed.send((delta, until, content, room.acquire_many(bytes).await?));
            }
            anyhow::Ok(())
        };
        let storing = async {
            while let Some((delta, until, content, _room)) = waiting.recv().await {
                let name = timeline.delta_name(&delta);
                self.retry(STORE_SEGMENT, || {
                    self.archive.write(&name, bytes::Bytes::clone(&content))
                })
                .await?;
                self.progress.send_modify(|progress| {
                    (progress.revision, progress.until) =
                        (delta.last, Option::or(until, progress.until));
                });
            }
            Ok(())
        };
        tokio::try_join!(sealing, storing).map(drop)
    }

    /// Each segment has all its leases, because a later base drops those that have no keys.
    async fn leases(&self, segment: &Segment, stopping: &CancellationToken) -> BTreeMap<i64, i64> {
        let events = segment
            .revisions
            .iter()
            .flat_map(|revision| &revision.events);
        let ids = events.filter_map(|event| Some(event.kv.as_ref()?.lease));
        let ids: BTreeSet<i64> = ids.filter(|id| *id != 0).collect();
        let ask = |id| async move {
            let waits = ConstantBuilder::new().without_max_times();
            let ttl = (|| self.client.granted_ttl(id)).retry(waits).await.ok()??;
            Some((id, i64::try_from(ttl.as_secs()).ok()?))
        };
        let limit = async {
            let _ = timeout(LEASES_LIMIT, stopping.cancelled()).await;
            sleep(LEASES_AFTER_STOP).await;
        };
        let answers = stream::iter(ids).map(ask).buffer_unordered(PARALLEL_LEASES);
        answers
            .take_until(limit)
            .filter_map(std::future::ready)
            .collect()
            .await
    }
}
