//! Bad input gets a clear error, and changes nothing.

use anyhow::Result;
use futures::future::try_join_all;
use mainstay_harness::cluster::initial_cluster;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;

use super::scene::{MEMBER_FLAGS, READY, Scene, WAIT, etcd_plan, plain_client};
use crate::support::cluster::Cluster;
use crate::support::options::Options;

pub async fn wrong_sides(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    scene.target.start_all().await?;
    for (script, text) in [
        ("move run", "the target is no standby"),
        (
            "move switch --stop-command \"$STOP\"",
            "the target is no standby",
        ),
        ("mainstay migrate run $FROM_NEW $TO", "are the same"),
        (
            "mainstay migrate run $FROM_NEW $TO_OLD",
            "the target is etcd",
        ),
        ("mainstay migrate run $TO", "--from-endpoints"),
        ("move run --client a", "--store"),
        ("move run --store a --client a", "needs authentication"),
        ("move run --store a --from-store b", "--from-store needs"),
        (
            "mainstay migrate back missing/back.db $TO",
            "missing/back.db",
        ),
    ] {
        scene.refused(script, text).await?;
    }
    scene.run("new put a 1; old put a 2; old put a 3").await?;
    scene.make_standby().await?;
    scene
        .refused("move run --scratch-dir missing", "--scratch-dir")
        .await?;
    scene
        .refused("mainstay migrate back back.db $TO", "is a standby")
        .await?;

    // Each is another etcd, or the same one after a restore.
    for (history, text) in [
        ("old put a 2", "the source only 2"),
        (
            "old put a 2; old put a other; old put c 4",
            "other keys at revision 3",
        ),
        (
            "old put a 2; old put b 3; old compact 3; old put c 4",
            "other keys at revision 3",
        ),
        (
            "old put a 2; old put a 3; old put b 4; old put b 5; old compact 5",
            "has compacted revision 3",
        ),
        ("old put a other; old put a 3", "has the hash"),
        (
            "old put a 2; old put a 3; old put c 4",
            "follows another cluster",
        ),
    ] {
        scene.source = Cluster::start(&etcd_plan(&options.peers, 1)).await?;
        scene.run(history).await?;
        scene.refused("move run", text).await?;
        scene
            .refused("move switch --stop-command \"$STOP\"", text)
            .await?;
        scene
            .expect("old put z 1; move status", "target: standby, revision 3")
            .await?;
    }
    scene.run("old user add root:a; old user add guest:b; old user grant-role root root; old auth enable").await?;
    for script in ["move run", "move run --from-user guest:b"] {
        scene.refused(script, "role root").await?;
    }
    Ok(())
}

pub async fn limits(options: &Options) -> Result<()> {
    let plan = etcd_plan(&options.peers, 1).flag("--bcrypt-cost=13");
    let scene = Scene::of_host(options, &options.peers, &plan).await?;
    let source = plain_client(&scene.source)?;
    source.put("k".repeat(2000), "v").await?;
    let _watches =
        try_join_all(["a", "b", "c", "d", "e"].map(|key| source.watch(key).into_future())).await?;
    for (flags, text) in [
        ("", "--client"),
        ("--client a --quota 10kB", "--quota"),
        ("--client a --memory 1kB", "--memory"),
        ("--client a --watchers 2", "--watchers"),
    ] {
        scene
            .refused(&format!("move run --store a {flags}"), text)
            .await?;
    }
    // The command's own reads are the load.
    let follower = scene.start("move run --store b --client b", READY).await?;
    scene
        .expect(
            "move check --store a --client a --requests-per-second 1",
            "so clients would wait",
        )
        .await?;
    drop(follower);
    scene.run("old user add alice:secret").await?;
    scene
        .refused(
            "move run --store a --client a",
            "\"alice\" could not log in",
        )
        .await?;
    scene
        .run("! mainstay store list $TO | grep '^a '")
        .await
        .map(drop)
}

/// The first member has other data than the majority. Later one member is down, and then one is a learner.
pub async fn odd_members(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    for value in ["stale", "good"] {
        scene.source = Cluster::start(&etcd_plan(&options.peers, 1)).await?;
        scene
            .run(&format!(
                "old put a {value}; old put a last; old snapshot save {value}.db"
            ))
            .await?;
    }
    for (first, text) in [
        ("stale", "a member of the source has"),
        ("good", "stop command has failed"),
    ] {
        scene.source =
            Cluster::new(&etcd_plan(&options.peers, 3).flag("--strict-reconfig-check=false"))?;
        let script = format!(
            "file=good; test $NAME != m0 || file={first}; etcdutl snapshot restore $file.db {MEMBER_FLAGS}"
        );
        scene.restore(&scene.source, &script).await?;
        scene.source.start_all().await?;
        scene.make_standby().await?;
        scene
            .refused(
                "mainstay migrate switch ${ETCD//--/--from-} $TO --stop-command false",
                text,
            )
            .await?;
    }
    scene.source.members[2].kill()?;
    scene.until("old get a").await?;
    scene
        .refused(
            "move switch --stop-command \"$STOP\"",
            "--accept-unreachable-members",
        )
        .await?;
    scene.run("move cancel").await?;

    let mut learner = Member::local(
        &options.etcd(),
        "learner".to_owned(),
        (free_port()?, free_port()?),
        scene.source.dir(),
    );
    learner.set_cluster_flags(&format!(
        "{},learner={}",
        initial_cluster(&scene.source.members),
        learner.peer_url()
    ));
    learner.set_flags(["--initial-cluster-state=existing".to_owned()]);
    scene
        .run(&format!(
            "old member add learner --learner --peer-urls {}",
            learner.peer_url()
        ))
        .await?;
    scene.source.start_all().await?;
    learner.start()?;
    wait_async("the learner serves", WAIT, tokio::time::sleep, async || {
        learner.is_serving()
    })
    .await?;
    // Each command begins at a random endpoint.
    let endpoints = format!(
        "{0},{0},{0},{1}",
        learner.client_url(),
        scene.source.members[0].client_url()
    );
    scene
        .run(&format!(
            "for _ in 1 2 3; do mainstay migrate cancel --from-endpoints {endpoints} $TO; done"
        ))
        .await
        .map(drop)
}
