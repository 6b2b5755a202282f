//! Each test breaks one guarantee of leases.

use super::*;
use crate::samples::{self, LEASE, response_mut, rules};

/// Index of the renewal in [`samples::good`], and of the read after it.
const RENEWAL: usize = 8;
const READ: usize = 10;

fn broken_rules(mutate: impl FnOnce(&mut History)) -> Vec<Rule> {
    let mut history = samples::good();
    mutate(&mut history);
    let timeline = Timeline::build(&history.members).unwrap();
    let seen = SeenRevisions::new(&history);
    let ownership = crate::ownership::assign(&history, &timeline, &seen);
    rules(&check(&history, &timeline, &ownership, &seen))
}

/// Adds a copy of an operation at another time, by another client.
fn repeat(history: &mut History, index: usize, call: u64) -> &mut Operation {
    let mut copy = history.operations[index].clone();
    copy.client = 2;
    copy.call = call;
    copy.ret = call + 1;
    history.operations.push(copy);
    history.operations.last_mut().unwrap()
}

/// Index of the put that attaches a key to the lease.
fn index_of_put(history: &History) -> usize {
    let attaches = |operation: &Operation| {
        let mut puts = operation.request.puts();
        puts.any(|put| put.lease == LEASE)
    };
    history.operations.iter().position(attaches).unwrap()
}

#[test]
fn a_good_history_passes() {
    assert_eq!(broken_rules(|_| {}), []);
}

#[test]
fn an_expiry_soon_after_a_renewal_is_found() {
    let found = broken_rules(|history| {
        // The lease is renewed one second before a watcher saw the deletion of its key.
        let end = history.end;
        repeat(history, RENEWAL, end - SECOND);
        for reply in &mut history.watchers[0].replies {
            reply.time = end;
        }
        // Remove the last read, because its client saw the revision of the deletion earlier than the watchers.
        let operations = &mut history.operations;
        operations.retain(|operation| operation.call < end - SECOND / 10);
    });
    assert_eq!(found, [Rule::LeaseEarly]);
}

#[test]
fn a_refused_renewal_within_the_ttl_is_found() {
    let found = broken_rules(|history| {
        let call = history.operations[RENEWAL].call + SECOND;
        repeat(history, RENEWAL, call);
        let last = history.operations.len() - 1;
        response_mut(history, last).body = Body::LeaseKeepAlive { ttl: 0 };
    });
    assert_eq!(found, [Rule::LeaseDenied]);
}

#[test]
fn an_expiry_that_never_comes_is_found() {
    let found = broken_rules(|history| {
        for log in &mut history.members {
            log.events.pop();
            log.through -= 1;
        }
        history.end += 20 * SECOND;
    });
    assert_eq!(found, [Rule::LeaseLate]);
}

#[test]
fn a_late_expiry_is_found_unless_a_fault_explains_it() {
    let delay_expiry = |history: &mut History| {
        let Operation { call, ret, .. } = history.operations[READ];
        repeat(history, READ, call + 9 * SECOND);
        history.faults.push(Fault {
            kind: "pause".into(),
            start: ret,
            end: ret,
        });
    };
    // The fault explains the delay: it may cause an election, and a new leader extends a lease by its full TTL.
    assert_eq!(broken_rules(delay_expiry), []);
    let without_fault = broken_rules(|history| {
        delay_expiry(history);
        history.faults.clear();
    });
    assert_eq!(without_fault, [Rule::LeaseLate]);
}

#[test]
fn a_key_on_a_lease_without_a_grant_is_found() {
    let found = broken_rules(|history| {
        let grants = |request: &Request| matches!(request, Request::LeaseGrant { .. });
        let operations = &mut history.operations;
        operations.retain(|operation| !grants(&operation.request));
    });
    assert_eq!(found, [Rule::KeyOnMissingLease]);
}

#[test]
fn a_key_on_a_revoked_lease_is_found() {
    let found = broken_rules(|history| {
        let put = index_of_put(history);
        let call = history.operations[put].call - 2;
        let revoke = repeat(history, put, call);
        revoke.request = Request::LeaseRevoke { id: LEASE };
        revoke.outcome = Outcome::Ok(crate::Response {
            revision: 6,
            body: Body::LeaseRevoke,
        });
    });
    assert_eq!(found, [Rule::KeyOnMissingLease]);
}

#[test]
fn a_key_on_an_expired_lease_is_found() {
    let found = broken_rules(|history| {
        let (put, end) = (index_of_put(history), history.end);
        repeat(history, put, end);
        let last = history.operations.len() - 1;
        response_mut(history, last).revision = 10;
    });
    assert_eq!(found, [Rule::KeyOnMissingLease]);
}
