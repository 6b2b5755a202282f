//! A store moves between two clusters that have other stores, backups and archives.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::future::try_join_all;
use mainstay_client::Client;
use tokio::sync::watch;
use tokio::time::sleep;

use super::scene::{
    CLOSED, LIFTED, MEMBER_FLAGS, OPENED, READY, Scene, client_of, client_without_retries,
};
use crate::manual::page;
use crate::operations::stores::hosting::{self, Hosting, expect_content, expect_error};
use crate::support::options::Options;

/// A client repeats a call at a standby until its deadline.
const BRIEF: Duration = Duration::from_secs(2);
const WRITE_PAUSE: Duration = Duration::from_millis(10);
const STORE: &str = "team-a";

pub async fn two_hosts(options: &Options, size: usize) -> Result<Scene> {
    let plan = hosting::plan(options, size);
    let (old, new) = tokio::try_join!(
        Hosting::start(&plan, &[STORE, "b", "c"]),
        Hosting::start(&plan, &["d"])
    )?;
    Scene::new(options, &options.peers, old.cluster, new.cluster)
}

/// Each write must succeed, and arrive at the watch.
async fn neighbour(client: &Client) -> Result<Infallible> {
    let mut feed = client
        .feed(mainstay_client::Revision {
            number: 1,
            events: Vec::new(),
        })
        .without_reconnect();
    loop {
        client.put("k", "v").await?;
        feed.next().await?;
        sleep(WRITE_PAUSE).await;
    }
}

/// Writes new keys to the copy that takes them, and records their revisions.
async fn tenant(copies: &[Client; 2], written: &watch::Sender<Vec<(String, i64)>>) -> Infallible {
    let (mut side, mut number) = (0, 0);
    loop {
        number += 1;
        let key = format!("key-{number}");
        match copies[side].put(&key, "v").within(BRIEF).await {
            Ok(put) => written.send_modify(|written| written.push((key, put.revision))),
            Err(_) => side = 1 - side,
        }
        sleep(WRITE_PAUSE).await;
    }
}

pub async fn there_and_back(options: &Options) -> Result<()> {
    let [run, switch, run_back, switch_back] =
        page("docs/migrate/live.md#move-a-store-between-clusters")?;
    let mut scene = two_hosts(options, if options.flags.long { 3 } else { 1 }).await?;
    let archivers = [
        scene
            .start("mainstay archive run --dir old.archive $TO_OLD", "")
            .await?,
        scene
            .start("mainstay archive run --dir new.archive $TO", "")
            .await?,
    ];
    let copies = [
        client_of(&mut scene.source, STORE)?,
        client_of(&mut scene.target, STORE)?,
    ];
    let neighbours = [
        client_of(&mut scene.source, "b")?,
        client_of(&mut scene.source, "c")?,
        client_of(&mut scene.target, "d")?,
    ];
    let written = watch::Sender::new(Vec::new());
    let moves = async {
        for (name, run, switch) in [("there", &run, &switch), ("back", &run_back, &switch_back)] {
            let mut follower = scene.start(run, READY).await?;
            scene.expect(switch, OPENED).await?;
            follower.wait_for(OPENED).await?;
            scene.expect(switch, "in an earlier switch").await?;
            let before = written.borrow().len();
            written
                .subscribe()
                .wait_for(|written| written.len() > before + 10)
                .await?;
            save_archives(&scene, name).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        moved = moves => moved?,
        Err(error) = try_join_all(neighbours.iter().map(neighbour)) => bail!("another store: {error:#}"),
        never = tenant(&copies, &written) => match never {},
    }
    let found = copies[0].get("key-").prefix().await?.kvs;
    for (key, revision) in written.borrow().iter() {
        ensure!(
            found
                .iter()
                .any(|kv| kv.key == key && kv.mod_revision == *revision),
            "{key} of revision {revision} is lost"
        );
    }
    drop(archivers);
    scene
        .run("mainstay archive verify --dir old.archive; mainstay archive verify --dir new.archive")
        .await?;

    for (name, serving) in [("there", 1), ("back", 0)] {
        restore_both(&mut scene, name).await?;
        ensure!(copies[serving].get("key-").prefix().await?.count > 10);
        copies[serving].put("after", "restore").await?;
        let clusters = [&mut scene.source, &mut scene.target];
        let standby = client_without_retries(clusters[1 - serving], STORE).await?;
        expect_error(standby.get("after").await, CLOSED)?;
    }
    Ok(())
}

/// Writes a backup from each archive, as soon as that has the present state.
async fn save_archives(scene: &Scene, name: &str) -> Result<()> {
    scene
        .run(&format!("old put {name} mark; new put {name} mark"))
        .await?;
    for side in ["old", "new"] {
        scene.until(&format!("mainstay archive get --dir {side}.archive {name}; mainstay archive restore --dir {side}.archive {side}-{name}.db")).await?;
    }
    Ok(())
}

async fn restore_both(scene: &mut Scene, name: &str) -> Result<()> {
    scene.source.kill_all()?;
    scene.target.kill_all()?;
    for (cluster, side) in [(&scene.source, "old"), (&scene.target, "new")] {
        scene
            .restore(
                cluster,
                &format!(
                    "mainstay snapshot restore {side}-{name}.db --keep-revision {MEMBER_FLAGS}"
                ),
            )
            .await?;
    }
    tokio::try_join!(scene.source.start_all(), scene.target.start_all()).map(drop)
}

pub async fn backups(options: &Options) -> Result<()> {
    let mut scene = two_hosts(options, 1).await?;
    client_of(&mut scene.source, STORE)?.put("a", "1").await?;
    scene
        .refused("mainstay migrate back all.db $TO_OLD", "several stores")
        .await?;
    scene.run("mainstay store backup team-a serving.db $TO_OLD; mainstay store restore team-a serving.db --standby --client team-a $TO").await?;
    scene.expect("move switch --store team-a", OPENED).await?;
    scene.run("mainstay store backup team-a standby.db $TO_OLD; mainstay snapshot save old-now.db $TO_OLD; mainstay snapshot save new-now.db $TO").await?;
    scene
        .refused(
            "mainstay snapshot restore old-now.db --standby",
            "several stores",
        )
        .await?;
    restore_both(&mut scene, "now").await?;
    scene
        .expect(
            "move status --store team-a",
            "target: serving, revision 2\nsource: standby, revision 2",
        )
        .await?;

    scene
        .expect(
            "mainstay store restore team-a serving.db --replace $TO_OLD",
            "standby",
        )
        .await?;
    scene
        .expect(
            "mainstay snapshot status standby.db 2>&1",
            "saved from a standby",
        )
        .await?;
    scene
        .refused(
            "mainstay store restore team-a standby.db --replace $TO",
            "--accept-standby",
        )
        .await?;
    scene
        .expect(
            "mainstay store restore team-a standby.db --replace --accept-standby $TO",
            "serving",
        )
        .await?;
    scene
        .expect(
            "mainstay store restore copy standby.db --client copy $TO",
            "standby",
        )
        .await?;
    scene
        .refused("mainstay migrate open --store copy $TO", "--force")
        .await?;
    scene
        .run("mainstay migrate open --store copy --force $TO")
        .await?;
    expect_content(&client_of(&mut scene.target, "copy")?, "a=1").await
}

pub async fn mistakes(options: &Options) -> Result<()> {
    let mut scene = two_hosts(options, 1).await?;
    scene.start("move run --store team-a", READY).await?;
    client_of(&mut scene.source, "b")?
        .put("secret", "of b")
        .await?;
    scene
        .run("mainstay store update team-a --client successor $TO_OLD")
        .await?;
    for (script, text) in [
        (
            "move run --store team-a --from-store b",
            "follows another cluster or store",
        ),
        ("mainstay migrate open --force $TO", "several stores"),
        ("move cancel", "several stores"),
        ("move switch --store team-a", "--accept-other-clients"),
        (
            "move switch --store team-a --accept-other-clients --stop-command false",
            LIFTED,
        ),
        (
            "move switch --store team-a --accept-other-clients --stop-command 'kill -KILL $PPID' || move switch --store team-a",
            LIFTED,
        ),
        (
            "mainstay store update team-a --client successor $TO; move switch --store team-a --stop-command 'mainstay store update team-a --client late $TO_OLD'",
            "--accept-other-clients",
        ),
        (
            "move switch --store team-a --accept-other-clients --stop-command 'kill -KILL $PPID' || move run --store team-a --refill",
            "in a switch",
        ),
        (
            "mainstay migrate back c.db --store c $TO_OLD; mainstay store delete c --standby $TO_OLD",
            "--during-switch",
        ),
        (
            "mainstay store delete team-a --with-data $TO",
            "in a switch",
        ),
        (
            "mainstay store delete team-a --with-data $TO_OLD",
            "in a switch",
        ),
    ] {
        scene.refused(script, text).await?;
    }
    scene
        .expect(
            "mainstay store update team-a --client successor $TO_OLD",
            "switching",
        )
        .await?;
    scene.expect("move switch --store team-a", OPENED).await?;
    let old_copy = client_without_retries(&mut scene.source, "successor")
        .await?
        .maintenance();
    expect_error(old_copy.snapshot().await.map(drop), CLOSED)?;
    scene
        .run("mainstay store delete team-a $TO_OLD")
        .await
        .map(drop)
}
