//! Keeps a standby equal to its source. Several commands may do that at once, because the standby skips what it has.

use std::collections::HashSet;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_proto::admin::{ReplayRequest, StandbyState};
use mainstay_proto::phases::Step;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::calls::Failure;
use crate::feed::{Feed, diverged};
use crate::leases::Ttls;
use crate::report::{START_AGAIN, Waiting, failure, retry};
use crate::source::Source;
use crate::store::{Store, View, next};
use crate::users::SameUsers;
use crate::{Scratch, compare};

const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// After a comparison of the leases or the users, the source rests for this many times as long.
const REST_FACTOR: u32 = 10;
const LEASES_PER_REPLAY: usize = 10_000;
/// Each replay costs the target a sync, so a short one waits for more revisions.
const SHORT_REPLAY_BYTES: usize = 64 << 10;
const SHORT_REPLAY_PAUSE: Duration = Duration::from_millis(5);

pub struct Follower {
    pub source: Source,
    pub standby: Store,
    pub feed: Feed,
    pub users: SameUsers,
    revision: watch::Sender<i64>,
    state: Mutex<StandbyState>,
    lease_ids: Mutex<HashSet<i64>>,
}

impl Follower {
    /// Fails before it changes the standby if that does not fit the source. `feed` must begin at or before `view`.
    pub async fn attach(
        source: Source,
        standby: Store,
        view: &View,
        feed: Feed,
        scratch: &Scratch,
    ) -> Result<Follower> {
        let follower = Follower {
            users: SameUsers::new(&source, &standby, view, scratch),
            source,
            standby,
            feed,
            revision: watch::Sender::new(view.store.revision),
            state: Mutex::new(view.state),
            lease_ids: Mutex::default(),
        };
        follower
            .feed
            .beside(retry(|| compare::last_write(&follower)))
            .await?;
        retry(|| follower.users.compare_if_written()).await?;
        if view.state.source == 0 {
            follower.record_source(view.state).await?;
        }
        Ok(follower)
    }

    async fn record_source(&self, old: StandbyState) -> Result<()> {
        let source = self.source.identity();
        let new = next(old, Step::Follow { source })?;
        let state = match retry(|| self.standby.set(old, new)).await {
            Err(error) if failure(&error) == Failure::Changed => self.standby.view().await?.state,
            recorded => recorded?,
        };
        ensure!(
            state.follows() && state.source == source,
            "another command has changed the standby; see `migrate status`"
        );
        self.note_state(state);
        Ok(())
    }

    pub fn state(&self) -> StandbyState {
        *self.state.lock()
    }

    /// Follows the source while `work` runs.
    pub async fn beside<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            result = self.feed.beside(work) => result,
            Err(error) = self.replay_revisions() => Err(error),
            Err(error) = self.keep_up() => Err(error),
            Err(error) = self.keep_users() => Err(error),
            Err(error) = self.keep_leases() => Err(error),
        }
    }

    pub fn revision(&self) -> i64 {
        *self.revision.borrow()
    }

    pub fn lag(&self) -> Option<Duration> {
        self.feed.lag(self.revision())
    }

    /// Waits until the standby has the revision that the source has now, and returns that.
    pub async fn catch_up(&self) -> Result<i64> {
        let wanted = retry(|| self.source.revision()).await?;
        self.revision
            .subscribe()
            .wait_for(|revision| *revision >= wanted)
            .await?;
        Ok(wanted)
    }

    /// Like [`retry`], and also repeats the attempt if another command has changed the phase. The attempt gets the state
    /// before it reads the source, so nothing that was read before the fence gets into the standby after it.
    async fn persist<T>(&self, attempt: impl AsyncFn(StandbyState) -> Result<T>) -> Result<T> {
        let mut waiting = Waiting::default();
        loop {
            match attempt(self.state()).await {
                Ok(value) => return Ok(value),
                Err(error) if failure(&error) == Failure::Changed => {
                    let state = retry(|| self.standby.view()).await?.state;
                    ensure!(
                        state.follows() && state.source == self.source.identity(),
                        "another command has opened the standby, or filled it anew"
                    );
                    self.note_state(state);
                }
                Err(error) => waiting.after(error).await?,
            }
        }
    }

    pub fn note_state(&self, state: StandbyState) {
        *self.state.lock() = state;
    }

    async fn replay_revisions(&self) -> Result<Infallible> {
        loop {
            let known = self.revision();
            let events = self.feed.after(known).await?;
            let replayed = self.persist(async |state| {
                let leases = self
                    .source
                    .leases_of(events.clone(), |id| self.lease_ids.lock().contains(&id))
                    .await?;
                let changes = ReplayRequest {
                    events: events.clone(),
                    leases: leases.clone(),
                    ..ReplayRequest::default()
                };
                let revision = self.standby.replay(state, changes).await?;
                self.lease_ids
                    .lock()
                    .extend(leases.iter().map(|lease| lease.id));
                Ok(revision)
            });
            self.revision
                .send_replace(replayed.await.map_err(|error| match failure(&error) {
                    Failure::Diverged => {
                        diverged(format!("the revisions after {known} do not fit"))
                    }
                    Failure::TooLarge => error.context(format!(
                        "revision {} needs more memory than the target has. {START_AGAIN}",
                        known + 1
                    )),
                    _ => error,
                })?);
            if events.len() < SHORT_REPLAY_BYTES {
                sleep(SHORT_REPLAY_PAUSE).await;
            }
        }
    }

    async fn keep_up(&self) -> Result<Infallible> {
        loop {
            if let Source::Mainstay(store) = &self.source {
                ensure!(
                    !retry(|| store.view()).await?.state.follows(),
                    "the source has moved away, or was restored as a standby. If no copy serves, this one may have the last writes. To follow one that serves, use `migrate run --refill --accept-other-source=REVISION`, with the standby's revision from `migrate status`"
                );
            }
            self.copy_compaction().await?;
            sleep(UPKEEP_INTERVAL).await;
        }
    }

    async fn keep_users(&self) -> Result<Infallible> {
        loop {
            let took = retry(|| async {
                let began = Instant::now();
                self.users.compare_if_written().await?;
                Ok(began.elapsed())
            });
            sleep(UPKEEP_INTERVAL.max(took.await? * REST_FACTOR)).await;
        }
    }

    pub async fn copy_users_version(&self) -> Result<()> {
        let changes = ReplayRequest {
            users_version: self.users.version(),
            ..ReplayRequest::default()
        };
        self.persist(async |state| self.standby.replay(state, changes.clone()).await.map(drop))
            .await
    }

    /// Also tells the standby its lag. Returns the compact revision.
    pub async fn copy_compaction(&self) -> Result<i64> {
        self.persist(async |state| {
            let known = self.standby.view().await?.details.compact_revision;
            let compact_revision = self.source.compact_revision(known).await?;
            let lag_milliseconds = self.lag().map_or(0, |lag| 1 + lag.as_millis() as i64);
            self.standby
                .replay(
                    state,
                    ReplayRequest {
                        compact_revision,
                        lag_milliseconds,
                        ..ReplayRequest::default()
                    },
                )
                .await?;
            Ok(compact_revision)
        })
        .await
    }

    async fn keep_leases(&self) -> Result<Infallible> {
        let mut rest = UPKEEP_INTERVAL;
        loop {
            sleep(rest).await;
            let began = Instant::now();
            self.copy_leases(Ttls::OfNewLeases).await?;
            rest = (began.elapsed() * REST_FACTOR)
                .clamp(UPKEEP_INTERVAL, UPKEEP_INTERVAL * REST_FACTOR);
        }
    }

    pub async fn copy_leases(&self, ttls: Ttls) -> Result<()> {
        self.persist(async |state| {
            let known = self.standby.view_with_leases().await?.details.leases;
            *self.lease_ids.lock() = known.iter().map(|lease| lease.id).collect();
            let difference = self.source.lease_difference(&known, ttls).await?;
            for leases in difference.granted.chunks(LEASES_PER_REPLAY) {
                self.standby
                    .replay(
                        state,
                        ReplayRequest {
                            leases: leases.to_vec(),
                            ..ReplayRequest::default()
                        },
                    )
                    .await?;
            }
            for ended in difference.ended.chunks(LEASES_PER_REPLAY) {
                self.standby
                    .replay(
                        state,
                        ReplayRequest {
                            ended_leases: ended.to_vec(),
                            ..ReplayRequest::default()
                        },
                    )
                    .await?;
            }
            Ok(())
        })
        .await
    }
}
