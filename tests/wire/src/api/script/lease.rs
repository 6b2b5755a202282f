use mainstay_proto::etcdserverpb as pb;

use super::requests::{
    create_with_previous, delete, get, get_all, grant, hash, keep_alives, leased_put, put,
    put_fields, revoke, time_to_live, watch,
};
use crate::api::script::scripts;
use crate::compare::request::Request;
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { ttl_limits ids attach_and_detach revoke_is_one_revision expiry_is_one_revision
keep_alive order_of_leases keep_alive_through_followers(3)
longer_elections(1, "--heartbeat-interval=300", "--election-timeout=3000") }

const NOT_FOUND: &str = "requested lease not found";

/// The minimum TTL depends on the election timeout; the maximum is constant.
async fn ttl_limits(runner: &mut ScriptRunner) -> StepResult {
    for (id, ttl) in (1..).zip([0, -1, i64::MIN, 1, 2, 3, 60]) {
        runner.expect_ok(grant(id, ttl)).await?;
        runner.send(revoke(id)).await?;
    }
    runner.expect_ok(grant(20, 9_000_000_000)).await?;
    let too_long = grant(20, 9_000_000_001);
    runner.expect_err(too_long, "too large lease TTL").await?;
    runner.send(grant(0, i64::MAX)).await.map(drop)
}

/// With an election timeout of three seconds, the minimum TTL is five seconds.
async fn longer_elections(runner: &mut ScriptRunner) -> StepResult {
    for ttl in [1, 4, 5, 6] {
        runner.send_all([grant(ttl, ttl), revoke(ttl)]).await?;
    }
    Ok(())
}

async fn ids(runner: &mut ScriptRunner) -> StepResult {
    for id in [1, -1, i64::MAX, i64::MIN, 1] {
        runner.send(grant(id, 600)).await?;
    }
    for _ in 0..3 {
        let id = runner.expect_ok(grant(0, 600)).await?.lease;
        let key = "of a lease with a generated id";
        let use_lease = [time_to_live(id), leased_put(key, id), get(key)];
        runner.send_all(use_lease).await?;
    }
    for id in [0, 5, -5] {
        runner.send(time_to_live(id)).await?;
        runner.send(keep_alives(&[id])).await?;
        runner.expect_err(revoke(id), NOT_FOUND).await?;
        let put = leased_put("a", id + 1000);
        runner.expect_err(put, NOT_FOUND).await?;
    }
    runner.send(Request::LeaseLeases).await.map(drop)
}

async fn attach_and_detach(runner: &mut ScriptRunner) -> StepResult {
    let with_same_lease = Request::Put(pb::PutRequest {
        ignore_lease: true,
        ..put_fields("c", "kept")
    });
    runner
        .send_all([
            grant(1, 600),
            grant(2, 600),
            leased_put("c", 1),
            leased_put("a", 1),
            leased_put("b", 1),
            leased_put("a", 1),
            time_to_live(1),
            leased_put("a", 2),
            put("b", "free"),
            with_same_lease,
            time_to_live(1),
            time_to_live(2),
            delete("a", ""),
            time_to_live(2),
            revoke(2),
            revoke(1),
            get_all(),
            hash(0),
        ])
        .await
}

async fn revoke_is_one_revision(runner: &mut ScriptRunner) -> StepResult {
    let create = create_with_previous("k", "l");
    runner.send(watch(1, create)).await?;
    // These requests create no revision, because the lease has no keys yet.
    let without_keys = [grant(1, 600), revoke(1), grant(1, 600)];
    runner.send_all(without_keys).await?;
    for key in ["k9", "k1", "k5", "kÿ", "k"] {
        runner.send(leased_put(key, 1)).await?;
    }
    runner.send_all([revoke(1), get("k1")]).await?;
    runner.expect_err(revoke(1), NOT_FOUND).await?;
    runner.send(hash(0)).await.map(drop)
}

async fn expiry_is_one_revision(runner: &mut ScriptRunner) -> StepResult {
    let create = create_with_previous("k", "l");
    runner.send(watch(1, create)).await?;
    runner.send(grant(1, 3)).await?;
    for key in ["k9", "k1", "k5"] {
        runner.send(leased_put(key, 1)).await?;
    }
    runner.wait_for_revision(5).await?;
    let reads = [time_to_live(1), keep_alives(&[1]), get("k1"), hash(0)];
    runner.send_all(reads).await
}

async fn keep_alive(runner: &mut ScriptRunner) -> StepResult {
    runner.send_all([grant(1, 600), grant(2, 900)]).await?;
    runner.send(keep_alives(&[])).await?;
    let ids = [1, 2, 3, 1, 0, -1, 2];
    runner.send(keep_alives(&ids)).await?;
    runner.send(time_to_live(1)).await.map(drop)
}

/// Leases are listed by remaining time, shortest first.
async fn order_of_leases(runner: &mut ScriptRunner) -> StepResult {
    for (id, ttl) in [(1, 5000), (2, 100), (3, 80_000), (4, 1000)] {
        runner.send(grant(id, ttl)).await?;
    }
    runner.pair.compare_order_of_leases().await
}

async fn keep_alive_through_followers(runner: &mut ScriptRunner) -> StepResult {
    runner.send(grant(1, 600)).await?;
    for (member, id) in (0..3).zip(10..) {
        let requests = [
            keep_alives(&[1, 9]),
            time_to_live(1),
            Request::LeaseLeases,
            grant(id, 600),
        ];
        for request in requests {
            runner.send(request.via(member)).await?;
        }
        runner
            .send(leased_put("k", id).via((member + 1) % 3))
            .await?;
        runner.send(revoke(id).via((member + 2) % 3)).await?;
    }
    Ok(())
}
