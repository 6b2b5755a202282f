//! Commands that come late, or name another move.

use anyhow::Result;
use mainstay_migrate::calls::{describe, set_standby};
use mainstay_proto::admin::{
    DescribeRequest, SetStandbyRequest, StandbyState, standby_state::Phase,
};

use super::hosts::two_hosts;
use super::scene::{OPENED, READY, Running, Scene, client_of};
use crate::operations::stores::hosting::ROOT;
use crate::support::options::Options;

async fn signal(scene: &Scene, command: &Running, name: &str) -> Result<()> {
    scene
        .run(&format!("kill -{name} {}", command.process.child.id()))
        .await
        .map(drop)
}

/// The store moves on to `third`, in the first cluster.
pub async fn after_a_chain(options: &Options) -> Result<()> {
    const ONWARDS: &str = "$FROM_NEW $TO_OLD --from-store team-a --store third";
    let scene = two_hosts(options, 1).await?;
    let mut second = scene
        .start(
            "move run --store second --from-store team-a --client second",
            READY,
        )
        .await?;
    let mut stalled = scene.start("move run --store team-a", READY).await?;
    signal(&scene, &stalled, "STOP").await?;
    scene.abandon("move switch --store team-a").await?;
    scene
        .refused(
            "move cancel --store team-a --from-store b",
            "follows another",
        )
        .await?;
    scene
        .refused(
            "move switch --store second --from-store team-a",
            "closed for another move",
        )
        .await?;
    // Like a switch that ends before it has retired the old copy.
    scene
        .run("mainstay migrate open --store team-a --force --keep-revision $TO")
        .await?;
    scene
        .refused("mainstay store delete team-a --standby $TO", "no standby")
        .await?;
    scene
        .start(
            &format!("mainstay migrate run {ONWARDS} --client third"),
            READY,
        )
        .await?;
    scene
        .expect(
            &format!("mainstay migrate switch {ONWARDS} --accept-other-clients"),
            OPENED,
        )
        .await?;

    signal(&scene, &stalled, "CONT").await?;
    stalled.wait_for("has opened the standby").await?;
    scene
        .refused("move cancel --store team-a", "follows another")
        .await?;
    scene
        .refused(
            "mainstay store delete team-a --standby $TO_OLD",
            "--during-switch",
        )
        .await?;
    scene
        .run("mainstay store delete team-a --standby --during-switch $TO_OLD")
        .await?;
    second.wait_for("Error").await
}

pub async fn reused_name(options: &Options) -> Result<()> {
    let mut scene = two_hosts(options, 1).await?;
    let mut stalled = scene.start("move run --store b", READY).await?;
    signal(&scene, &stalled, "STOP").await?;
    scene
        .run("mainstay store delete b $TO_OLD; mainstay store create b --client other $TO_OLD")
        .await?;
    client_of(&mut scene.source, "other")?
        .put("secret", "of another customer")
        .await?;
    signal(&scene, &stalled, "CONT").await?;
    stalled.wait_for("Error").await?;
    scene
        .expect("move status --store b", "target: standby, revision 1")
        .await?;

    let mut second = scene
        .start(
            "move run --store second --from-store c --client second",
            READY,
        )
        .await?;
    scene.start("move run --store c", READY).await?;
    scene.expect("move switch --store c", OPENED).await?;
    second.wait_for("has moved away").await?;
    if options.flags.long {
        scene.source.kill_all()?;
        scene
            .refused("move switch --store c --from-store team-a", "the source")
            .await?;
    }
    Ok(())
}

/// The switch ends after its fence, and the standby lacks the last write.
pub async fn after_a_forced_open(options: &Options) -> Result<()> {
    let mut scene = two_hosts(options, 1).await?;
    scene.start("move run --store b", READY).await?;
    client_of(&mut scene.source, "b")?
        .put("last", "write")
        .await?;
    for (cluster, phase) in [
        (&mut scene.target, Phase::Switching),
        (&mut scene.source, Phase::Closed),
    ] {
        let root = client_of(cluster, ROOT)?;
        let found = describe(
            &root,
            &DescribeRequest {
                store: "b".to_owned(),
                ..Default::default()
            },
        )
        .await?;
        let old = found.state.unwrap_or_default();
        let state = Some(StandbyState {
            phase: phase.into(),
            version: 1,
            fence: 1,
            ..old
        });
        set_standby(
            &root,
            SetStandbyRequest {
                store: found.store.unwrap_or_default().id,
                version: old.version,
                state,
                revision: 0,
                raised_state: None,
            },
        )
        .await?;
    }
    scene
        .run("mainstay migrate open --store b --force $TO")
        .await?;
    scene.refused("move switch --store b", "no standby").await?;
    scene
        .expect("move status --store b", "source: fenced, revision 2")
        .await
}

/// The target dies in step 4, and the host opens the source while the switch waits.
pub async fn source_reopened(options: &Options) -> Result<()> {
    let mut scene = two_hosts(options, 1).await?;
    scene.start("move run --store b", READY).await?;
    let mut switch = scene
        .start(
            "move switch --store b --stop-command 'until test -e go; do sleep 0.05; done'",
            "step 4",
        )
        .await?;
    scene.target.kill_all()?;
    scene.run("touch go").await?;
    switch.wait_for("step 5").await?;
    scene
        .run("mainstay migrate open --store b --force $TO_OLD")
        .await?;
    switch.wait_for("the source serves again").await?;
    scene.target.start_all().await?;
    scene
        .expect("move status --store b", "target: standby")
        .await
}
