//! Rule 4: revisions follow real time.
//!
//! When a client has seen a revision, no later request may return an older one, and a later write
//! must return a newer one.
//!
//! Serializable reads and keep-alives may get stale responses, so they are not checked. But the revisions
//! in their responses count as seen: what a member has applied is committed, so later linearizable
//! requests must not return an older revision. Revisions in watch responses count too.

use crate::{
    history::{History, Operation, seconds},
    response::Response,
    violation::{Rule, Violation},
};

/// For each moment, the highest revision that a client had seen until then.
#[derive(Debug)]
pub struct SeenRevisions<'a> {
    /// Sorted by time. Each entry has the highest revision so far.
    seen: Vec<Observation<'a>>,
}

/// A revision that a client saw at a time.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    pub time: u64,
    pub revision: i64,
    /// The operation whose response had the revision. `None`: a watcher saw it.
    pub operation: Option<&'a Operation>,
}

impl<'a> SeenRevisions<'a> {
    #[must_use]
    pub fn new(history: &'a History) -> SeenRevisions<'a> {
        let answers = history.answered().map(|(operation, response)| Observation {
            time: operation.ret,
            revision: response.revision,
            operation: Some(operation),
        });
        let replies = history.watchers.iter().flat_map(|watcher| &watcher.replies);
        let watched = replies.map(|reply| Observation {
            time: reply.time,
            revision: reply.revision,
            operation: None,
        });
        let mut seen: Vec<Observation<'a>> = answers.chain(watched).collect();
        seen.sort_by_key(|observation| (observation.time, observation.revision));
        for index in 1..seen.len() {
            if seen[index].revision < seen[index - 1].revision {
                seen[index] = Observation {
                    time: seen[index].time,
                    ..seen[index - 1]
                };
            }
        }
        SeenRevisions { seen }
    }

    /// The highest revision seen strictly before `time`.
    #[must_use]
    pub fn before(&self, time: u64) -> Option<Observation<'a>> {
        let count = self.seen.partition_point(|seen| seen.time < time);
        self.seen.get(count.checked_sub(1)?).copied()
    }

    /// Like [`Self::before`], but as a number. An empty store has revision 1.
    #[must_use]
    pub fn revision_before(&self, time: u64) -> i64 {
        self.before(time).map_or(1, |seen| seen.revision)
    }

    /// When a client first saw `revision` or a later one.
    #[must_use]
    pub fn first_seen(&self, revision: i64) -> Option<u64> {
        let index = self.seen.partition_point(|seen| seen.revision < revision);
        self.seen.get(index).map(|seen| seen.time)
    }
}

/// Compares the response of every operation with the revisions seen before its call.
#[must_use]
pub fn check(history: &History, seen: &SeenRevisions<'_>) -> Vec<Violation> {
    history
        .answered()
        .filter(|(operation, _)| !operation.request.may_be_stale())
        .filter_map(|(operation, response)| check_response(operation, response, seen))
        .collect()
}

fn check_response(
    operation: &Operation,
    response: &Response,
    seen: &SeenRevisions<'_>,
) -> Option<Violation> {
    let floor = seen.before(operation.call)?;
    let min_revision = floor.revision + i64::from(response.body.wrote());
    if response.revision >= min_revision {
        return None;
    }
    let observer = match floor.operation {
        Some(earlier) => earlier.to_string(),
        None => format!("a watcher at or before {:.3} s", seconds(floor.time)),
    };
    let (revision, seen) = (response.revision, floor.revision);
    let message = format!(
        "{operation} is at revision {revision}, but before its call, revision {seen} had been seen \
         by {observer}"
    );
    Some(Violation::new(Rule::RealTime, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        request::Request,
        samples::{self, response_mut, rules},
    };

    fn check(history: &History) -> Vec<Violation> {
        super::check(history, &SeenRevisions::new(history))
    }

    #[test]
    fn a_good_history_follows_real_time() {
        assert_eq!(check(&samples::good()), []);
    }

    #[test]
    fn a_stale_read_is_found_unless_it_was_serializable() {
        let mut history = samples::good();
        let index = samples::index_of_last_get(&history);
        response_mut(&mut history, index).revision = 3;
        let found = check(&history);
        assert_eq!(rules(&found), [Rule::RealTime]);
        let message = &found[0].message;
        assert!(message.contains("is at revision 3"), "{message}");
        if let Request::Range(range) = &mut history.operations[index].request {
            range.serializable = true;
        }
        assert_eq!(check(&history), []);
    }

    #[test]
    fn a_write_must_not_reuse_a_revision_that_was_seen() {
        let mut history = samples::good();
        // The second put gets the same revision as the first put, although the first had already completed.
        response_mut(&mut history, 1).revision = 2;
        assert_eq!(rules(&check(&history)), [Rule::RealTime]);
    }

    #[test]
    fn revisions_seen_by_a_watcher_count() {
        let mut history = samples::good();
        let first = history.operations[0].call;
        let reply = &mut history.watchers[0].replies[0];
        (reply.time, reply.revision) = (first - 1, 2);
        let found = check(&history);
        let mut messages = found.iter().map(|violation| &violation.message);
        assert!(messages.any(|message| message.contains("a watcher")));
    }
}
