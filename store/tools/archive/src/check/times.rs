//! Finds all times that can be restored, in one pass over the segments. The model test compares them with restores.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use mainstay_proto::admin::StoreCursor;

use super::report::{Gap, Range, TimelineReport};
use crate::archiver::expiry;
use crate::locate::CUT_AGE_MAX;
use crate::segment::{Body, Entry, Header, Position, Step, position};
use crate::state::{DEFAULT_STORE, State, StoreState, UNKNOWN_USERS};
use crate::timeline::{Base, Timeline, headers};
use crate::{Millis, timestamp};

type Span = RangeInclusive<Millis>;
/// Its id and its name.
type Store = (u64, String);

pub struct Times<'a> {
    timeline: &'a Timeline,
    whole_bases: BTreeSet<Base>,
    whole_segments: BTreeSet<u64>,
    only: Option<u64>,
    /// The uptime at which the retention begins.
    cutoff: Millis,
    /// `None` from a lost segment until the next list of stores.
    state: Option<State>,
    /// For each store, its newest changes that join up.
    chains: HashMap<u64, RangeInclusive<Position>>,
    lacking: BTreeSet<u64>,
    /// The times in which the clock did not go back, by their first segment.
    stretches: BTreeMap<u64, Stretch>,
    gaps: Vec<Gap>,
    /// By the segment, its uptime and the stores that cannot be restored at its end.
    lacking_at: BTreeMap<u64, (Millis, Vec<Store>)>,
    /// The stores that have lost a base, with the last uptime at which it was needed.
    without_base: BTreeMap<Store, Millis>,
    expired: &'a mut Expired,
}

/// The last header of each timeline, and the uptime up to which archivers may have let its files expire.
pub struct Expired(Vec<(Header, Millis)>);

impl Expired {
    pub fn new(timelines: &[Timeline], cutoff: Millis) -> Expired {
        let ends = headers(timelines).into_iter();
        Expired(ends.map(|end| (end.clone(), cutoff)).collect())
    }

    fn add(&mut self, header: &Header) {
        for (end, up_to) in &mut self.0 {
            *up_to = expiry::cutoff(header, end).map_or(*up_to, |cutoff| cutoff.max(*up_to));
        }
    }

    fn contains(&self, timeline: u64, uptime: Millis) -> bool {
        let mut ends = self.0.iter();
        ends.any(|(end, up_to)| end.origin.timeline == timeline && uptime <= *up_to)
    }
}

struct Stretch {
    all: Span,
    restorable: Vec<Span>,
}

impl Stretch {
    fn end_before(&mut self, time: Millis) {
        if let Some(last) = self.restorable.last_mut() {
            *last = *last.start()..=(*last.end()).min(time - 1);
        }
    }

    /// A cut stands for the time until the next one, but not for long.
    fn add_cut(&mut self, step: &Step, is_whole: bool) {
        self.end_before(step.time);
        let end = step.fresh_until.saturating_add(CUT_AGE_MAX);
        if is_whole && step.time <= end {
            let before = self.restorable.pop_if(|last| last.end() + 1 == step.time);
            self.restorable
                .push(before.map_or(step.time, |before| *before.start())..=end);
        }
    }
}

impl<'a> Times<'a> {
    pub fn new(
        timeline: &'a Timeline,
        whole_bases: BTreeSet<Base>,
        only: Option<u64>,
        cutoff: Millis,
        expired: &'a mut Expired,
    ) -> Times<'a> {
        Times {
            timeline,
            whole_bases,
            whole_segments: BTreeSet::new(),
            only,
            cutoff,
            state: None,
            chains: HashMap::new(),
            lacking: BTreeSet::new(),
            stretches: BTreeMap::new(),
            gaps: Vec::new(),
            lacking_at: BTreeMap::new(),
            without_base: BTreeMap::new(),
            expired,
        }
    }

    pub fn add_header(&mut self, header: &Header) {
        self.expired.add(header);
        if let Some((uptime, names)) = header
            .had_bases_at
            .and_then(|at| self.lacking_at.remove(&at))
        {
            self.without_base
                .extend(names.into_iter().map(|name| (name, uptime)));
        }
        let new = Stretch {
            all: header.first_time..=header.last_time,
            restorable: Vec::new(),
        };
        let stretch = self.stretches.entry(header.clock_since).or_insert(new);
        stretch.all = *stretch.all.start()..=header.last_time;
        if header.uptime < self.cutoff {
            stretch.restorable.clear();
        } else if self.whole_segments.last() != Some(&(header.number - 1)) {
            stretch.end_before(header.first_time);
        }
    }

    pub fn add(&mut self, header: &Header, body: Body) {
        let before = self
            .state
            .take()
            .filter(|_| self.whole_segments.last() == Some(&(header.number - 1)));
        self.whole_segments.insert(header.number);
        let is_continued = before.is_some();
        self.state = body.state.or(before);
        if let Some(state) = self.state.as_ref().filter(|_| !is_continued) {
            self.lacking = state.stores.keys().copied().collect();
        }
        for step in &body.steps {
            step.entries
                .iter()
                .for_each(|entry| self.follow(entry, step.time));
            let is_whole = self.apply(step, header.number);
            if let Some(stretch) = self
                .stretches
                .get_mut(&header.clock_since)
                .filter(|_| step.is_cut())
            {
                stretch.add_cut(step, is_whole);
            }
        }
        // After a lost segment, that is the cause.
        let is_unbroken = self
            .timeline
            .segments
            .first()
            .map(|first| first + self.whole_segments.len() as u64)
            == Some(header.number + 1);
        if let Some(state) = self
            .state
            .as_ref()
            .filter(|_| is_unbroken && !self.lacking.is_empty())
        {
            let stores = self.lacking.iter().filter_map(|id| state.stores.get(id));
            let names = stores
                .map(|store| (store.cursor.id, store.name()))
                .collect();
            self.lacking_at
                .insert(header.number, (header.uptime, names));
        }
    }

    /// No listing shows a base that is gone, but the archiver has recorded that it had one.
    pub fn lost_bases(&self) -> impl Iterator<Item = Store> {
        let lost = self
            .without_base
            .iter()
            .filter(|(_, uptime)| !self.expired.contains(self.timeline.number, **uptime));
        lost.map(|(store, _)| store.clone())
    }

    fn is_wanted(&self, id: u64) -> bool {
        self.only.is_none_or(|only| only == id) && !self.timeline.erased.contains(&id)
    }

    fn bases_of(&self, id: u64) -> impl Iterator<Item = &Base> {
        self.timeline
            .bases_of(id)
            .iter()
            .filter(|base| self.whole_bases.contains(base))
    }

    fn follow(&mut self, entry: &Entry, time: Millis) {
        let id = entry.before.id;
        let after = position(&entry.after());
        let start = if entry.changes.has_gap {
            after
        } else {
            self.start_of_chain(&entry.before)
        };
        self.chains.insert(id, start..=after);
        if entry.changes.has_gap && entry.before.revision > 1 && self.is_wanted(id) {
            let next = self
                .bases_of(id)
                .map(|base| base.revision)
                .filter(|revision| *revision >= after.0)
                .min();
            self.gaps.push(Gap {
                store_id: id,
                first: entry.before.revision + 1,
                last: next.map(|revision| revision - 1),
                compacted_before: timestamp(time),
            });
        }
    }

    fn start_of_chain(&self, end: &StoreCursor) -> Position {
        let chain = self
            .chains
            .get(&end.id)
            .filter(|chain| *chain.end() == position(end));
        chain.map_or(position(end), |chain| *chain.start())
    }

    /// Returns whether all wanted stores can be restored after this step.
    fn apply(&mut self, step: &Step, segment: u64) -> bool {
        let Some(mut state) = self.state.take() else {
            return false;
        };
        state.apply(step, segment);
        let doubtful = std::mem::take(&mut self.lacking)
            .into_iter()
            .chain(step.entries.iter().map(|entry| entry.before.id));
        self.lacking = doubtful
            .filter(|id| {
                self.is_wanted(*id)
                    && state
                        .stores
                        .get(id)
                        .is_some_and(|store| !self.is_whole(store))
            })
            .collect();
        let has_store = self
            .only
            .is_none_or(|id| state.stores.contains_key(&id) && self.is_wanted(id));
        self.state = Some(state);
        has_store && self.lacking.is_empty()
    }

    fn is_whole(&self, store: &StoreState) -> bool {
        let cursor = &store.cursor;
        let may_begin_empty =
            cursor.id != DEFAULT_STORE && store.has_start_in(&self.timeline.segments);
        let empty = may_begin_empty
            .then(|| StoreCursor::of_new_store(cursor.id))
            .map(|new| (new.revision, new.users_version));
        let has_users =
            cursor.users_version == UNKNOWN_USERS || self.whole_segments.contains(&store.users_in);
        let chain = self.start_of_chain(cursor)..=position(cursor);
        let mut starts = self
            .bases_of(cursor.id)
            .map(|base| (base.revision, base.users_version))
            .chain(empty);
        starts.any(|(revision, users)| {
            chain.contains(&(revision, 0)) && (has_users || users == cursor.users_version)
        })
    }

    /// Sorted, and without the times that the clock has shown twice.
    fn spans(&self) -> Vec<Span> {
        let mut all = Vec::new();
        for (since, stretch) in &self.stretches {
            let others = self
                .stretches
                .iter()
                .filter(|(other, _)| *other != since)
                .map(|(_, other)| other.all.clone());
            let mut spans = stretch.restorable.clone();
            for hole in others.chain([stretch.all.end() + 1..=Millis::MAX - 1]) {
                let around = |span: Span| {
                    [
                        *span.start()..=(hole.start() - 1).min(*span.end()),
                        (hole.end() + 1).max(*span.start())..=*span.end(),
                    ]
                };
                spans = spans
                    .into_iter()
                    .flat_map(around)
                    .filter(|span| !span.is_empty())
                    .collect();
            }
            all.extend(spans);
        }
        all.sort_by_key(|span| *span.start());
        all
    }

    pub fn report(self, report: &mut TimelineReport) {
        let spans = self.spans();
        if let Some((first, last)) = spans.first().zip(spans.last()) {
            report.times = Some(Range::of_times(*first.start(), *last.end()));
        }
        let pairs = spans.iter().zip(spans.iter().skip(1));
        let holes = pairs.map(|(before, after)| Range::of_times(*before.end(), *after.start()));
        (report.holes, report.gaps) = (holes.collect(), self.gaps);
    }
}
