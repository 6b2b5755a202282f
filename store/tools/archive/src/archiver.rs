//! The archiver. It never slows a write, because a broken bucket would then stop the cluster.
//!
//! `start.rs` chooses a timeline. Then five parts run side by side. `collect.rs` asks the cluster and cuts its answers into segments, which `save.rs` stores.
//! `exports.rs` gets bases from the cluster. `upkeep.rs` deletes what has expired, checks the rest, and builds new bases from it.
//! `place.rs` proves that the files are still its own, and `checks.rs` looks for lost ones.

mod checks;
mod collect;
pub(crate) mod expiry;
mod exports;
mod place;
mod progress;
mod save;
pub(crate) mod source;
mod start;
mod upkeep;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use backon::{BackoffBuilder, ExponentialBuilder};
use clap::Args;
use mainstay_cli::{stdio, units::duration};
use mainstay_client::Client;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::segment::{Checksum, Header, Sealed};
use crate::state::State;
use crate::timeline::Base;
use crate::{Archive, Millis, millis};
pub use progress::{Progress, Task};
use source::{Cluster, Source};
pub use source::{Purpose, new_stamp};
use start::{Ended, Start};

/// After a request to stop, the last segments get this long to be stored.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// Before that, they are saved in the scratch space, because Docker kills a process after 10 s.
const SAVE_DELAY: Duration = Duration::from_secs(4);
const ADD_INTERVAL: Duration = Duration::from_secs(15);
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
    /// Where bases are prepared, and where a stop keeps the writes that it cannot store. It needs space for five backups, and 256 MiB.
    #[arg(long, value_name = "DIR", default_value = "/var/tmp", value_parser = stdio::named_path())]
    pub scratch_dir: PathBuf,
    /// Serves `/metrics` at this address, and the progress as JSON at `/`.
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<SocketAddr>,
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
    error.is::<KeyMissing>()
        || error.is::<crate::place::MountedBucket>()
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

enum Phase {
    /// Looks for a timeline. The cluster has refused these, or their files are gone.
    Choosing(Vec<Ended>),
    /// Writes a timeline, as soon as the cluster has proved it.
    Following(Box<Start>, Vec<Ended>),
    /// After a request to stop, all writes can be restored.
    Stopped,
}

/// What the parts know about the files of the timeline.
#[derive(Default)]
struct Shared {
    /// A segment is due now, with the list of stores, because an earlier one is damaged.
    wants_state: bool,
    /// The first segment that this process has stored. A copy from another place would replace it.
    first_stored: Option<(String, Checksum)>,
    /// False until this process has seen the description of the timeline, and after it was lost.
    has_description: bool,
    /// The segment that would continue the last timeline of another history, while no overlap is known.
    after_ended: Option<String>,
    /// The highest timeline after this one.
    later_timeline: Option<u64>,
    /// The last segment at which no store lacked a base.
    complete_at: Option<u64>,
    /// The same, if no base is from after that segment. See [`Header::had_bases_at`].
    had_bases_at: Option<u64>,
    /// The oldest segment that exists. `None` while files expire.
    first_segment: Option<u64>,
    /// The stores that the upkeep could not read, and when it began.
    broken: BTreeMap<u64, Instant>,
    /// The newest whole base of each store.
    bases: BTreeMap<u64, Base>,
    /// That of the default store, until it is known to have its copy.
    uncopied: Option<Base>,
    /// The scratch space for the segments that were closed since the upkeep began.
    new_bytes: u64,
    /// The size of the writes that no closed segment has yet.
    open_bytes: u64,
}

impl Shared {
    fn rely_on(&mut self, base: Base) {
        self.bases.insert(base.store, base);
        if base.store == crate::state::DEFAULT_STORE {
            self.uncopied = Some(base);
        }
    }
}

pub(crate) struct Archiver<'a, S> {
    archive: &'a Archive,
    source: &'a S,
    settings: &'a Settings,
    progress: &'a watch::Sender<Progress>,
    clock: &'a dyn Fn() -> Millis,
    stopping: CancellationToken,
    /// What the archive has. `None` until the cluster has proved the timeline, because it may be another's.
    stored: watch::Sender<Option<Tip>>,
    /// The closed segments after that.
    unsaved: Mutex<VecDeque<Sealed>>,
    /// The uptime of the timeline at an instant.
    uptime: Mutex<(Millis, Instant)>,
    shared: Mutex<Shared>,
    /// Makes the upkeep run now.
    damage_seen: Notify,
    /// Closes the open segment now, because another archiver has stored one with its number.
    successor_seen: Notify,
}

/// For a shell.
pub fn quoted(path: &Path) -> String {
    // Only a zero byte cannot be quoted, and no path contains one.
    shlex::try_quote(&path.to_string_lossy()).map_or_else(|error| error.to_string(), String::from)
}

/// Archives until `stop` resolves. Fails if the cluster denies access, if the start fails, or if writes are not stored at the end.
/// `add_command` is `archive add` for this archive.
pub async fn run(
    archive: &Archive,
    client: &Client,
    settings: &Settings,
    add_command: &str,
    stop: impl Future,
) -> Result<()> {
    crate::files::temporary(&settings.scratch_dir)?;
    let (source, progress) = (Cluster::new(client.clone()), watch::Sender::default());
    if let Some(address) = settings.listen {
        let served = progress::serve(address, progress.subscribe()).await;
        served.with_context(|| format!("cannot listen on {address}"))?;
    }
    let archiver = Archiver::new(archive, &source, settings, &progress, &crate::now);
    let mut saved = None;
    let outcome = tokio::select! {
        outcome = archiver.run(stop) => outcome,
        never = archiver.add_saved_late() => never,
        never = archiver.save_early(&mut saved, add_command) => never,
    };
    let outcome = archiver.keep_unsaved(outcome, saved, add_command);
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
            unsaved: Mutex::default(),
            uptime: Mutex::new((0, Instant::now())),
            shared: Mutex::default(),
            damage_seen: Notify::new(),
            successor_seen: Notify::new(),
        }
    }

    pub(crate) async fn run(&self, stop: impl Future) -> Result<()> {
        let limit = async {
            stop.await;
            self.replace_lost_bases().await;
            self.stopping.cancel();
            sleep(STOP_LIMIT).await;
        };
        tokio::select! {
            biased;
            () = limit => match self.progress.borrow().unrestorable_stores {
                0 => bail!("stopped before the last writes were stored"),
                count => bail!("stopped before the last writes were stored, or could be restored: {count} stores lack a base"),
            },
            outcome = self.follow_timelines() => outcome,
        }
    }

    async fn follow_timelines(&self) -> Result<()> {
        let mut phase = Phase::Choosing(Vec::new());
        loop {
            phase = match phase {
                Phase::Choosing(ended) => {
                    let start = self.retry(Task::Start, async || self.start(&ended).await);
                    let start = self
                        .stopping
                        .run_until_cancelled(start)
                        .await
                        .with_context(|| {
                            match self.progress.borrow().errors.get(&Task::Start) {
                                Some(error) => format!("{}; {error}", collect::UNREAD),
                                None => collect::UNREAD.to_owned(),
                            }
                        })??;
                    Phase::Following(start.into(), ended)
                }
                Phase::Following(start, ended) => {
                    self.stored.send_replace(None);
                    *self.uptime.lock() = (start.tip.header.uptime, Instant::now());
                    *self.shared.lock() = Shared {
                        later_timeline: start.later_timeline,
                        ..Shared::default()
                    };
                    tokio::select! {
                        biased;
                        next = self.follow(*start, ended) => next?,
                        never = self.keep_bases() => never,
                        never = self.keep_up() => never,
                        never = self.watch_place() => never,
                        never = self.watch_successor() => never,
                        never = self.watch_sizes() => never,
                    }
                }
                Phase::Stopped => return Ok(()),
            };
        }
    }

    /// Returns the folder, if there are any segments. `folder` is that of an earlier call.
    fn save_unsaved(&self, folder: Option<&Path>) -> Result<Option<PathBuf>> {
        let unsaved = self.unsaved.lock();
        // Without its first segment, a timeline has no bases either.
        if unsaved.front().is_none_or(|first| first.header.number == 1) {
            return Ok(None);
        }
        crate::unsaved::save(&*unsaved, &self.settings.scratch_dir, folder).map(Some)
    }

    async fn add_saved_late<T>(&self) -> T {
        loop {
            sleep(ADD_INTERVAL).await;
            if !self.stopping.is_cancelled() {
                crate::unsaved::add_fitting(self.archive, &self.settings.scratch_dir).await;
            }
        }
    }

    async fn save_early<T>(&self, folder: &mut Option<PathBuf>, add_command: &str) -> T {
        self.stopping.cancelled().await;
        sleep(SAVE_DELAY).await;
        match self.save_unsaved(None) {
            Ok(None) => {}
            Ok(Some(saved)) => tracing::warn!(
                "the last writes are not stored yet; if this process is killed, run: {add_command} {}",
                quoted(folder.insert(saved))
            ),
            Err(error) => tracing::warn!("cannot save the last writes in --scratch-dir: {error:#}"),
        }
        std::future::pending().await
    }

    /// Adds to the error where the segments from the memory are.
    fn keep_unsaved(
        &self,
        outcome: Result<()>,
        saved: Option<PathBuf>,
        add_command: &str,
    ) -> Result<()> {
        let Err(error) = outcome else {
            return Ok(saved.map_or(Ok(()), std::fs::remove_dir_all)?);
        };
        match self.save_unsaved(saved.as_deref()) {
            Ok(None) => Err(error),
            Ok(Some(folder)) => bail!(
                "{error:#}. They are saved. When the archive can be written, start the archiver again, or run: {add_command} {}",
                quoted(&folder)
            ),
            Err(failure) => bail!(
                "{error:#}. Only the cluster has them, because they cannot be saved in --scratch-dir: {failure:#}"
            ),
        }
    }

    /// Waits until the timeline is proved, and has a segment.
    async fn stored_header(&self) -> Header {
        let mut stored = self.stored.subscribe();
        loop {
            if let Ok(Some(tip)) = stored.wait_for(Option::is_some).await.as_deref() {
                return tip.header.clone();
            }
        }
    }

    fn is_failing(&self, task: Task) -> bool {
        self.progress.borrow().errors.contains_key(&task)
    }

    /// How often each store gets a new base.
    fn period(&self) -> Duration {
        self.settings.retention.min(DAY)
    }

    fn uptime(&self) -> Millis {
        let (uptime, at) = *self.uptime.lock();
        uptime.saturating_add(millis(at.elapsed()))
    }

    fn raise_uptime(&self, uptime: Millis) {
        let raised = self.uptime().max(uptime);
        *self.uptime.lock() = (raised, Instant::now());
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
            .send_modify(|progress| match error.map(mainstay_bucket::describe) {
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
