//! Each case breaks one guarantee of a good watch. The checker must report that guarantee.

use super::*;
use crate::samples;

/// The rules that watcher `index` of the good history breaks after `mutate`.
fn broken_rules(index: usize, mutate: impl FnOnce(&mut Watcher)) -> Vec<Rule> {
    let mut history = samples::good();
    let timeline = Timeline::build(&history.members).unwrap();
    assert_eq!(check(&history, &timeline), []);
    mutate(&mut history.watchers[index]);
    samples::rules(&check(&history, &timeline))
}

/// Like [`broken_rules`]. `mutate` also gets the index of the response with the events of `revision`.
fn broken_at(
    index: usize,
    revision: i64,
    mutate: impl FnOnce(&mut Vec<WatchReply>, usize),
) -> Vec<Rule> {
    broken_rules(index, |watcher| {
        let has_revision = |event: &Event| event.revision() == revision;
        let is_target = |reply: &WatchReply| reply.events.first().is_some_and(has_revision);
        let at = watcher.replies.iter().position(is_target).unwrap();
        mutate(&mut watcher.replies, at);
    })
}

#[test]
fn the_filter_rule_refuses_events_that_were_not_requested() {
    let out_of_range = broken_rules(2, |watcher| watcher.range_end = "b".into());
    assert_eq!(out_of_range, [Rule::WatchFilter]);
    let other_kind = broken_rules(0, |watcher| watcher.no_delete = true);
    assert_eq!(other_kind, [Rule::WatchFilter]);
}

#[test]
fn the_ordered_rule_refuses_a_decreasing_revision() {
    let found = broken_at(0, 4, |replies, at| replies.swap(at, at + 1));
    assert_eq!(found, [Rule::WatchOrdered]);
}

#[test]
fn the_unique_rule_refuses_a_repeated_event() {
    let found = broken_at(0, 4, |replies, at| {
        let repeated = replies[at].events[0].clone();
        replies[at].events.push(repeated);
    });
    assert_eq!(found, [Rule::WatchUnique]);
}

#[test]
fn the_atomic_rule_refuses_a_split_revision() {
    let found = broken_at(0, 5, |replies, at| {
        let mut second = replies[at].clone();
        second.events.remove(0);
        replies[at].events.truncate(1);
        replies.insert(at + 1, second);
    });
    assert_eq!(found, [Rule::WatchAtomic]);
}

#[test]
fn the_bookmarkable_rule_refuses_events_below_earlier_progress() {
    let found = broken_at(0, 5, |replies, at| {
        let mut progress = replies.last().unwrap().clone();
        progress.revision = 5;
        replies.insert(at, progress);
    });
    assert_eq!(found, [Rule::WatchBookmarkable]);
}

#[test]
fn the_resumable_rule_refuses_a_wrong_start() {
    let late = broken_at(0, 2, |replies, at| drop(replies.remove(at)));
    assert_eq!(late, [Rule::WatchResumable]);
    let early = broken_rules(1, |watcher| watcher.start_revision = 5);
    assert_eq!(early, [Rule::WatchResumable]);
    // Without a requested revision, a watch starts after the revision of the `created` response.
    let by_default = broken_rules(3, |watcher| watcher.replies[0].revision = 1);
    assert_eq!(by_default, [Rule::WatchResumable]);
}

#[test]
fn the_reliable_rule_refuses_missing_and_changed_events() {
    let gap = broken_at(0, 6, |replies, at| drop(replies.remove(at)));
    assert_eq!(gap, [Rule::WatchReliable]);
    let only_progress = broken_rules(0, |watcher| {
        watcher.replies.retain(|reply| reply.events.is_empty());
    });
    assert_eq!(only_progress, [Rule::WatchReliable]);
    let changed = broken_at(1, 4, |replies, at| {
        replies[at].events[0].kv.value = "other".into();
    });
    assert_eq!(changed, [Rule::WatchReliable]);
}

#[test]
fn the_prev_kv_rule_refuses_a_wrong_value() {
    let wrong = broken_at(0, 4, |replies, at| {
        let prev_kv = &mut replies[at].events[0].prev_kv;
        prev_kv.as_mut().unwrap().value = "x".into();
    });
    assert_eq!(wrong, [Rule::WatchPrevKv]);
    let not_requested = broken_rules(0, |watcher| watcher.prev_kv = false);
    assert_eq!(not_requested, [Rule::WatchPrevKv]);
}

#[test]
fn prev_kv_may_be_missing_only_if_it_may_be_compacted() {
    let without_prev_kv = |revision| {
        broken_at(0, revision, |replies, at| {
            replies[at].events[0].prev_kv = None;
        })
    };
    // Revision 4 was compacted before the watcher received it.
    assert_eq!(without_prev_kv(4), []);
    assert_eq!(without_prev_kv(6), [Rule::WatchPrevKv]);
}

#[test]
fn the_is_create_rule_refuses_an_update_that_looks_like_a_creation() {
    let found = broken_at(0, 4, |replies, at| {
        replies[at].events[0].kv.create_revision = 4;
    });
    assert!(found.contains(&Rule::WatchIsCreate), "{found:?}");
}
