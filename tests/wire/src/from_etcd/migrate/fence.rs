//! What can happen to etcd behind its fence.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_client::maintenance::{Alarm, AlarmKind};
use mainstay_harness::ports::free_port;

use super::scene::{OPENED, READY, Scene, plain_client};
use crate::operations::stores::hosting::expect_content;
use crate::support::options::Options;

/// The end of a stop command that only the switch can end.
const HANG: &str = "exec sleep 600";
const LIFTED: &str = "has lifted the fence";

pub async fn auth_enable(options: &Options, etcd: &Path) -> Result<()> {
    const DISABLE: &str = "old --user root:secret auth disable";
    let mut scene = Scene::of_cluster(options, etcd, 1).await?;
    scene
        .run("old user add root:secret; old user grant-role root root")
        .await?;
    scene.make_standby().await?;
    scene.logins[0] = Some("--user=root:secret");
    let mut follower = scene.start("move run", READY).await?;
    scene.run("old auth enable").await?;
    follower.wait_for("have changed").await?;
    scene
        .refused("move switch --stop-command \"$STOP\"", "have changed")
        .await?;

    for login in [None, Some("--user=root:secret")] {
        scene.run(DISABLE).await?;
        scene.logins[0] = login;
        scene.make_standby().await?;
        scene
            .refused(
                &format!("move switch --stop-command 'old auth enable; {HANG}'"),
                "have changed",
            )
            .await?;
        scene
            .refused("mainstay migrate open $TO", "would be lost")
            .await?;
        scene.logins[0] = Some("--user=root:secret");
        scene.run("move cancel; old put a 1").await?;
    }
    Ok(())
}

pub async fn alarms(options: &Options, etcd: &Path) -> Result<()> {
    let mut scene = Scene::of_cluster(options, etcd, 1).await?;
    let source = plain_client(&scene.source)?;
    source.put("a", "1").await?;
    scene.make_standby().await?;
    let [full, damaged] =
        [AlarmKind::NoSpace, AlarmKind::Corrupt].map(|kind| Alarm { member_id: 1, kind });
    for (alarm, name) in [(full, "NOSPACE"), (damaged, "CORRUPT")] {
        source.maintenance().raise(alarm).await?;
        scene
            .refused("move switch --stop-command \"$STOP\"", name)
            .await?;
        scene.run("move cancel || true").await?;
        ensure!(source.maintenance().alarms().await? == [alarm]);
        source.maintenance().disarm(alarm).await?;
    }

    let mut switch = scene
        .start(&format!("move switch --stop-command '{HANG}'"), "step 4")
        .await?;
    scene.run("old alarm disarm; old put b 2").await?;
    switch.wait_for(LIFTED).await?;
    scene.run("move cancel").await?;

    // A cancel ends all parts of the stop command, and leaves other alarms their effect.
    scene.run("mkfifo pipe").await?;
    let mut reader = scene.start("sh -c 'cat pipe; echo ended'", "").await?;
    let _switch = scene
        .start(
            "move switch --stop-command '(echo began; sleep 600) >pipe & wait'",
            "step 4",
        )
        .await?;
    reader.wait_for("began").await?;
    source.maintenance().raise(full).await?;
    scene.run("move cancel").await?;
    reader.wait_for("ended").await?;
    scene.refused("old put c lost", "space exceeded").await?;
    source.maintenance().disarm(full).await?;
    scene.abandon("move switch").await?;
    source.maintenance().raise(damaged).await?;
    scene
        .refused("move cancel", "not the fence of this standby")
        .await?;
    scene.refused("old del a", "corrupt cluster").await?;
    scene.run("old alarm disarm").await?;

    // Under NOSPACE alone, a delete succeeds.
    let mut switch = scene
        .start(
            "move switch --stop-command \"until test -e go ; do sleep 0.05; done; $STOP\"",
            "step 4",
        )
        .await?;
    source.maintenance().raise(full).await?;
    scene.refused("old del a", "corrupt cluster").await?;
    source.maintenance().disarm(full).await?;
    scene.refused("old del a", "corrupt cluster").await?;
    scene.run("touch go").await?;
    switch.wait_for(OPENED).await?;
    let other = format!(
        "mainstay migrate switch --from-endpoints 127.0.0.1:{} $TO",
        scene.source.members[0].peer_port
    );
    scene.refused(&other, "other --from-endpoints").await?;
    let target = plain_client(&scene.target)?;
    target.put("c", "3").await?;
    expect_content(&target, "a=1 b=2 c=3").await
}

/// Somebody lifts the fence and changes a lease, and etcd dies. No revision shows that.
///
/// The switch needs one more response of etcd. On a busy machine it may not ask in time, so etcd dies at once only with `--timed`.
pub async fn late_leases(options: &Options, etcd: &Path) -> Result<()> {
    const TTL: Duration = Duration::from_secs(600);
    const SWITCH: &str =
        "move switch --stop-command 'echo waiting; until test -e go; do sleep 0.05; done; rm go'";
    let mut scene = Scene::of_cluster(options, etcd, 1).await?;
    let source = plain_client(&scene.source)?;
    scene.make_standby().await?;
    let mut leases = Vec::new();
    for revokes in [false, false, true] {
        let mut switch = scene.start(SWITCH, "waiting").await?;
        for alarm in source.maintenance().alarms().await? {
            source.maintenance().disarm(alarm).await?;
        }
        match leases.pop_if(|_| revokes) {
            Some(lease) => source.revoke_lease(lease).await?,
            None => leases.push(source.grant_lease(TTL).await?),
        }
        if !options.flags.timed {
            switch.wait_for(LIFTED).await?;
        }
        scene.source.kill_all()?;
        scene.run("touch go").await?;
        switch.wait_for(LIFTED).await?;
        scene.source.start_all().await?;
        scene.run("rm -f go; move cancel").await?;
    }
    scene
        .expect("move switch --stop-command \"$STOP\"", OPENED)
        .await?;
    scene.expect("new lease list", "found 1 leases").await
}

/// After SIGTERM, etcd renews leases on its open streams.
pub async fn slow_end(options: &Options, etcd: &Path) -> Result<()> {
    let mut scene = Scene::of_cluster(options, etcd, 1).await?;
    scene.make_standby().await?;
    scene
        .refused("move switch </dev/null", "use --stop-command")
        .await?;
    scene.expect("move status", "source: serving").await?;
    if options.flags.long {
        scene
            .refused(
                "printf 'fence\\nstopped\\n' | move switch",
                "etcd still runs",
            )
            .await?;
        scene
            .refused(
                "move switch --stop-command \"kill -STOP $PIDS\"",
                "etcd still runs",
            )
            .await?;
        scene.run("kill -CONT $PIDS").await?;
    }
    let (sender, requests) = tokio::sync::mpsc::channel(1);
    sender.send(Default::default()).await?;
    let mut lease = scene.source.connect(0).await?.lease;
    let mut renewals = lease
        .lease_keep_alive(tokio_stream::wrappers::ReceiverStream::new(requests))
        .await?
        .into_inner();
    ensure!(renewals.message().await?.is_some());
    scene
        .expect("move switch --stop-command \"kill -TERM $PIDS\"", OPENED)
        .await?;
    let is_answered = sender.send(Default::default()).await.is_ok()
        && matches!(renewals.message().await, Ok(Some(_)));
    ensure!(
        !is_answered,
        "etcd answers a renewal after the standby has opened"
    );
    Ok(())
}

/// Neither the revision nor the auth revision shows these changes.
pub async fn hidden_changes(options: &Options, etcd: &Path) -> Result<()> {
    let mut scene = Scene::of_cluster(options, etcd, 1).await?;
    scene.run("old user add eve --no-password; old role add app; old role grant-permission app read a; old snapshot save early.db").await?;
    scene
        .run("old role grant-permission app write b --prefix")
        .await?;
    scene.make_standby().await?;
    let restore = async |file| {
        scene.run(&format!("mainstay snapshot restore {file} --standby --data-dir {file}.data | grep -o 'of cluster.*'")).await
    };
    ensure!(
        restore("early.db").await? != restore("etcd.db").await?,
        "members of two backups would form one cluster"
    );
    let add = format!(
        "old member add late --learner --peer-urls http://127.0.0.1:{}",
        free_port()?
    );
    scene
        .refused(
            &format!("move switch --stop-command '{add}; {HANG}'"),
            "a new member",
        )
        .await?;

    for change in [
        "user delete eve",
        "user grant-role eve app",
        "role grant-permission app read b --prefix",
    ] {
        scene.restore_source("early.db").await?;
        scene
            .refused(
                &format!("old {change}; move switch --stop-command false"),
                "have changed",
            )
            .await?;
    }
    Ok(())
}
