use mainstay_proto::etcdserverpb as pb;

use super::requests::{
    both_reads, delete, get, get_all, get_at, grant, hash, leased_put, put, put_fields, range,
    reads_and_count, time_to_live, txn,
};
use crate::api::script::scripts;
use crate::compare::request::{Request, op};
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { empty_store ends_of_ranges limits_and_counts old_revisions orders filters keys_only
put_options deletes stream_of_many_keys }

/// Reads of an empty store, which is at revision 1.
async fn empty_store(runner: &mut ScriptRunner) -> StepResult {
    runner.send_all(both_reads(range("\0", "\0"))).await?;
    let count = pb::RangeRequest {
        count_only: true,
        ..range("a", "")
    };
    runner.send_all(both_reads(count)).await?;
    runner.send(get("a")).await?;
    let changes = [delete("a", ""), delete("\0", "\0"), txn(vec![], vec![])];
    runner.send_all(changes).await?;
    runner.send_all([hash(0), hash(1)]).await?;
    runner.expect_err(get(""), "key is not provided").await
}

async fn fill(runner: &mut ScriptRunner) -> StepResult {
    for key in ["a", "a/1", "a/2", "b", "b/1", "c", "ÿ", "ÿÿ", "\0", "\0\0"] {
        let value = format!("value of {}", key.len());
        runner.send(put(key, &value)).await?;
    }
    for key in ["b", "a/1", "b", "\0"] {
        runner.send(put(key, "again")).await?;
    }
    Ok(())
}

async fn ends_of_ranges(runner: &mut ScriptRunner) -> StepResult {
    fill(runner).await?;
    for key in ["\0", "a", "a/1", "b", "x", "ÿ"] {
        for end in ["", "\0", "\0\0", "a", "a0", "b", "c", "zz", "ÿ", "ÿÿ"] {
            runner.send_all(both_reads(range(key, end))).await?;
        }
    }
    Ok(())
}

async fn limits_and_counts(runner: &mut ScriptRunner) -> StepResult {
    fill(runner).await?;
    for limit in [i64::MIN, -1, 0, 1, 2, 9, 10, 11, i64::MAX] {
        for count_only in [false, true] {
            let all = pb::RangeRequest {
                limit,
                count_only,
                ..range("\0", "\0")
            };
            runner.send_all(both_reads(all)).await?;
        }
    }
    // Reads pages like kube-apiserver: all pages have the same revision, and each later page starts right after a key.
    for start in ["\0", "a/1\0", "b/1\0"] {
        let page = pb::RangeRequest {
            limit: 3,
            revision: 9,
            ..range(start, "\0")
        };
        runner.send(Request::Range(page)).await?;
    }
    Ok(())
}

async fn old_revisions(runner: &mut ScriptRunner) -> StepResult {
    fill(runner).await?;
    runner.send(delete("b", "c")).await?;
    runner.send(put("b", "recreated")).await?;
    for revision in -2..19 {
        for count_only in [false, true] {
            let read = pb::RangeRequest {
                revision,
                count_only,
                ..range("\0", "\0")
            };
            runner.send_all(both_reads(read)).await?;
        }
    }
    let extremes = [i64::MIN, i64::MAX].map(|revision| get_at("a", revision));
    runner.send_all(extremes).await
}

async fn orders(runner: &mut ScriptRunner) -> StepResult {
    fill(runner).await?;
    for sort_order in [-1, 0, 1, 2, 3] {
        for sort_target in [-1, 0, 1, 2, 3, 4, 5] {
            for limit in [0, 3] {
                if sort_order == 0 && sort_target != 0 && limit != 0 {
                    continue; // The two servers differ here: see `deviations.rs`.
                }
                let read = pb::RangeRequest {
                    sort_order,
                    sort_target,
                    limit,
                    ..range("\0", "\0")
                };
                runner.send_all(both_reads(read)).await?;
            }
        }
    }
    Ok(())
}

async fn filters(runner: &mut ScriptRunner) -> StepResult {
    fill(runner).await?;
    for (low, high) in [
        (0, 0),
        (3, 0),
        (0, 8),
        (4, 9),
        (9, 4),
        (-1, -1),
        (100, 0),
        (7, 7),
    ] {
        for limit in [0, 2, 4] {
            let all = pb::RangeRequest {
                limit,
                ..range("\0", "\0")
            };
            let by_mod = pb::RangeRequest {
                min_mod_revision: low,
                max_mod_revision: high,
                ..all.clone()
            };
            let by_create = pb::RangeRequest {
                min_create_revision: low,
                max_create_revision: high,
                ..all
            };
            runner.send_all(reads_and_count(by_mod)).await?;
            runner.send_all(reads_and_count(by_create)).await?;
        }
    }
    Ok(())
}

/// With `keys_only`, the response has no values.
async fn keys_only(runner: &mut ScriptRunner) -> StepResult {
    let data = [grant(7, 600), leased_put("a", 7), put("b", "0")];
    runner.send_all(data).await?;
    for sort_order in 0..3 {
        for sort_target in 0..5 {
            let read = pb::RangeRequest {
                keys_only: true,
                sort_order,
                sort_target,
                ..range("a", "z")
            };
            runner.send_all(both_reads(read.clone())).await?;
            let filtered = pb::RangeRequest {
                min_mod_revision: 1,
                ..read
            };
            runner.send(Request::Range(filtered)).await?;
        }
    }
    Ok(())
}

async fn put_options(runner: &mut ScriptRunner) -> StepResult {
    let ignore_value = |value| pb::PutRequest {
        ignore_value: true,
        prev_kv: true,
        ..put_fields("a", value)
    };
    let ignore_lease = |lease| pb::PutRequest {
        ignore_lease: true,
        prev_kv: true,
        lease,
        ..put_fields("a", "x")
    };
    for (put, error) in [
        (ignore_value(""), "key not found"),
        (ignore_lease(0), "key not found"),
        (ignore_value("x"), "value is provided"),
        (ignore_lease(9), "lease is provided"),
    ] {
        runner.expect_err(Request::Put(put), error).await?;
    }
    let lease_error = "requested lease not found";
    runner.expect_err(leased_put("a", 5), lease_error).await?;
    let leased = pb::PutRequest {
        lease: 5,
        prev_kv: true,
        ..put_fields("a", "1")
    };
    let with_other_lease = pb::PutRequest {
        lease: 6,
        ..ignore_value("")
    };
    let ignore_both = pb::PutRequest {
        ignore_lease: true,
        ..ignore_value("")
    };
    runner
        .send_all([
            grant(5, 600),
            grant(6, 600),
            Request::Put(leased),
            Request::Put(ignore_lease(0)),
            Request::Put(with_other_lease),
            time_to_live(5),
            time_to_live(6),
            put("a", "no lease"),
            time_to_live(6),
            Request::Put(ignore_both),
            get("a"),
        ])
        .await
}

async fn deletes(runner: &mut ScriptRunner) -> StepResult {
    fill(runner).await?;
    runner
        .send_all([
            delete("b", "a"),
            delete("b", "b"),
            delete("nothing", ""),
            delete("a", "b"),
            delete("\0", "\0"),
            get_all(),
            delete("\0", "\0"),
            put("a", "recreated"),
            hash(0),
        ])
        .await?;
    let without_key = delete("", "\0");
    runner.expect_err(without_key, "key is not provided").await
}

/// Uses `RangeStream` to read more keys than fit into one message: without a limit, with several
/// limits, and at an older revision.
async fn stream_of_many_keys(runner: &mut ScriptRunner) -> StepResult {
    let value = "v".repeat(3000);
    for batch in 0..20 {
        let keys = (0..100).map(|at| format!("k{:05}", batch * 100 + at));
        let puts = keys.map(|key| op(put(&key, &value))).collect();
        runner.expect_ok(txn(puts, vec![])).await?;
    }
    for (limit, revision) in [(0, 0), (1, 0), (10, 0), (11, 0), (999, 0), (0, 7), (5, 7)] {
        for keys_only in [false, true] {
            let read = pb::RangeRequest {
                limit,
                revision,
                keys_only,
                ..range("k", "l")
            };
            runner.send(Request::RangeStream(read)).await?;
        }
    }
    Ok(())
}
