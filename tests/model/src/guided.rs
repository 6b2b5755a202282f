//! The revision-guided linearizability checker.
//!
//! Every response contains the store's revision, so the revisions give an order of all operations.
//! Checking this order takes O(n log n), while searching for an order takes exponential time. So
//! this checker needs only seconds for millions of operations. It also reports the revision of each violation.
//! [`Rule`] lists the rules. [`crate::wgl`] does not trust the revisions and searches for an order.

use crate::{
    history::{History, Operation},
    ownership,
    real_time::{self, SeenRevisions},
    request::Request,
    response::{Outcome, Response},
    state::State,
    timeline::Timeline,
    violation::{Rule, Violation},
};

/// Applies all rules. An empty result means that the history is strictly serializable.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let malformed = check_shape(history);
    if !malformed.is_empty() {
        return malformed;
    }
    // The timeline has the events of every revision. Without it, there is nothing to compare the responses with.
    let timeline = match Timeline::build(&history.members) {
        Ok(timeline) => timeline,
        Err(violations) => return violations,
    };
    let seen = SeenRevisions::new(history);
    let mut violations = ownership::assign(history, &timeline, &seen).violations;
    violations.extend(check_reads(history, &timeline));
    violations.extend(real_time::check(history, &seen));
    violations.extend(check_compactions(history, &seen));
    violations
}

/// Checks that the history was recorded correctly: no call returns before it began, and the calls of one
/// client do not overlap.
fn check_shape(history: &History) -> Vec<Violation> {
    let mut calls: Vec<&Operation> = history.operations.iter().collect();
    calls.sort_by_key(|operation| (operation.client, operation.call));
    let mut problems = Vec::new();
    for operation in &calls {
        if operation.ret < operation.call {
            problems.push(format!("returned before its call: {operation}"));
        }
    }
    for pair in calls.windows(2) {
        if pair[0].client == pair[1].client && pair[1].call < pair[0].ret {
            let (first, second) = (pair[0], pair[1]);
            let problem = format!("two calls of one client overlap: {first} and {second}");
            problems.push(problem);
        }
    }
    let malformed = |message| Violation::new(Rule::Malformed, message);
    problems.into_iter().map(malformed).collect()
}

/// Rule 3: if a request changed nothing, its response equals the model's response at the same revision.
fn check_reads(history: &History, timeline: &Timeline) -> Vec<Violation> {
    let mut reads: Vec<(i64, &Operation, &Response)> = history
        .answered()
        .filter(|(_, response)| !response.body.wrote())
        .map(|(operation, response)| (model_revision(operation, response), operation, response))
        .collect();
    reads.sort_by_key(|(revision, _, _)| *revision);
    let mut state = State::default();
    let mut found = Vec::new();
    for (revision, operation, response) in reads {
        while state.revision < revision && state.revision < timeline.last() {
            state.advance(timeline.at(state.revision + 1));
        }
        found.extend(check_read(&state, revision, operation, response));
    }
    found
}

/// The revision whose state a read returns: the requested one, or that of the response header.
fn model_revision(operation: &Operation, response: &Response) -> i64 {
    match &operation.request {
        Request::Range(range) if range.revision > 0 => range.revision,
        _ => response.revision,
    }
}

fn check_read(
    state: &State,
    revision: i64,
    operation: &Operation,
    response: &Response,
) -> Option<Violation> {
    let problem = match &operation.request {
        _ if revision > response.revision => {
            format!("answers for revision {revision}, but its own header has an older revision")
        }
        _ if revision != state.revision => format!("revision {revision} is not in the timeline"),
        Request::LeaseGrant { .. } | Request::LeaseKeepAlive { .. } | Request::Compact { .. } => {
            return None;
        }
        Request::LeaseRevoke { id } => {
            let left: Vec<&str> = state.keys_of_lease(*id).collect();
            if left.is_empty() {
                return None;
            }
            format!("the revoked lease still has the keys {left:?} at revision {revision}")
        }
        request => {
            let expected = state.evaluate(request).body;
            if expected == response.body {
                return None;
            }
            format!("expected {expected:?} at revision {revision}")
        }
    };
    let message = format!("{problem}; {operation}");
    Some(Violation::new(Rule::Read, message))
}

/// After a compaction has completed, a read of a revision below the compacted one must be refused. A read
/// may be refused as compacted only after the compaction of a higher revision has begun.
fn check_compactions(history: &History, seen: &SeenRevisions<'_>) -> Vec<Violation> {
    let compactions: Vec<(i64, &Operation)> = history.compactions().collect();
    let operations = history.operations.iter();
    let found = operations.filter_map(|read| check_old_read(read, &compactions, seen));
    found.collect()
}

fn check_old_read(
    read: &Operation,
    compactions: &[(i64, &Operation)],
    seen: &SeenRevisions<'_>,
) -> Option<Violation> {
    let range = match &read.request {
        Request::Range(range) if range.revision > 0 => range,
        _ => return None,
    };
    let compactions = compactions.iter();
    // The compactions that remove the requested revision.
    let mut covering = compactions.filter(|(revision, _)| *revision > range.revision);
    let problem = match &read.outcome {
        Outcome::Ok(_) if !range.serializable => {
            let mut completed = covering.filter(|(_, compact)| compact.response().is_some());
            let (revision, compact) = completed.find(|(_, compact)| compact.ret < read.call)?;
            format!("answered although {compact} had compacted up to revision {revision}")
        }
        Outcome::Failed { message, .. } if message.contains("compacted") => {
            if covering.any(|(_, compact)| compact.call < read.ret) {
                return None;
            }
            "refused as compacted, but no compaction had begun".to_owned()
        }
        Outcome::Failed { message, .. } if message.contains("future") && !range.serializable => {
            let highest_seen = seen.revision_before(read.call);
            if highest_seen < range.revision {
                return None;
            }
            format!("refused as a future revision, but a client had seen revision {highest_seen}")
        }
        _ => return None,
    };
    let message = format!("{problem}; {read}");
    Some(Violation::new(Rule::Compaction, message))
}

#[cfg(test)]
mod tests;
