//! The independent checker: searches for any order of the operations that explains the responses.
//!
//! This is the algorithm of Wing and Gong with the memoisation of Lowe. An operation can be the next one if it
//! was called before any other remaining operation returned. The search applies such an operation to the model and
//! continues. If no operation fits, the search backtracks. It can take exponential time, so a run is cut into
//! sections, the *windows*, and each window is searched separately.
//!
//! The [`Timeline`] has the events of every revision. The checker uses it only for the state at the start of a window
//! and for the revisions of writes that got no response. The checker finds the order of all other operations itself.

use std::collections::{BTreeSet, HashSet};

use crate::{
    history::History,
    ownership::{Owner, Ownership},
    request::{Put, Request},
    response::Body,
    state::State,
    timeline::Timeline,
    violation::{Rule, Violation},
};

/// The number of operations in one window.
pub const WINDOW_OPERATIONS: usize = 1500;

/// The number of states that one search may visit before it gives up.
pub const MAX_VISITED: usize = 1_000_000;

/// A section of a run, with the state before it.
#[derive(Clone, Debug)]
pub struct Window {
    pub start: State,
    /// Sorted by the time of the call.
    pub steps: Vec<Step>,
}

/// An operation that took effect in the window.
#[derive(Clone, Debug)]
pub struct Step {
    pub call: u64,
    /// The time at which the operation returned; `u64::MAX` if it never returned.
    pub ret: u64,
    pub request: Request,
    /// The revision in its response, if known.
    pub revision: Option<i64>,
    /// The body of its response, if known.
    pub body: Option<Body>,
}

/// Cuts a run into windows at revision boundaries.
#[must_use]
pub fn windows(history: &History, timeline: &Timeline, ownership: &Ownership) -> Vec<Window> {
    let owners = ownership.owners.iter();
    let unanswered =
        owners.filter_map(|(revision, owner)| step_without_response(history, *revision, *owner));
    let mut steps: Vec<Step> = steps_with_response(history).chain(unanswered).collect();
    steps.sort_by_key(|step| (step.revision, step.call));
    let mut windows = Vec::new();
    let mut state = State::default();
    let mut rest = steps.as_slice();
    while let Some(last) = rest.get(WINDOW_OPERATIONS.min(rest.len()).wrapping_sub(1)) {
        // All steps of one revision stay together.
        let count = rest.partition_point(|step| step.revision <= last.revision);
        let (taken, after) = rest.split_at(count);
        let mut steps = taken.to_vec();
        steps.sort_by_key(|step| step.call);
        windows.push(Window {
            start: state.clone(),
            steps,
        });
        while Some(state.revision) < last.revision && state.revision < timeline.last() {
            state.advance(timeline.at(state.revision + 1));
        }
        rest = after;
    }
    windows
}

/// Linearizable operations with a response. Reads of an old revision are left out, because they can
/// be anywhere in the order.
fn steps_with_response(history: &History) -> impl Iterator<Item = Step> {
    let answered = history.answered();
    let linearizable = answered.filter(|(operation, _)| match &operation.request {
        Request::Range(range) => range.revision <= 0 && !range.serializable,
        request => !request.may_be_stale(),
    });
    linearizable.map(|(operation, response)| Step {
        call: operation.call,
        ret: operation.ret,
        request: operation.request.clone(),
        revision: Some(response.revision),
        body: Some(response.body.clone()),
    })
}

/// The step for a lease expiry, or for a write that got no response but has a revision in the timeline. Such
/// a write may take effect long after its client gave up, so the step has no return time: `ret` is `u64::MAX`.
fn step_without_response(history: &History, revision: i64, owner: Owner) -> Option<Step> {
    let (call, request) = match owner {
        Owner::Operation(index) => {
            let operation = history.operations.get(index).filter(|op| op.is_unknown())?;
            (operation.call, operation.request.clone())
        }
        Owner::Expiry(lease) => (0, Request::LeaseRevoke { id: lease }),
    };
    Some(Step {
        call,
        ret: u64::MAX,
        request,
        revision: Some(revision),
        body: None,
    })
}

/// Searches one window.
///
/// # Errors
/// [`Rule::Linearizable`] if no order exists, [`Rule::Malformed`] if the search gave up after
/// [`MAX_VISITED`] states.
pub fn check(window: &Window) -> Result<(), Violation> {
    let mut search = Search::new(window);
    let mut frames = vec![search.frame(Model::new(window))];
    while search.order.len() < window.steps.len() {
        let Some(frame) = frames.last_mut() else {
            return Err(search.no_order());
        };
        let Some(choice) = frame.candidates.next() else {
            frames.pop();
            search.remove_last();
            continue;
        };
        let Some(model) = frame.model.apply(&window.steps[choice]) else {
            continue;
        };
        search.append(choice);
        if search.visited.len() >= MAX_VISITED {
            let message = format!("the search gave up after {MAX_VISITED} states");
            return Err(Violation::new(Rule::Malformed, message));
        }
        if search.visited.insert((search.done.clone(), model.clone())) {
            frames.push(search.frame(model));
        } else {
            search.remove_last();
        }
    }
    Ok(())
}

/// The state of the store during the search.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Model {
    state: State,
    /// Leases that a later step of this window grants.
    pending_leases: BTreeSet<i64>,
    revoked_leases: BTreeSet<i64>,
    compacted_revision: i64,
}

impl Model {
    fn new(window: &Window) -> Model {
        let grants = window.steps.iter().filter_map(|step| match step.request {
            Request::LeaseGrant { id, .. } => Some(id),
            _ => None,
        });
        Model {
            state: window.start.clone(),
            pending_leases: grants.collect(),
            revoked_leases: BTreeSet::new(),
            compacted_revision: 0,
        }
    }

    /// The model after the step, or `None` if the response of the step does not fit this model.
    fn apply(&self, step: &Step) -> Option<Model> {
        let mut next = self.clone();
        let effect = self.state.evaluate(&step.request);
        next.state.advance(&effect.events);
        if step.revision.is_some_and(|at| at != next.state.revision) {
            return None;
        }
        let fits = match &step.request {
            Request::LeaseGrant { id, .. } => {
                next.pending_leases.remove(id);
                true
            }
            Request::LeaseRevoke { id } => {
                !self.pending_leases.contains(id) && next.revoked_leases.insert(*id)
            }
            Request::Compact { revision } => {
                next.compacted_revision = *revision;
                self.compacted_revision < *revision && *revision <= self.state.revision
            }
            request => {
                let has_lease = |put: &Put| {
                    !self.pending_leases.contains(&put.lease)
                        && !self.revoked_leases.contains(&put.lease)
                };
                step.body.as_ref().is_none_or(|body| *body == effect.body)
                    && (effect.events.is_empty() || request.puts().all(has_lease))
            }
        };
        fits.then_some(next)
    }
}

/// One level of the search: a state, and the steps to try next.
struct Frame {
    model: Model,
    candidates: std::vec::IntoIter<usize>,
}

struct Search<'a> {
    window: &'a Window,
    /// The current order.
    order: Vec<usize>,
    /// One bit for each step: whether the current order contains it.
    done: Vec<u64>,
    visited: HashSet<(Vec<u64>, Model)>,
    /// The longest order so far: its length, its last revision, and the steps that could come next.
    longest: (usize, i64, Vec<usize>),
}

impl<'a> Search<'a> {
    fn new(window: &'a Window) -> Search<'a> {
        Search {
            window,
            order: Vec::new(),
            done: vec![0; window.steps.len().div_ceil(64)],
            visited: HashSet::new(),
            longest: (0, 0, Vec::new()),
        }
    }

    fn append(&mut self, index: usize) {
        self.order.push(index);
        self.done[index / 64] |= 1 << (index % 64);
    }

    fn remove_last(&mut self) {
        if let Some(index) = self.order.pop() {
            self.done[index / 64] &= !(1 << (index % 64));
        }
    }

    /// A frame with the steps that may come next: each was called before any other remaining step returned.
    fn frame(&mut self, model: Model) -> Frame {
        let mut earliest_return = u64::MAX;
        let mut candidates = Vec::new();
        for (index, step) in self.window.steps.iter().enumerate() {
            if step.call > earliest_return {
                break;
            }
            if self.done[index / 64] & (1 << (index % 64)) == 0 {
                earliest_return = earliest_return.min(step.ret);
                candidates.push(index);
            }
        }
        candidates.retain(|&index| self.window.steps[index].call <= earliest_return);
        if self.order.len() >= self.longest.0 {
            self.longest = (self.order.len(), model.state.revision, candidates.clone());
        }
        // Try low revisions first. A write that is tried before the reads of the revision before it leads
        // to a dead end, and with many concurrent operations there are exponentially many of those.
        candidates.sort_by_key(|&index| self.window.steps[index].revision);
        Frame {
            model,
            candidates: candidates.into_iter(),
        }
    }

    fn no_order(&self) -> Violation {
        let (length, revision, next) = &self.longest;
        let next = next.iter().take(4).map(|&index| &self.window.steps[index]);
        let next: Vec<&Step> = next.collect();
        let message = format!(
            "no order explains the {} operations after revision {}; the longest order has {length} \
             operations and ends at revision {revision}, where none of these steps fits: {next:?}",
            self.window.steps.len(),
            self.window.start.revision
        );
        Violation::new(Rule::Linearizable, message)
    }
}

#[cfg(test)]
mod tests;
