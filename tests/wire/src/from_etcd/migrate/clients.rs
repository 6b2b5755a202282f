//! What the clients meet before a switch, after it, and on the way back.

use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;
use mainstay_network::relay::Relay;
use tokio::sync::watch;
use tokio::time::timeout;

use super::control_plane::Plain;
use super::hosts::two_hosts;
use super::scene::{
    CLOSED, OPENED, READY, Scene, WAIT, client_of, client_without_retries, etcd_plan, plain_client,
};
use crate::operations::stores::hosting::{expect_content, expect_error};
use crate::support::cluster::Cluster;
use crate::support::options::Options;

/// Each new connection gives a load balancer the chance to choose another copy.
pub async fn closed_copy(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    scene.target.start_all().await?;
    let url = scene.target.endpoints();
    let statuses = format!(
        "for path in serving serving?store= 'serving -XOPTIONS' readyz health; do curl -so /dev/null -w '%{{http_code}} ' {url}/$path; done"
    );
    scene.expect(&statuses, "200 503 200 200 200").await?;
    scene.run("mainstay migrate back back.db $TO").await?;
    scene.expect(&statuses, "503 503 503 200 200").await?;

    let port = free_port()?;
    let (sender, mut connections) = watch::channel(0);
    let _balancer = Relay::start(port, scene.target.members[0].client_port, move || {
        sender.send_modify(|count| *count += 1);
        Plain
    })?;
    let mut watcher = scene
        .start(
            &format!("env TO=--endpoints=127.0.0.1:{port} new watch a --rev 1"),
            "",
        )
        .await?;
    timeout(WAIT, connections.wait_for(|count| *count >= 3)).await??;
    scene
        .run("mainstay migrate open --force --keep-revision $TO; new put a reopened")
        .await?;
    watcher.wait_for("reopened").await
}

pub async fn deleted_stores(options: &Options) -> Result<()> {
    let mut scene = two_hosts(options, 1).await?;
    scene.start("move run --store b", READY).await?;
    scene
        .expect(
            "mainstay store list --json $TO_OLD | grep -c 'followed.: true'",
            "1",
        )
        .await?;
    scene
        .run("mainstay store delete b --standby $TO; mainstay store delete d $TO; new auth disable")
        .await?;
    scene.target.kill_all()?;
    scene.target.start_all().await?;
    for (name, text) in [("b", CLOSED), ("d", "permission denied")] {
        let client = client_without_retries(&mut scene.target, name).await?;
        expect_error(client.put("a", "astray").await, text)?;
        expect_error(client.granted_ttl(1).await, text)?;
    }
    scene.run("mainstay store delete b $TO_OLD").await?;
    expect_error(
        client_without_retries(&mut scene.source, "b")
            .await?
            .get("a")
            .await,
        CLOSED,
    )?;
    scene.run("new user add d --no-password").await?;
    expect_content(&client_of(&mut scene.target, "d")?, "").await?;
    scene
        .run("new auth enable; mainstay store create again --client b $TO")
        .await?;
    expect_content(&client_of(&mut scene.target, "b")?, "").await
}

/// One member of the target is lost together with etcd.
pub async fn forced_open(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 3).await?;
    scene.run("old put a 1").await?;
    scene.make_standby().await?;
    scene.target.members[2].kill()?;
    scene.until("mainstay migrate status $TO").await?;
    scene
        .expect("mainstay migrate open --force $TO; new put b 2", OPENED)
        .await?;
    scene.refused("new watch b --rev 1000", "compacted").await?;
    scene.target.kill_all()?;
    scene.target.start_all().await?;
    scene.run("mainstay store hashes $TO; mainstay migrate back back.db $TO; etcdutl snapshot restore back.db; mainstay migrate open --force $TO").await?;
    expect_content(&plain_client(&scene.target)?, "a=1 b=2").await
}

pub async fn warnings(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    scene.source =
        Cluster::start(&etcd_plan(&options.peers, 1).flag("--max-request-bytes=9000000")).await?;
    let _holder = scene.start("old lock --ttl 600 leader", "leader/").await?;
    scene.run("old compact 2").await?;
    scene.make_standby().await?;
    let notes = scene.run("move check").await?;
    for text in [
        "[\"leader\"]",
        "waiting Lock",
        "--auto-compaction-retention",
        "--max-request-bytes=9000000",
    ] {
        ensure!(notes.contains(text), "no {text} in {notes}");
    }
    plain_client(&scene.source)?
        .put("large", vec![0; 3_000_000])
        .await?;
    for command in [
        "move switch --stop-command false",
        "move check",
        "move run --refill",
    ] {
        scene
            .refused(command, "\"large\" has 3000005 bytes")
            .await?;
    }
    scene
        .expect(
            "move switch --accept-large-values --stop-command \"$STOP\"",
            OPENED,
        )
        .await
}
