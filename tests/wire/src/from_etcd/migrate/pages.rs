//! The commands of the pages that move an etcd, with TLS and passwords. `hosts.rs` runs the third page.

use std::path::Path;

use anyhow::{Result, ensure};

use super::scene::{
    CLOSED, LIFTED, OPENED, READY, Scene, client_of, client_without_retries, etcd_plan,
};
use crate::manual::page;
use crate::operations::stores::hosting::{self, expect_content, expect_error};
use crate::support::cluster::Cluster;
use crate::support::options::Options;

const LOGIN: Option<&str> = Some("--user=root:secret");
const FILL: &str = "old put greeting hello; old user add root:secret; old user add team-a --no-password; old role add root
    old user grant-role root root; old user grant-role team-a root; old auth enable";
const FAILING_STOP: &str = "STOP=false\n";

pub async fn cluster(options: &Options, etcd: &Path) -> Result<()> {
    let [run, save, restore, look, switch, cancel, back, restore_etcd] =
        page("docs/migrate/live.md#move-etcd-to-a-cluster")?;
    let source = Cluster::start(&etcd_plan(etcd, 3).tls(true)).await?;
    let mut scene = Scene::new(
        options,
        etcd,
        source,
        Cluster::new(&hosting::plan(options, 3))?,
    )?;
    scene.run(FILL).await?;
    scene.logins = [LOGIN; 2];

    let mut follower = scene.start(&run, "keeping the revisions").await?;
    scene.run(&save).await?;
    scene
        .run("old put a 3; old del a; old put a 5; old put a 6; old compact --physical 5")
        .await?;
    scene.restore(&scene.target, &restore).await?;
    scene.start_standby().await?;
    follower.wait_for(READY).await?;
    scene.expect(&look, "target: standby, revision 6").await?;

    scene
        .refused(&[FAILING_STOP, &switch].concat(), LIFTED)
        .await?;
    scene.abandon("move switch").await?;
    scene.expect("move status", "source: fenced").await?;
    scene.refused("old put a lost", "corrupt cluster").await?;
    scene.run(&cancel).await?;
    scene
        .run("old put a 7; test -z \"$(old alarm list)\"")
        .await?;
    scene.expect(&switch, "opened at revision 7").await?;
    follower.wait_for(OPENED).await?;
    scene.refused(&cancel, "has served clients").await?;
    scene.expect("new get a --rev 5", "a\n5\n").await?;
    scene.refused("new get a --rev 4", "compacted").await?;
    scene.run("new put a 8").await?;

    scene.run(&back).await?;
    scene.source.kill_all()?;
    scene.restore(&scene.source, &restore_etcd).await?;
    scene.source.start_all().await?;
    scene
        .start(&run, "the hashes are equal at revision 8")
        .await?;
    scene
        .expect("old put a 9 -w fields", "\"Revision\" : 9")
        .await
}

pub async fn store(options: &Options, etcd: &Path) -> Result<()> {
    let [check, run, switch, cancel, back] = page("docs/migrate/live.md#move-etcd-into-a-store")?;
    let [.., restore_etcd] = page::<8>("docs/migrate/live.md#move-etcd-to-a-cluster")?;
    let mut scene = Scene::of_host(options, etcd, &etcd_plan(etcd, 1).tls(true)).await?;
    scene.run(FILL).await?;
    scene.logins[0] = LOGIN;
    let findings = scene.run(&check).await?;
    ensure!(
        findings.contains("nothing blocks") && !findings.contains("unknown"),
        "{findings}"
    );

    scene.start(&run, READY).await?;
    scene
        .refused(
            &format!("mainstay store update team-a --client stranger $TO\n{switch}"),
            "--accept-password-clients",
        )
        .await?;
    scene
        .run("mainstay store update team-a --client team-a $TO")
        .await?;
    scene
        .refused(&[FAILING_STOP, &switch].concat(), LIFTED)
        .await?;
    scene.run(&cancel).await?;

    let mut follower = scene.start(&run, READY).await?;
    scene.run("old put a 3").await?;
    let tenant = client_of(&mut scene.target, "team-a")?;
    let early = client_without_retries(&mut scene.target, "team-a").await?;
    expect_error(early.put("a", "early").await, CLOSED)?;
    scene.expect(&switch, "opened at revision 3").await?;
    follower.wait_for(OPENED).await?;
    tenant.put("b", "4").await?;
    expect_content(&tenant, "a=3 b=4 greeting=hello").await?;
    ensure!(tenant.access().status().await?.enabled);
    let hash = tenant.maintenance().hash(0).await?.hash;

    scene.run(&back).await?;
    scene.source.kill_all()?;
    scene.restore(&scene.source, &restore_etcd).await?;
    scene.source.start_all().await?;
    scene
        .expect("old endpoint hashkv", &format!(", {hash}"))
        .await
}
