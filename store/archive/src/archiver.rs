//! The archiver. It never slows a write, because a broken bucket would then stop the cluster.
//!
//! Four parts run side by side. `collect.rs` asks the cluster and cuts its answers into segments, which `save.rs` stores.
//! `exports.rs` gets bases from the cluster. `upkeep.rs` deletes what has expired, checks the rest, and builds new bases from it.

mod collect;
mod expiry;
mod exports;
mod progress;
mod save;
pub(crate) mod source;
mod start;
mod upkeep;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use backon::{BackoffBuilder, ExponentialBuilder};
use clap::Args;
use jiff::{Span, SpanRelativeTo};
use mainstay_client::Client;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::segment::{Checksum, Header};
use crate::state::State;
use crate::{Archive, Millis, millis};
pub use progress::{Progress, Task};
use source::{Cluster, Source};

/// After a request to stop, the last segments get this long to be stored.
const STOP_LIMIT: Duration = Duration::from_secs(20);
const SETTLE_LIMIT: Duration = Duration::from_secs(5);
/// The upkeep runs at least this often.
const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug, Args)]
pub struct Settings {
    /// How far back a restore can go, such as `36h` or `30d`.
    #[arg(long, default_value = "7d", value_parser = duration)]
    pub retention: Duration,
    /// A write waits about this long before it is sent to the archive.
    #[arg(long, default_value = "5s", value_parser = duration)]
    pub interval: Duration,
    /// Where bases are prepared. It needs space for about five times the size of a backup.
    #[arg(long, value_name = "DIR", default_value = "/var/tmp")]
    pub scratch_dir: PathBuf,
    /// Serves `/metrics` at this address, and the progress as JSON at `/`.
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<SocketAddr>,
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

/// A forgotten key must not put the secrets of the cluster into the archive as plain text.
#[derive(Debug, thiserror::Error)]
#[error(
    "the archive is encrypted: give a key. To archive without one, use another directory or prefix"
)]
struct KeyMissing;

/// Otherwise two archivers would begin timelines in turn, without an end.
#[derive(Debug, thiserror::Error)]
#[error("another archiver writes this archive, with another key or for another cluster")]
pub(crate) struct Rival;

/// Whether only a person can remove the cause.
fn is_final(error: &anyhow::Error) -> bool {
    let from_cluster = error.downcast_ref();
    error.is::<KeyMissing>()
        || error.is::<Rival>()
        || from_cluster.is_some_and(mainstay_client::Error::is_denied)
}

/// The end of a timeline: what its next segment continues.
#[derive(Clone)]
struct Tip {
    /// Its number is 0 before the first segment.
    header: Header,
    checksum: Option<Checksum>,
    state: State,
}

/// What the parts tell each other.
#[derive(Default)]
struct Shared {
    /// The uptime of the archive at an instant.
    uptime: Option<(Millis, Instant)>,
    /// The next segment must have the list of stores, because an earlier one is damaged.
    wants_state: bool,
    /// The timeline after which a newer one was last seen.
    superseded: u64,
    /// Another archiver has begun the newest timeline, and this one has not continued it yet.
    is_guest: bool,
    /// After a request to stop, the last answer was a cut.
    has_read_all: bool,
    /// The last segment of the timeline at which no store lacked a base.
    complete_at: Option<u64>,
    /// The oldest segment that exists, with the nonce of its timeline.
    first_segment: (u64, u64),
    /// The stores that the upkeep could not read, and when it began.
    broken: BTreeMap<u64, Instant>,
    /// Of the segments that were stored since the upkeep began.
    new_bytes: u64,
}

pub(crate) struct Archiver<'a, S> {
    archive: &'a Archive,
    source: &'a S,
    settings: &'a Settings,
    progress: &'a watch::Sender<Progress>,
    clock: &'a dyn Fn() -> Millis,
    stopping: CancellationToken,
    /// What the archive has.
    stored: watch::Sender<Option<Tip>>,
    shared: Mutex<Shared>,
    /// Makes the upkeep run now.
    damage_seen: Notify,
}

/// Archives until `stop` resolves. Fails only if the cluster denies access, or if the start fails.
pub async fn run(
    archive: &Archive,
    client: &Client,
    settings: &Settings,
    stop: impl Future,
) -> Result<()> {
    crate::files::temporary(&settings.scratch_dir)?;
    let (source, progress) = (Cluster::new(client.clone()), watch::Sender::default());
    if let Some(address) = settings.listen {
        let served = progress::serve(address, progress.subscribe()).await;
        served.with_context(|| format!("cannot listen on {address}"))?;
    }
    let outcome = Archiver::new(archive, &source, settings, &progress, &crate::now)
        .run(stop)
        .await;
    if timeout(SETTLE_LIMIT, archive.settle()).await.is_err() {
        tracing::warn!("the parts of an unfinished upload may stay in the bucket");
    }
    outcome
}

impl<'a, S: Source> Archiver<'a, S> {
    pub(crate) fn new(
        archive: &'a Archive,
        source: &'a S,
        settings: &'a Settings,
        progress: &'a watch::Sender<Progress>,
        clock: &'a dyn Fn() -> Millis,
    ) -> Archiver<'a, S> {
        progress.send_modify(|progress| {
            progress.format = crate::timeline::FORMAT;
            progress.key_id = archive.key.as_ref().map(crate::Key::id);
        });
        Archiver {
            archive,
            source,
            settings,
            progress,
            clock,
            stopping: CancellationToken::new(),
            stored: watch::Sender::new(None),
            shared: Mutex::default(),
            damage_seen: Notify::new(),
        }
    }

    pub(crate) async fn run(&self, stop: impl Future) -> Result<()> {
        let limit = async {
            stop.await;
            self.stopping.cancel();
            sleep(STOP_LIMIT).await;
        };
        tokio::select! {
            biased;
            () = limit => bail!("stopped before the last writes were stored; the next start reads them again"),
            outcome = self.follow_timelines() => outcome,
            never = self.keep_bases() => never,
            never = self.keep_up() => never,
        }
    }

    async fn follow_timelines(&self) -> Result<()> {
        let mut end = None;
        loop {
            let start = self.retry(Task::Start, async || self.start(end.as_ref()).await);
            let Some(start) = self.stopping.run_until_cancelled(start).await else {
                return self.finish().await;
            };
            end = self.follow(start?).await?;
        }
    }

    /// After a request to stop: succeeds as soon as the last writes can be restored.
    async fn finish(&self) -> Result<()> {
        ensure!(self.shared.lock().has_read_all, collect::UNREAD);
        let last = self.stored.borrow().as_ref().map(|tip| tip.header.number);
        while self.shared.lock().complete_at != last {
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// How often each store gets a new base.
    fn period(&self) -> Duration {
        self.settings.retention.min(DAY)
    }

    fn uptime(&self) -> Millis {
        let known = self.shared.lock().uptime;
        known.map_or(0, |(uptime, at)| {
            uptime.saturating_add(millis(at.elapsed()))
        })
    }

    fn raise_uptime(&self, uptime: Millis) {
        let raised = self.uptime().max(uptime);
        self.shared.lock().uptime = Some((raised, Instant::now()));
    }

    /// Repeats the work until it succeeds, or its error [`is_final`].
    async fn retry<T>(&self, task: Task, work: impl AsyncFn() -> Result<T>) -> Result<T> {
        let waits = ExponentialBuilder::new().with_min_delay(Duration::from_millis(250));
        let mut waits = waits
            .with_max_delay(Duration::from_secs(4))
            .without_max_times()
            .build();
        loop {
            let outcome = work().await;
            self.report(task, outcome.as_ref().err());
            match outcome {
                Err(error) if !is_final(&error) => sleep(waits.next().unwrap_or_default()).await,
                outcome => return outcome,
            }
        }
    }

    /// Logs only the start and the end of a failure.
    fn report(&self, task: Task, error: Option<&anyhow::Error>) {
        self.progress
            .send_modify(|progress| match error.map(|error| format!("{error:#}")) {
                Some(error) => {
                    if progress.errors.insert(task, error.clone()).is_none() {
                        tracing::warn!(error, "cannot {task}; trying again");
                    }
                }
                None => {
                    if progress.errors.remove(&task).is_some() {
                        tracing::info!("can {task} again");
                    }
                }
            });
    }
}
