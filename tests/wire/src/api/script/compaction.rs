use mainstay_proto::etcdserverpb as pb;

use super::requests::{
    compact, create_from, delete, get_at, grant, hash, leased_put, put, range, reads_and_count,
    watch,
};
use crate::api::script::scripts;
use crate::compare::request::Request;
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { bounds compact_at_zero reads_after_compactions tombstone_at_the_revision hashes
many_versions
by_revision(1, "--auto-compaction-mode=revision", "--auto-compaction-retention=1") }

async fn write_history(runner: &mut ScriptRunner) -> StepResult {
    for round in 0..4 {
        for key in ["a", "b", "c"] {
            runner.send(put(key, &format!("{key}{round}"))).await?;
        }
        runner.send(delete("b", "")).await?;
    }
    Ok(())
}

async fn bounds(runner: &mut ScriptRunner) -> StepResult {
    let compacted_error = "required revision has been compacted";
    runner
        .expect_err(compact(-1, false), compacted_error)
        .await?;
    let future_error = "required revision is a future revision";
    runner.expect_err(compact(2, false), future_error).await?;
    write_history(runner).await?;
    for (revision, physical) in [(5, true), (5, true), (4, false), (0, false), (-1, false)] {
        runner.send(compact(revision, physical)).await?;
    }
    for revision in [18, i64::MAX, i64::MIN, 17, 17] {
        runner.send(compact(revision, true)).await?;
    }
    runner.send_all([put("a", "after"), hash(0)]).await
}

/// The compact revision of a new store is -1, so a compaction at 0 works once.
async fn compact_at_zero(runner: &mut ScriptRunner) -> StepResult {
    runner.expect_ok(compact(0, true)).await?;
    let compacted_error = "required revision has been compacted";
    runner.expect_err(compact(0, true), compacted_error).await?;
    write_history(runner).await?;
    runner.expect_ok(compact(1, true)).await.map(drop)
}

async fn reads_after_compactions(runner: &mut ScriptRunner) -> StepResult {
    write_history(runner).await?;
    for at in [3, 6, 9, 13, 17] {
        runner.expect_ok(compact(at, at % 2 == 1)).await?;
        for revision in 1..19 {
            let read = pb::RangeRequest {
                revision,
                ..range("a", "z")
            };
            runner.send_all(reads_and_count(read)).await?;
        }
        runner.send(Request::Range(range("a", "z"))).await?;
    }
    Ok(())
}

/// A compaction keeps a tombstone that is exactly at the compact revision. So a watch that starts at this
/// revision still receives the delete event.
async fn tombstone_at_the_revision(runner: &mut ScriptRunner) -> StepResult {
    let data = [put("a", "1"), put("b", "1"), delete("a", "")];
    runner.send_all(data).await?;
    runner.expect_ok(compact(4, true)).await?;
    for (stream, start_revision, prev_kv) in
        [(1, 4, false), (1, 4, true), (2, 3, false), (3, 5, true)]
    {
        let create = pb::WatchCreateRequest {
            prev_kv,
            ..create_from(start_revision, "a", "z")
        };
        runner.send(watch(stream, create)).await?;
    }
    runner.send(put("a", "2")).await?;
    runner.pair.settle().await?;
    runner.send_all([hash(4), hash(0)]).await
}

/// Compares the hashes of all revisions before and after compactions. For some revisions, the server
/// returns the hash that it stored during a compaction.
async fn hashes(runner: &mut ScriptRunner) -> StepResult {
    let data = [grant(11, 900), leased_put("leased", 11)];
    runner.send_all(data).await?;
    write_history(runner).await?;
    runner.send_all((-1..20).map(hash)).await?;
    for at in [4, 6, 10, 14, 18] {
        runner.expect_ok(compact(at, true)).await?;
        runner.send_all((1..20).map(hash)).await?;
    }
    runner.send(hash(0)).await.map(drop)
}

/// Many versions of one key, with reads at different revisions.
async fn many_versions(runner: &mut ScriptRunner) -> StepResult {
    for value in 0..300 {
        runner.send(put("hot", &value.to_string())).await?;
    }
    runner.send(delete("hot", "")).await?;
    runner.send(put("hot", "recreated")).await?;
    for compaction in [None, Some(compact(150, true))] {
        runner.send_all(compaction).await?;
        let revisions = [2, 3, 50, 149, 150, 151, 299, 300, 301, 302, 303];
        let reads = revisions.map(|revision| get_at("hot", revision));
        runner.send_all(reads).await?;
    }
    runner.send(hash(0)).await.map(drop)
}

/// Automatic compaction by revision runs every five minutes, so it must not compact anything
/// during this short script.
async fn by_revision(runner: &mut ScriptRunner) -> StepResult {
    write_history(runner).await?;
    runner.send(get_at("a", 2)).await.map(drop)
}
