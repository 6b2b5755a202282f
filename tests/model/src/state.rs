//! The sequential model: the response and the effects of one request, given the keys before it.
//!
//! It follows etcd's documented rules and shares no code with Mainstay, so that an error in the
//! store is not repeated in the model.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    key_value::{Event, EventKind, KeyValue, in_range},
    request::{Compare, Range, Relation, Request, Target},
    response::Body,
};

/// The live keys at one revision. An empty store is at revision 1, as in etcd.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub revision: i64,
    keys: BTreeMap<String, Arc<KeyValue>>,
}

/// What a request does when it is applied to a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    pub body: Body,
    /// In the order in which a watcher receives them, with `prev_kv` set.
    pub events: Vec<Event>,
}

impl Default for State {
    fn default() -> State {
        State {
            revision: 1,
            keys: BTreeMap::new(),
        }
    }
}

impl State {
    /// Evaluates the request without changing the state. The state contains no leases and no
    /// compactions. So a grant returns the requested id and TTL, a keep-alive returns a TTL of 0, and a
    /// revoke deletes the keys that are attached to the lease.
    #[must_use]
    pub fn evaluate(&self, request: &Request) -> Effect {
        let mut scratch = Scratch {
            before: self,
            after: self.clone(),
            events: Vec::new(),
        };
        let body = scratch.run(request);
        Effect {
            body,
            events: scratch.events,
        }
    }

    /// Applies the events of the next revision without checking them; see [`State::expected`].
    pub fn advance(&mut self, events: &[Event]) {
        for event in events {
            self.revision = event.revision();
            let key = event.kv.key.clone();
            match event.kind {
                EventKind::Put => self.keys.insert(key, Arc::new(event.kv.clone())),
                EventKind::Delete => self.keys.remove(&key),
            };
        }
    }

    /// Returns what `event` must look like at `revision`, which is the next revision. Kind, key, value
    /// and lease are copied from `event`. The create revision, the version and the previous value
    /// follow from the state. `None` if `event` deletes a key that does not exist.
    #[must_use]
    pub fn expected(&self, event: &Event, revision: i64) -> Option<Event> {
        let kv = &event.kv;
        match event.kind {
            EventKind::Put => Some(self.put(&kv.key, &kv.value, kv.lease, revision)),
            EventKind::Delete => self.get(&kv.key).map(|kv| delete(kv, revision)),
        }
    }

    /// The event of a put at `revision`.
    fn put(&self, key: &str, value: &str, lease: i64, revision: i64) -> Event {
        let prev_kv = self.get(key).cloned();
        let (create_revision, version) = match &prev_kv {
            Some(prev) => (prev.create_revision, prev.version + 1),
            None => (revision, 1),
        };
        let kv = KeyValue {
            key: key.to_owned(),
            value: value.to_owned(),
            create_revision,
            mod_revision: revision,
            version,
            lease,
        };
        Event {
            kind: EventKind::Put,
            kv,
            prev_kv,
        }
    }

    #[must_use]
    pub fn get(&self, key: &str) -> Option<&KeyValue> {
        self.keys.get(key).map(AsRef::as_ref)
    }

    /// The keys attached to a lease, in order.
    pub fn keys_of_lease(&self, lease: i64) -> impl Iterator<Item = &str> {
        let attached = self.keys.values().filter(move |kv| kv.lease == lease);
        attached.map(|kv| kv.key.as_str())
    }
}

/// The event of a delete of `kv` at `revision`.
fn delete(kv: &KeyValue, revision: i64) -> Event {
    let deleted = KeyValue {
        key: kv.key.clone(),
        mod_revision: revision,
        ..KeyValue::default()
    };
    Event {
        kind: EventKind::Delete,
        kv: deleted,
        prev_kv: Some(kv.clone()),
    }
}

/// Applies one request to a copy of the state.
struct Scratch<'a> {
    /// The state before the request. All comparisons, including those in nested transactions, use this
    /// state.
    before: &'a State,
    after: State,
    events: Vec<Event>,
}

impl Scratch<'_> {
    fn run(&mut self, request: &Request) -> Body {
        match request {
            Request::Range(range) => self.range(range),
            Request::Put(put) => {
                let revision = self.before.revision + 1;
                let event = self.after.put(&put.key, &put.value, put.lease, revision);
                let replaced = self.apply(vec![event]).pop();
                Body::Put {
                    prev_kv: replaced.filter(|_| put.prev_kv),
                }
            }
            Request::DeleteRange(range) => {
                let deleted = self.delete(|kv| in_range(&kv.key, &range.key, &range.range_end));
                Body::DeleteRange {
                    deleted: deleted.len() as i64,
                    prev_kvs: if range.prev_kv { deleted } else { Vec::new() },
                }
            }
            Request::Txn(txn) => {
                let mut conditions = txn.compare.iter();
                let succeeded = conditions.all(|one| matches_compare(one, self.before));
                let branch = match succeeded {
                    true => &txn.success,
                    false => &txn.failure,
                };
                Body::Txn {
                    succeeded,
                    responses: branch.iter().map(|op| self.run(op)).collect(),
                }
            }
            Request::LeaseRevoke { id } => {
                self.delete(|kv| kv.lease == *id);
                Body::LeaseRevoke
            }
            Request::Compact { .. } => Body::Compact,
            Request::LeaseGrant { id, ttl } => Body::LeaseGrant { id: *id, ttl: *ttl },
            Request::LeaseKeepAlive { .. } => Body::LeaseKeepAlive { ttl: 0 },
        }
    }

    fn range(&self, range: &Range) -> Body {
        let keys = self.after.keys.values();
        let matching = keys.filter(|kv| in_range(&kv.key, &range.key, &range.range_end));
        let mut kvs: Vec<KeyValue> = matching.map(|kv| kv.as_ref().clone()).collect();
        let count = kvs.len() as i64;
        let more = range.limit > 0 && count > range.limit;
        if more {
            kvs.truncate(range.limit as usize);
        }
        Body::Range { kvs, more, count }
    }

    /// Deletes the chosen keys and returns them.
    fn delete(&mut self, is_chosen: impl Fn(&KeyValue) -> bool) -> Vec<KeyValue> {
        let revision = self.before.revision + 1;
        let keys = self.after.keys.values().filter(|kv| is_chosen(kv));
        let events = keys.map(|kv| delete(kv, revision)).collect();
        self.apply(events)
    }

    /// Applies the events and returns the previous values of their keys.
    fn apply(&mut self, events: Vec<Event>) -> Vec<KeyValue> {
        self.after.advance(&events);
        self.events.extend_from_slice(&events);
        let previous = events.into_iter().filter_map(|event| event.prev_kv);
        previous.collect()
    }
}

/// Version, revisions and lease of a missing key are zero. A missing key never matches a comparison by value.
fn matches_compare(compare: &Compare, state: &State) -> bool {
    let found = state.get(&compare.key);
    let number = |of: fn(&KeyValue) -> i64| found.map_or(0, of);
    let order = match &compare.target {
        Target::Version(expected) => number(|kv| kv.version).cmp(expected),
        Target::Create(expected) => number(|kv| kv.create_revision).cmp(expected),
        Target::Mod(expected) => number(|kv| kv.mod_revision).cmp(expected),
        Target::Lease(expected) => number(|kv| kv.lease).cmp(expected),
        Target::Value(expected) => match found {
            Some(kv) => kv.value.as_str().cmp(expected),
            None => return false,
        },
    };
    match compare.relation {
        Relation::Equal => order.is_eq(),
        Relation::NotEqual => order.is_ne(),
        Relation::Greater => order.is_gt(),
        Relation::Less => order.is_lt(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Txn;

    /// The state after these requests.
    fn state_after(requests: &[Request]) -> State {
        let mut state = State::default();
        for request in requests {
            apply(&mut state, request);
        }
        state
    }

    fn apply(state: &mut State, request: &Request) -> Body {
        let effect = state.evaluate(request);
        state.advance(&effect.events);
        effect.body
    }

    fn txn_result(body: Body) -> (bool, Vec<Body>) {
        match body {
            Body::Txn {
                succeeded,
                responses,
            } => (succeeded, responses),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn versions_increase_and_restart_after_a_delete() {
        let mut state = state_after(&[Request::put("a", "1"), Request::put("a", "2")]);
        let kv = state.get("a").unwrap();
        assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (2, 3, 2));
        let delete = Request::delete("a", "", false);
        apply(&mut state, &delete);
        assert_eq!(state.revision, 4);
        apply(&mut state, &delete);
        assert_eq!(state.revision, 4, "deleting nothing creates no revision");
        apply(&mut state, &Request::put("a", "3"));
        assert_eq!(state.get("a").unwrap().version, 1);
    }

    #[test]
    fn a_transaction_has_one_revision_and_sees_its_own_writes() {
        let mut state = State::default();
        let (put, get) = (Request::put("a", "1"), Request::get("a"));
        let txn = Request::Txn(Txn {
            compare: vec![Compare {
                key: "a".into(),
                relation: Relation::Equal,
                target: Target::Version(0),
            }],
            success: vec![put, get.clone(), Request::put("b", "2")],
            failure: vec![get],
        });
        let (succeeded, responses) = txn_result(apply(&mut state, &txn));
        assert!(succeeded);
        assert!(matches!(&responses[1], Body::Range { kvs, .. } if kvs[0].value == "1"));
        assert_eq!(state.revision, 2);
        let (succeeded, _) = txn_result(apply(&mut state, &txn));
        assert!(!succeeded);
        assert_eq!(state.revision, 2);
    }

    #[test]
    fn a_revoke_deletes_the_keys_of_its_lease_only() {
        let puts = [("b", 7), ("a", 7), ("c", 8)];
        let mut state = state_after(&puts.map(|(key, id)| Request::put_with_lease(key, key, id)));
        let effect = state.evaluate(&Request::LeaseRevoke { id: 7 });
        let keys = effect.events.iter().map(|event| event.kv.key.as_str());
        assert_eq!(keys.collect::<Vec<_>>(), ["a", "b"]);
        state.advance(&effect.events);
        assert!(state.get("c").is_some());
    }

    #[test]
    fn a_missing_key_never_matches_a_comparison_by_value() {
        let compare = Compare {
            key: "x".into(),
            relation: Relation::NotEqual,
            target: Target::Value("v".into()),
        };
        assert!(!matches_compare(&compare, &State::default()));
    }

    #[test]
    fn a_limit_does_not_change_the_count() {
        let state = state_after(&["a", "b", "c"].map(|key| Request::put(key, key)));
        let first_two = Request::Range(Range {
            key: "a".into(),
            range_end: "\0".into(),
            limit: 2,
            ..Range::default()
        });
        let body = state.evaluate(&first_two).body;
        assert!(
            matches!(&body, Body::Range { kvs, more: true, count: 3 } if kvs.len() == 2),
            "{body:?}"
        );
    }
}
