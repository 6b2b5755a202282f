//! Rules for txns.

use mainstay_apply::{ApplyError, Outcome, is_read_only, read_txn};
use mainstay_mvcc::work::Uncounted;
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{
        PutRequest, RangeRequest, ResponseOp, TxnRequest, TxnResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
};

use crate::support::{Harness, compare, delete, op, put, put_request, range, txn};

fn run(harness: &mut Harness, txn: TxnRequest) -> TxnResponse {
    match harness.ok(Body::Txn(txn)) {
        Outcome::Txn(response) => response,
        other => panic!("{other:?} is not the result of a txn"),
    }
}

/// Revision in the header of an inner response; 0 for a nested txn, whose header is empty.
fn inner_revision(op: &ResponseOp) -> i64 {
    let header = match op.response.as_ref().expect("a response") {
        Response::ResponseRange(response) => response.header.as_ref(),
        Response::ResponsePut(response) => response.header.as_ref(),
        Response::ResponseDeleteRange(response) => response.header.as_ref(),
        Response::ResponseTxn(response) => response.header.as_ref(),
    };
    header.expect("a header").revision
}

#[test]
fn inner_headers_have_the_new_revision_after_the_first_write() {
    let mut harness = Harness::new(-1);
    harness.ok(put("a", "1"));
    let ops = vec![
        Request::RequestRange(range("a", "")),
        Request::RequestDeleteRange(delete("nothing", "")),
        Request::RequestPut(put_request("b", "1")),
        Request::RequestRange(range("a", "z")),
        Request::RequestDeleteRange(delete("nothing", "")),
        Request::RequestTxn(txn(
            vec![],
            vec![Request::RequestPut(put_request("c", "1"))],
            vec![],
        )),
    ];
    let response = run(&mut harness, txn(vec![], ops, vec![]));
    assert_eq!(response.header.as_ref().expect("a header").revision, 3);
    let revisions: Vec<_> = response.responses.iter().map(inner_revision).collect();
    assert_eq!(revisions, [2, 2, 3, 3, 3, 0]);
    let Some(Response::ResponseRange(found)) = &response.responses[3].response else {
        panic!("expected a range response")
    };
    assert_eq!(found.kvs.len(), 2, "a range sees earlier puts of its txn");
}

#[test]
fn nested_compares_are_evaluated_before_any_write() {
    let mut harness = Harness::new(-1);
    let a_is_missing = || {
        let zero = TargetUnion::CreateRevision(0);
        compare("a", CompareTarget::Create, CompareResult::Equal, zero)
    };
    let inner = txn(
        vec![a_is_missing()],
        vec![Request::RequestPut(put_request("b", "then"))],
        vec![Request::RequestPut(put_request("b", "else"))],
    );
    let ops = vec![
        Request::RequestPut(put_request("a", "1")),
        Request::RequestTxn(inner),
    ];
    let response = run(&mut harness, txn(vec![a_is_missing()], ops, vec![]));
    assert!(response.succeeded);
    assert_eq!(harness.records()[1].value.as_ref(), b"then");
}

#[test]
fn a_refused_txn_writes_nothing() {
    let mut harness = Harness::new(-1);
    harness.ok(put("a", "1"));
    let before = harness.records();
    let put_b = || Request::RequestPut(put_request("b", "1"));
    let future_range = Request::RequestRange(RangeRequest {
        revision: 3,
        ..range("a", "")
    });
    let bad_lease = Request::RequestPut(PutRequest {
        lease: 9,
        ..put_request("c", "1")
    });
    let keep_value = PutRequest {
        ignore_value: true,
        ..put_request("c", "")
    };
    let keep_value_with_bad_lease = PutRequest {
        lease: 9,
        ..keep_value.clone()
    };
    let cases = [
        (future_range, ApplyError::FutureRevision),
        (bad_lease, ApplyError::LeaseNotFound),
        (
            Request::RequestPut(keep_value_with_bad_lease),
            ApplyError::LeaseNotFound,
        ),
        (Request::RequestPut(keep_value), ApplyError::KeyNotFound),
    ];
    for (refused_op, error) in cases {
        let flat = txn(vec![], vec![put_b(), refused_op.clone()], vec![]);
        assert_eq!(harness.expect_refusal(Body::Txn(flat)), error);
        let inner = Request::RequestTxn(txn(vec![], vec![refused_op.clone()], vec![]));
        let nested = txn(vec![], vec![put_b(), inner], vec![]);
        assert_eq!(harness.expect_refusal(Body::Txn(nested)), error);
        // The txn succeeds if the same operation is in the branch that is not executed.
        let other = txn(
            vec![],
            vec![Request::RequestRange(range("a", ""))],
            vec![refused_op],
        );
        run(&mut harness, other);
        assert_eq!(harness.records(), before);
        assert_eq!(harness.revision(), 2);
    }
    // An operation without a request is refused too.
    let empty = TxnRequest {
        success: vec![Default::default()],
        ..TxnRequest::default()
    };
    assert_eq!(
        harness.expect_refusal(Body::Txn(empty)),
        ApplyError::KeyNotFound
    );
}

#[test]
fn a_compare_over_a_range_must_hold_for_every_key() {
    let mut harness = Harness::new(-1);
    for key in ["a", "b", "c"] {
        harness.ok(put(key, "x"));
    }
    harness.ok(put("b", "x"));
    let compare_versions = |from: &str, end: &str, version: i64| {
        let union = TargetUnion::Version(version);
        let mut compare = compare(from, CompareTarget::Version, CompareResult::Equal, union);
        compare.range_end = end.as_bytes().to_vec().into();
        txn(vec![compare], vec![], vec![])
    };
    assert!(run(&mut harness, compare_versions("a", "b", 1)).succeeded);
    assert!(!run(&mut harness, compare_versions("a", "d", 1)).succeeded);
    assert!(
        run(&mut harness, compare_versions("x", "z", 0)).succeeded,
        "a range without keys counts as one missing key"
    );
    assert!(!run(&mut harness, compare_versions("x", "z", 1)).succeeded);
}

#[test]
fn a_compare_over_a_range_reads_several_chunks() {
    let mut harness = Harness::new(-1);
    let puts = (0..2500).map(|n| put(&format!("k{n:04}"), "x")).collect();
    harness.apply_all(puts).expect("puts");
    let mut all_are_x = compare(
        "k",
        CompareTarget::Value,
        CompareResult::Equal,
        TargetUnion::Value("x".into()),
    );
    all_are_x.range_end = "l".into();
    assert!(run(&mut harness, txn(vec![all_are_x.clone()], vec![], vec![])).succeeded);
    harness.ok(put("k2499", "y"));
    assert!(!run(&mut harness, txn(vec![all_are_x], vec![], vec![])).succeeded);
}

#[test]
fn a_read_only_txn_needs_no_log_entry() {
    let mut harness = Harness::new(-1);
    harness.ok(put("a", "1"));
    harness.ok(put("b", "2"));
    let value_is_1 = compare(
        "a",
        CompareTarget::Value,
        CompareResult::Equal,
        TargetUnion::Value("1".into()),
    );
    let old_range = Request::RequestRange(RangeRequest {
        revision: 2,
        ..range("a", "z")
    });
    let current_range = Request::RequestRange(range("a", "z"));
    let read = txn(vec![value_is_1], vec![old_range, current_range], vec![]);
    assert!(is_read_only(&read));
    let store = harness.applied_state.store();
    let response = read_txn(&store, &read, &Uncounted).expect("an answer");
    assert_eq!(
        response,
        run(&mut harness, read.clone()),
        "the same response as from apply"
    );
    // A nested txn counts as a write, even if it is empty.
    let mut write = read.clone();
    write
        .failure
        .push(op(Request::RequestTxn(TxnRequest::default())));
    assert!(!is_read_only(&write));
    let mut future_read = read;
    let future = RangeRequest {
        revision: 4,
        ..range("a", "")
    };
    future_read.success.push(op(Request::RequestRange(future)));
    assert_eq!(
        read_txn(&store, &future_read, &Uncounted),
        Err(ApplyError::FutureRevision)
    );
}
