//! Some entries need the previous value of a key. If that value is not in memory, it is read ahead.

use mainstay_apply::DecodedEntries;
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{
        PutRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
};

use crate::support::{Harness, compare, delete, put, put_request, range, txn};

/// Number of keys with large values. Together they do not fit into the cache of the store.
const LARGE_VALUES: usize = 40;

/// Whether the applier would read values ahead for the command `body`. The batch contains the command
/// twice, because a single value is never read ahead.
fn reads_ahead(harness: &mut Harness, body: Body) -> bool {
    let entries = [harness.entry(0, body.clone()), harness.entry(0, body)];
    // These entries are not applied, so the next ones get the same indices.
    harness.index -= 2;
    let decoded = DecodedEntries::of(&entries).expect("valid bytes");
    !harness.applier.keys_to_read_ahead(&decoded).is_empty()
}

fn put_with_prev_kv(key: &str) -> Body {
    Body::Put(PutRequest {
        prev_kv: true,
        ..put_request(key, "new")
    })
}

#[test]
fn only_needed_values_that_are_on_disk_are_read_ahead() {
    let mut harness = Harness::new(0);
    for number in 0..LARGE_VALUES {
        if number == LARGE_VALUES / 2 {
            // "old" must not be one of the first keys that are written. Their RocksDB block also has rows
            // that are read often, so that block stays in memory.
            harness.ok(put("old", "value"));
        }
        harness.ok(put(&format!("other{number}"), &"v".repeat(100_000)));
    }
    let mut harness = harness.reopen(0);
    harness.ok(put("young", "value"));
    assert!(
        !reads_ahead(&mut harness, put_with_prev_kv("old")),
        "nobody waits for the value"
    );
    let _waiter = harness.waiters.register(0);

    for (what, expected, body) in [
        ("an overwrite", false, put("old", "new")),
        (
            "a put that returns a value from disk",
            true,
            put_with_prev_kv("old"),
        ),
        (
            "a put that returns a recent value",
            false,
            put_with_prev_kv("young"),
        ),
        (
            "a put that returns the value of a missing key",
            false,
            put_with_prev_kv("none"),
        ),
        (
            "a put that keeps a value that is on disk",
            true,
            Body::Put(PutRequest {
                ignore_value: true,
                ..put_request("old", "")
            }),
        ),
        ("a delete", false, Body::DeleteRange(delete("old", ""))),
        (
            "a txn with a get in one branch",
            true,
            Body::Txn(txn(
                vec![],
                vec![Request::RequestPut(put_request("old", "new"))],
                vec![Request::RequestRange(range("old", ""))],
            )),
        ),
        (
            "a txn that compares a value",
            true,
            Body::Txn(txn(
                vec![compare(
                    "old",
                    CompareTarget::Value,
                    CompareResult::Equal,
                    TargetUnion::Value("value".into()),
                )],
                vec![],
                vec![],
            )),
        ),
    ] {
        assert_eq!(reads_ahead(&mut harness, body), expected, "{what}");
    }

    harness.applier.applied_state().store().read_ahead(b"old");
    assert!(
        !reads_ahead(&mut harness, put_with_prev_kv("old")),
        "the value is in memory now"
    );
}
