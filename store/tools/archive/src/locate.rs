//! Finds a step of a timeline: the newest, or that of a time or a revision.

use anyhow::{Context as _, Result, bail};
use futures::StreamExt;

use crate::place::{Damaged, SplitDamage};
use crate::segment::{Body, Header, Step};
use crate::state::{State, StoreState};
use crate::timeline::{Timeline, segment_name};
use crate::{Millis, timestamp};

/// A cut stands for a time that is at most this much later.
pub const CUT_AGE_MAX: Millis = 5_000;

#[derive(Clone)]
pub struct Located {
    pub segment: u64,
    /// The number of the segment's steps that belong to the state.
    pub steps: usize,
    pub state: State,
    /// The cluster had this state then.
    pub time: Millis,
    /// The first segment that was needed for `state`.
    pub state_since: u64,
}

/// The first of `numbers` for which `is_reached` is true, and the last before it. Damaged segments are skipped.
pub async fn partition(
    numbers: &[u64],
    is_reached: impl AsyncFn(u64) -> Result<bool>,
) -> Result<(Option<u64>, Option<u64>)> {
    let (mut rest, mut before, mut reached) = (numbers, None, None);
    'halves: while !rest.is_empty() {
        let (lower, upper) = rest.split_at(rest.len() / 2);
        for (index, number) in upper.iter().enumerate() {
            match is_reached(*number).await.split_damage()? {
                Ok(true) => reached = Some(*number),
                Ok(false) => {
                    (before, rest) = (Some(*number), &upper[index + 1..]);
                    continue 'halves;
                }
                Err(_) => continue,
            }
            break;
        }
        rest = lower;
    }
    Ok((before, reached))
}

impl Timeline {
    fn segments_in(&self, first: u64, last: u64) -> &[u64] {
        let end = self.segments.partition_point(|number| *number <= last);
        let begin = self.segments.partition_point(|number| *number < first);
        &self.segments[begin.min(end)..end]
    }

    pub async fn header_of(&self, segment: u64) -> Result<Header> {
        Ok(self.sealed(segment).await?.header)
    }

    /// The state before a segment, its outline, and the segment that has the list of stores.
    async fn before(&self, segment: u64) -> Result<(State, Body, u64)> {
        let (mut segments, mut outlines) = (self.backwards((1..=segment).rev()), Vec::new());
        while let Some((number, sealed)) = segments.next().await {
            let mut body = self.archive.unseal(sealed?).await?.body.into_outline();
            let Some(mut state) = body.state.take() else {
                outlines.push((number, body));
                continue;
            };
            let mut at = number;
            for next in outlines.into_iter().rev() {
                state.apply_all(&body, at);
                (at, body) = next;
            }
            return Ok((state, body, number));
        }
        Err(self.damaged(1, "it has no list of stores"))
    }

    /// The state after this many steps of the segment, or after all.
    pub async fn at(&self, segment: u64, steps: usize) -> Result<Located> {
        let (mut state, mut body, state_since) = self.before(segment).await?;
        body.steps.truncate(steps.max(1));
        state.apply_all(&body, segment);
        Ok(Located {
            segment,
            steps: body.steps.len(),
            state,
            time: body.steps.last().map_or(0, Step::last_time),
            state_since,
        })
    }

    pub async fn at_end_of(&self, segment: u64) -> Result<Located> {
        self.at(segment, usize::MAX).await
    }

    /// `None` at the start of the timeline.
    pub async fn step_before(&self, located: &Located) -> Result<Option<Located>> {
        match located.steps {
            2.. => self.at(located.segment, located.steps - 1).await.map(Some),
            _ if self.segments.first() >= Some(&located.segment) => Ok(None),
            _ => self.at_end_of(located.segment - 1).await.map(Some),
        }
    }

    /// The last cut, or the last step if a store has been behind for longer.
    pub async fn newest(&self) -> Result<Located> {
        self.last_in(self.last_segment()).await
    }

    /// Like [`Timeline::newest`], up to this segment.
    pub async fn last_in(&self, segment: u64) -> Result<Located> {
        let time = self.header_of(segment).await?.last_time;
        match self.near(segment, time).await? {
            Some(cut) => Ok(cut),
            None => self.at_end_of(segment).await,
        }
    }

    /// Like [`Timeline::newest`], but goes back past damage, and returns that too.
    pub async fn newest_readable(&self) -> Result<(Option<Located>, Option<Damaged>)> {
        let damage = match self.newest().await.split_damage()? {
            Ok(newest) => return Ok((Some(newest), None)),
            Err(damage) if self.header.is_none() => {
                return Ok((None, self.refusal.clone().or(Some(damage))));
            }
            Err(damage) => damage,
        };
        let mut blocked_by = damage.name.clone();
        for segment in self.segments.iter().rev() {
            // Names sort like numbers, and the states after a damaged segment need it.
            if segment_name(self.number, *segment) < blocked_by {
                match self.last_in(*segment).await.split_damage()? {
                    Ok(found) => return Ok((Some(found), Some(damage))),
                    Err(earlier) => blocked_by = earlier.name,
                }
            }
        }
        Ok((None, Some(damage)))
    }

    /// For each stretch in which the clock did not go back, the segment that has this time. Needs no key.
    pub async fn segments_at(&self, time: Millis) -> Result<Vec<u64>> {
        let (mut found, mut end) = (Vec::new(), self.header.clone());
        while let Some(last) = end.take() {
            let since = last.clock_since.min(last.number);
            let is_later = async |number| Ok(self.header_of(number).await?.first_time > time);
            if time <= last.last_time
                && let (Some(number), _) =
                    partition(self.segments_in(since, last.number), is_later).await?
                && time
                    <= self
                        .header_of(number)
                        .await?
                        .last_time
                        .saturating_add(CUT_AGE_MAX)
            {
                found.push(number);
            }
            for number in self.segments_in(0, since.saturating_sub(1)).iter().rev() {
                if let Ok(header) = self.header_of(*number).await.split_damage()? {
                    end = Some(header);
                    break;
                }
            }
        }
        Ok(found)
    }

    /// The last cut before `time`, if it is recent enough. Otherwise a recent step in which stores are behind.
    pub async fn near(&self, segment: u64, time: Millis) -> Result<Option<Located>> {
        let mut chosen = None;
        'segments: for number in (1..=segment).rev() {
            let found = match self.segment(number).await.split_damage()? {
                Ok(found) => found,
                Err(_) if number < segment => break,
                Err(damage) => return Err(damage.into()),
            };
            for (index, step) in found.body.steps.iter().enumerate().rev() {
                if step.time > time {
                    continue;
                } else if time > step.fresh_until.saturating_add(CUT_AGE_MAX) {
                    break 'segments;
                } else if step.is_cut() {
                    chosen = Some((number, index));
                    break 'segments;
                }
                chosen.get_or_insert((number, index));
            }
            if found.sealed.header.clock_since >= number {
                break;
            }
        }
        let Some((number, index)) = chosen else {
            return Ok(None);
        };
        let mut located = self.at(number, index + 1).await?;
        located.time = located.time.min(time);
        Ok(Some(located))
    }

    pub async fn at_time(&self, time: Millis) -> Result<Located> {
        let shown = timestamp(time);
        let found = match self.segments_at(time).await?[..] {
            [] => None,
            [segment] => self.near(segment, time).await?,
            _ => bail!(
                "the archiver's clock went back, so it has shown {shown} more than once; choose another time, or a revision"
            ),
        };
        if let Some(found) = found {
            return Ok(found);
        }
        let is_later = async |number| Ok(self.header_of(number).await?.first_time > time);
        let (before, after) = partition(&self.segments, is_later).await?;
        let mut steps = Vec::new();
        for number in before.into_iter().chain(after) {
            steps.extend(self.segment(number).await?.body.into_outline().steps);
        }
        let earlier = steps
            .iter()
            .map(Step::last_time)
            .filter(|other| *other < time)
            .max();
        let later = steps
            .iter()
            .map(|step| step.time)
            .filter(|other| *other > time)
            .min();
        match (earlier, later) {
            (Some(end), None) if before == Some(self.last_segment()) => bail!(
                "the state at {shown} is not stored yet: the archive ends at {}. While the cluster is idle, the end moves once a minute. \
                 For the newest state, give no time",
                timestamp(end)
            ),
            (None, Some(start)) if after == self.segments.first().copied() => bail!(
                "{shown} is not in the archive, which begins at {}",
                timestamp(start)
            ),
            _ => {}
        }
        let nearest = Vec::from_iter(
            earlier
                .into_iter()
                .chain(later)
                .map(|time| timestamp(time).to_string()),
        );
        bail!(
            "the archive does not know the state at {shown}: the archiver did not reach the cluster, or a segment is damaged. \
             The nearest times are [{}]; revisions between them can be restored by number",
            nearest.join(", ")
        )
    }

    /// The last state of the last store that has had this name.
    pub async fn last_of_store(&self, newest: Located, name: &str) -> Result<Option<Located>> {
        if newest.state.named(name).is_some() {
            return Ok(Some(newest));
        }
        self.last_of_deleted(&newest, name).await
    }

    /// Like [`Timeline::last_of_store`], for a store that was deleted or replaced before `newest`.
    pub async fn last_of_deleted(&self, newest: &Located, name: &str) -> Result<Option<Located>> {
        let Some(deleted) = newest
            .state
            .deleted
            .iter()
            .rfind(|store| store.name == name)
        else {
            return Ok(None);
        };
        if self
            .segments
            .first()
            .is_some_and(|first| deleted.segment <= *first)
        {
            return Ok(None);
        }
        let steps = self.segment(deleted.segment).await?.body.steps;
        let before = steps
            .iter()
            .position(|step| step.deleted.contains(&deleted.id));
        Ok(Some(
            match before.context("the deletion is not in its segment")? {
                0 => self.at_end_of(deleted.segment - 1).await?,
                steps => self.at(deleted.segment, steps).await?,
            },
        ))
    }

    /// The first step up to `last` in which the store has this revision and is not behind. Also tells whether the users at
    /// that step were those at the revision.
    pub async fn at_revision(
        &self,
        last: &Located,
        store: &StoreState,
        revision: i64,
    ) -> Result<(Located, bool)> {
        let id = store.cursor.id;
        let has_it = async |number| {
            Ok(number == last.segment
                || self.at_end_of(number).await?.state.cursor(id).revision >= revision)
        };
        let (_, first) = partition(self.segments_in(store.since, last.segment), has_it).await?;
        let mut users_before = None;
        for number in first.unwrap_or(last.segment)..=last.segment {
            let (mut state, body, state_since) = self.before(number).await?;
            for (index, step) in body.steps.iter().enumerate() {
                state.apply(step, number);
                let Some(store) = state
                    .stores
                    .get(&id)
                    .filter(|it| it.cursor.revision >= revision)
                else {
                    continue;
                };
                if let Some(entry) = step
                    .entry(id)
                    .filter(|entry| entry.before.revision < revision)
                {
                    users_before = Some(entry.before.users_version);
                }
                if !store.is_behind || (number, index + 1) == (last.segment, last.steps) {
                    let is_same = store.cursor.revision == revision
                        || users_before == Some(store.cursor.users_version);
                    let has_users = is_same && !store.is_behind;
                    let (segment, steps, time) = (number, index + 1, step.time);
                    return Ok((
                        Located {
                            segment,
                            steps,
                            state,
                            time,
                            state_since,
                        },
                        has_users,
                    ));
                }
            }
        }
        bail!("timeline {} does not have revision {revision}", self.number)
    }

    /// From the end of this segment on, all stores have bases. `cutoff` is the uptime at which the retention begins.
    pub async fn first_restorable(
        &self,
        cutoff: Millis,
        only: Option<u64>,
    ) -> Result<Option<Header>> {
        let is_kept = async |number| {
            Ok(self
                .at_end_of(number)
                .await
                .and(self.header_of(number).await)?
                .uptime
                >= cutoff)
        };
        let (before, kept) = partition(&self.segments, is_kept).await?;
        let since = only
            .and_then(|id| self.bases_of(id).first())
            .map(|base| base.segment);
        let Some(mut first) = kept.or(before) else {
            return Ok(None);
        };
        first = first.max(since.unwrap_or(0));
        let stores = self.at_end_of(first).await?.state.stores;
        let is_wanted = |store: &&StoreState| {
            store.gap_until > 0 && only.is_none_or(|id| id == store.cursor.id)
        };
        for store in stores.values().filter(is_wanted) {
            let bases = self.bases_of(store.cursor.id).iter();
            let usable = bases.filter(|base| base.revision >= store.gap_until);
            first = first.max(usable.map(|base| base.segment).min().unwrap_or(0));
        }
        for number in self.segments_in(first, u64::MAX) {
            if let Ok(header) = self.header_of(*number).await.split_damage()? {
                return Ok(Some(header));
            }
        }
        Ok(None)
    }
}
