//! A standby that is behind, full, or without one of its members.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_client::Client;
use mainstay_proto::etcdserverpb::{LeaseGrantRequest, RangeRequest};

use super::scene::{CLOSED, OPENED, READY, Scene, etcd_plan, plain_client};
use crate::support::options::Options;

const SWITCH: &str = "move switch --stop-command \"$STOP\"";

async fn put_many(client: &Client, count: usize, name_bytes: usize) -> Result<()> {
    let put = async |number: usize| {
        client
            .put(format!("many/{number:0name_bytes$}"), "v")
            .await
            .map(drop)
    };
    Ok(stream::iter(0..count)
        .map(put)
        .buffer_unordered(100)
        .try_collect()
        .await?)
}

pub async fn backlog(options: &Options, etcd: &Path) -> Result<()> {
    let mut scene = Scene::of_cluster(options, etcd, 1).await?;
    let source = plain_client(&scene.source)?;
    let stub = scene.source.connect(0).await?.lease;
    let grant = async |id, ttl| {
        stub.clone()
            .lease_grant(LeaseGrantRequest { id, ttl })
            .await
    };
    for id in 1..=3 {
        grant(id, 1000).await?;
    }
    scene
        .run("old put kept 1 --lease 1; old put revoked 1 --lease 2")
        .await?;
    scene.make_standby().await?;

    // More than one watch gets at once, and a revision that is longer than a request may be.
    put_many(&source, 5000, 500).await?;
    source.delete("many/").prefix().await?;
    scene.run("old lease revoke 2; old lease revoke 3").await?;
    for (id, ttl) in [(3, 3000), (4, 4000), (5, 5000)] {
        grant(id, ttl).await?;
    }
    scene
        .run("old put brief 1 --lease 5; old lease revoke 5")
        .await?;
    scene.expect(SWITCH, OPENED).await?;

    let target = plain_client(&scene.target)?;
    for (id, ttl) in (1..).zip([Some(1000), None, Some(3000), Some(4000), None]) {
        let found = target.granted_ttl(id).await?;
        ensure!(
            found == ttl.map(Duration::from_secs),
            "lease {id} has {found:?}"
        );
    }
    scene
        .expect("new lease timetolive 1 --keys", "[kept]")
        .await
}

pub async fn full(options: &Options) -> Result<()> {
    let mut scene = Scene::of_host(options, &options.peers, &etcd_plan(&options.peers, 1)).await?;
    let source = plain_client(&scene.source)?;
    scene.target.kill_all()?;
    scene.target.members[0].set_flags(["--quota-backend-bytes=3000000".to_owned()]);
    scene.target.start_all().await?;
    let mut follower = scene
        .start("move run --store a --client a --quota 1MB", READY)
        .await?;
    for number in 0..8 {
        source.put(number.to_string(), vec![0; 200_000]).await?;
    }
    follower.wait_for("database space exceeded").await?;
    scene
        .run("! mainstay store list $TO | grep NOSPACE")
        .await?;
    scene
        .run("mainstay store update a --quota 10MB $TO")
        .await?;
    follower.wait_for("revision 9, 0 behind").await?;
    drop(follower);

    for number in 8..20 {
        source.put(number.to_string(), vec![0; 200_000]).await?;
    }
    scene
        .start("move run --store a", "database space exceeded")
        .await?;
    scene.run("new put neighbour writes").await.map(drop)
}

/// The member misses the opening, and then the closing.
pub async fn member_away(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 3).await?;
    scene.make_standby().await?;
    let read = async |scene: &Scene| {
        let request = RangeRequest {
            key: "a".into(),
            ..RangeRequest::default()
        };
        anyhow::Ok(scene.target.connect(2).await?.kv.range(request).await)
    };
    ensure!(
        read(&scene)
            .await?
            .is_err_and(|status| status.message() == CLOSED)
    );
    scene.target.members[2].kill()?;
    scene
        .expect("old put a 1; move status", "lacks these members")
        .await?;
    for command in ["move check", SWITCH] {
        scene.refused(command, "--accept-degraded-target").await?;
    }
    scene
        .expect(&format!("{SWITCH} --accept-degraded-target"), OPENED)
        .await?;
    scene.target.start_all().await?;
    ensure!(read(&scene).await??.into_inner().count == 1);

    scene.target.members[2].kill()?;
    scene.run("mainstay migrate back back.db $TO").await?;
    scene.start_standby().await?;
    ensure!(
        read(&scene).await?.is_err(),
        "a member that was away serves a closed store"
    );
    Ok(())
}

/// etcd's Go client logs in before each stream.
pub async fn streams_with_a_password(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 3).await?;
    scene.run("old put a first; old user add root:secret; old user grant-role root root; old auth enable").await?;
    scene.logins = [Some("--user=root:secret"); 2];
    scene.make_standby().await?;
    let both = format!("old --endpoints {}", scene.target.endpoints());
    scene
        .start(&format!("{both} watch a --rev 1"), "first")
        .await?;
    let lease = scene.run("old lease grant 600 | cut -d ' ' -f 2").await?;
    scene
        .start(&format!("{both} lease keep-alive {lease}"), "TTL(600)")
        .await
        .map(drop)
}

/// The compaction removes the put, so the restarted etcd has other events for its last revision.
pub async fn compacted_last_revision(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    scene.run("old put a 2").await?;
    scene.make_standby().await?;
    let mut follower = scene.start("move run", READY).await?;
    scene
        .run(r"printf '\nput y 3\ndel x --from-key\n\n\n' | old txn")
        .await?;
    follower.wait_for("revision 3, 0 behind").await?;
    scene.run("old compact --physical 3").await?;
    scene.source.kill_all()?;
    scene.source.start_all().await?;
    scene.run("old put a 4").await?;
    follower.wait_for("revision 4, 0 behind").await
}
