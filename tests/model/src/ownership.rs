//! Rules 2, 5 and 6 (see [`Rule`]): each revision comes from exactly one write or lease expiry, its *owner*.
//!
//! The response to an acknowledged write contains its revision. The other revisions are assigned to
//! writes of unknown outcome and to lease expiries. A revision can have several possible owners, for
//! example two deletes of the same key. Then a bipartite matching decides, so that a wrong choice
//! cannot make a correct history fail.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::{
    history::{History, Operation, seconds},
    key_value::{Event, EventKind},
    real_time::SeenRevisions,
    request::Request,
    response::{Body, Outcome},
    state::State,
    timeline::{FIRST_REVISION, Timeline},
    violation::{Rule, Violation},
};

/// The origin of a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Owner {
    /// Index into [`History::operations`].
    Operation(usize),
    /// The expiry of this lease.
    Expiry(i64),
}

/// The owner of each revision, and the violations found.
#[derive(Debug, Default)]
pub struct Ownership {
    pub owners: BTreeMap<i64, Owner>,
    /// Leases and the revisions at which they expired. Contains an expiry only if it is certain: no request
    /// could have deleted the keys.
    pub expiries: Vec<(i64, i64)>,
    pub violations: Vec<Violation>,
}

/// Finds the owner of every revision of the timeline.
#[must_use]
pub fn assign(history: &History, timeline: &Timeline, seen: &SeenRevisions<'_>) -> Ownership {
    let index = Index::new(history);
    let mut result = Ownership::default();
    let mut unclaimed = Vec::new();
    let mut state = State::default();
    for revision in FIRST_REVISION..=timeline.last() {
        let events = timeline.at(revision);
        match index.claims.get(&revision).map(Vec::as_slice) {
            Some([position]) => {
                result.owners.insert(revision, Owner::Operation(*position));
                result.add_problem(verify(&history.operations[*position], &state, events));
            }
            Some(positions) => {
                let claims = positions
                    .iter()
                    .map(|&position| history.operations[position].to_string());
                let claims = claims.collect::<Vec<_>>().join("; ");
                let problem = format!("revision {revision} is claimed more than once: {claims}");
                result.add_problem(Some(problem));
            }
            None => unclaimed.push(index.candidates(history, seen, &state, revision, events)),
        }
        state.advance(events);
    }
    let last = timeline.last();
    for (revision, claims) in index.claims.range(last + 1..) {
        result.add_problem(Some(format!(
            "an acknowledged write is lost: revision {revision} does not exist, the timeline ends \
             at {last}; {}",
            history.operations[claims[0]]
        )));
    }
    for revision in &unclaimed {
        if let [Owner::Expiry(lease)] = revision.possible_owners.as_slice() {
            result.expiries.push((*lease, revision.revision));
        }
    }
    match_owners(history, timeline, &unclaimed, &mut result);
    result
}

impl Ownership {
    /// If there is a problem, adds it as a violation of rule 2.
    fn add_problem(&mut self, problem: Option<String>) {
        let violation = problem.map(|problem| Violation::new(Rule::Ownership, problem));
        self.violations.extend(violation);
    }
}

/// A revision that no acknowledged write claims, and the operations that could have made it.
#[derive(Debug, Default)]
struct Unclaimed {
    revision: i64,
    possible_owners: Vec<Owner>,
    /// An operation that would cause the events of this revision, but was called only after a client had
    /// seen the revision.
    late_operation: Option<usize>,
    /// An operation that would cause the events of this revision, but was refused.
    refused_operation: Option<usize>,
}

/// The writes of a history, indexed by what identifies them.
struct Index<'a> {
    /// Acknowledged writes by the revision in their response header.
    claims: BTreeMap<i64, Vec<usize>>,
    /// Writes without an acknowledgement. The map has an entry for each value that such a write puts. Only the
    /// puts of locks share a value.
    values: HashMap<&'a str, Vec<usize>>,
    /// Requests that may have deleted keys, although no response proves it. These are successful revokes,
    /// revokes of unknown outcome, and deletes of unknown outcome.
    deletes: Vec<usize>,
    /// Leases whose time to live is longer than the run.
    lasting_leases: HashSet<i64>,
}

impl<'a> Index<'a> {
    fn new(history: &'a History) -> Index<'a> {
        let mut index = Index {
            claims: BTreeMap::new(),
            values: HashMap::new(),
            deletes: Vec::new(),
            lasting_leases: HashSet::new(),
        };
        for (position, operation) in history.operations.iter().enumerate() {
            if let Request::LeaseGrant { id, ttl } = operation.request
                && ttl as f64 > seconds(history.end)
            {
                index.lasting_leases.insert(id);
            }
            match &operation.outcome {
                Outcome::Ok(response) if response.body.wrote() => {
                    let claims = index.claims.entry(response.revision);
                    claims.or_default().push(position);
                }
                // The response to a revoke does not show whether the lease had any keys.
                Outcome::Ok(response) if response.body == Body::LeaseRevoke => {
                    index.deletes.push(position);
                }
                Outcome::Ok(_) => {}
                Outcome::Unknown { .. } | Outcome::Failed { .. } => {
                    for put in operation.request.puts() {
                        let writes = index.values.entry(put.value.as_str());
                        writes.or_default().push(position);
                    }
                    if operation.is_unknown() && may_delete(&operation.request) {
                        index.deletes.push(position);
                    }
                }
            }
        }
        index
    }

    fn candidates(
        &self,
        history: &History,
        seen: &SeenRevisions<'_>,
        state: &State,
        revision: i64,
        events: &[Event],
    ) -> Unclaimed {
        let mut unclaimed = Unclaimed {
            revision,
            ..Unclaimed::default()
        };
        let put = events.iter().find(|event| event.kind == EventKind::Put);
        let positions = match put {
            Some(put) => self.values.get(put.kv.value.as_str()),
            None => Some(&self.deletes),
        };
        for &position in positions.into_iter().flatten() {
            let operation = &history.operations[position];
            if is_about_another_key(&operation.request, events)
                || state.evaluate(&operation.request).events != events
            {
                continue;
            }
            match &operation.outcome {
                Outcome::Failed { .. } => unclaimed.refused_operation = Some(position),
                Outcome::Ok(response) if response.revision != revision => {}
                _ if seen.revision_before(operation.call) >= revision => {
                    unclaimed.late_operation = Some(position);
                }
                _ => unclaimed.possible_owners.push(Owner::Operation(position)),
            }
        }
        let deleted = events.first().and_then(|event| event.prev_kv.as_ref());
        if let Some(id) = deleted.map(|kv| kv.lease)
            && put.is_none()
            && id != 0
            // The matching must not prefer an impossible expiry to a request.
            && (unclaimed.possible_owners.is_empty() || !self.lasting_leases.contains(&id))
            && state.evaluate(&Request::LeaseRevoke { id }).events == events
        {
            unclaimed.possible_owners.push(Owner::Expiry(id));
        }
        unclaimed
    }
}

/// Much quicker than the model. The writes of locks all have the same value and no response, so a run has thousands of candidates.
fn is_about_another_key(request: &Request, events: &[Event]) -> bool {
    let key = match request {
        Request::Put(put) => &put.key,
        Request::DeleteRange(delete) if delete.range_end.is_empty() => &delete.key,
        _ => return false,
    };
    events.iter().any(|event| event.kv.key != *key)
}

fn may_delete(request: &Request) -> bool {
    let mut operations = request.operations().into_iter();
    operations.any(|one| matches!(one, Request::DeleteRange(_) | Request::LeaseRevoke { .. }))
}

/// Rule 2: the effects of an acknowledged write are the events of its revision, and its response
/// equals the model's. Returns the problem if the write breaks this rule.
fn verify(operation: &Operation, state: &State, events: &[Event]) -> Option<String> {
    let (effect, revision) = (state.evaluate(&operation.request), state.revision + 1);
    if effect.events != events {
        return Some(format!(
            "revision {revision} has {events:?}, but its request should have caused {:?}; \
             {operation}",
            effect.events
        ));
    }
    let response = operation.response()?;
    (response.body != effect.body).then(|| {
        let expected = effect.body;
        format!("expected {expected:?} at revision {revision}; {operation}")
    })
}

/// Matches unclaimed revisions with owners by augmenting paths. Each owner gets at most one
/// revision.
fn match_owners(
    history: &History,
    timeline: &Timeline,
    unclaimed: &[Unclaimed],
    result: &mut Ownership,
) {
    let mut taken: HashMap<Owner, usize> = HashMap::new();
    for (start, revision) in unclaimed.iter().enumerate() {
        if augment(unclaimed, start, &mut taken, &mut HashSet::new()) {
            continue;
        }
        let (rule, reason) = explain(revision, history);
        let (revision, events) = (revision.revision, timeline.at(revision.revision));
        let message = format!("revision {revision} with {events:?} {reason}");
        result.violations.push(Violation::new(rule, message));
    }
    let owners = taken.into_iter();
    let owners = owners.map(|(owner, at)| (unclaimed[at].revision, owner));
    result.owners.extend(owners);
}

/// The broken rule, and the reason why the revision has no owner.
fn explain(revision: &Unclaimed, history: &History) -> (Rule, String) {
    if let Some(owner) = revision.possible_owners.first() {
        let owner = match owner {
            Owner::Operation(position) => history.operations[*position].to_string(),
            Owner::Expiry(lease) => format!("the expiry of lease {lease}"),
        };
        let reason = format!("can only come from the owner of another revision: {owner}");
        (Rule::UnknownWrite, reason)
    } else if let Some(position) = revision.late_operation {
        let late = &history.operations[position];
        let reason = format!("was seen before the call that could have made it: {late}");
        (Rule::UnknownWrite, reason)
    } else if let Some(position) = revision.refused_operation {
        let refused = &history.operations[position];
        let reason = format!("comes from a request that was refused: {refused}");
        (Rule::Orphan, reason)
    } else {
        (Rule::Orphan, "has no request".to_owned())
    }
}

/// Finds an owner for the revision `unclaimed[at]`. If all its possible owners already own other revisions,
/// tries to give one of those revisions another owner. Returns false if no owner is left.
fn augment(
    unclaimed: &[Unclaimed],
    at: usize,
    taken: &mut HashMap<Owner, usize>,
    visited: &mut HashSet<Owner>,
) -> bool {
    for owner in &unclaimed[at].possible_owners {
        if !visited.insert(*owner) {
            continue;
        }
        let is_free = match taken.get(owner).copied() {
            None => true,
            Some(other) => augment(unclaimed, other, taken, visited),
        };
        if is_free {
            taken.insert(*owner, at);
            return true;
        }
    }
    false
}
