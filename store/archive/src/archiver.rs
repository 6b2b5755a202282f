//! The archiver. It never holds back a compaction, because a broken bucket would then fill the cluster.
//!
//! For one timeline, four parts run side by side: `collect.rs` cuts the feed into segments, `upload.rs`
//! seals and stores them, and `bases.rs` makes bases and deletes expired files. `stores.rs` runs all this for each
//! other store of the cluster.

mod bases;
mod collect;
mod start;
mod stores;
mod upload;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use backon::{BackoffBuilder, ExponentialBuilder};
use clap::Args;
use futures::FutureExt;
use jiff::{Span, SpanRelativeTo, Timestamp};
use mainstay_client::{Client, FeedError, Revision};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::Archive;
use crate::catalogue::Timeline;
use start::Start;

/// After a request to stop, the last segments get this long to be stored.
const STOP_LIMIT: Duration = Duration::from_secs(20);
const DEFAULT_STORE: &str = "default";
const STORE_SEGMENT: &str = "store a segment";

#[derive(Clone, Debug, Args)]
pub struct Settings {
    /// How far back a restore can go, such as `36h` or `30d`.
    #[arg(long, default_value = "7d", value_parser = duration)]
    pub retention: Duration,
    /// A write waits at most this long before it is sent to the archive.
    #[arg(long, default_value = "5s", value_parser = duration)]
    pub interval: Duration,
    /// Where bases are prepared. It needs space for about five times the size of a backup.
    #[arg(long, value_name = "DIR", default_value = "/var/tmp")]
    pub scratch_dir: PathBuf,
}

/// Parses a time such as `5s`, `36h` or `30d`.
pub fn duration(text: &str) -> Result<Duration> {
    let span: Span = text
        .parse()
        .ok()
        .context("expected a number with a unit, such as 5s, 36h or 30d")?;
    let duration = Duration::try_from(span.to_duration(SpanRelativeTo::days_are_24_hours())?).ok();
    duration
        .filter(|duration| !duration.is_zero())
        .context("it must be longer than zero")
}

/// What the archiver has achieved.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Progress {
    pub timeline: String,
    /// Why the timeline was started.
    pub reason: String,
    /// When the timeline began, if it did so because the archiver had missed revisions.
    pub gap_at: Option<Timestamp>,
    /// The times that can be restored in this timeline. `from` is set as soon as it has a base.
    pub from: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub revision: i64,
    /// The work that fails now, with its last error.
    pub errors: std::collections::BTreeMap<String, String>,
}

impl Progress {
    /// Whether writes exist that only the archiver's memory has.
    pub fn has_unsaved_writes(&self) -> bool {
        self.errors.contains_key(STORE_SEGMENT)
    }
}

/// A forgotten key must not put the secrets of the cluster into the archive as plain text.
#[derive(Debug, thiserror::Error)]
#[error(
    "the archive is encrypted: give a key. To archive without one, use another directory or prefix"
)]
struct KeyMissing;

/// Whether only a person can remove the cause.
fn is_final(error: &anyhow::Error) -> bool {
    let from_cluster = error.downcast_ref();
    error.is::<KeyMissing>() || from_cluster.is_some_and(mainstay_client::Error::is_denied)
}

/// What the parts share.
struct Archiver<'a> {
    archive: &'a Archive,
    client: &'a Client,
    settings: &'a Settings,
    progress: &'a watch::Sender<Progress>,
}

/// Archives until `stop` resolves. Fails only if the cluster denies access, or if the start fails.
pub async fn run(
    archive: &Archive,
    client: &Client,
    settings: &Settings,
    progress: &watch::Sender<Progress>,
    stop: impl Future,
) -> Result<()> {
    crate::files::temporary(&settings.scratch_dir)?;
    let (archiver, stopping) = (
        Archiver {
            archive,
            client,
            settings,
            progress,
        },
        CancellationToken::new(),
    );
    let limit = async {
        stop.await;
        stopping.cancel();
        tokio::time::sleep(STOP_LIMIT).await;
    };
    let follow_default = async {
        let listed = archiver.retry("start", || archiver.list_stores());
        let Some(listed) = stopping.run_until_cancelled(listed).await.transpose()? else {
            return Ok(());
        };
        // Without this name, each base would have all stores.
        let only_default = listed.map(|_| client.in_store(DEFAULT_STORE));
        let client = only_default.as_ref().unwrap_or(client);
        Archiver { client, ..archiver }
            .follow_timelines(&stopping)
            .await
    };
    let follow_all =
        async { tokio::try_join!(follow_default, archiver.follow_stores(&stopping).map(Ok)) };
    tokio::select! {
        outcome = follow_all => outcome.map(drop),
        () = limit => anyhow::bail!("stopped before the last writes were stored; the next start reads them again"),
    }
}

impl Archiver<'_> {
    async fn follow_timelines(&self, stopping: &CancellationToken) -> Result<()> {
        let mut end = None;
        while let Some(start) = stopping.run_until_cancelled(self.start(end.take())).await {
            let start = start?;
            let id = start.timeline.id.clone();
            end = match self.follow(start, stopping).await? {
                Some(FeedError::Refused(error)) => return Err(error.into()),
                error => error.map(|error| (id, error)),
            };
        }
        Ok(())
    }

    /// Writes one timeline. Returns why it has ended, or `None` after a request to stop.
    async fn follow(
        &self,
        start: Start,
        stopping: &CancellationToken,
    ) -> Result<Option<FeedError>> {
        let Start { timeline, last } = start;
        let (closed, to_upload) = mpsc::channel(1);
        let seen = Seen {
            last: last.clone().into(),
            users: watch::Sender::new(0),
        };
        let collecting = self
            .collect(&timeline, last, &seen, closed, stopping)
            .map(Ok);
        let archiving =
            async { tokio::try_join!(collecting, self.upload(&timeline, to_upload, stopping)) };
        tokio::select! {
            outcome = archiving => Ok(outcome?.0),
            error = self.keep_bases(&timeline, &seen) => Err(error),
        }
    }

    /// Repeats the work until it succeeds, or its error [`is_final`].
    async fn retry<T, F: Future<Output = Result<T>>>(
        &self,
        what: &str,
        work: impl Fn() -> F,
    ) -> Result<T> {
        let waits = ExponentialBuilder::new().with_min_delay(Duration::from_millis(250));
        let mut waits = waits
            .with_max_delay(Duration::from_secs(4))
            .without_max_times()
            .build();
        loop {
            let outcome = work().await;
            self.report(what, outcome.as_ref().err());
            match outcome {
                Err(error) if !is_final(&error) => {
                    tokio::time::sleep(waits.next().unwrap_or_default()).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Logs only the start and the end of a failure.
    fn report(&self, what: &str, error: Option<&anyhow::Error>) {
        self.progress
            .send_modify(|progress| match error.map(|error| format!("{error:#}")) {
                Some(error) => {
                    if progress
                        .errors
                        .insert(what.to_owned(), error.clone())
                        .is_none()
                    {
                        tracing::warn!(error, "cannot {what}; trying again");
                    }
                }
                None => {
                    if progress.errors.remove(what).is_some() {
                        tracing::info!("can {what} again");
                    }
                }
            });
    }

    fn report_timeline(&self, timeline: &Timeline) {
        self.progress.send_modify(|progress| {
            progress.timeline.clone_from(&timeline.id);
            progress.reason.clone_from(&timeline.description.reason);
            progress.from = timeline
                .bases
                .first()
                .map(|base| crate::timestamp(base.time));
            progress.gap_at = timeline.gap_at();
        });
    }
}

/// The newest state of the cluster that the archiver has seen.
struct Seen {
    last: std::sync::Mutex<Revision>,
    /// The revision of users and roles.
    users: watch::Sender<u64>,
}
