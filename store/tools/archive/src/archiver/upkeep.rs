//! Deletes what has expired, reads the newest state of each store, and writes that as a new base. This costs the cluster nothing.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;

use anyhow::{Context as _, Result};
use mainstay_bbolt::{Form, Writer};
use mainstay_connect::backup;
use tokio::time::{Instant, sleep, timeout};

use super::source::Source;
use super::{Archiver, Task, expiry};
use crate::backup::Placement;
use crate::files::temporary;
use crate::locate::partition;
use crate::place::Damaged;
use crate::reader::{Reader, Reading};
use crate::segment::{Header, overlaps};
use crate::state::{StoreState, UNKNOWN_USERS};
use crate::timeline::{BASES, Base, CUTS, Timeline, headers, segment_name};
use crate::{Millis, blocking, millis, timestamp};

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
    /// The whole bases of that timeline, and the size of those that were read.
    bases: Vec<Base>,
    base_bytes: u64,
    /// Its list of stores could not be read.
    is_incomplete: bool,
    /// It is reported, but is no reason to repeat the round early.
    lesser_error: Option<anyhow::Error>,
}

/// See [`super::Progress::lost_timeline`].
fn lost_timeline(headers: &[&Header], format_1: Option<&String>) -> Option<String> {
    let is_lost = |end: &Header| {
        let later = Vec::from_iter(headers.iter().filter(|later| {
            later.origin.timeline > end.origin.timeline && !end.has_outlived(later.origin.timeline)
        }));
        !later.is_empty()
            && !later.iter().any(|later| {
                later.origin.history == end.origin.history
                    || later.was_restored_after(end.revision, end.last_time)
            })
    };
    let lost = headers
        .iter()
        .filter(|end| is_lost(end))
        .map(|end| format!("{} with revision {}", end.origin.timeline, end.revision));
    let names = Vec::from_iter(
        format_1
            .filter(|_| is_lost(&Header::default()))
            .cloned()
            .into_iter()
            .chain(lost),
    );
    (!names.is_empty()).then(|| names.join(", and "))
}

fn after_ended(own: &Header, timelines: &[Timeline]) -> Option<String> {
    let is_other = |header: &Header| header.origin.history != own.origin.history;
    let last = timelines
        .iter()
        .rfind(|timeline| timeline.header.as_ref().is_some_and(is_other))?;
    overlaps(&headers(timelines))
        .is_empty()
        .then(|| segment_name(last.number, last.last_segment() + 1))
}

fn is_full(error: &anyhow::Error) -> bool {
    let mut causes = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|cause| {
        matches!(
            cause.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded
        )
    })
}

impl<S: Source> Archiver<'_, S> {
    pub(super) async fn keep_up<T>(&self) -> T {
        let mut retry_pause = RETRY_MIN;
        let mut new_bytes_max = NEW_BYTES_MIN;
        loop {
            let own = self.for_expiry(self.stored_header().await);
            // An idle cluster causes too few segments for a short retention.
            self.shared.lock().wants_state |= self.uptime() - own.uptime > millis(self.period());
            let is_large = std::mem::take(&mut self.shared.lock().new_bytes) > new_bytes_max;
            let outcome = self.tidy(&own, is_large).await;
            self.report(
                Task::Upkeep,
                outcome
                    .as_ref()
                    .map_or_else(Some, |found| found.lesser_error.as_ref()),
            );
            let pause = match outcome {
                Ok(found) if !found.is_incomplete => {
                    retry_pause = RETRY_MIN;
                    new_bytes_max = NEW_BYTES_MIN.max(2 * found.base_bytes);
                    self.period()
                }
                Ok(_) | Err(_) => {
                    let doubled = RETRY_MAX.min(retry_pause * 2);
                    std::mem::replace(&mut retry_pause, doubled)
                }
            };
            timeout(
                pause.min(self.period()),
                self.wait_for_cause(&own, new_bytes_max),
            )
            .await
            .unwrap_or_default();
        }
    }

    /// The header by which files expire. Its retention begins no later than that of the stored one, because `verify` would take
    /// a base that expires earlier for lost. Only an archive that stays full must get room before it can store a later header.
    fn for_expiry(&self, stored: Header) -> Header {
        let live = Header {
            uptime: self.uptime(),
            retention: millis(self.settings.retention),
            ..stored.clone()
        };
        let lead = live.cutoff().saturating_sub(stored.cutoff());
        match self.is_failing(Task::StoreSegment) && lead >= millis(RETRY_MAX) {
            true => live,
            false => Header {
                retention: stored.retention.max(live.retention),
                ..stored
            },
        }
    }

    /// Waits for a reason to run the upkeep early.
    async fn wait_for_cause(&self, own: &Header, new_bytes_max: u64) {
        let began = Instant::now();
        let is_due = || {
            let stored = self.stored.borrow().as_ref().map(|tip| tip.header.clone());
            // A full disk may have room after the next expiry.
            (self.is_failing(Task::StoreSegment) && began.elapsed() >= RETRY_MAX)
                || stored
                    .map(|stored| self.for_expiry(stored))
                    .is_some_and(|now| {
                        now.outlived != own.outlived || now.retention < own.retention
                    })
                || self.shared.lock().new_bytes > new_bytes_max
        };
        while !is_due()
            && timeout(CHECK_INTERVAL, self.damage_seen.notified())
                .await
                .is_err()
        {}
        sleep(CHECK_INTERVAL).await;
    }

    /// `own` is from [`Self::for_expiry`]. `is_large` makes all bases due.
    async fn tidy(&self, own: &Header, is_large: bool) -> Result<Findings> {
        let (began, uptime) = (Instant::now(), self.uptime());
        let mut timelines = self.archive.timelines().await?;
        let is_own = |timeline: &Timeline| {
            timeline
                .header
                .as_ref()
                .is_some_and(|header| header.origin == own.origin)
        };
        let current = timelines
            .iter()
            .position(is_own)
            .context("its timeline is gone, or is that of another archive")?;
        let cutoff = |timeline: &Timeline| expiry::cutoff(own, timeline.header.as_ref()?);
        let mut findings = Findings::default();
        self.shared.lock().first_segment = None;
        // Deletions come first, because the rest needs space. If they are not allowed, the rest still runs.
        for timeline in &mut timelines {
            if let Some(cutoff) = cutoff(timeline) {
                match self.expire(timeline, cutoff).await {
                    Ok(damage) if is_own(timeline) => findings.damage.extend(damage),
                    outcome => findings.lesser_error = outcome.err().or(findings.lesser_error),
                }
            }
        }
        let current = &timelines[current];
        let due = if is_large {
            uptime
        } else {
            uptime - millis(self.period()) / 2
        };
        let renewed = self.renew(current, Some(due), &mut findings).await;
        {
            let mut shared = self.shared.lock();
            shared.after_ended = after_ended(own, &timelines);
            shared.first_segment = current.segments.first().copied();
            shared.broken = findings
                .broken
                .iter()
                .map(|store| (*store, began))
                .collect();
            shared.wants_state |= findings.is_incomplete;
            findings.bases.iter().for_each(|base| shared.rely_on(*base));
        }
        renewed?;
        for timeline in timelines
            .iter()
            .filter(|timeline| !is_own(timeline) && timeline.check_key().is_ok())
        {
            // A timeline that has ended shrinks to bases of its last state.
            let end = timeline.header.as_ref().map(|header| header.uptime);
            let mut of_ended = Findings::default();
            let renewed = self
                .renew(
                    timeline,
                    end.filter(|_| end <= cutoff(timeline)),
                    &mut of_ended,
                )
                .await;
            findings.lesser_error = renewed
                .err()
                .or(of_ended.lesser_error)
                .or(findings.lesser_error);
            if end.is_none_or(|end| end >= own.cutoff()) {
                findings.damage.extend(of_ended.damage);
            }
        }
        let format_1 = self.archive.format_1().keep_up().await?;
        self.report_findings(&findings, &timelines, &format_1);
        if self.progress.borrow().from.is_some() && !findings.is_incomplete {
            self.report_first_time(current).await?;
        }
        Ok(findings)
    }

    fn report_findings(&self, findings: &Findings, timelines: &[Timeline], format_1: &[String]) {
        for damage in &findings.damage {
            tracing::warn!("{damage}");
        }
        self.progress.send_modify(|progress| {
            if !findings.is_incomplete {
                progress.verified_at = Some(timestamp((self.clock)()));
            }
            progress.damaged_files = findings.damage.len() as u64;
            progress.ended_timelines = (timelines.len() + format_1.len()).saturating_sub(1) as u64;
            progress.lost_timeline = lost_timeline(&headers(timelines), format_1.last());
            progress.overlaps = overlaps(&headers(timelines)).len() as u64;
            progress.bytes = timelines.iter().map(Timeline::bytes).sum();
        });
    }

    async fn expire(&self, timeline: &mut Timeline, cutoff: Millis) -> Result<BTreeSet<Damaged>> {
        for folder in [BASES, CUTS] {
            self.archive
                .remove_leftovers(&format!("{}/{folder}", timeline.number))
                .await?;
        }
        match timeline.check_key() {
            Ok(()) => expiry::expire(timeline, cutoff, &self.settings.scratch_dir).await,
            Err(_) => Ok(BTreeSet::new()),
        }
    }

    /// Reads all stores. Writes a base for each that has changed, unless its base is from after the uptime `due`. Without
    /// `due`, it writes nothing.
    async fn renew(
        &self,
        timeline: &Timeline,
        due: Option<Millis>,
        findings: &mut Findings,
    ) -> Result<()> {
        let (newest, damage) = timeline.newest_readable().await?;
        findings.is_incomplete = damage.is_some();
        findings.damage.extend(damage);
        let Some((newest, header)) = newest
            .zip(timeline.header.as_ref())
            .filter(|_| !findings.is_incomplete)
        else {
            return Ok(());
        };
        let is_recent = async |number| Ok(Some(timeline.header_of(number).await?.uptime) > due);
        let recent = partition(&timeline.segments, is_recent)
            .await?
            .1
            .unwrap_or(u64::MAX);
        let (scratch, mut uploaded) = (&self.settings.scratch_dir, Ok(()));
        let mut reader = Reader::new(timeline, &newest, None, scratch)?;
        let mut stores = newest
            .state
            .stores
            .values()
            .filter(|store| !timeline.erased.contains(&store.cursor.id));
        while let Some(store) = stores.next() {
            let cursor = store.cursor;
            let damaged_before = reader.damage.len();
            let reading = reader.read(store, cursor.revision).await;
            if reading.as_ref().is_err_and(is_full) {
                // A base from the cluster needs no scratch space for the changes.
                let has_changed = |store: &&StoreState| {
                    timeline
                        .bases_of(store.cursor.id)
                        .iter()
                        .all(|base| base.segment < store.changed_in.min(recent))
                };
                findings.broken.extend(
                    [store]
                        .into_iter()
                        .chain(&mut stores)
                        .filter(has_changed)
                        .map(|store| store.cursor.id),
                );
            }
            let Some(reading) =
                reading?.filter(|reading| reading.replay.revision == cursor.revision)
            else {
                findings.broken.push(cursor.id);
                continue;
            };
            findings.base_bytes += reading.base.map_or(0, |base| base.bytes);
            findings.bases.extend(reading.base);
            let is_damaged = reader.damage.len() > damaged_before;
            let is_due = due.is_some()
                && (is_damaged || reading.base.map_or(store.since, |base| base.segment) < recent);
            if !reading.has_users {
                findings
                    .broken
                    .extend((is_due || cursor.users_version != UNKNOWN_USERS).then_some(cursor.id));
            } else if is_due
                && (is_damaged || reading.since.is_some() || reading.base.is_none())
                && uploaded.is_ok()
            {
                // One store or a full disk must not end the check.
                match self.rebuild(reading).await {
                    Ok(file) => {
                        let base = Base::of(
                            &file,
                            &header.origin,
                            cursor.id,
                            newest.segment,
                            (cursor.revision, cursor.users_version),
                        )?;
                        uploaded = self
                            .upload(&base.name(timeline.number), file)
                            .await
                            .inspect(|()| findings.bases.push(base));
                    }
                    Err(error) => {
                        findings.broken.push(cursor.id);
                        findings.lesser_error =
                            Some(error.context(format!("store {}", store.name())));
                    }
                }
            }
        }
        findings.damage.extend(reader.damage);
        uploaded
    }

    async fn rebuild(&self, reading: Reading) -> Result<std::fs::File> {
        let scratch = self.settings.scratch_dir.clone();
        let mut writer = Writer::new(temporary(&scratch)?, Form::Compressed)?;
        blocking(move || {
            (reading.replay).write(&mut writer, &Placement::default(), &scratch)?;
            backup::finish(writer)
        })
        .await
    }
}
