//! The lag of a learner or a replica: the time since it last had every committed entry.
//!
//! The member measures it like a linearizable read, so it needs no clock but its own. It also keeps that time in a file, so
//! that a forced start can say how old the data is.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_threads::{Work, tick};
use tokio::time::Instant;

use crate::health::{Age, Health};
use crate::member_lists::{Role, role};
use crate::peer::pace::Pace;
use crate::process::small_file;
use crate::requests::read_index::ReadIndex;

/// In the member's directory, with the milliseconds since 1970.
const FILE: &str = "current-at";
const INTERVAL: Duration = Duration::from_millis(500);
/// After a crash, the data seems older by at most this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The age of the data in a member's directory. `None` if the member is a voter, or has never caught up.
pub fn saved_age(dir: &Path) -> Option<Duration> {
    let millis = small_file::number(&dir.join(FILE)).unwrap_or_else(|error| {
        tracing::warn!(%error, "the age of the data is unknown");
        None
    })?;
    let time = UNIX_EPOCH.checked_add(Duration::from_millis(millis))?;
    Some(time.elapsed().unwrap_or_default())
}

pub struct LagMeter {
    pub own_id: MemberId,
    pub applied_state: AppliedState,
    pub read_index: Arc<ReadIndex>,
    pub health: Arc<Health>,
    /// Without the member's directory, nothing is saved.
    pub dir: Option<PathBuf>,
}

impl LagMeter {
    /// Runs until the member stops.
    pub async fn run(self) {
        if let Some(age) = self.dir.as_deref().and_then(saved_age) {
            match self.is_learner() {
                true => self.set_age(age, Instant::now()),
                false => self.save(None).await,
            }
        }
        let mut was_voter = false;
        loop {
            if self.is_learner() {
                // It has just applied the entry that took its vote. Otherwise the lag is unknown until it has caught up.
                if was_voter {
                    self.set_age(Duration::ZERO, Instant::now());
                }
                self.measure_while_learner().await;
                *self.health.lag.lock() = None;
                self.save(None).await;
            }
            was_voter = role(&self.applied_state, self.own_id) == Some(Role::Voter);
            tick(INTERVAL).await;
        }
    }

    async fn measure_while_learner(&self) {
        let (mut unsaved, mut next_save) = (None, Instant::now());
        while self.is_learner() {
            let (began, time) = (Instant::now(), SystemTime::now());
            let deadline = began + Pace::new(self.health.election_timeout).stretch(READ_TIMEOUT);
            if let Ok(index) = self.read_index.index(deadline).await {
                self.applied_state.wait_applied(index).await;
                self.set_age(Duration::ZERO, began);
                unsaved = Some(time);
            }
            if let Some(time) = unsaved.take_if(|_| Instant::now() >= next_save) {
                self.save(Some(time)).await;
                next_save = Instant::now() + SAVE_INTERVAL;
            }
            tick(INTERVAL).await;
        }
    }

    fn is_learner(&self) -> bool {
        role(&self.applied_state, self.own_id).is_some_and(Role::is_learner)
    }

    fn set_age(&self, was: Duration, at: Instant) {
        *self.health.lag.lock() = Some(Age { was, at });
    }

    /// `None` removes the file.
    async fn save(&self, time: Option<SystemTime>) {
        let Some(path) = self.dir.as_ref().map(|dir| dir.join(FILE)) else {
            return;
        };
        let since_1970 = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let millis = since_1970.and_then(|since| u64::try_from(since.as_millis()).ok());
        let saved = Work::Write.spawn(move || small_file::set_number(&path, millis));
        if let Err(error) = saved.await.map_err(io::Error::from).flatten() {
            tracing::warn!(%error, "cannot save the age of the data");
        }
    }
}
