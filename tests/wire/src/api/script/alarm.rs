use mainstay_proto::etcdserverpb::{self as pb, AlarmType, alarm_request::AlarmAction};

use super::requests::{
    compact, create, delete, get, get_all, grant, hash, keep_alives, members, progress, put, range,
    revoke, time_to_live, txn, watch,
};
use crate::api::script::scripts;
use crate::compare::normalise::FIRST_MEMBER;
use crate::compare::request::{Request, op};
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { no_space corrupt alarm_list full_by_writing(1, "--quota-backend-bytes=33554432")
on_every_member(3) }

fn alarm(action: AlarmAction, member_id: u64, kind: i32) -> Request {
    Request::Alarm(pb::AlarmRequest {
        action: action as i32,
        member_id,
        alarm: kind,
    })
}

/// One request of every kind, to show which requests an alarm blocks.
async fn send_every_kind(runner: &mut ScriptRunner) -> StepResult {
    let (read, write) = (op(get("a")), op(put("t", "1")));
    let next_compaction = runner.pair.state.compacted_revision.max(0) + 1;
    runner
        .send_all([
            get("a"),
            put("a", "2"),
            put("", "2"),
            txn(vec![read.clone()], vec![]),
            txn(vec![write.clone()], vec![]),
            txn(vec![read], vec![write]),
            txn(vec![op(delete("t", ""))], vec![]),
            txn(vec![], vec![]),
            delete("b", ""),
            Request::RangeStream(range("\0", "\0")),
            grant(50, 600),
            revoke(1),
            keep_alives(&[2]),
            time_to_live(2),
            Request::LeaseLeases,
            compact(next_compaction, true),
            hash(0),
            Request::Hash,
            Request::Defragment,
            Request::Status,
            members(true),
            watch(1, create("a", "")),
            progress(1),
            alarm(AlarmAction::Get, 0, 0),
        ])
        .await
}

async fn run_with_alarm(runner: &mut ScriptRunner, kind: AlarmType) -> StepResult {
    let data = [put("a", "1"), put("b", "1"), grant(1, 600), grant(2, 600)];
    runner.send_all(data).await?;
    for action in [AlarmAction::Activate, AlarmAction::Deactivate] {
        let change = alarm(action, FIRST_MEMBER, kind as i32);
        runner.send(change).await?;
        send_every_kind(runner).await?;
    }
    Ok(())
}

async fn no_space(runner: &mut ScriptRunner) -> StepResult {
    run_with_alarm(runner, AlarmType::Nospace).await?;
    runner.send(get_all()).await.map(drop)
}

async fn corrupt(runner: &mut ScriptRunner) -> StepResult {
    run_with_alarm(runner, AlarmType::Corrupt).await
}

async fn alarm_list(runner: &mut ScriptRunner) -> StepResult {
    use AlarmAction::{Activate, Deactivate, Get};
    for (action, member, kind) in [
        (Get, 0, 0),
        (Deactivate, 0, 1),
        (Activate, 5, 0),
        (Activate, 5, 1),
        (Activate, 5, 1),
        (Activate, 6, 2),
        (Activate, 0, 1),
        (Get, 0, 0),
        (Get, 5, 1),
        (Get, 5, 2),
        (Get, 77, 7),
        (Deactivate, 0, 2),
        (Deactivate, 5, 2),
        (Deactivate, 5, 0),
        (Activate, 8, 9),
        (Get, 0, 9),
        (Get, 0, 0),
        (Deactivate, 8, 9),
        (Deactivate, 5, 1),
        (Deactivate, 0, 1),
        (Deactivate, 6, 2),
        (Get, 0, 0),
    ] {
        runner.send(alarm(action, member, kind)).await?;
        runner.send(Request::Status).await?;
    }
    runner.send(put("a", "works again")).await.map(drop)
}

/// Writes until the quota is exceeded. The number of puts depends on the storage format of each
/// server, so the script does not compare revisions. It compares only these steps: a put is refused, the
/// client compacts, defragments and disarms the alarm, and then it puts again.
async fn full_by_writing(runner: &mut ScriptRunner) -> StepResult {
    let value = "v".repeat(1 << 20);
    let pair = &mut runner.pair;
    pair.put_until_refused("fill", value.into(), 64).await?;
    let alarm_reads = [alarm(AlarmAction::Get, 0, 0), Request::Status];
    let disarm = alarm(AlarmAction::Deactivate, FIRST_MEMBER, 1);
    for request in alarm_reads.clone() {
        pair.compare_without_revision(request).await?;
    }
    pair.delete_and_compact("fill").await?;
    let repair = [Request::Defragment, disarm];
    let requests = repair.into_iter().chain(alarm_reads);
    for request in requests.chain([put("after", "")]) {
        pair.compare_without_revision(request).await?;
    }
    // The histories of the servers have different lengths.
    pair.stop_comparing_events();
    Ok(())
}

async fn on_every_member(runner: &mut ScriptRunner) -> StepResult {
    let requests = [
        put("a", "1"),
        alarm(AlarmAction::Get, 0, 0),
        Request::Status,
    ];
    for (member, id) in (0..3).zip(FIRST_MEMBER..) {
        let activate = alarm(AlarmAction::Activate, id, 1);
        runner.send(activate.via(member)).await?;
        runner.send_to_each_member(&requests).await?;
    }
    for (member, id) in (0..3).zip(FIRST_MEMBER..) {
        let deactivate = alarm(AlarmAction::Deactivate, id, 1);
        runner.send(deactivate.via(2 - member)).await?;
    }
    runner.send(put("a", "2")).await.map(drop)
}
