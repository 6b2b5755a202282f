//! Continues the newest timeline, or starts a new one.

use anyhow::Result;
use mainstay_client::{FeedError, Revision};

use super::{Archiver, KeyMissing};
use crate::Key;
use crate::catalogue::{Description, FORMAT, Timeline};

/// A restore raises the revision by at least this much. No archiver misses so many writes.
const RAISED_BY_RESTORE: i64 = 1_000_000_000;

pub struct Start {
    pub timeline: Timeline,
    /// The feed continues after this revision.
    pub last: Revision,
}

impl Archiver<'_> {
    /// `end` has the timeline that has just ended, and the reason.
    pub(super) async fn start(&self, end: Option<(String, FeedError)>) -> Result<Start> {
        let start = self.retry("start", || self.try_start(end.as_ref())).await?;
        let (timeline, revision) = (&start.timeline, start.last.number);
        tracing::info!(
            timeline = timeline.id,
            revision,
            reason = timeline.description.reason,
            "archiving"
        );
        self.report_timeline(timeline);
        Ok(start)
    }

    async fn try_start(&self, end: Option<&(String, FeedError)>) -> Result<Start> {
        let timelines = self.archive.timelines().await?;
        let revision = self.client.get([0]).count_only().await?.revision;
        let cluster = format!("{:x}", self.client.maintenance().status().await?.cluster_id);
        let usable = timelines
            .into_iter()
            .filter(|timeline| !timeline.bases.is_empty());
        let Some(newest) = usable.max_by_key(Timeline::last_time) else {
            return self
                .create(revision, cluster, "the first one".to_owned(), None)
                .await;
        };
        if newest.description.key_id.is_some() && self.archive.key.is_none() {
            return Err(KeyMissing.into());
        }
        let (reason, continues) = match end {
            _ if newest.description.cluster != cluster => {
                ("the cluster has another id".to_owned(), None)
            }
            _ if revision - newest.last_revision() >= RAISED_BY_RESTORE => {
                ("the cluster was restored".to_owned(), None)
            }
            Some((id, error)) => {
                let is_gap = *id == newest.id && matches!(error, FeedError::Compacted(_));
                (error.to_string(), is_gap.then_some(newest.id))
            }
            None if self.archive.check_key(&newest).is_err() => {
                ("the key has changed".to_owned(), None)
            }
            None => match self.last_revision(&newest).await {
                Ok(last) => {
                    return Ok(Start {
                        timeline: newest,
                        last,
                    });
                }
                Err(error) if error.is::<object_store::Error>() => return Err(error),
                Err(damage) => (format!("{damage:#}"), None),
            },
        };
        tracing::warn!(reason, "starting a new timeline");
        self.create(revision, cluster, reason, continues).await
    }

    /// The last revision in a segment, with its events, or else that of the first base.
    async fn last_revision(&self, timeline: &Timeline) -> Result<Revision> {
        let first = timeline.first_revision();
        let deltas = timeline
            .deltas
            .iter()
            .filter(|delta| delta.first.max(first) <= delta.last);
        let last = match deltas.max_by_key(|delta| delta.last) {
            Some(delta) => self
                .archive
                .segment(&timeline.delta_name(delta))
                .await?
                .revisions
                .pop(),
            None => None,
        };
        let (number, events) = last.map_or((first, Vec::new()), |last| (last.number, last.events));
        Ok(Revision { number, events })
    }

    async fn create(
        &self,
        number: i64,
        cluster: String,
        reason: String,
        continues: Option<String>,
    ) -> Result<Start> {
        let key_id = self.archive.key.as_ref().map(Key::id);
        let timeline = Timeline {
            id: Timeline::new_id(),
            description: Description {
                format: FORMAT,
                cluster,
                key_id,
                reason,
                continues,
            },
            ..Timeline::default()
        };
        let description = serde_json::to_vec_pretty(&timeline.description)?;
        self.archive
            .write(&timeline.description_name(), description.into())
            .await?;
        Ok(Start {
            timeline,
            last: Revision {
                number,
                events: Vec::new(),
            },
        })
    }
}
