//! `status` and `verify`: what can be restored from an archive, and what is wrong with it.

mod files;
mod times;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use jiff::SignedDuration;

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
    /// Prints the report. Fails if anything is wrong.
    pub async fn run(&self, archive: &Archive, out: &mut impl Write) -> Result<()> {
        let timelines = archive.timelines().await?;
        let mut problems = Vec::new();
        let mut last_time = archive
            .format_1()
            .check(self, timelines.is_empty(), out, &mut problems)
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
        for timeline in &timelines {
            let is_newest = newest.is_some_and(|newest| newest.number == timeline.number);
            if let (true, Err(error)) = (
                is_newest && (archive.key.is_some() || self.scratch.is_some()),
                timeline.check_key(),
            ) {
                problems.push(error.to_string());
            }
            let mut own = Vec::new();
            let time = self
                .check_timeline(timeline, cutoff.unwrap_or_default(), out, &mut own)
                .await?;
            // Nothing can repair it any more, and it must not hide new damage.
            if !is_newest
                && timeline
                    .header
                    .as_ref()
                    .is_some_and(|header| Some(header.uptime) < cutoff)
            {
                own.drain(..)
                    .try_for_each(|problem| writeln!(out, "  damage     {problem}"))?;
            }
            problems.append(&mut own);
            if newest.is_some_and(|newest| timeline.number <= newest.number) || last_time.is_none()
            {
                last_time = time.or(last_time.filter(|_| self.store.is_some()));
            }
        }
        match (last_time, self.store) {
            (Some(time), _) => problems.extend(self.check_age(time)),
            (None, _) if !problems.is_empty() => {}
            (None, Some(name)) => bail!("the archive has no store {name:?}"),
            (None, None) => bail!(NO_TIMELINE),
        }
        let mut seen = BTreeSet::new();
        problems.retain(|problem| seen.insert(problem.clone()));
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

    /// Returns the time of the last state, if the timeline has the store.
    async fn check_timeline(
        &self,
        timeline: &Timeline,
        cutoff: Millis,
        out: &mut impl Write,
        problems: &mut Vec<String>,
    ) -> Result<Option<Millis>> {
        let (number, has_key) = (timeline.number, timeline.check_key().is_ok());
        let (mut newest, damage) = match has_key {
            true => timeline.newest_readable().await?,
            false => (None, None),
        };
        if let (Some(name), Some(all)) = (self.store, newest.clone()) {
            newest = timeline.last_of_store(all, name).await?;
            if newest.is_none() && damage.is_none() {
                return Ok(None);
            }
        }
        problems.extend(damage.map(|damage| damage.to_string()));
        writeln!(out, "timeline {number}")?;
        if let Some(origin) = timeline.header.as_ref().map(|header| &header.origin) {
            writeln!(out, "  cluster    {:x}", origin.cluster)?;
            writeln!(out, "  started    {}", origin.reason.escape_debug())?;
            writeln!(
                out,
                "  key        {}",
                origin.key_id.as_deref().unwrap_or("none").escape_debug()
            )?;
        }
        let only = self
            .store
            .zip(newest.as_ref())
            .and_then(|(name, newest)| newest.state.named(name));
        let (only, mut read) = (only.map(|store| store.cursor.id), BTreeSet::new());
        let mut store_lines = Vec::new();
        match (&newest, &timeline.header) {
            (Some(newest), _) => {
                let lacking = self
                    .check_stores(timeline, newest, only, &mut read, problems)
                    .await?;
                print_revisions(newest, timeline, only, &lacking, out)?;
                if self.scratch.is_none()
                    && lacking.is_empty()
                    && let Some(first) = timeline.first_restorable(cutoff, only).await?
                {
                    times::print_range(first.last_time.min(newest.time), newest.time, out)?;
                }
                store_lines = describe_stores(timeline, newest, only, &lacking);
            }
            (None, Some(header)) if !has_key => {
                print_without_key(timeline, header, out, problems).await?
            }
            (None, _) => writeln!(out, "  revisions  none, because it is damaged")?,
        }
        files::check_names(timeline, problems);
        if let Some(scratch) = self.scratch {
            let bases = files::whole_bases(timeline, only, &read, scratch, problems).await?;
            let mut times = times::Times::new(timeline, bases, only, cutoff);
            files::read_segments(timeline, &mut times, problems).await?;
            times.print(out)?;
        }
        let (bases, segments) = (timeline.bases.len(), timeline.segments.len());
        writeln!(
            out,
            "  files      {bases} bases and {segments} segments, {} bytes",
            timeline.bytes()
        )?;
        store_lines
            .iter()
            .try_for_each(|line| writeln!(out, "{line}"))?;
        let of_header = timeline
            .header
            .as_ref()
            .filter(|_| {
                self.store.is_none() || (timeline.archive.key.is_none() && self.scratch.is_none())
            })
            .map(|header| header.last_time);
        Ok(newest.map(|newest| newest.time).or(of_header))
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

async fn print_without_key(
    timeline: &Timeline,
    header: &Header,
    out: &mut impl Write,
    problems: &mut Vec<String>,
) -> Result<()> {
    match timeline
        .bases_of(DEFAULT_STORE)
        .iter()
        .min_by_key(|base| base.revision)
    {
        Some(first) => {
            writeln!(
                out,
                "  revisions  {} to {}",
                first.revision, header.revision
            )?;
            let since = timeline
                .header_of(first.segment)
                .await
                .map_or(header.first_time, |it| it.last_time);
            times::print_range(since, header.last_time, out)?;
        }
        None => problems.push(format!("timeline {} has no base", timeline.number)),
    }
    Ok(writeln!(
        out,
        "  stores     unknown, and their bases not checked, without the timeline's own key"
    )?)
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

fn print_revisions(
    newest: &Located,
    timeline: &Timeline,
    only: Option<u64>,
    lacking: &BTreeSet<u64>,
    out: &mut impl Write,
) -> Result<()> {
    let id = only.unwrap_or(DEFAULT_STORE);
    let first = timeline.bases_of(id).iter().map(|base| base.revision).min();
    match lacking.contains(&id) {
        true => writeln!(out, "  revisions  not up to the newest")?,
        false => writeln!(
            out,
            "  revisions  {} to {}",
            first.unwrap_or(1),
            newest.state.cursor(id).revision
        )?,
    }
    if only.is_none() && newest.state.last_store_id > 0 {
        writeln!(
            out,
            "             of the default store alone; for all stores, give a time"
        )?;
    }
    if newest.state.cursor(id).users_version == UNKNOWN_USERS {
        writeln!(
            out,
            "  users      unknown, because the cluster does not tell their changes; a restore needs consent"
        )?;
    }
    Ok(())
}

fn describe_stores(
    timeline: &Timeline,
    newest: &Located,
    only: Option<u64>,
    lacking: &BTreeSet<u64>,
) -> Vec<String> {
    let others = stores(timeline, newest, only)
        .filter(|store| store.cursor.id != DEFAULT_STORE || store.cursor.standby);
    let describe = |store: &StoreState| match lacking.contains(&store.cursor.id) {
        true => format!(
            "store {}: not up to the newest state",
            store.name().escape_debug()
        ),
        false => format!(
            "store {}: until {}, revision {}{}",
            store.name().escape_debug(),
            timestamp(newest.time),
            store.cursor.revision,
            if store.cursor.standby {
                ", a standby"
            } else {
                ""
            }
        ),
    };
    let mut lines = Vec::from_iter(others.map(describe));
    let is_kept = |store: &&crate::state::DeletedStore| {
        only.is_none()
            && !timeline.erased.contains(&store.id)
            && timeline.segments.first() < Some(&store.segment)
    };
    let deleted = newest.state.deleted.iter().filter(is_kept);
    lines.extend(deleted.map(|store| {
        format!(
            "deleted store {}: kept until the retention ends",
            store.name.escape_debug()
        )
    }));
    lines.sort();
    lines
}
