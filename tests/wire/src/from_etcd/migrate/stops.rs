//! Step 4: when etcd counts as stopped, and when the fence is lifted again.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;
use mainstay_network::relay::{Action, Flow, Link, Relay};

use super::scene::{LIFTED, OPENED, Scene, etcd_plan};
use crate::manual::page;
use crate::support::cluster::Cluster;
use crate::support::options::Options;

pub async fn failures(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    scene.source = Cluster::start(&etcd_plan(&options.peers, 3)).await?;
    scene.make_standby().await?;
    scene.run(r#"echo 'test "$*" = "-n a get sts/etcd -o jsonpath={..whenScaled}" && echo Delete' >kubectl; chmod +x kubectl"#).await?;
    // A process that survived would keep the pipe of the output open.
    for (flags, text) in [
        ("'echo \"no end'", "has a mistake"),
        ("''", "is empty"),
        (
            "'for n in a; do timeout 60 kubectl -n $n scale --replicas 0 sts/etcd; done'",
            "would delete the volumes",
        ),
        ("sytemctl", LIFTED),
        ("'sleep 600 & false'", LIFTED),
        ("'sleep 600' --stop-timeout 1", LIFTED),
        ("'kill -INT $PPID; sleep 600'", LIFTED),
        ("'kill -TERM $PPID; sleep 600'", LIFTED),
    ] {
        scene
            .refused(&format!("move switch --stop-command {flags}"), text)
            .await?;
        scene
            .expect("old put a 1; move status", "target: standby, rev")
            .await?;
    }
    scene.refused("echo fence | move switch", LIFTED).await?;
    scene
        .refused(
            "move switch --stop-command \"kill -KILL ${PIDS%% *}; false\"",
            "etcd stays fenced",
        )
        .await?;
    scene.source.kill_all()?;
    scene.source.start_all().await?;
    scene.refused("old put a lost", "corrupt cluster").await?;
    scene
        .expect("move switch --stop-command \"$STOP\"; move status", OPENED)
        .await?;

    scene.source.kill_all()?;
    scene.source.start_all().await?;
    scene.refused("move status", "etcd answers").await?;
    for member in &mut scene.source.members[..2] {
        member.kill()?;
    }
    scene.refused("move status", "etcd answers").await
}

/// Passes nothing once it is cut, not even the end of a connection.
struct Route(Arc<AtomicBool>);

impl Link for Route {
    async fn pass(&self, _: Flow, _: &[u8]) -> Action {
        if self.0.load(SeqCst) {
            pending::<()>().await;
        }
        Action::Forward
    }

    async fn admits(&self, _: &tokio::net::TcpStream) -> std::io::Result<bool> {
        Ok(!self.0.load(SeqCst))
    }
}

/// etcd advertises a relay, and its own URL too if `is_direct`. Returns the flag that cuts the relay, and its URL.
async fn behind_relay(
    scene: &mut Scene,
    is_direct: bool,
) -> Result<(Relay, Arc<AtomicBool>, String)> {
    let port = free_port()?;
    let is_cut = Arc::new(AtomicBool::new(false));
    let shared = is_cut.clone();
    let member = &mut scene.source.members[0];
    let relay = Relay::start(port, member.client_port, move || Route(shared.clone()))?;
    let url = format!("http://127.0.0.1:{port}");
    let own = if is_direct {
        format!(",{}", member.client_url())
    } else {
        String::new()
    };
    member.kill()?;
    member.set_flags([format!("--advertise-client-urls={url}{own}")]);
    scene.source.start_all().await?;
    scene.make_standby().await?;
    Ok((relay, is_cut, url))
}

const UNTIL_CUT: &str = "until test -e cut; do sleep 0.05; done; rm cut";

pub async fn lost_route(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    let (_relay, is_cut, url) = behind_relay(&mut scene, false).await?;
    for (flag, text) in [
        ("", "has only fallen silent"),
        ("--accept-silent-members", OPENED),
    ] {
        is_cut.store(false, SeqCst);
        let line = format!(
            "mainstay migrate switch --from-endpoints {url} $TO {flag} --stop-command '{UNTIL_CUT}'"
        );
        let mut switch = scene.start(&line, "step 4").await?;
        is_cut.store(true, SeqCst);
        scene.run("touch cut").await?;
        switch.wait_for(text).await?;
    }
    Ok(())
}

pub async fn advertised_balancer(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    let (_relay, is_cut, _) = behind_relay(&mut scene, true).await?;
    let mut switch = scene
        .start(
            &format!("move switch --stop-command \"{UNTIL_CUT}; $STOP\""),
            "step 4",
        )
        .await?;
    is_cut.store(true, SeqCst);
    scene.run("touch cut").await?;
    switch.wait_for(OPENED).await
}

/// etcd and its directory are real. `systemctl` and `crictl` are functions that only kill it.
pub async fn of_the_manual(options: &Options) -> Result<()> {
    const TOOLS: &str =
        "systemctl() { test $1 != kill || $STOP; }; crictl() { test $1 = ps && echo id || $STOP; }";
    let [systemd, kubeadm, _, undo] = page("docs/migrate/live.md#stop-etcd-for-good")?;
    for script in [systemd, kubeadm] {
        let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
        scene
            .run("old put a kept; mkdir manifests; touch manifests/etcd.yaml")
            .await?;
        scene.make_standby().await?;
        let data = scene.source.data_dir(0).display().to_string();
        let local = |script: &str| {
            script
                .replace("/var/lib/etcd", &data)
                .replace("/etc/kubernetes", "$OLDPWD")
        };
        scene
            .run(&format!(
                "cat >stop.sh <<'END'\n{TOOLS}\n{}END",
                local(&script)
            ))
            .await?;
        scene
            .expect("move switch --stop-command 'sh stop.sh'", OPENED)
            .await?;
        scene.source.kill_all()?;
        ensure!(scene.source.start_all().await.is_err(), "etcd starts again");
        scene.source.kill_all()?;
        scene.run(&local(&undo)).await?;
        scene.source.start_all().await?;
        scene.expect("old get a", "kept").await?;
    }
    Ok(())
}
