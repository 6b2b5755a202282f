//! Histories for the tests of the checkers: a short one written by hand that has every kind of
//! operation, and long random ones from a simulated linearizable store.

use crate::{
    history::{Fault, History, MemberLog, Operation, WatchReply, Watcher},
    key_value::{Event, EventKind, in_range},
    request::{Compare, Put, Range, Relation, Request, Target, Txn},
    response::{Body, Outcome, Response},
    state::State,
    violation::{Rule, Violation},
};

/// The newest revision of [`good`].
pub const LAST_REVISION: i64 = 9;

/// The lease in [`good`]: granted for two seconds, renewed once, then left to expire.
pub const LEASE: i64 = 77;

const MS: u64 = 1_000_000;

pub fn rules(violations: &[Violation]) -> Vec<Rule> {
    let mut rules: Vec<Rule> = violations.iter().map(|violation| violation.rule).collect();
    rules.dedup();
    rules
}

/// The response of an operation that succeeded.
pub fn response_mut(history: &mut History, index: usize) -> &mut Response {
    match &mut history.operations[index].outcome {
        Outcome::Ok(response) => response,
        other => panic!("operation {index} has no response: {other:?}"),
    }
}

pub fn index_of_last_get(history: &History) -> usize {
    history.operations.len() - 1
}

/// Index of the write whose response has `revision`.
pub fn index_of_write(history: &History, revision: i64) -> usize {
    let wrote_revision = |operation: &Operation| {
        let response = operation.response();
        response.is_some_and(|response| response.revision == revision && response.body.wrote())
    };
    history.operations.iter().position(wrote_revision).unwrap()
}

pub fn timed_out() -> Outcome {
    Outcome::Unknown {
        message: "timed out".into(),
    }
}

/// A store that handles one request after another and records what its clients see.
#[derive(Default)]
struct Store {
    state: State,
    history: History,
    events: Vec<Event>,
    time: u64,
}

impl Store {
    fn apply(&mut self, request: &Request) -> Response {
        let effect = self.state.evaluate(request);
        self.state.advance(&effect.events);
        self.events.extend(effect.events);
        Response {
            revision: self.state.revision,
            body: effect.body,
        }
    }

    /// Records the next operation of the only client.
    fn record(&mut self, request: Request, outcome: Outcome) {
        self.time += 10 * MS;
        self.history.operations.push(Operation {
            client: 1,
            member: 0,
            call: self.time,
            ret: self.time + 5 * MS,
            request,
            outcome,
        });
    }

    fn run(&mut self, request: Request) {
        let mut response = self.apply(&request);
        if let Request::LeaseKeepAlive { .. } = request {
            response.body = Body::LeaseKeepAlive { ttl: 2 };
        }
        self.record(request, Outcome::Ok(response));
    }
}

/// A correct history with every kind of operation: 15 operations, 9 revisions.
pub fn good() -> History {
    let mut store = Store::default();
    store.run(Request::put("a", "v1"));
    store.run(Request::put("b", "v2"));
    store.run(put("a", "v3", true));
    store.run(cas("a", 2, "v4"));
    store.run(cas("a", 1, "v5"));
    store.run(Request::delete("b", "", true));
    store.run(Request::LeaseGrant { id: LEASE, ttl: 2 });
    store.run(Request::put_with_lease("l", "v6", LEASE));
    store.run(Request::LeaseKeepAlive { id: LEASE });
    let unanswered_put = Request::put("d", "v7");
    store.apply(&unanswered_put);
    store.record(unanswered_put, timed_out());
    store.run(get_all(0, false));
    store.run(Request::Compact { revision: 4 });
    let (code, message) = ("OutOfRange".into(), "has been compacted".into());
    store.record(get_all(3, false), Outcome::Failed { code, message });
    store.time += 3000 * MS;
    let stale_response = store.apply(&get_all(0, true));
    store.apply(&Request::LeaseRevoke { id: LEASE });
    store.record(get_all(0, true), Outcome::Ok(stale_response));
    store.run(Request::get("d"));
    finish(store)
}

fn put(key: &str, value: &str, prev_kv: bool) -> Request {
    Request::Put(Put {
        key: key.into(),
        value: value.into(),
        lease: 0,
        prev_kv,
    })
}

fn cas(key: &str, version: i64, value: &str) -> Request {
    let second_put = Request::put("c", &format!("{value}c"));
    Request::Txn(Txn {
        compare: vec![Compare {
            key: key.into(),
            relation: Relation::Equal,
            target: Target::Version(version),
        }],
        success: vec![Request::put(key, value), second_put],
        failure: vec![Request::get(key)],
    })
}

fn get_all(revision: i64, serializable: bool) -> Request {
    Request::Range(Range {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        limit: 0,
        serializable,
    })
}

/// Adds the logs of the members, a fault and four watchers. The watchers are, in this order: one from the
/// first revision, one from a later revision, one with a key range, and one with a filter.
fn finish(store: Store) -> History {
    let mut history = store.history;
    history.end = store.time + 100 * MS;
    history.members = Vec::from([0, 1, 2].map(|member| MemberLog {
        member,
        label: "live".into(),
        from: 2,
        through: store.state.revision,
        events: store.events.clone(),
    }));
    history.faults.push(Fault {
        kind: "pause".into(),
        start: 20 * MS,
        end: 40 * MS,
    });
    let all_keys = Watcher {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: 1,
        prev_kv: true,
        ..Watcher::default()
    };
    let watchers = [
        all_keys.clone(),
        Watcher {
            start_revision: 4,
            prev_kv: false,
            ..all_keys.clone()
        },
        Watcher {
            key: "a".into(),
            range_end: "c".into(),
            ..all_keys.clone()
        },
        Watcher {
            start_revision: 0,
            no_delete: true,
            ..all_keys
        },
    ];
    let watchers = watchers.map(|watcher| deliver(watcher, &store.events, history.end));
    history.watchers = watchers.into();
    history
}

/// Adds the responses of a correct server to the watcher: the `created` response, one response per
/// revision, and a progress response at the end.
fn deliver(mut watcher: Watcher, events: &[Event], time: u64) -> Watcher {
    let reply = |revision, events| WatchReply {
        time,
        revision,
        events,
        ..WatchReply::default()
    };
    let start = match watcher.start_revision {
        0 => 3,
        revision => revision,
    };
    let mut created = reply(start - 1, Vec::new());
    created.created = true;
    watcher.replies.push(created);
    for events_of_revision in events.chunk_by(|one, next| one.revision() == next.revision()) {
        let mut events = events_of_revision.to_vec();
        events.retain(|event| {
            let filtered = watcher.no_delete && event.kind == EventKind::Delete;
            let in_range = in_range(&event.kv.key, &watcher.key, &watcher.range_end);
            event.revision() >= start && in_range && !filtered
        });
        if !watcher.prev_kv {
            events.iter_mut().for_each(|event| event.prev_kv = None);
        }
        if let Some(first) = events.first() {
            watcher.replies.push(reply(first.revision(), events));
        }
    }
    let last = events.last().map_or(1, Event::revision);
    watcher.replies.push(reply(last, Vec::new()));
    watcher
}

/// A history of `count` operations by six clients whose calls overlap. Each operation takes effect
/// at one moment between its call and its return. Some responses are lost.
pub fn random(seed: u64, count: usize) -> History {
    let mut store = Store::default();
    let mut random = Random(seed.wrapping_mul(2).wrapping_add(1));
    let mut free_at = [0u64; 6];
    let mut now = 0;
    for number in 0..count {
        now += 1 + random.below(10);
        let client = random.below(6) as usize;
        // The operation takes effect at `now`, between its call and its return.
        now = now.max(free_at[client] + 1);
        let call = free_at[client].max(now.saturating_sub(1 + random.below(40)));
        let ret = now + 1 + random.below(40);
        free_at[client] = ret;
        let request = random.request(number);
        let response = store.apply(&request);
        store.history.operations.push(Operation {
            client: client as u32,
            member: 0,
            call,
            ret,
            request,
            outcome: match random.below(10) {
                0 => timed_out(),
                _ => Outcome::Ok(response),
            },
        });
    }
    store.time = now + 100;
    finish(store)
}

/// A linear congruential generator: good enough to vary the tests of a checker.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        let product = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = product.wrapping_add(1_442_695_040_888_963);
        (self.0 >> 33) % bound
    }

    fn request(&mut self, number: usize) -> Request {
        let key = format!("k{}", self.below(5));
        let value = format!("v{number}");
        match self.below(10) {
            0..=3 => put(&key, &value, self.below(2) == 0),
            4 | 5 => Request::get(&key),
            6 => get_all(0, false),
            7 => Request::delete(&key, "", false),
            8 => Request::delete(&key, "l", true),
            _ => cas(&key, self.below(3) as i64, &value),
        }
    }
}
