//! Real members lose revisions, or get another history.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use mainstay_client::stores::StoreSettings;
use mainstay_harness::process::wait_async;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

use super::fixture::{Fixture, WAIT};
use crate::operations::snapshot::Product;
use crate::operations::stores::hosting::{self, expect_content};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

pub async fn gap(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    let archiver = fixture.archiver().await?;
    // The member keeps compacted revisions for an archiver that runs.
    let kept = fixture.client.put("k", "kept").await?.revision;
    let archived = fixture.client.put("k", "archived").await?.revision;
    fixture.client.compact(archived).await?;
    fixture.wait_archived(archived).await?;
    drop(archiver);
    let missed = fixture.client.put("k", "missed").await?.revision;
    let last = fixture.client.put("k", "last").await?.revision;
    fixture.client.compact(last).await?;
    fixture.cluster.kill_all()?;
    fixture.cluster.start_all().await?;
    let _archiver = fixture.archiver().await?;
    fixture.wait_output(&["get", "k"], "last").await?;
    fixture
        .expect_error(
            &["get", "k", &format!("--revision={missed}")],
            "not in the archive",
        )
        .await?;
    for (revision, value) in [(kept, "kept"), (archived, "archived")] {
        ensure!(
            fixture
                .output(&["get", "k", &format!("--revision={revision}")])
                .await?
                == value
        );
    }
    let report = fixture.output(&["verify"]).await?;
    ensure!(
        report.matches("timeline ").count() == 1 && report.matches("were compacted").count() == 1,
        "{report}"
    );
    Ok(())
}

/// The member comes back from a copy of its volume, and gets more writes than it has lost.
pub async fn older_volume(options: &Options, product: Product) -> Result<()> {
    let mut fixture = Fixture::start(options, product, 1).await?;
    let (data, copy) = (
        fixture.cluster.data_dir(0),
        fixture.cluster.dir().join("copy"),
    );
    let archiver = fixture.archiver().await?;
    fixture
        .wait_archived(fixture.client.put("both", "").await?.revision)
        .await?;
    fixture.cluster.kill_all()?;
    mainstay_harness::command::output(Command::new("cp").arg("-a").arg(&data).arg(&copy))?;
    fixture.cluster.start_all().await?;
    fixture
        .wait_archived(fixture.client.put("lost", "").await?.revision)
        .await?;
    drop(archiver);
    fixture.cluster.kill_all()?;
    fs::remove_dir_all(&data)?;
    fs::rename(copy, data)?;
    fixture.cluster.start_all().await?;
    for _ in 0..3 {
        fixture.client.put("new", "").await?;
    }
    let _archiver = fixture.archiver().await?;
    fixture
        .wait_status("a new timeline", |status| {
            status
                .split_once("timeline 2")
                .is_some_and(|(_, new)| new.contains("  times "))
        })
        .await?;
    fixture
        .expect_error(&["get", "both"], "several timelines")
        .await?;
    let timelines = fixture
        .output(&["status"])
        .await?
        .matches("timeline ")
        .count();
    ensure!(timelines == 2, "{timelines} timelines");
    for (timeline, keys) in [
        ("--timeline=1", "both= lost="),
        ("--timeline=2", "both= new="),
    ] {
        let (_cluster, restored) = fixture.restore(Product::Mainstay, &[timeline]).await?;
        expect_content(&restored, keys).await?;
    }
    Ok(())
}

/// A host is created again with the same ids under its archiver, and later restored. Its default store has no keys.
pub async fn lost_host(options: &Options) -> Result<()> {
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &["a"]).await?;
    fixture.run_flags.push("--retention=2s".to_owned());
    let _archiver = fixture.archiver().await?;
    fixture.tenant("a")?.put("k", "of the lost host").await?;
    fixture
        .wait_output(&["get", "k", "--store=a"], "of the lost host")
        .await?;
    fixture.lose_data().await?;
    hosting::enable_auth(&fixture.client, "another password").await?;
    fixture
        .client
        .stores()
        .create(&StoreSettings::named("b"))
        .await?;
    // A store gets a base from the segments only after half of the retention.
    let has_shrunk =
        |status: &str| status.contains("store b") && status.matches(" 2 bases").count() == 2;
    fixture
        .wait_status("the old timeline has expired", has_shrunk)
        .await?;
    fixture
        .expect_error(&["delete", "--timeline=1"], "the only state")
        .await?;
    let mut restored = fixture.restore_host(&["--timeline=1"]).await?;
    expect_content(&restored.client("a")?, "k=of the lost host").await?;
    ensure!(
        restored
            .root
            .access()
            .verify_password("root", "root's password")
            .await?
    );

    fixture.restore_in_place(&["--timeline=1"]).await?;
    fixture.wait_timelines(3).await?;
    fixture
        .expect_error(&["delete", "--timeline=3"], "the newest one")
        .await?;
    fixture.output(&["delete", "--timeline=2"]).await?;
    fixture.wait_timelines(2).await?;
    fixture
        .wait_output(
            &["get", "k", "--store=a", "--timeline=3"],
            "of the lost host",
        )
        .await
}

/// An archiver sleeps through the loss of its cluster, and through the start of its successor, which has a new key.
pub async fn late_rival(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    fixture.encrypt("old key")?;
    let mut old = fixture.archiver().await?;
    kill_process(Pid::from_child(&old.child), Signal::STOP)?;
    fixture.lose_data().await?;
    fixture.encrypt("new key")?;
    fixture.client.put("k", "first").await?;
    let mut new = fixture.archiver().await?;
    let get = ["get", "k", "--timeline=2"];
    fixture.wait_output(&get, "first").await?;
    kill_process(Pid::from_child(&old.child), Signal::CONT)?;
    fixture.wait_timelines(3).await?;
    old.check_running().and(new.check_running())?;
    fixture.client.put("k", "second").await?;
    fixture.wait_output(&get, "second").await
}

/// A script installs etcd twice, and its last write is the same.
pub async fn same_last_write(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Etcd, 1).await?;
    for timeline in ["1", "2"] {
        fixture.lose_data().await?;
        fixture.client.get("secret").await?;
        fixture.client.put("secret", timeline).await?;
        fixture.client.put("ready", "yes").await?;
        let _archiver = fixture.archiver().await?;
        fixture
            .wait_output(&["get", "secret", "--timeline", timeline], timeline)
            .await?;
    }
    Ok(())
}

/// The archiver of a rehearsal starts while that of production restarts.
pub async fn rehearsal(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    drop(fixture.archiver().await?);
    let (mut other, drill) = fixture.restore(Product::Mainstay, &[]).await?;
    drill.put("k", "rehearsal").await?;
    std::mem::swap(&mut fixture.cluster, &mut other);
    let of_drill = fixture.archiver().await?;
    fixture.wait_timelines(2).await?;
    std::mem::swap(&mut fixture.cluster, &mut other);
    let _archiver = fixture.archiver().await?;
    fixture.client.put("k", "production").await?;
    fixture
        .wait_output(&["get", "k", "--timeline=1"], "production")
        .await?;
    fixture.expect_error(&["get", "k"], "--timeline").await?;
    fixture
        .expect_error(&["delete", "--timeline=1"], "may still grow")
        .await?;
    drop(of_drill);
    fixture
        .output(&["delete", "--timeline=2", "--force"])
        .await?;
    ensure!(fixture.output(&["get", "k"]).await? == "production");
    Ok(())
}

/// A copy of the volume proves the timeline of a quiet cluster, and its archiver is first to continue it.
pub async fn copied_volume(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    let original = fixture.archiver().await?;
    fixture
        .wait_archived(fixture.client.put("k", "production").await?.revision)
        .await?;
    kill_process(Pid::from_child(&original.child), Signal::STOP)?;
    let data = fixture.cluster.data_dir(0);
    let kept = fixture.cluster.dir().join("original");
    fixture.cluster.kill_all()?;
    mainstay_harness::command::output(Command::new("cp").arg("-a").arg(&data).arg(&kept))?;
    fixture.cluster.start_all().await?;
    let of_copy = fixture.archiver().await?;
    let revision = fixture.client.put("k", "rehearsal").await?.revision;
    fixture.wait_archived(revision).await?;
    drop(of_copy);
    fixture.cluster.kill_all()?;
    fs::remove_dir_all(&data)?;
    fs::rename(kept, data)?;
    fixture.cluster.start_all().await?;
    kill_process(Pid::from_child(&original.child), Signal::CONT)?;
    fixture
        .wait_output(&["get", "k", "--timeline=2"], "production")
        .await?;
    fixture
        .expect_error(
            &["get", "k", &format!("--revision={revision}")],
            "side by side",
        )
        .await
}

/// Neither cluster gets a write. A second archiver of the same cluster shares the timeline, and that of a copy does not.
pub async fn idle_copy(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    fixture.client.put("k", "production").await?;
    let _original = fixture.archiver().await?;
    let segments = || anyhow::Ok(fs::read_dir(fixture.path("1/cuts"))?.count());
    let (before, second) = (segments()?, fixture.archiver().await?);
    let has_joined = async || Ok(segments()? > before);
    wait_async("the second archiver joins", WAIT, sleep, has_joined).await?;
    drop(second);
    let revision = fixture.client.put("k", "still production").await?.revision;
    fixture.wait_archived(revision).await?;
    ensure!(fixture.output(&["get", "k"]).await? == "still production");

    let mut copy = Cluster::new(&Plan::new(options.subject(), "subject", 1))?;
    fixture.cluster.kill_all()?;
    mainstay_harness::command::copy_directory(&fixture.cluster.data_dir(0), &copy.data_dir(0))?;
    fixture.cluster.start_all().await?;
    copy.start_all().await?;
    std::mem::swap(&mut fixture.cluster, &mut copy);
    let _of_copy = fixture.archiver().await?;
    fixture.wait_timelines(2).await?;
    fixture.expect_error(&["get", "k"], "side by side").await?;
    let verified = fixture.run(&["verify"]).await?;
    ensure!(!verified.success(), "{verified:?}");
    Ok(())
}

/// A disk clone continues the timeline while production's archiver is stopped.
pub async fn time_of_clone(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    let dir = fixture.cluster.dir().to_owned();
    let data = fixture.cluster.data_dir(0);
    fixture.client.put("who", "production").await?;
    drop(fixture.archiver().await?);
    fixture.cluster.kill_all()?;
    mainstay_harness::command::copy_directory(&data, &dir.join("clone"))?;
    fixture.cluster.start_all().await?;
    fixture.client.put("order", "paid").await?;

    fixture.cluster.kill_all()?;
    fs::rename(&data, dir.join("production"))?;
    fs::rename(dir.join("clone"), &data)?;
    fixture.cluster.start_all().await?;
    let revision = fixture.client.put("who", "clone").await?.revision;
    let of_clone = fixture.archiver().await?;
    let time = format!("--time={}", fixture.wait_marked(revision).await?);
    fixture.client.put("other", "of the clone").await?;
    fixture.wait_output(&["get", "other"], "clone").await?;
    drop(of_clone);

    fixture.cluster.kill_all()?;
    fs::remove_dir_all(&data)?;
    fs::rename(dir.join("production"), &data)?;
    fixture.cluster.start_all().await?;
    let _archiver = fixture.archiver().await?;
    fixture
        .wait_output(&["get", "order", "--timeline=2"], "paid")
        .await?;
    let file = dir.join("restored.db").display().to_string();
    let output = fixture.run(&["restore", &file, &time]).await?;
    let names_other = |line: &str| line.starts_with("note: ") && line.contains("timeline 2");
    ensure!(
        output.success() && output.stderr.lines().any(names_other),
        "no note names timeline 2: {output:?}"
    );
    Ok(())
}
