use std::time::Duration;

use mainstay_proto::etcdserverpb as pb;

use super::requests::{
    compact, create_from, create_with_previous, delete, get, get_at, hash, members, progress, put,
    range, watch,
};
use crate::api::script::scripts;
use crate::compare::normalise::FIRST_MEMBER;
use crate::compare::request::Request;
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { members_of_three(3) members_of_one move_leader(3) move_leader_alone downgrade
downgrade_of_three(3) every_member_answers(3) watch_on_a_follower(3) five_members(5)
bad_peer_urls(3) learners(3) more_learners(3, "--max-learners=2") updates(3) unstarted_voters(3)
single_member_adds_one without_strict_reconfig_check(3, "--strict-reconfig-check=false")
last_member }

/// etcd adds or removes a member only after the members have been connected for five seconds. The rest is a
/// margin, because members do not notice a connection at once.
const CONNECTED_TIME: Duration = Duration::from_millis(7500);

fn add(url: &str, is_learner: bool) -> Request {
    Request::MemberAdd(pb::MemberAddRequest {
        peer_ur_ls: vec![url.to_owned()],
        is_learner,
    })
}

/// Adds a learner that never starts.
fn add_learner(port: u16) -> Request {
    add(&format!("http://127.0.0.1:{port}"), true)
}

/// Adds a voter that never starts.
fn add_voter(port: u16) -> Request {
    add(&format!("http://127.0.0.1:{port}"), false)
}

fn remove(member: u64) -> Request {
    let id = FIRST_MEMBER + member;
    Request::MemberRemove(pb::MemberRemoveRequest { id })
}

fn promote(member: u64) -> Request {
    let id = FIRST_MEMBER + member;
    Request::MemberPromote(pb::MemberPromoteRequest { id })
}

fn update(member: u64, urls: &[&str]) -> Request {
    Request::MemberUpdate(pb::MemberUpdateRequest {
        id: FIRST_MEMBER + member,
        peer_ur_ls: urls.iter().map(|url| (*url).to_owned()).collect(),
    })
}

fn move_to(target_id: u64) -> Request {
    Request::MoveLeader(pb::MoveLeaderRequest { target_id })
}

async fn members_of_three(runner: &mut ScriptRunner) -> StepResult {
    read_members(runner).await
}

async fn members_of_one(runner: &mut ScriptRunner) -> StepResult {
    read_members(runner).await
}

async fn read_members(runner: &mut ScriptRunner) -> StepResult {
    let requests = [members(true), members(false), Request::Status];
    runner.send_to_each_member(&requests).await
}

async fn move_leader(runner: &mut ScriptRunner) -> StepResult {
    runner.send(put("before", "1")).await?;
    for (from, to, error) in [
        (1, FIRST_MEMBER + 1, "not leader"),
        (0, 12_345, "bad leader transferee"),
        (0, 0, "bad leader transferee"),
    ] {
        runner.expect_err(move_to(to).via(from), error).await?;
    }
    for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 0)] {
        let target = FIRST_MEMBER + to;
        runner.expect_ok(move_to(target).via(from)).await?;
        for member in 0..3 {
            let put = put(&format!("leader {to}"), &member.to_string());
            runner.expect_ok(put.via(member)).await?;
        }
    }
    Ok(())
}

fn downgrade_request(action: i32, version: &str) -> Request {
    Request::Downgrade(pb::DowngradeRequest {
        action,
        version: version.to_owned(),
    })
}

fn validate(version: &str) -> Request {
    downgrade_request(0, version)
}

fn enable(version: &str) -> Request {
    downgrade_request(1, version)
}

fn cancel(version: &str) -> Request {
    downgrade_request(2, version)
}

async fn downgrade(runner: &mut ScriptRunner) -> StepResult {
    runner.wait_for_cluster_version().await?;
    runner.wait_for_storage_version("3.7.0").await?;
    for version in ["3.6", "3.6.4", "3.6.0"] {
        runner.expect_ok(validate(version)).await?;
    }
    let invalid = "invalid downgrade target version";
    for version in ["3.7", "3.5", "3.8", "2.6", "4.6"] {
        runner.expect_err(validate(version), invalid).await?;
        runner.send(enable(version)).await?;
    }
    for version in ["", "v3.6", "x", "3", "3.6.0.0", "3.6-rc.1"] {
        let error = "wrong downgrade target version format";
        runner.expect_err(enable(version), error).await?;
        runner.send(validate(version)).await?;
    }
    // If no downgrade is active, cancelling succeeds with any version.
    runner.send(cancel("nonsense")).await?;
    let unknown = downgrade_request(7, "3.6");
    runner.expect_err(unknown, "unknown method").await?;

    runner.send(enable("3.6")).await?;
    runner.send(Request::Status).await?;
    runner.wait_for_storage_version("3.6.0").await?;
    runner.send(Request::Status).await?;
    // The cluster version is 3.6 now, so only 3.5 is a valid target.
    runner.expect_err(validate("3.6"), invalid).await?;
    let in_progress = "cluster has a downgrade job in progress";
    runner.expect_err(enable("3.5"), in_progress).await?;
    runner.send(put("a", "1")).await?;
    runner.send(cancel("")).await?;
    runner.send(Request::Status).await?;
    runner.wait_for_storage_version("3.7.0").await?;
    runner.expect_ok(validate("3.6")).await?;
    runner.send(get("a")).await.map(drop)
}

async fn downgrade_of_three(runner: &mut ScriptRunner) -> StepResult {
    runner.wait_for_cluster_version().await?;
    runner.wait_for_storage_version("3.7.0").await?;
    runner.expect_ok(enable("3.6").via(1)).await?;
    runner.send_to_each_member(&[Request::Status]).await?;
    runner.wait_for_storage_version("3.6.0").await?;
    runner.expect_ok(cancel("3.6").via(2)).await?;
    runner.wait_for_storage_version("3.7.0").await?;
    runner.send(put("a", "1")).await.map(drop)
}

async fn move_leader_alone(runner: &mut ScriptRunner) -> StepResult {
    runner
        .send_all([FIRST_MEMBER, 0, 12_345].map(move_to))
        .await
}

/// A write acknowledged by one member is immediately visible on every other one.
async fn every_member_answers(runner: &mut ScriptRunner) -> StepResult {
    for round in 0..30 {
        let put = put("k", &round.to_string());
        runner.send(put.via(round % 3)).await?;
        runner.send_to_each_member(&[get("k")]).await?;
    }
    let local = pb::RangeRequest {
        serializable: true,
        ..range("k", "")
    };
    let requests = [
        hash(0),
        Request::Range(local),
        Request::RangeStream(range("\0", "\0")),
        Request::Defragment,
        Request::Hash,
    ];
    runner.send_to_each_member(&requests).await?;
    runner.send(compact(20, true).via(2)).await?;
    runner.send_to_each_member(&[get_at("k", 19)]).await
}

/// Stream 1 is connected to the second member, stream 2 to the third, and stream 3 to the first,
/// which is the leader.
async fn watch_on_a_follower(runner: &mut ScriptRunner) -> StepResult {
    for stream in 1..=3 {
        let create = create_with_previous("k", "l");
        runner.send(watch(stream, create)).await?;
    }
    for round in 0..30 {
        let put = put("k", &round.to_string());
        runner.send(put.via(round % 3)).await?;
    }
    for stream in 1..=3 {
        runner.send(progress(stream)).await?;
        runner.send(watch(stream, create_from(2, "k", "l"))).await?;
    }
    runner.send(delete("k", "l")).await.map(drop)
}

async fn five_members(runner: &mut ScriptRunner) -> StepResult {
    for member in 0..5 {
        let put = put("k", &member.to_string());
        runner.send(put.via(member)).await?;
        runner.send(get("k").via(4 - member)).await?;
        runner.send(members(true).via(member)).await?;
    }
    Ok(())
}

async fn bad_peer_urls(runner: &mut ScriptRunner) -> StepResult {
    let error = "given member URLs are invalid";
    let no_urls = Request::MemberAdd(pb::MemberAddRequest::default());
    runner.expect_err(no_urls, error).await?;
    for url in [
        "",
        "a:1",
        "127.0.0.1:2380",
        "http://127.0.0.1",
        "http://127.0.0.1:1/",
        "http://127.0.0.1:1/path",
        "http://::1:2380",
        "http://127.0.0.1:x",
        "ftp://127.0.0.1:1",
        "://",
    ] {
        runner.expect_err(add(url, false).via(0), error).await?;
        runner.expect_err(add(url, true).via(1), error).await?;
    }
    Ok(())
}

/// A learner that never starts: it cannot be promoted, only one is allowed, and its id is never
/// used again.
async fn learners(runner: &mut ScriptRunner) -> StepResult {
    runner.sleep(CONNECTED_TIME).await;
    for url in ["peer-url-0", "peer-url-2"] {
        let error = "Peer URLs already exists";
        runner.expect_err(add(url, true), error).await?;
    }
    runner.expect_ok(add_learner(1).via(1)).await?;
    for member in 0..3 {
        runner.send(members(true).via(member)).await?;
        for (request, error) in [
            (add_learner(2), "too many learner members in cluster"),
            (promote(3), "in sync with leader"),
            (promote(1), "can only promote a learner member"),
            (promote(500), "member not found"),
            (remove(500), "member not found"),
        ] {
            runner.expect_err(request.via(member), error).await?;
        }
    }
    let request = move_to(FIRST_MEMBER + 3);
    runner.expect_err(request, "bad leader transferee").await?;
    runner.send(put("with a learner", "1")).await?;
    runner.expect_ok(remove(3).via(2)).await?;
    for change in [remove(3), promote(3), update(3, &["http://127.0.0.1:9"])] {
        runner.expect_err(change.via(1), "member not found").await?;
    }
    runner.send(members(true)).await?;
    runner.expect_ok(add_learner(3)).await?;
    runner.send(members(true)).await.map(drop)
}

async fn more_learners(runner: &mut ScriptRunner) -> StepResult {
    runner.sleep(CONNECTED_TIME).await;
    runner.expect_ok(add_learner(1)).await?;
    runner.expect_ok(add_learner(2)).await?;
    let error = "too many learner members in cluster";
    runner.expect_err(add_learner(3), error).await?;
    runner.send(members(true)).await.map(drop)
}

async fn updates(runner: &mut ScriptRunner) -> StepResult {
    runner.sleep(CONNECTED_TIME).await;
    runner.expect_ok(update(1, &["peer-url-1"])).await?;
    for (member, url, error) in [
        (1, "peer-url-2", "Peer URLs already exists"),
        (500, "http://127.0.0.1:1", "member not found"),
    ] {
        runner.expect_err(update(member, &[url]), error).await?;
    }
    runner.expect_ok(add_learner(1)).await?;
    let both = ["http://127.0.0.1:3", "http://127.0.0.1:2"];
    runner.expect_ok(update(3, &both).via(2)).await?;
    runner.send_to_each_member(&[members(true)]).await?;
    runner.send(put("after", "1")).await.map(drop)
}

/// Adds voters that never start. A cluster of three members accepts only two such voters, and keeps
/// working.
async fn unstarted_voters(runner: &mut ScriptRunner) -> StepResult {
    runner.sleep(CONNECTED_TIME).await;
    for port in [1, 2] {
        runner.expect_ok(add_voter(port).via(1)).await?;
        runner.send(members(true)).await?;
        runner.send(put("with unstarted members", "1")).await?;
    }
    for (request, error) in [
        (add_voter(3), "not enough started members"),
        (add_learner(3), "unhealthy cluster"),
        (promote(3), "in sync with leader"),
        (remove(0), "not enough started members"),
    ] {
        runner.expect_err(request, error).await?;
    }
    for member in [4, 3] {
        runner.expect_ok(remove(member).via(2)).await?;
        runner.send(members(true)).await?;
    }
    runner.send(put("after", "1")).await.map(drop)
}

/// A cluster of one member can add a second member without waiting for `CONNECTED_TIME`.
async fn single_member_adds_one(runner: &mut ScriptRunner) -> StepResult {
    runner.expect_ok(add_learner(1)).await?;
    runner.send(members(false)).await?;
    runner.expect_ok(remove(1)).await?;
    runner.expect_ok(add_voter(3)).await?;
    let error = "not enough started members";
    runner.expect_err(add_voter(2), error).await?;
    let learner = add_learner(2);
    runner.expect_err(learner, "unhealthy cluster").await?;
    runner.send(members(false)).await.map(drop)
}

async fn without_strict_reconfig_check(runner: &mut ScriptRunner) -> StepResult {
    runner.expect_ok(add_voter(1)).await?;
    runner.expect_ok(add_voter(2)).await?;
    runner.send(members(true)).await?;
    runner.expect_ok(remove(4)).await?;
    runner.expect_ok(add_learner(3)).await?;
    runner.send(members(true)).await?;
    runner.send(put("after", "1")).await.map(drop)
}

async fn last_member(runner: &mut ScriptRunner) -> StepResult {
    let error = "not enough started members";
    runner.expect_err(remove(0), error).await?;
    runner.send(put("after", "1")).await.map(drop)
}
