//! Apply reads little for a response, and nothing if no request waits.

use mainstay_auth::Caller;
use mainstay_ids::MemberId;
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{DeleteRangeRequest, PutRequest, request_op::Request},
};

use crate::support::{Harness, MEMBER, delete, put, put_request, range, txn};

const KEYS: usize = 8;
const VALUE_BYTES: usize = 1 << 20;

fn costly_writes() -> Vec<Body> {
    let in_txn = |ops| Body::Txn(txn(vec![], ops, vec![]));
    let small_put = Request::RequestPut(put_request("z", ""));
    let list = Request::RequestRange(range("k", "l"));
    let lists = [vec![small_put], vec![list; 20]].concat();
    let replace = PutRequest {
        prev_kv: true,
        ..put_request("k0", "")
    };
    let remove = |key, end| DeleteRangeRequest {
        prev_kv: true,
        ..delete(key, end)
    };
    vec![
        in_txn(lists.clone()),
        in_txn(vec![Request::RequestTxn(txn(vec![], lists, vec![]))]),
        Body::Put(replace),
        Body::DeleteRange(remove("k1", "")),
        in_txn(vec![Request::RequestDeleteRange(remove("k2", "k5"))]),
        Body::DeleteRange(remove("k", "l")),
    ]
}

fn filled() -> Harness {
    let mut harness = Harness::new(-1);
    for key in 0..KEYS {
        harness.ok(put(&format!("k{key}"), &"v".repeat(VALUE_BYTES)));
    }
    harness
}

#[test]
fn a_replayed_entry_and_that_of_another_member_read_no_values() {
    for proposer in [MEMBER, MemberId(MEMBER.0 + 1)] {
        let (mut harness, mut with_waiters) = (filled(), filled());
        // Another member can have the same number for its own request.
        let mut other_request = (proposer != MEMBER).then(|| harness.waiters.register(1));
        for body in costly_writes() {
            let entry = harness.entry_from(proposer, Caller::Member, 1, body.clone());
            let allocated = allocation_counter::measure(|| {
                harness.applier.apply(&[entry]).expect("an entry applies");
            });
            let bytes = allocated.bytes_total as usize;
            assert!(bytes < VALUE_BYTES / 4, "{bytes} bytes for {body:?}");
            with_waiters.ok(body);
            assert_eq!(harness.revision(), with_waiters.revision());
            assert!(harness.records() == with_waiters.records());
        }
        assert!(other_request.iter_mut().all(|it| it.try_recv().is_err()));
    }
}

#[test]
fn apply_leaves_long_reads_to_the_request() {
    let mut harness = filled();
    for body in costly_writes() {
        let bodies = vec![body.clone()];
        let allocated =
            allocation_counter::measure(|| drop(harness.apply_without_late_reads(bodies)));
        let bytes = allocated.bytes_total as usize;
        assert!(bytes < VALUE_BYTES / 4, "{bytes} bytes for {body:?}");
    }
}

#[test]
fn a_read_is_little_by_the_data_that_it_covers() {
    let mut harness = filled();
    harness
        .apply_all(
            (0..100)
                .map(|key| put(&format!("q{key:02}"), "job"))
                .collect(),
        )
        .unwrap();
    harness.ok(Body::DeleteRange(delete("q2", "r")));
    let tenant = harness.applied_state.default_tenant();
    let mut few = range("q0", "q1");
    assert!(tenant.range_reads_little(&few));
    assert!(!tenant.range_reads_little(&range("q", "r")), "deleted keys");
    assert!(!tenant.range_reads_little(&range("k", "l")), "long values");
    for (count, is_little) in [(6, true), (7, false)] {
        let ranges = vec![Request::RequestRange(few.clone()); count];
        assert_eq!(
            tenant.txn_reads_little(&txn(vec![], ranges, vec![])),
            is_little
        );
    }
    few.revision = 2;
    assert!(!tenant.range_reads_little(&few), "old versions");
}
