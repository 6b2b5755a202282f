//! The search must accept linearizable histories and refuse others, also if the responses have no revisions.

use super::*;
use crate::{
    KeyValue, Operation, Outcome, Response,
    real_time::SeenRevisions,
    samples::{self, response_mut},
};

fn run_windows(history: &History) -> Vec<Violation> {
    let timeline = Timeline::build(&history.members).unwrap();
    let ownership = crate::ownership::assign(history, &timeline, &SeenRevisions::new(history));
    let windows = windows(history, &timeline, &ownership);
    let found = windows.iter().filter_map(|window| check(window).err());
    found.collect()
}

/// A step without a revision, so that only the values count.
fn step(call: u64, ret: u64, request: Request, body: Body) -> Step {
    Step {
        call,
        ret,
        request,
        revision: None,
        body: Some(body),
    }
}

/// A put of key `x`.
fn put(call: u64, ret: u64, value: &str) -> Step {
    step(call, ret, Request::put("x", value), PUT)
}

const PUT: Body = Body::Put { prev_kv: None };

/// A read of key `x` that returns this value and version.
fn get(call: u64, ret: u64, value: &str, version: i64) -> Step {
    let kv = KeyValue {
        key: "x".into(),
        value: value.into(),
        create_revision: 2,
        mod_revision: 1 + version,
        version,
        lease: 0,
    };
    let body = Body::Range {
        kvs: vec![kv],
        more: false,
        count: 1,
    };
    step(call, ret, Request::get("x"), body)
}

fn is_linearizable(steps: &[Step]) -> bool {
    let mut steps = steps.to_vec();
    steps.sort_by_key(|step| step.call);
    let start = State::default();
    check(&Window { start, steps }).is_ok()
}

#[test]
fn good_histories_are_linearizable() {
    assert_eq!(run_windows(&samples::good()), []);
    for seed in 0..20 {
        assert_eq!(run_windows(&samples::random(seed, 3200)), [], "seed {seed}");
    }
}

#[test]
fn reads_must_return_the_latest_value() {
    let (first, second) = (put(0, 1, "1"), put(10, 20, "2"));
    let accepts_reads = |reads: &[Step]| {
        let puts = [first.clone(), second.clone()];
        is_linearizable(&[&puts[..], reads].concat())
    };
    // During the second put, a read may see either value, but not the new one before the old one.
    assert!(accepts_reads(&[get(12, 18, "1", 1)]));
    assert!(accepts_reads(&[get(12, 18, "2", 2)]));
    assert!(!accepts_reads(&[get(12, 13, "2", 2), get(14, 15, "1", 1)]));
    assert!(!accepts_reads(&[get(30, 40, "1", 1)]), "a stale read");
}

#[test]
fn a_lost_write_is_refused() {
    let nothing = Body::Range {
        kvs: Vec::new(),
        more: false,
        count: 0,
    };
    let read = step(2, 3, Request::get("x"), nothing);
    assert!(!is_linearizable(&[put(0, 1, "1"), read]));
}

#[test]
fn a_wrong_order_of_revisions_is_refused() {
    // Two acknowledged writes that do not overlap have their revisions swapped.
    let operation = |client, call, revision| Operation {
        client,
        member: 0,
        call,
        ret: call + 1,
        request: Request::put(&format!("k{client}"), "v"),
        outcome: Outcome::Ok(Response {
            revision,
            body: PUT,
        }),
    };
    let history = History {
        operations: vec![operation(1, 10, 3), operation(2, 20, 2)],
        ..History::default()
    };
    let windows = windows(&history, &Timeline::default(), &Ownership::default());
    assert_eq!(check(&windows[0]).unwrap_err().rule, Rule::Linearizable);
}

#[test]
fn a_mutated_random_history_is_refused() {
    let found_a_key = |operation: &Operation| {
        let body = operation.response().map(|response| &response.body);
        matches!(body, Some(Body::Range { kvs, .. }) if !kvs.is_empty())
    };
    for seed in 0..10 {
        let mut history = samples::random(seed, 300);
        let index = history.operations.iter().rposition(found_a_key).unwrap();
        if let Body::Range { kvs, .. } = &mut response_mut(&mut history, index).body {
            kvs[0].version += 1;
        }
        let rules = samples::rules(&run_windows(&history));
        assert_eq!(rules, [Rule::Linearizable], "seed {seed}");
    }
}

#[test]
fn many_concurrent_operations_do_not_exhaust_the_search() {
    let at = |revision, step: Step| Step {
        revision: Some(revision),
        ..step
    };
    // The second put was called before the reads of both values, and all of them overlap.
    let mut steps = vec![at(2, put(0, 1, "1")), at(3, put(2, 100, "2"))];
    steps.extend((0..30).map(|_| at(3, get(3, 100, "2", 2))));
    steps.push(at(2, get(4, 100, "1", 1)));
    assert!(is_linearizable(&steps));
}

#[test]
fn a_lease_must_be_granted_before_it_is_used() {
    let grant = Request::LeaseGrant { id: 7, ttl: 5 };
    let grant = step(10, 11, grant, Body::LeaseGrant { id: 7, ttl: 5 });
    let attach = |call| step(call, call + 1, Request::put_with_lease("x", "1", 7), PUT);
    assert!(is_linearizable(&[grant.clone(), attach(20)]));
    assert!(!is_linearizable(&[grant, attach(0)]));
}
