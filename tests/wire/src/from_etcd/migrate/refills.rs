//! A standby with a past: it goes on where it can, and is filled anew where it cannot.

use std::path::Path;

use anyhow::Result;
use xtask::release;

use super::hosts::two_hosts;
use super::scene::{MEMBER_FLAGS, OPENED, READY, Scene, client_of, etcd_plan, plain_client};
use crate::manual::page;
use crate::operations::stores::hosting::expect_content;
use crate::support::cluster::Cluster;
use crate::support::options::Options;

const SWITCH: &str = "move switch --stop-command \"$STOP\"";

/// Two etcds have one history, except for a value behind the first 100 keys.
pub async fn hidden_difference(options: &Options) -> Result<()> {
    let fill = |last: &str| {
        format!(
            "{{ echo; seq -f 'put k%g v' 120; echo; echo; }} | old txn; old put z {last}; old del k1"
        )
    };
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    scene.run(&fill("kept")).await?;
    scene.make_standby().await?;
    scene
        .refused("move run --refill --accept-other-source=4", "leave out")
        .await?;
    scene.source.kill_all()?;
    std::fs::remove_dir_all(scene.source.data_dir(0))?;
    scene.source.start_all().await?;
    scene.run(&fill("other")).await?;
    scene
        .refused("move run --refill", "other keys at revision 4")
        .await
}

/// One member misses the second refill, and gets it from the log.
pub async fn cluster(options: &Options) -> Result<()> {
    let [refill] = page("docs/migrate/live.md#when-a-live-migration-fails")?;
    let mut scene = Scene::of_cluster(options, &options.peers, 3).await?;
    scene.run("old put a 2").await?;
    scene.make_standby().await?;
    let members = scene.run("new member list").await?;
    scene
        .refused(
            "old put a 3; old put a 4; old put a 5; old compact 5; move run",
            "--refill",
        )
        .await?;
    scene.refused(&refill, "--accept-compacted-source").await?;
    scene
        .start("move run --refill --accept-compacted-source=2", READY)
        .await?;

    scene.source = Cluster::start(&etcd_plan(&options.peers, 1)).await?;
    scene.refused(&refill, "--accept-other-source").await?;
    scene.target.members[2].kill()?;
    scene
        .until("move status | grep 'standby, revision 5'")
        .await?;
    scene.run("old put b 2").await?;
    scene
        .start("move run --refill --accept-other-source=5", READY)
        .await?;
    scene.target.kill_all()?;
    scene.start_standby().await?;
    scene.expect(SWITCH, "opened at revision 2").await?;
    scene.expect("new member list", &members).await?;
    scene.source = Cluster::start(&etcd_plan(&options.peers, 1)).await?;
    scene
        .refused(
            "move run --refill --accept-other-source=2",
            "only a standby that follows",
        )
        .await?;
    expect_content(&plain_client(&scene.target)?, "b=2").await?;
    scene
        .refused(
            "mainstay migrate back back.db $TO; move run --refill --accept-other-source=5",
            "--accept-other-source",
        )
        .await?;
    let _follower = scene
        .start("move run --refill --accept-other-source=2", READY)
        .await?;
    scene
        .refused("mainstay migrate open --force $TO", "still answers")
        .await
}

pub async fn store(options: &Options) -> Result<()> {
    let mut scene = two_hosts(options, 1).await?;
    let tenant = client_of(&mut scene.source, "b")?;
    let mut follower = scene.start("move run --store b", READY).await?;
    tenant.access().add_role("app").await?;
    follower.wait_for("--refill").await?;
    tenant.put("a", "1").await?;
    scene
        .refused(
            "move run --store b --from-store c --refill",
            "--accept-other-source",
        )
        .await?;
    scene
        .refused(
            "move run --store d --from-store b --refill --accept-other-source=1",
            "only a standby",
        )
        .await?;
    scene
        .refused(
            "mainstay store update b --quota 10 $TO; move run --store b --refill",
            "--quota",
        )
        .await?;
    scene.run("mainstay store update b --quota 1MB $TO").await?;
    scene.start("move run --store b --refill", READY).await?;
    tenant.access().delete_role("app").await?;
    tenant.access().add_role("app").await?;
    scene.expect("move switch --store b", OPENED).await?;
    expect_content(&client_of(&mut scene.target, "b")?, "a=1").await
}

pub async fn users(options: &Options, etcd: &Path) -> Result<()> {
    const GRANTS: &str = "old role grant-permission app read a; old user grant-role eve app";
    let mut scene = Scene::of_cluster(options, etcd, 1).await?;
    scene
        .run(&format!(
            "old user add eve:first; old role add app; {GRANTS}"
        ))
        .await?;
    scene.make_standby().await?;
    let mut follower = scene.start("move run", READY).await?;
    scene
        .run("echo second | old user passwd eve --interactive=false")
        .await?;
    follower.wait_for("have changed").await?;
    for command in ["move check", SWITCH] {
        scene.refused(command, "have changed").await?;
    }
    let mut follower = scene.start("move run --refill", READY).await?;
    scene.run(GRANTS).await?;
    follower.wait_for("comparing the users").await?;
    scene.expect(SWITCH, OPENED).await?;
    follower.wait_for(OPENED).await?;
    scene.run("new user add root:a; new user grant-role root root; new auth enable; new --user eve:second get a").await.map(drop)
}

/// That release restores, follows, and fences. This one switches. Both do so before and after an upgrade of the member.
pub async fn of_previous_release(options: &Options) -> Result<()> {
    let program = release::server(release::PREVIOUS)?;
    let previous = program.display();
    let failing_switch = format!("'{previous}' migrate switch $FROM $TO --stop-command false");
    for at_switch in [&program, options.subject()] {
        let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
        scene
            .run("old put a 1; mainstay snapshot save etcd.db $ETCD; old put b 2")
            .await?;
        scene
            .restore(
                &scene.target,
                &format!("'{previous}' snapshot restore etcd.db --standby {MEMBER_FLAGS}"),
            )
            .await?;
        scene.target.members[0].program.clone_from(&program);
        scene.start_standby().await?;
        scene.refused(&failing_switch, "stop command").await?;
        scene.target.kill_all()?;
        scene.target.members[0].program = at_switch.to_owned();
        scene.start_standby().await?;
        scene.run("move cancel").await?;
        scene.refused(&failing_switch, "stop command").await?;
        scene.run("move cancel; old put c 3").await?;
        scene.expect(SWITCH, "opened at revision 4").await?;
        expect_content(&plain_client(&scene.target)?, "a=1 b=2 c=3").await?;
    }
    Ok(())
}

/// The members have the same users at different auth revisions, and the standby has the lowest.
pub async fn auth_revisions(options: &Options) -> Result<()> {
    const GRANT: &str = "old role grant-permission app read a";
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    let key = scene.target.dir().join("jwt.key");
    std::fs::write(&key, "a secret of at least thirty-two bytes")?;
    scene.target.members[0].set_flags([format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={}",
        key.display()
    )]);
    scene.run(&format!("old role add app; {GRANT}")).await?;
    scene.make_standby().await?;
    scene
        .run(&format!(
            "for name in m0 m1; do {GRANT}; old snapshot save $name.db; done"
        ))
        .await?;
    scene.source = Cluster::new(&etcd_plan(&options.peers, 2))?;
    scene.restore_source("$NAME.db").await?;
    scene.expect(SWITCH, OPENED).await?;
    scene
        .run("new auth status | grep 'AuthRevision: [45]'")
        .await
        .map(drop)
}
