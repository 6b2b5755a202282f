//! Finds the timeline and the revision that a person asks for.

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use jiff::Timestamp;

use crate::catalogue::{Base, Timeline};
use crate::segment::Mark;
use crate::{Archive, Millis, timestamp};

/// A time that is further than this after its mark may have missed many writes.
const MARK_AGE_MAX: Millis = 5_000;

pub(crate) const NO_TIMELINE: &str = "this directory has no timeline: it is not that of an archive, or the archiver has never reached its cluster";
pub(crate) const NO_BASE: &str = "has no base: the backup is not complete yet, or was deleted";

/// Without a revision or a time, this is the newest state in the archive.
#[derive(Clone, Debug, Default, Args)]
pub struct Target {
    /// The state after this revision.
    #[arg(long, conflicts_with = "time", value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: Option<i64>,
    /// The state at this time, with a zone: `2026-03-01T14:30:00Z` or `2026-03-01T15:30:00+01:00`.
    #[arg(long, value_parser = time)]
    pub time: Option<Timestamp>,
    /// The timeline, if several have the target. `status` lists them.
    #[arg(long, value_name = "ID")]
    pub timeline: Option<String>,
}

fn time(text: &str) -> Result<Timestamp> {
    let time = text.parse().ok();
    time.context("expected a date, a time and a zone, such as 2026-03-01T14:30:00Z")
}

pub(crate) struct Found<'a> {
    pub timeline: &'a Timeline,
    pub revision: i64,
    /// The mark of the time that was asked for. Otherwise the first mark that includes the revision,
    /// or the last one before it.
    pub mark: Option<Mark>,
}

impl Found<'_> {
    /// The newest base that has neither later writes nor, if possible, later users.
    pub fn base(&self) -> Result<&Base> {
        let bases = || {
            self.timeline
                .bases
                .iter()
                .filter(|base| base.revision <= self.revision)
        };
        let users = self.mark.map_or(u64::MAX, |mark| mark.users);
        let newest = bases()
            .filter(|base| base.users <= users)
            .max_by_key(|base| (base.users, base.revision));
        newest
            .or_else(|| bases().next())
            .context("the timeline has no base before the target")
    }
}

impl Target {
    pub(crate) fn choose<'a>(&self, timelines: &'a [Timeline]) -> Result<&'a Timeline> {
        let mut usable: Vec<&Timeline> = timelines
            .iter()
            .filter(|timeline| !timeline.bases.is_empty())
            .collect();
        ensure!(!timelines.is_empty(), NO_TIMELINE);
        ensure!(!usable.is_empty(), "the archive {NO_BASE}");
        let all = ranges(&usable);
        if let Some(id) = &self.timeline {
            usable.retain(|timeline| timeline.id == *id);
            ensure!(
                !usable.is_empty(),
                "there is no timeline {id:?}. The archive has {all}"
            );
        }
        if let Some(revision) = self.revision {
            usable.retain(|timeline| {
                (timeline.first_revision()..=timeline.last_revision()).contains(&revision)
            });
        } else if let Some(time) = self.time.map(Timestamp::as_millisecond) {
            usable
                .retain(|timeline| (timeline.first_time()..=timeline.last_time()).contains(&time));
        } else if let Some(newest) = usable
            .iter()
            .copied()
            .max_by_key(|timeline| timeline.last_time())
        {
            // A cluster that was created again empty has the newest timeline, but not the data.
            usable.retain(|other| {
                other.id == newest.id || other.last_revision() > newest.last_revision()
            });
        }
        match usable[..] {
            [timeline] => Ok(timeline),
            [] => bail!("the target is not in the archive, which has {all}"),
            _ => bail!(
                "several timelines fit; name one with the option `timeline`: {}",
                ranges(&usable)
            ),
        }
    }

    pub(crate) async fn find<'a>(
        &self,
        archive: &Archive,
        timelines: &'a [Timeline],
    ) -> Result<Found<'a>> {
        let timeline = self.choose(timelines)?;
        archive.check_key(timeline)?;
        if let Some(time) = self.time {
            let mark = mark_at(archive, timeline, time.as_millisecond()).await?;
            return Ok(Found {
                timeline,
                revision: mark.revision,
                mark: Some(mark),
            });
        }
        let revision = self.revision.unwrap_or_else(|| timeline.last_revision());
        let is_later = |mark: &Mark| self.revision.is_some() && mark.revision >= revision;
        let start = timeline
            .deltas
            .iter()
            .position(|delta| self.revision.is_some() && delta.last >= revision);
        let (before, after) = marks_around(archive, timeline, start, is_later).await;
        Ok(Found {
            timeline,
            revision,
            mark: after.or(before),
        })
    }
}

async fn mark_at(archive: &Archive, timeline: &Timeline, time: Millis) -> Result<Mark> {
    let start = timeline.deltas.iter().position(|delta| delta.time >= time);
    let (before, after) = marks_around(archive, timeline, start, |mark| mark.time > time).await;
    let has_base = |mark: &Mark| mark.revision >= timeline.first_revision();
    let (before, after) = (before.filter(has_base), after.filter(has_base));
    match before {
        Some(mark)
            if time - mark.time <= MARK_AGE_MAX
                || after.is_some_and(|after| after.has_state_of(&mark)) =>
        {
            Ok(mark)
        }
        _ => {
            let show =
                |mark: Mark| format!("revision {} at {}", mark.revision, timestamp(mark.time));
            let nearest: Vec<String> = before.into_iter().chain(after).map(show).collect();
            bail!(
                "the archive does not know the revision at {}: the archiver did not run or was starting, or a segment is damaged. \
                 The nearest targets are [{}]; revisions between them can be restored by number",
                timestamp(time),
                nearest.join(", ")
            )
        }
    }
}

/// The last mark that is not later than the target, and the first that is. The search goes both ways from
/// the segment `start`. It skips damaged segments, which matter only if the restore needs their revisions.
async fn marks_around(
    archive: &Archive,
    timeline: &Timeline,
    start: Option<usize>,
    is_later: impl Fn(&Mark) -> bool,
) -> (Option<Mark>, Option<Mark>) {
    let (earlier, later) = timeline
        .deltas
        .split_at(start.unwrap_or(timeline.deltas.len()));
    let marks = |name: String| async move {
        archive
            .segment(&name)
            .await
            .map_or(Vec::new(), |segment| segment.marks)
    };
    let (mut before, mut after) = (None, None);
    for delta in later {
        let marks = marks(timeline.delta_name(delta)).await;
        before = marks
            .iter()
            .copied()
            .rfind(|mark| !is_later(mark))
            .or(before);
        after = marks.into_iter().find(&is_later);
        if after.is_some() {
            break;
        }
    }
    for delta in earlier.iter().rev() {
        if before.is_some() {
            break;
        }
        before = marks(timeline.delta_name(delta))
            .await
            .into_iter()
            .rfind(|mark| !is_later(mark));
    }
    (before, after)
}

fn ranges(timelines: &[&Timeline]) -> String {
    let range = |timeline: &&Timeline| {
        let (first, last) = (timeline.first_revision(), timeline.last_revision());
        let (from, until) = (
            timestamp(timeline.first_time()),
            timestamp(timeline.last_time()),
        );
        format!(
            "timeline {} with revisions {first} to {last}, from {from} to {until}",
            timeline.id
        )
    };
    timelines.iter().map(range).collect::<Vec<_>>().join("; ")
}
