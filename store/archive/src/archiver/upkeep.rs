//! Deletes what has expired, reads the newest state of each store, and writes that as a new base. This costs the cluster nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use mainstay_bbolt::Writer;
use tokio::time::{Instant, sleep, timeout};

use super::source::Source;
use super::{Archiver, Task, expiry};
use crate::backup::{self, Placement};
use crate::files::temporary;
use crate::locate::partition;
use crate::place::Damaged;
use crate::reader::{Reader, Reading};
use crate::state::UNKNOWN_USERS;
use crate::timeline::{BASES, Base, CUTS, Timeline};
use crate::{Millis, blocking, millis, timestamp, v1};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After failures, the pause grows from the first to the second.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(600);
/// Fewer bytes of segments never cause new bases.
const NEW_BYTES_MIN: u64 = 64 << 20;

/// What one round has found.
#[derive(Default)]
struct Findings {
    damage: BTreeSet<Damaged>,
    /// The stores of the timeline that is being written that need a base from the cluster.
    broken: Vec<u64>,
    /// The size of the newest bases of that timeline.
    base_bytes: u64,
    /// Its list of stores could not be read.
    is_incomplete: bool,
    /// It is reported, but is no reason to repeat the round early.
    lesser_error: Option<anyhow::Error>,
}

/// See [`super::Progress::lost_timeline`].
fn lost_timeline(timelines: &[Timeline], format_1: Option<&String>) -> Option<String> {
    let headers = Vec::from_iter(
        timelines
            .iter()
            .filter_map(|timeline| timeline.header.as_ref()),
    );
    let is_lost = |number: u64, history: u64, revision: i64, time: Millis| {
        let mut later = headers
            .iter()
            .filter(|later| later.origin.timeline > number)
            .peekable();
        later.peek().is_some()
            && !later.any(|later| {
                later.origin.history == history || later.was_restored_after(revision, time)
            })
    };
    let lost = headers.iter().filter(|it| {
        is_lost(
            it.origin.timeline,
            it.origin.history,
            it.revision,
            it.last_time,
        )
    });
    let lost = lost.map(|it| format!("{} with revision {}", it.origin.timeline, it.revision));
    let names = Vec::from_iter(
        format_1
            .filter(|_| is_lost(0, 0, 0, 0))
            .cloned()
            .into_iter()
            .chain(lost),
    );
    (!names.is_empty()).then(|| names.join(", and "))
}

impl<S: Source> Archiver<'_, S> {
    pub(super) async fn keep_up<T>(&self) -> T {
        let (mut stored, mut retry_pause) = (self.stored.subscribe(), RETRY_MIN);
        let mut new_bytes_max = NEW_BYTES_MIN;
        loop {
            let Ok(Some(current)) = stored
                .wait_for(Option::is_some)
                .await
                .map(|tip| tip.as_ref().map(|tip| tip.header.origin.timeline))
            else {
                continue;
            };
            let is_large = std::mem::take(&mut self.shared.lock().new_bytes) > new_bytes_max;
            let outcome = self.tidy(current, is_large).await;
            self.report(
                Task::Upkeep,
                outcome
                    .as_ref()
                    .map_or_else(Some, |found| found.lesser_error.as_ref()),
            );
            let pause = match outcome {
                Ok(Findings {
                    base_bytes,
                    is_incomplete: false,
                    ..
                }) => {
                    (retry_pause, new_bytes_max) = (RETRY_MIN, NEW_BYTES_MIN.max(2 * base_bytes));
                    self.period()
                }
                Ok(_) | Err(_) => {
                    let doubled = RETRY_MAX.min(retry_pause * 2);
                    std::mem::replace(&mut retry_pause, doubled)
                }
            };
            let began = Instant::now();
            let is_due = || {
                // A full disk may have room after the next expiry.
                let is_stuck = self
                    .progress
                    .borrow()
                    .errors
                    .contains_key(&Task::StoreSegment);
                let is_ended = self
                    .stored
                    .borrow()
                    .as_ref()
                    .is_some_and(|tip| tip.header.origin.timeline != current);
                is_ended
                    || (is_stuck && began.elapsed() >= RETRY_MAX)
                    || self.shared.lock().new_bytes > new_bytes_max
            };
            let wait = async {
                while !is_due()
                    && timeout(CHECK_INTERVAL, self.damage_seen.notified())
                        .await
                        .is_err()
                {}
                sleep(CHECK_INTERVAL).await;
            };
            timeout(pause.min(self.period()), wait)
                .await
                .unwrap_or_default();
        }
    }

    /// `is_large` makes all bases due.
    async fn tidy(&self, current: u64, is_large: bool) -> Result<Findings> {
        let (began, uptime, scratch) = (Instant::now(), self.uptime(), &self.settings.scratch_dir);
        let cutoff = uptime.saturating_sub(millis(self.settings.retention));
        let (mut timelines, mut findings) = (self.archive.timelines().await?, Findings::default());
        // Deletions come first, because the rest needs space. If they are not allowed, the rest still runs.
        for timeline in &mut timelines {
            let expired = self.expire(timeline, cutoff, &mut findings).await;
            findings.lesser_error = expired.err().or(findings.lesser_error);
        }
        // The newest first, so that a failure in an old one cannot hide its damage.
        for timeline in timelines
            .iter_mut()
            .rev()
            .filter(|timeline| timeline.check_key().is_ok())
        {
            if timeline.number == current {
                let due = if is_large {
                    uptime
                } else {
                    uptime - millis(self.period()) / 2
                };
                let renewed = self.renew(timeline, due, &mut findings).await;
                let mut shared = self.shared.lock();
                shared.broken = findings
                    .broken
                    .iter()
                    .map(|store| (*store, began))
                    .collect();
                shared.wants_state |= findings.is_incomplete;
                renewed?;
            } else {
                // A timeline that has ended shrinks to bases of its last state.
                let has_expired = timeline
                    .header
                    .as_ref()
                    .is_some_and(|header| header.uptime <= cutoff);
                let mut own = Findings::default();
                let renewed = self
                    .renew(timeline, if has_expired { uptime } else { -1 }, &mut own)
                    .await;
                findings.lesser_error =
                    renewed.err().or(own.lesser_error).or(findings.lesser_error);
                findings.damage.extend(own.damage);
            }
        }
        let format_1 = v1::keep_up(
            self.archive,
            cutoff > 0 && findings.broken.is_empty(),
            scratch,
        )
        .await?;
        for damage in &findings.damage {
            tracing::warn!("{damage}");
        }
        self.progress.send_modify(|progress| {
            progress.verified_at = Some(timestamp((self.clock)()))
                .filter(|_| !findings.is_incomplete)
                .or(progress.verified_at);
            progress.damaged_files = findings.damage.len() as u64;
            progress.ended_timelines = (timelines.len() + format_1.len()).saturating_sub(1) as u64;
            progress.lost_timeline = lost_timeline(&timelines, format_1.last());
            progress.bytes = timelines.iter().map(Timeline::bytes).sum();
        });
        let timeline = timelines.iter().find(|timeline| timeline.number == current);
        if let Some(timeline) =
            timeline.filter(|_| self.progress.borrow().from.is_some() && !findings.is_incomplete)
        {
            self.report_first_time(timeline).await?;
        }
        if timeline.is_none() {
            self.shared.lock().wants_state = true;
        }
        findings.is_incomplete |= timeline.is_none();
        Ok(findings)
    }

    async fn expire(
        &self,
        timeline: &mut Timeline,
        cutoff: Millis,
        findings: &mut Findings,
    ) -> Result<()> {
        for folder in [BASES, CUTS] {
            self.archive
                .remove_leftovers(&format!("{}/{folder}", timeline.number))
                .await?;
        }
        if timeline.check_key().is_ok() {
            findings
                .damage
                .extend(expiry::expire(timeline, cutoff, &self.settings.scratch_dir).await?);
        }
        if let Some((header, first)) = timeline.header.as_ref().zip(timeline.segments.first()) {
            self.shared.lock().first_segment = (header.origin.nonce, *first);
        }
        Ok(())
    }

    /// Reads all stores. Writes a base for each that has changed, unless its base is from after the uptime `due`.
    async fn renew(&self, timeline: &Timeline, due: Millis, findings: &mut Findings) -> Result<()> {
        let (newest, damage) = timeline.newest_readable().await?;
        findings.is_incomplete = damage.is_some();
        findings.damage.extend(damage);
        let Some((newest, header)) = newest
            .zip(timeline.header.as_ref())
            .filter(|_| !findings.is_incomplete)
        else {
            return Ok(());
        };
        let is_recent = async |number| Ok(timeline.header_of(number).await?.uptime > due);
        let recent = partition(&timeline.segments, is_recent)
            .await?
            .1
            .unwrap_or(u64::MAX);
        let (scratch, mut uploaded) = (&self.settings.scratch_dir, Ok(()));
        let mut reader = Reader::new(timeline, &newest, None, scratch)?;
        for (id, store) in newest
            .state
            .stores
            .iter()
            .filter(|(id, _)| !timeline.erased.contains(id))
        {
            let (cursor, damaged_before) = (store.cursor, reader.damage.len());
            let reading = reader.read(store, cursor.revision).await?;
            let Some(reading) =
                reading.filter(|reading| reading.replay.revision == cursor.revision)
            else {
                findings.broken.push(*id);
                continue;
            };
            findings.base_bytes += reading.base.map_or(0, |base| base.bytes);
            let is_due = reading.base.map_or(store.since, |base| base.segment) < recent
                || reader.damage.len() > damaged_before;
            if !reading.has_users {
                findings
                    .broken
                    .extend((is_due || cursor.users_version != UNKNOWN_USERS).then_some(*id));
            } else if is_due
                && (reading.since.is_some() || reading.base.is_none())
                && uploaded.is_ok()
            {
                // One store or a full disk must not end the check.
                match self
                    .rebuild(reading)
                    .await
                    .with_context(|| format!("store {}", store.name()))
                {
                    Ok(file) => {
                        let base = Base::of(
                            &file,
                            &header.origin,
                            *id,
                            newest.segment,
                            (cursor.revision, cursor.users_version),
                        )?;
                        uploaded = self
                            .archive
                            .upload(&base.name(timeline.number), file, scratch)
                            .await;
                    }
                    Err(error) => findings.lesser_error = Some(error),
                }
            }
        }
        findings.damage.extend(reader.damage);
        uploaded
    }

    async fn rebuild(&self, reading: Reading) -> Result<std::fs::File> {
        let mut writer = Writer::new(temporary(&self.settings.scratch_dir)?)?;
        blocking(move || {
            reading.replay.write(&mut writer, &Placement::default())?;
            backup::finish(writer)
        })
        .await
    }
}
