//! Nine validators for etcd's guarantees about watches. Each checks one guarantee on one watcher
//! and ignores violations of the other guarantees, so that the report names the broken one.

use std::collections::{BTreeSet, HashSet};

use crate::{
    history::{History, Operation, WatchReply, Watcher, seconds},
    key_value::{Event, EventKind, in_range},
    timeline::Timeline,
    violation::{Rule, Violation},
};

/// What the validators need besides the watcher.
#[derive(Debug)]
pub struct Context<'a> {
    timeline: &'a Timeline,
    /// The compactions with their revisions. Each may have happened at any time since its call.
    compactions: Vec<(i64, &'a Operation)>,
}

/// Checks one guarantee on one watcher. Returns a description of the problem.
type Validator = fn(&Watcher, &Context<'_>) -> Option<String>;

/// Each guarantee builds on those before it.
const VALIDATORS: [(Rule, Validator); 9] = [
    (Rule::WatchFilter, filter),
    (Rule::WatchOrdered, ordered),
    (Rule::WatchUnique, unique),
    (Rule::WatchAtomic, atomic),
    (Rule::WatchBookmarkable, bookmarkable),
    (Rule::WatchResumable, resumable),
    (Rule::WatchReliable, reliable),
    (Rule::WatchPrevKv, prev_kv),
    (Rule::WatchIsCreate, is_create),
];

/// Runs all validators on all watchers.
#[must_use]
pub fn check(history: &History, timeline: &Timeline) -> Vec<Violation> {
    let context = Context {
        timeline,
        compactions: history.compactions().collect(),
    };
    let mut found = Vec::new();
    for watcher in &history.watchers {
        for (rule, validator) in VALIDATORS {
            if let Some(problem) = validator(watcher, &context) {
                let message = format!("{}: {problem}", describe(watcher));
                found.push(Violation::new(rule, message));
            }
        }
    }
    found
}

impl Context<'_> {
    fn may_be_compacted(&self, revision: i64, time: u64) -> bool {
        let mut compactions = self.compactions.iter();
        compactions.any(|(compacted, compact)| *compacted >= revision && compact.call < time)
    }

    /// The event of the timeline with the same revision and key.
    fn find(&self, event: &Event) -> Option<&Event> {
        let mut events = self.timeline.at(event.revision()).iter();
        events.find(|expected| expected.kv.key == event.kv.key)
    }
}

/// A watcher receives only events of the requested range and kinds.
fn filter(watcher: &Watcher, _: &Context<'_>) -> Option<String> {
    let unwanted_event = events(watcher).find(|(_, event)| !is_wanted(watcher, event))?;
    Some(problem(unwanted_event, "was not requested"))
}

/// Revisions never decrease.
fn ordered(watcher: &Watcher, _: &Context<'_>) -> Option<String> {
    let mut latest = 0;
    for received in events(watcher) {
        let revision = received.1.revision();
        if revision < latest {
            return Some(problem(received, &format!("comes after revision {latest}")));
        }
        latest = revision;
    }
    None
}

/// No event is sent twice.
fn unique(watcher: &Watcher, _: &Context<'_>) -> Option<String> {
    let mut seen = HashSet::new();
    let mut events = events(watcher);
    let repeated = events.find(|(_, event)| !seen.insert((event.revision(), &event.kv.key)))?;
    Some(problem(repeated, "was sent twice"))
}

/// All events of one revision are in one response.
fn atomic(watcher: &Watcher, _: &Context<'_>) -> Option<String> {
    let mut earlier_revisions: BTreeSet<i64> = BTreeSet::new();
    for reply in &watcher.replies {
        let mut events = reply.events.iter();
        if let Some(event) = events.find(|event| earlier_revisions.contains(&event.revision())) {
            let reason = "is not in the same response as the other events of its revision";
            return Some(problem((reply, event), reason));
        }
        earlier_revisions.extend(reply.events.iter().map(Event::revision));
    }
    None
}

/// After a progress response, every event has a higher revision than that response.
fn bookmarkable(watcher: &Watcher, _: &Context<'_>) -> Option<String> {
    let mut bookmark = 0;
    for reply in &watcher.replies {
        if reply.is_progress() {
            bookmark = bookmark.max(reply.revision);
        }
        let mut events = reply.events.iter();
        if let Some(event) = events.find(|event| event.revision() <= bookmark) {
            let reason = format!("comes after progress at revision {bookmark}");
            return Some(problem((reply, event), &reason));
        }
    }
    None
}

/// A watch begins with the first event at or after the requested start revision.
fn resumable(watcher: &Watcher, context: &Context<'_>) -> Option<String> {
    let start = start(watcher)?;
    let first = events(watcher).next()?;
    let mut later = context.timeline.between(start, context.timeline.last());
    let expected = later.find(|event| is_wanted(watcher, event));
    if expected.map(Event::revision) == Some(first.1.revision()) {
        return None;
    }
    let expected = expected.map(Event::without_prev);
    let reason =
        format!("came first, but a watch from revision {start} must begin with {expected:?}");
    Some(problem(first, &reason))
}

/// A watch has exactly the events of the timeline, from its first event to its last event or
/// progress response.
fn reliable(watcher: &Watcher, context: &Context<'_>) -> Option<String> {
    let mut received: Vec<Event> = events(watcher)
        .map(|(_, event)| event.without_prev())
        .filter(|event| is_wanted(watcher, event))
        .collect();
    received.sort_by_key(Event::revision);
    // Repeated events are ignored, because `unique` reports them.
    let mut seen = HashSet::new();
    received.retain(|event| seen.insert((event.revision(), event.kv.key.clone())));
    let first = received.first().map(Event::revision);
    let from = first.or_else(|| start(watcher))?;
    let through = watcher.last_revision();
    let events = context.timeline.between(from, through);
    let expected: Vec<Event> = events
        .filter(|event| is_wanted(watcher, event))
        .map(Event::without_prev)
        .collect();
    let count = expected.len().max(received.len());
    let at = (0..count).find(|&at| expected.get(at) != received.get(at))?;
    let (expected, received) = (expected.get(at), received.get(at));
    Some(format!(
        "between revisions {from} and {through} expected {expected:?}, received {received:?}"
    ))
}

/// The previous value of an event is the value that the key had before. It may be missing only if a
/// compaction may have removed it.
fn prev_kv(watcher: &Watcher, context: &Context<'_>) -> Option<String> {
    for (reply, event) in events(watcher) {
        let expected = context.find(event);
        let expected = expected.and_then(|expected| expected.prev_kv.as_ref());
        let is_correct = match (&event.prev_kv, expected) {
            (received, _) if !watcher.prev_kv => received.is_none(),
            (None, Some(_)) => context.may_be_compacted(event.revision(), reply.time),
            (received, expected) => received.as_ref() == expected,
        };
        if !is_correct {
            let reason = format!("has a wrong previous value, expected {expected:?}");
            return Some(problem((reply, event), &reason));
        }
    }
    None
}

/// [`Event::is_create`] is true for a put if and only if the key did not exist before.
fn is_create(watcher: &Watcher, context: &Context<'_>) -> Option<String> {
    let mut puts = events(watcher).filter(|(_, event)| event.kind == EventKind::Put);
    let wrong = puts.find(|(_, event)| {
        let expected = context.find(event);
        expected.is_some_and(|expected| expected.prev_kv.is_none() != event.is_create())
    })?;
    Some(problem(wrong, "is wrong about whether it created the key"))
}

/// An event, with the response that contains it.
type Received<'a> = (&'a WatchReply, &'a Event);

fn events(watcher: &Watcher) -> impl Iterator<Item = Received<'_>> {
    let replies = watcher.replies.iter();
    replies.flat_map(|reply| reply.events.iter().map(move |event| (reply, event)))
}

fn problem((reply, event): Received<'_>, reason: &str) -> String {
    format!("{event:?} at {:.3} s {reason}", seconds(reply.time))
}

fn is_wanted(watcher: &Watcher, event: &Event) -> bool {
    let is_filtered_out = match event.kind {
        EventKind::Put => watcher.no_put,
        EventKind::Delete => watcher.no_delete,
    };
    !is_filtered_out && in_range(&event.kv.key, &watcher.key, &watcher.range_end)
}

/// The first revision that the watcher may receive. If the watcher requested no revision, this is
/// the revision of the `created` response plus one.
fn start(watcher: &Watcher) -> Option<i64> {
    if watcher.start_revision > 0 {
        return Some(watcher.start_revision);
    }
    let created = watcher.replies.iter().find(|reply| reply.created);
    created.map(|reply| reply.revision + 1)
}

fn describe(watcher: &Watcher) -> String {
    format!(
        "watcher {} on member {} of [{:?}, {:?}) from revision {}",
        watcher.client, watcher.member, watcher.key, watcher.range_end, watcher.start_revision
    )
}

#[cfg(test)]
mod tests;
