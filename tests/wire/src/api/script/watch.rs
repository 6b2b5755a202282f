use std::time::Duration;

use mainstay_proto::etcdserverpb as pb;

use super::requests::{
    compact, create, create_from, create_with_previous, delete, progress, put, txn, watch,
};
use crate::api::script::scripts;
use crate::compare::request::{Request, op};
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { ids refusals filters past_present_future events_of_one_revision long_catch_up
large_revision manual_progress after_compaction late_events
automatic_progress(1, "--watch-progress-notify-interval=200ms") }

/// The same watch without and with previous values.
fn without_and_with_previous(create: pb::WatchCreateRequest) -> [Request; 2] {
    let with_previous = pb::WatchCreateRequest {
        prev_kv: true,
        ..create.clone()
    };
    [watch(1, create), watch(1, with_previous)]
}

/// Puts the values 0 to `count - 1`. Each put uses the next key; after the last key comes the first again.
async fn put_numbers(runner: &mut ScriptRunner, keys: &[&str], count: usize) -> StepResult {
    for (number, key) in (0..count).zip(keys.iter().cycle()) {
        runner.send(put(key, &number.to_string())).await?;
    }
    Ok(())
}

async fn ids(runner: &mut ScriptRunner) -> StepResult {
    let with_id = |watch_id| {
        let create = create("a", "");
        watch(1, pb::WatchCreateRequest { watch_id, ..create })
    };
    let cancel = |id| Request::WatchCancel { stream: 1, id };
    // With 0 the server chooses the next free id.
    let creates = [0, 1, 0, 0, 2, 0, -7, i64::MAX, i64::MIN, 1, 0].map(with_id);
    runner.send_all(creates).await?;
    runner.send(watch(2, create("a", ""))).await?;
    runner.send(put("a", "1")).await?;
    runner.send_all([0, 77, -7, 3, 0].map(cancel)).await?;
    // The client can use the id of a cancelled watch again, but the server does not choose such an id.
    runner.send_all([3, -7, 0].map(with_id)).await?;
    runner.send(put("a", "2")).await?;
    runner.send(Request::WatchUnset { stream: 1 }).await?;
    runner.send(with_id(0)).await.map(drop)
}

async fn refusals(runner: &mut ScriptRunner) -> StepResult {
    runner.send(put("a", "1")).await?;
    for end in ["a", "b"] {
        let error = "mvcc: watcher range is empty";
        runner.expect_err(watch(1, create("b", end)), error).await?;
    }
    runner.send(watch(1, create("", "\0\0"))).await?;
    runner.send(watch(1, create("a", ""))).await?;
    for start_revision in [-1, i64::MIN] {
        let past = watch(1, create_from(start_revision, "a", ""));
        let error = "required revision has been compacted";
        runner.expect_err(past, error).await?;
    }
    // An empty key means the key `\0`. If the range end is `\0` too, the watch covers all keys.
    for end in ["", "\0", "b"] {
        runner.send(watch(2, create("", end))).await?;
    }
    for key in ["\0", "\0\0", "a", "b", "ÿ"] {
        runner.send(put(key, "seen")).await?;
    }
    Ok(())
}

async fn filters(runner: &mut ScriptRunner) -> StepResult {
    for filters in [&[][..], &[0], &[1], &[0, 1], &[1, 1], &[2], &[-1, 0]] {
        let create = pb::WatchCreateRequest {
            filters: filters.to_vec(),
            ..create("a", "z")
        };
        runner.send_all(without_and_with_previous(create)).await?;
    }
    runner
        .send_all([
            put("a", "1"),
            put("a", "2"),
            delete("a", ""),
            delete("a", ""),
            put("a", "3"),
        ])
        .await
}

async fn past_present_future(runner: &mut ScriptRunner) -> StepResult {
    put_numbers(runner, &["a", "b"], 10).await?;
    runner.send(delete("a", "c")).await?;
    for start_revision in [0, 1, 2, 5, 11, 12, 13, 14, 20, 25] {
        let create = create_from(start_revision, "a", "c");
        runner.send_all(without_and_with_previous(create)).await?;
    }
    put_numbers(runner, &["a"], 12).await
}

/// The events of one revision have the order of the operations. The events of one delete are sorted by key.
async fn events_of_one_revision(runner: &mut ScriptRunner) -> StepResult {
    let fragmented = pb::WatchCreateRequest {
        fragment: true,
        ..create("a", "z")
    };
    let past = pb::WatchCreateRequest {
        start_revision: 2,
        ..create_with_previous("a", "z")
    };
    let with_previous = create_with_previous("a", "z");
    runner.send(watch(1, with_previous)).await?;
    runner.send(watch(2, fragmented)).await?;
    for order in [["d", "b", "c", "a"], ["a", "c", "b", "d"]] {
        let puts = order.map(|key| op(put(key, "v")));
        runner.send(txn(puts.into(), vec![])).await?;
    }
    runner.send(delete("a", "e")).await?;
    runner.send(watch(3, past)).await.map(drop)
}

/// More revisions than etcd sends in one catch-up batch.
async fn long_catch_up(runner: &mut ScriptRunner) -> StepResult {
    put_numbers(runner, &["a", "b", "c"], 2501).await?;
    let starts = [1, 2, 1500, 2502];
    let watches = starts.map(|start| watch(1, create_from(start, "a", "z")));
    runner.send_all(watches).await?;
    runner.send(put("a", "live")).await?;
    let past = pb::WatchCreateRequest {
        start_revision: 2,
        ..create_with_previous("b", "")
    };
    runner.send(watch(2, past)).await.map(drop)
}

/// One request deletes several large values. Together, its events exceed the maximum size of a message.
async fn large_revision(runner: &mut ScriptRunner) -> StepResult {
    let whole = create_with_previous("big", "bih");
    let fragmented = pb::WatchCreateRequest {
        fragment: true,
        ..whole.clone()
    };
    runner.send(watch(1, fragmented.clone())).await?;
    runner.send(watch(2, whole.clone())).await?;
    let value = "x".repeat(900_000);
    for at in 0..5 {
        runner.expect_ok(put(&format!("big{at}"), &value)).await?;
    }
    runner.send(delete("big", "bih")).await?;
    for create in [fragmented, whole] {
        let past = pb::WatchCreateRequest {
            start_revision: 2,
            ..create
        };
        runner.send(watch(3, past)).await?;
    }
    Ok(())
}

async fn manual_progress(runner: &mut ScriptRunner) -> StepResult {
    // Without a watch on the stream there is no response.
    runner.send(progress(1)).await?;
    runner.send(watch(1, create("a", ""))).await?;
    runner.send(progress(1)).await?;
    for at in 0..20 {
        runner.send(put("a", &at.to_string())).await?;
        runner.send(progress(1)).await?;
    }
    // If a watch starts at a future revision, progress requests get no response until the store reaches that revision.
    let (past, future) = (create_from(2, "a", ""), create_from(30, "a", ""));
    for request in [put("elsewhere", "1"), watch(1, past), watch(1, future)] {
        runner.send_all([request, progress(1)]).await?;
    }
    put_numbers(runner, &["a"], 10).await?;
    runner.send(progress(1)).await.map(drop)
}

async fn after_compaction(runner: &mut ScriptRunner) -> StepResult {
    put_numbers(runner, &["a"], 10).await?;
    runner.expect_ok(compact(6, true)).await?;
    for start_revision in [1, 5, 6, 7, 0] {
        let create = create_from(start_revision, "a", "");
        runner.send_all(without_and_with_previous(create)).await?;
    }
    let changes = [put("a", "live"), delete("a", "")];
    runner.send_all(changes).await
}

/// A watched key is created and deleted several times. After a watch is cancelled, it gets no late events.
async fn late_events(runner: &mut ScriptRunner) -> StepResult {
    for (stream, end) in [(1, ""), (2, "\0")] {
        let create = create_with_previous("k", end);
        runner.send(watch(stream, create)).await?;
    }
    for _ in 0..3 {
        let changes = [put("k", "1"), put("k", "2"), delete("k", ""), put("l", "1")];
        runner.send_all(changes).await?;
    }
    let cancel = Request::WatchCancel { stream: 1, id: 0 };
    runner.send_all([cancel, put("k", "not watched")]).await?;
    runner.sleep(Duration::from_millis(200)).await;
    Ok(())
}

/// An idle watch with `progress_notify` gets progress responses with its own watch id and the current
/// revision. A watch without this option gets none, nor does a watch that starts at a future revision.
async fn automatic_progress(runner: &mut ScriptRunner) -> StepResult {
    let with_progress = pb::WatchCreateRequest {
        progress_notify: true,
        ..create("a", "")
    };
    let future = pb::WatchCreateRequest {
        start_revision: 1000,
        ..with_progress.clone()
    };
    for (stream, create) in (1..).zip([with_progress, create("a", ""), future]) {
        runner.send(watch(stream, create)).await?;
    }
    runner.send(put("elsewhere", "1")).await?;
    runner.send(put("a", "1")).await?;
    runner.pair.settle().await?;
    runner.sleep(Duration::from_millis(1500)).await;
    for (stream, expected) in [(1, true), (2, false), (3, false)] {
        let pair = &runner.pair;
        pair.compare_idle_progress(stream, 0, expected).await?;
    }
    Ok(())
}
