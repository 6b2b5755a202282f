//! Finds the timeline and the revision that a person asks for.

use anyhow::{Result, bail, ensure};
use jiff::Timestamp;

use super::catalogue::{Base, Timeline};
use super::segment::{Mark, Segment};
use crate::place::SplitDamage;
use crate::target::NO_TIMELINE;
use crate::{Archive, Millis, Target, timestamp};

/// A time that is further than this after its mark may have missed many writes.
const MARK_AGE_MAX: Millis = 5_000;
/// Two equal marks that are further apart may come from a clock that has jumped.
const IDLE_TIME_MAX: Millis = 300_000;

pub const NO_BASE: &str = "has no base: the backup is not complete yet, or was deleted";

pub struct Found<'a> {
    pub timeline: &'a Timeline,
    pub revision: i64,
    /// The mark of the time that was asked for. Otherwise the first mark that includes the revision,
    /// or the last one before it.
    pub mark: Option<Mark>,
}

impl<'a> Found<'a> {
    /// The bases without later writes. The best comes first: the newest that does not have later users.
    pub fn bases(&self) -> Vec<&'a Base> {
        let mut bases = Vec::from_iter(
            self.timeline
                .bases
                .iter()
                .filter(|base| base.revision <= self.revision),
        );
        // A mark with older users than an earlier base comes from another cluster.
        let fits = |base: &Base| {
            self.mark
                .is_none_or(|mark| base.users <= mark.users || base.time <= mark.time)
        };
        bases.sort_by_key(|base| match fits(base) {
            true => std::cmp::Reverse((true, base.users, base.revision)),
            false => std::cmp::Reverse((false, u64::MAX - base.users, base.revision)),
        });
        bases
    }
}

pub fn fits(target: &Target, timeline: &Timeline) -> bool {
    let (revisions, times) = (
        timeline.first_revision()..=timeline.last_revision(),
        timeline.first_time()..=timeline.last_time(),
    );
    !timeline.bases.is_empty()
        && target.timeline.as_ref().is_none_or(|id| *id == timeline.id)
        && target
            .revision
            .is_none_or(|revision| revisions.contains(&revision))
        && target
            .time
            .map(Timestamp::as_millisecond)
            .is_none_or(|time| times.contains(&time))
}

pub fn choose<'a>(target: &Target, timelines: &'a [Timeline]) -> Result<&'a Timeline> {
    let mut usable = Vec::from_iter(
        timelines
            .iter()
            .filter(|timeline| !timeline.bases.is_empty()),
    );
    match &target.store {
        Some(name) => ensure!(!timelines.is_empty(), "the archive has no store {name:?}"),
        None => ensure!(!timelines.is_empty(), NO_TIMELINE),
    }
    ensure!(!usable.is_empty(), "the archive {NO_BASE}");
    let all = ranges(&usable);
    if let Some(id) = &target.timeline {
        ensure!(
            usable.iter().any(|timeline| timeline.id == *id),
            "there is no timeline {id:?}. The archive has {all}"
        );
    }
    usable.retain(|timeline| fits(target, timeline));
    let is_newest = target.revision.is_none() && target.time.is_none() && target.timeline.is_none();
    if let Some(newest) = usable.last().copied().filter(|_| is_newest) {
        if let Some(later) = timelines
            .iter()
            .find(|other| other.id > newest.id && !other.deltas.is_empty())
        {
            bail!(
                "the newest timeline, {}, {NO_BASE}. Name another one with the option `timeline`: {all}",
                later.id
            );
        }
        // A cluster that was created again empty has the newest timeline, but not the data. That of a host is in other stores.
        let may_be_lost = |other: &Timeline| {
            let is_other_cluster = other.description.cluster != newest.description.cluster;
            other.last_revision() > newest.last_revision()
                || (is_other_cluster && other.last_revision() >= newest.first_revision())
        };
        usable.retain(|other| other.id == newest.id || may_be_lost(other));
    }
    let is_by_name = target.store.is_some() && target.time.is_none() && target.timeline.is_none();
    let is_reused = |timeline: &Timeline| {
        timelines
            .iter()
            .any(|later| later.id > timeline.id && !later.is_of_same_store())
    };
    match usable[..] {
        [timeline] if is_by_name && is_reused(timeline) => {
            bail!("a later store may have had the same name; name the timeline: {all}")
        }
        [timeline] => Ok(timeline),
        [] => bail!("the target is not in the archive, which has {all}"),
        _ => bail!(
            "several timelines fit; name one with the option `timeline`: {}",
            ranges(&usable)
        ),
    }
}

pub async fn find<'a>(
    target: &Target,
    archive: &Archive,
    timelines: &'a [Timeline],
) -> Result<Found<'a>> {
    let timeline = choose(target, timelines)?;
    timeline.check_key(archive)?;
    if let Some(time) = target.time {
        let mark = mark_at(archive, timeline, time.as_millisecond()).await?;
        return Ok(Found {
            timeline,
            revision: mark.revision,
            mark: Some(mark),
        });
    }
    let revision = target.revision.unwrap_or_else(|| timeline.last_revision());
    let is_later = |mark: &Mark| target.revision.is_some() && mark.revision >= revision;
    let start = timeline
        .deltas
        .iter()
        .position(|delta| target.revision.is_some() && delta.last >= revision);
    let (before, after) = marks_around(archive, timeline, start, is_later).await?;
    Ok(Found {
        timeline,
        revision,
        mark: after.or(before),
    })
}

async fn mark_at(archive: &Archive, timeline: &Timeline, time: Millis) -> Result<Mark> {
    let start = timeline.deltas.iter().position(|delta| delta.time >= time);
    let (before, after) = marks_around(archive, timeline, start, |mark| mark.time > time).await?;
    let has_base = |mark: &Mark| mark.revision >= timeline.first_revision();
    let (before, after) = (before.filter(has_base), after.filter(has_base));
    match before {
        Some(mark)
            if time - mark.time <= MARK_AGE_MAX
                || after.is_some_and(|after| {
                    after.has_state_of(&mark) && after.time - mark.time <= IDLE_TIME_MAX
                }) =>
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
) -> Result<(Option<Mark>, Option<Mark>)> {
    let (earlier, later) = timeline
        .deltas
        .split_at(start.unwrap_or(timeline.deltas.len()));
    let marks = |name: String| async move {
        let segment = Segment::download(archive, &name).await.split_damage()?;
        anyhow::Ok(segment.map_or(Vec::new(), |segment| segment.marks))
    };
    let (mut before, mut after) = (None, None);
    for delta in later {
        let marks = marks(timeline.delta_name(delta)).await?;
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
            .await?
            .into_iter()
            .rfind(|mark| !is_later(mark));
    }
    Ok((before, after))
}

pub fn ranges(timelines: &[&Timeline]) -> String {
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
