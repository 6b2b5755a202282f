//! `status` and `verify`: what can be restored from an archive, and what is wrong with it.

mod files;
pub mod report;
mod times;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use jiff::SignedDuration;

use self::report::{Condition, Files, Origin, Range, Report, TimelineReport};
use self::times::Expired;
use crate::locate::Located;
use crate::reader::Reader;
use crate::restore::lack;
use crate::segment::{Header, overlaps};
use crate::state::{DEFAULT_STORE, StoreState, UNKNOWN_USERS};
use crate::target::NO_TIMELINE;
use crate::timeline::{Base, Timeline, headers, newest};
use crate::{Archive, Millis, timestamp};

/// Two clocks may differ by this much.
const CLOCK_TOLERANCE: Millis = 60_000;
/// The error names at most this many problems.
const PROBLEMS_SHOWN: usize = 20;

pub(crate) struct Check<'a> {
    /// For `verify`, which reads every file. `status` reads only names and a few segments.
    pub scratch: Option<&'a Path>,
    pub store: Option<&'a str>,
    pub max_age: Option<Millis>,
    pub now: Millis,
}

impl Check<'_> {
    /// Fills the report. Fails if anything is wrong.
    pub async fn run(&self, archive: &Archive, report: &mut Report) -> Result<()> {
        let timelines = archive.timelines().await?;
        let mut problems = Vec::new();
        let mut last_time = archive
            .format_1()
            .check(self, timelines.is_empty(), report, &mut problems)
            .await?;
        let newest = newest(&timelines);
        let cutoff = newest
            .and_then(|newest| newest.header.as_ref())
            .map(Header::cutoff);
        for [first, second] in overlaps(&headers(&timelines)) {
            problems.push(format!(
                "timelines {} and {} have grown side by side, so a restore needs `--timeline`. If one is a rehearsal, remove it with `archive delete`",
                first.timeline, second.timeline
            ));
        }
        // The last one first, because its archivers have let the files of the earlier ones expire.
        let begin = cutoff.unwrap_or_default();
        let (mut expired, mut checked) = (Expired::new(&timelines, begin), Vec::new());
        for timeline in timelines.iter().rev() {
            let mut own = Vec::new();
            let found = self.check_timeline(timeline, begin, &mut expired, &mut own);
            checked.push((timeline, found.await?, own));
        }
        for (timeline, (mut described, time), mut own) in checked.into_iter().rev() {
            let is_newest = newest.is_some_and(|newest| newest.number == timeline.number);
            if let (true, Err(error)) = (
                is_newest && (archive.key.is_some() || self.scratch.is_some()),
                timeline.check_key(),
            ) {
                problems.push(error.to_string());
            }
            // Nothing can repair it any more, and it must not hide new damage.
            if !is_newest
                && timeline
                    .header
                    .as_ref()
                    .is_some_and(|header| Some(header.uptime) < cutoff)
                && let Some(described) = &mut described
            {
                described.damage.append(&mut own);
            }
            report.timelines.extend(described);
            problems.append(&mut own);
            if newest.is_some_and(|newest| timeline.number <= newest.number) || last_time.is_none()
            {
                last_time = time.or(last_time.filter(|_| self.store.is_some()));
            }
        }
        // A plain restore would refuse, and nobody should learn that in a disaster.
        if let Some(newest) = newest.filter(|_| self.scratch.is_some()) {
            problems.extend(newest.doubt_about_end().await?);
        }
        match (last_time, self.store) {
            (Some(time), _) => problems.extend(self.check_age(time)),
            (None, _) if !problems.is_empty() => {}
            (None, Some(name)) => bail!("the archive has no store {name:?}"),
            (None, None) => bail!(NO_TIMELINE),
        }
        let mut seen = BTreeSet::new();
        problems.retain(|problem| seen.insert(problem.clone()));
        report.problems.clone_from(&problems);
        if problems.len() > PROBLEMS_SHOWN {
            let more = problems.drain(PROBLEMS_SHOWN..).count();
            problems.push(format!("and {more} more problems"));
        }
        ensure!(problems.is_empty(), problems.join("\n"));
        Ok(())
    }

    fn check_age(&self, time: Millis) -> Option<String> {
        let (limit, age) = (self.max_age?, self.now.saturating_sub(time));
        let shown = |millis: Millis| format!("{:#}", SignedDuration::from_secs(millis / 1000));
        if age > limit {
            Some(format!(
                "the last cut, of {}, is {} old; the limit is {}",
                timestamp(time),
                shown(age),
                shown(limit)
            ))
        } else {
            (age < -CLOCK_TOLERANCE).then(|| {
                format!(
                    "the last cut, of {}, is in the future: a clock is wrong",
                    timestamp(time)
                )
            })
        }
    }

    /// Returns the report and the time of the last state, if the timeline has the store.
    async fn check_timeline(
        &self,
        timeline: &Timeline,
        cutoff: Millis,
        expired: &mut Expired,
        problems: &mut Vec<String>,
    ) -> Result<(Option<TimelineReport>, Option<Millis>)> {
        let (number, has_key) = (timeline.number, timeline.check_key().is_ok());
        let (mut newest, damage) = match has_key {
            true => timeline.newest_readable().await?,
            false => (None, None),
        };
        if let (Some(name), Some(all)) = (self.store, newest.clone()) {
            newest = timeline.last_of_store(all, name).await?;
            if newest.is_none() && damage.is_none() {
                return Ok((None, None));
            }
        }
        problems.extend(damage.map(|damage| damage.to_string()));
        let origin = timeline.header.as_ref().map(|header| &header.origin);
        let mut report = TimelineReport {
            id: number.to_string(),
            format: timeline.format(),
            origin: origin.map(|origin| Origin {
                cluster: format!("{:x}", origin.cluster),
                started: origin.reason.clone(),
                key: origin.key_id.clone(),
            }),
            ..TimelineReport::default()
        };
        let only = self
            .store
            .zip(newest.as_ref())
            .and_then(|(name, newest)| newest.state.named(name));
        let (only, mut read) = (only.map(|store| store.cursor.id), BTreeSet::new());
        match (&newest, &timeline.header) {
            (Some(newest), _) => {
                let lacking = self
                    .check_stores(timeline, newest, only, &mut read, problems)
                    .await?;
                describe_stores(timeline, newest, only, &lacking, &mut report);
                if self.scratch.is_none()
                    && lacking.is_empty()
                    && let Some(first) = timeline.first_restorable(cutoff, only).await?
                {
                    report.times = Some(Range::of_times(
                        first.last_time.min(newest.time),
                        newest.time,
                    ));
                }
            }
            (None, Some(header)) if !has_key => {
                describe_without_key(timeline, header, &mut report, problems).await
            }
            (None, _) => report.state = Condition::Damaged,
        }
        files::check_names(timeline, problems);
        if let Some(scratch) = self.scratch {
            let bases = files::whole_bases(timeline, only, &read, scratch, problems).await?;
            let mut times = times::Times::new(timeline, bases, only, cutoff, expired);
            files::read_segments(timeline, &mut times, problems).await?;
            times.report(&mut report);
        }
        report.files = Some(Files {
            bases: timeline.bases.len(),
            segments: timeline.segments.len(),
            bytes: timeline.bytes(),
        });
        let of_header = timeline
            .header
            .as_ref()
            .filter(|_| {
                self.store.is_none() || (timeline.archive.key.is_none() && self.scratch.is_none())
            })
            .map(|header| header.last_time);
        Ok((Some(report), newest.map(|newest| newest.time).or(of_header)))
    }

    /// What keeps the last state of the timeline from being restored.
    pub async fn problems_of_newest(&self, timeline: &Timeline) -> Result<Vec<String>> {
        let (newest, damage) = timeline.newest_readable().await?;
        let mut problems = Vec::from_iter(damage.map(|damage| damage.to_string()));
        if let Some(newest) = newest {
            self.check_stores(timeline, &newest, None, &mut BTreeSet::new(), &mut problems)
                .await?;
        }
        Ok(problems)
    }

    /// Returns the stores whose newest state cannot be restored. `read` gets the bases that were found whole.
    async fn check_stores(
        &self,
        timeline: &Timeline,
        newest: &Located,
        only: Option<u64>,
        read: &mut BTreeSet<Base>,
        problems: &mut Vec<String>,
    ) -> Result<BTreeSet<u64>> {
        let reader = self
            .scratch
            .map(|scratch| Reader::new(timeline, newest, only, scratch));
        let (mut reader, mut lacking) = (reader.transpose()?, BTreeSet::new());
        for store in stores(timeline, newest, only) {
            let name = store.name();
            let problem = match &mut reader {
                None if store.is_behind => Some(format!("the archiver is still catching up with the store {name}")),
                None => (!has_base(timeline, store)).then(|| format!("the store {name} has no base: the backup is not complete yet, or was deleted")),
                Some(reader) => {
                    let reading = reader.read(store, store.cursor.revision).await?;
                    read.extend(reading.as_ref().and_then(|reading| reading.base));
                    match reading {
                        Some(reading) if reading.is_exact(store) => {
                            let lacks_users = !reading.has_users && store.cursor.users_version != UNKNOWN_USERS;
                            lacks_users.then(|| format!("the newest users and roles of the store {name} are not in the archive"))
                        }
                        other => Some(lack(store, other.map(|reading| reading.replay.revision), reader)),
                    }
                }
            };
            if let Some(problem) = problem {
                lacking.insert(store.cursor.id);
                problems.push(format!("timeline {}: {problem}", timeline.number));
            }
        }
        Ok(lacking)
    }
}

async fn describe_without_key(
    timeline: &Timeline,
    header: &Header,
    report: &mut TimelineReport,
    problems: &mut Vec<String>,
) {
    report.state = Condition::NoKey;
    match timeline
        .bases_of(DEFAULT_STORE)
        .iter()
        .min_by_key(|base| base.revision)
    {
        Some(first) => {
            report.revisions = Some(Range {
                first: first.revision,
                last: header.revision,
            });
            let since = timeline
                .header_of(first.segment)
                .await
                .map_or(header.first_time, |it| it.last_time);
            report.times = Some(Range::of_times(since, header.last_time));
        }
        None => problems.push(format!("timeline {} has no base", timeline.number)),
    }
}

fn stores<'a>(
    timeline: &'a Timeline,
    newest: &'a Located,
    only: Option<u64>,
) -> impl Iterator<Item = &'a StoreState> {
    let is_wanted =
        move |id: &u64| only.is_none_or(|only| only == *id) && !timeline.erased.contains(id);
    newest
        .state
        .stores
        .values()
        .filter(move |store| is_wanted(&store.cursor.id))
}

/// By the names of the files.
fn has_base(timeline: &Timeline, store: &StoreState) -> bool {
    let has_start = store.has_start_in(&timeline.segments);
    let mut bases = timeline.bases_of(store.cursor.id).iter();
    (has_start && store.gap_until == 0) || bases.any(|base| base.revision >= store.gap_until)
}

fn describe_stores(
    timeline: &Timeline,
    newest: &Located,
    only: Option<u64>,
    lacking: &BTreeSet<u64>,
    report: &mut TimelineReport,
) {
    let id = only.unwrap_or(DEFAULT_STORE);
    let first = timeline.bases_of(id).iter().map(|base| base.revision).min();
    match lacking.contains(&id) {
        true => report.state = Condition::Incomplete,
        false => {
            report.revisions = Some(Range {
                first: first.unwrap_or(1),
                last: newest.state.cursor(id).revision,
            })
        }
    }
    report.has_other_stores = only.is_none() && newest.state.last_store_id > 0;
    report.users_unknown = newest.state.cursor(id).users_version == UNKNOWN_USERS;
    let others = stores(timeline, newest, only)
        .filter(|store| store.cursor.id != DEFAULT_STORE || store.cursor.standby);
    report.stores = Vec::from_iter(others.map(|store| report::Store {
        name: store.name(),
        until: (!lacking.contains(&store.cursor.id)).then(|| timestamp(newest.time)),
        revision: store.cursor.revision,
        standby: store.cursor.standby,
    }));
    let is_kept = |store: &&crate::state::DeletedStore| {
        only.is_none()
            && !timeline.erased.contains(&store.id)
            && timeline.segments.first() < Some(&store.segment)
    };
    let deleted = newest.state.deleted.iter().filter(is_kept);
    report.deleted_stores = deleted.map(|store| store.name.clone()).collect();
}
