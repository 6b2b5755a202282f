use mainstay_proto::etcdserverpb::{self as pb, compare::TargetUnion};

use super::requests::{self, bytes, grant, hash, leased_put, put_fields, txn};
use crate::api::script::scripts;
use crate::compare::generate::txn::deep;
use crate::compare::request::{Request, op};
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { duplicate_keys operation_limits compares inner_headers all_or_nothing
checks_of_both_branches nested_compares_come_first depth }

type Operations = Vec<pb::RequestOp>;

fn put(key: &str) -> pb::RequestOp {
    op(requests::put(key, "v"))
}

fn get(key: &str) -> pb::RequestOp {
    op(requests::get(key))
}

fn delete(key: &str, end: &str) -> pb::RequestOp {
    op(requests::delete(key, end))
}

fn nested_txn(success: Operations, failure: Operations) -> pb::RequestOp {
    op(txn(success, failure))
}

fn nested(operations: Operations) -> pb::RequestOp {
    nested_txn(operations, vec![])
}

/// A txn that has only a `success` branch.
fn then(success: Operations) -> Request {
    txn(success, vec![])
}

async fn duplicate_keys(runner: &mut ScriptRunner) -> StepResult {
    // For a delete, an end of `\0` means all following keys. But etcd's check for duplicate keys treats this end
    // as a normal key, so such a delete never conflicts with a put.
    let refused = [
        vec![put("a"), put("a")],
        vec![put("a"), delete("a", "")],
        vec![delete("a", "c"), put("b")],
        vec![put("a"), nested(vec![put("a")])],
        vec![nested(vec![put("a")]), nested(vec![put("a")])],
        vec![nested(vec![delete("a", "c")]), put("b")],
        vec![put("b"), nested(vec![nested(vec![delete("a", "c")])])],
        vec![nested(vec![put("a")]), nested_txn(vec![], vec![put("a")])],
    ];
    let accepted = [
        vec![put("b"), delete("a", "\0")],
        vec![nested_txn(vec![put("a")], vec![put("a")])],
        vec![delete("a", "c"), delete("b", "d")],
        vec![delete("a", "b"), put("b")],
        vec![delete("c", "a"), put("b")],
        vec![put("a"), get("a"), get("a")],
        vec![get("a"), put("a"), get("a")],
        vec![put("a"), delete("b", "c"), put("c")],
    ];
    for operations in refused {
        let error = "duplicate key given in txn request";
        runner.expect_err(then(operations.clone()), error).await?;
        runner.expect_err(txn(vec![], operations), error).await?;
    }
    for operations in accepted {
        runner.expect_ok(then(operations.clone())).await?;
        runner.expect_ok(txn(vec![], operations)).await?;
    }
    // The same key may be in both branches of the outermost transaction.
    let in_both_branches = txn(vec![put("a")], vec![put("a")]);
    runner.expect_ok(in_both_branches).await.map(drop)
}

async fn operation_limits(runner: &mut ScriptRunner) -> StepResult {
    let gets = |count: usize| vec![get("a"); count];
    let txn_of_size = |count: usize| {
        let compare = pb::Compare {
            key: bytes("a"),
            ..Default::default()
        };
        Request::Txn(pb::TxnRequest {
            success: gets(count),
            failure: gets(count),
            compare: vec![compare; count],
        })
    };
    runner.expect_ok(txn_of_size(128)).await?;
    let error = "too many operations in txn request";
    runner.expect_err(txn_of_size(129), error).await?;
    // The limit of a nested transaction is the limit of its parent minus the parent's own operations.
    // Nested transactions with the same parent do not share this limit: each one has the full limit.
    for (outer, inner) in [
        (127, 1),
        (126, 2),
        (126, 3),
        (100, 28),
        (100, 29),
        (0, 127),
        (0, 128),
    ] {
        let mut ops = gets(outer);
        ops.push(nested(gets(inner)));
        runner.send(then(ops.clone())).await?;
        if outer > 0 {
            ops.remove(0);
            ops.push(nested_txn(gets(inner), gets(inner)));
            runner.send(then(ops)).await?;
        }
    }
    Ok(())
}

async fn compares(runner: &mut ScriptRunner) -> StepResult {
    runner.send(grant(5, 600)).await?;
    for (key, value) in [("a", "1"), ("a", "2"), ("b", "2")] {
        runner.send(requests::put(key, value)).await?;
    }
    runner.send(leased_put("c", 5)).await?;
    let unions = [
        None,
        Some(TargetUnion::Version(0)),
        Some(TargetUnion::Version(2)),
        Some(TargetUnion::CreateRevision(2)),
        Some(TargetUnion::ModRevision(4)),
        Some(TargetUnion::Value(bytes("2"))),
        Some(TargetUnion::Value(bytes(""))),
        Some(TargetUnion::Lease(5)),
    ];
    let txn_with = |compare| {
        Request::Txn(pb::TxnRequest {
            compare: vec![compare],
            ..Default::default()
        })
    };
    for (key, end) in [
        ("a", ""),
        ("missing", ""),
        ("a", "d"),
        ("x", "z"),
        ("a", "\0"),
        ("c", "a"),
    ] {
        for target in 0..5 {
            for result in 0..4 {
                // Each compare is sent in its own transaction, because a response only says
                // whether all compares matched.
                let compares = unions.clone().map(|target_union| pb::Compare {
                    key: bytes(key),
                    range_end: bytes(end),
                    target,
                    result,
                    target_union,
                });
                runner.send_all(compares.map(txn_with)).await?;
            }
        }
    }
    let without_key = txn_with(pb::Compare::default());
    runner.expect_err(without_key, "key is not provided").await
}

/// The revisions in the inner headers, before and after the first write of the transaction.
async fn inner_headers(runner: &mut ScriptRunner) -> StepResult {
    runner.send(requests::put("a", "1")).await?;
    for operations in [
        vec![
            get("a"),
            delete("none", ""),
            put("b"),
            get("a"),
            delete("none", ""),
        ],
        vec![get("a"), delete("none", ""), get("none")],
        vec![nested(vec![get("a")]), delete("a", "c"), nested(vec![])],
        vec![nested(vec![nested(vec![put("z")]), get("z")]), get("z")],
        vec![],
    ] {
        runner.send(then(operations)).await?;
    }
    Ok(())
}

/// If an operation fails, the whole transaction has no effect.
async fn all_or_nothing(runner: &mut ScriptRunner) -> StepResult {
    runner.send(requests::put("a", "1")).await?;
    let ignore_value = |lease| {
        op(Request::Put(pb::PutRequest {
            lease,
            ignore_value: true,
            ..put_fields("none", "")
        }))
    };
    for bad in [
        op(requests::get_at("a", 3)),
        op(requests::get_at("a", 100)),
        op(leased_put("l", 99)),
        ignore_value(0),
        // Neither the key nor the lease exists. The server returns the error about the lease.
        ignore_value(99),
    ] {
        let after_nested_put = nested(vec![put("y"), bad.clone()]);
        runner.send(then(vec![put("x"), bad.clone()])).await?;
        runner.send(then(vec![put("x"), after_nested_put])).await?;
        // In the branch that is not executed, the operation does no harm.
        runner.send(txn(vec![get("x")], vec![bad])).await?;
    }
    runner.send_all([requests::get("x"), hash(0)]).await
}

async fn checks_of_both_branches(runner: &mut ScriptRunner) -> StepResult {
    let unset = pb::RequestOp { request: None };
    let invalid_sort = Request::Range(pb::RangeRequest {
        sort_order: 7,
        ..requests::range("a", "")
    });
    let ignored_value = Request::Put(pb::PutRequest {
        ignore_value: true,
        ..put_fields("a", "1")
    });
    let ignored_lease = Request::Put(pb::PutRequest {
        ignore_lease: true,
        lease: 1,
        ..put_fields("a", "1")
    });
    for (bad, error) in [
        (unset, "key not found"),
        (get(""), "key is not provided"),
        (put(""), "key is not provided"),
        (delete("", ""), "key is not provided"),
        (op(invalid_sort), "invalid sort option"),
        (op(ignored_value), "value is provided"),
        (op(ignored_lease), "lease is provided"),
    ] {
        for bad in [nested_txn(vec![], vec![bad.clone()]), bad] {
            runner.expect_err(then(vec![bad.clone()]), error).await?;
            runner.expect_err(txn(vec![], vec![bad]), error).await?;
        }
    }
    Ok(())
}

/// The compares of a nested transaction see the store as it was before the outermost transaction began.
async fn nested_compares_come_first(runner: &mut ScriptRunner) -> StepResult {
    let key_is_missing = pb::Compare {
        key: bytes("k"),
        target: 1,
        target_union: Some(TargetUnion::CreateRevision(0)),
        ..pb::Compare::default()
    };
    let inner = op(Request::Txn(pb::TxnRequest {
        compare: vec![key_is_missing],
        success: vec![get("k")],
        failure: vec![delete("k", "")],
    }));
    let outer = then(vec![put("k"), put("other"), inner]);
    runner.send_all([outer.clone(), outer]).await
}

/// One put inside many nested transactions. Mainstay accepts at most 40 levels, etcd more. Both refuse 129 levels.
async fn depth(runner: &mut ScriptRunner) -> StepResult {
    let nested_put = |levels| deep(requests::put("d", "v"), levels);
    runner.expect_ok(nested_put(20)).await?;
    runner.expect_ok(nested_put(40)).await?;
    let error = "too many operations in txn request";
    runner.expect_err(nested_put(129), error).await?;
    runner.send(requests::get("d")).await.map(drop)
}
