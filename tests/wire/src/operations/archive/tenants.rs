//! No tenant gets the data of another from a restore, or keeps it from working.

use std::fs;

use anyhow::{Result, ensure};
use jiff::Timestamp;
use mainstay_client::stores::StoreSettings;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;
use xtask::paths;

use super::fixture::{Fixture, WAIT};
use crate::operations::stores::hosting::{self, expect_content};
use crate::support::command;
use crate::support::options::Options;

const FORMAT_1: &str = "tests/chaos/data/6f1d977b-archive.tar.gz";
const FORMAT_1_CLUSTER: &str = "3005f8499a0c5f67";
const FORMAT_1_TIMELINE: &str = "20261229T093423Z-53953ec";

pub async fn name_used_again(options: &Options) -> Result<()> {
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &["a"]).await?;
    let _archiver = fixture.archiver().await?;
    for value in ["older", "of the first"] {
        fixture.tenant("a")?.put("k", value).await?;
    }
    fixture
        .wait_output(&["get", "k", "--store=a"], "of the first")
        .await?;
    let before = format!("--time={}", Timestamp::now());
    fixture.client.stores().delete("a").await?;
    let mut settings = StoreSettings::named("a");
    settings.clients = vec!["second".to_owned()];
    fixture.client.stores().create(&settings).await?;
    fixture.tenant("second")?.put("k", "of the second").await?;
    fixture
        .wait_output(&["get", "k", "--store=a"], "of the second")
        .await?;

    for (flags, owner, stranger, keys) in [
        (&[&*before][..], "a", "second", "k=of the first"),
        (&[], "second", "a", "k=of the second"),
    ] {
        let mut restored = fixture.restore_host(flags).await?;
        expect_content(&restored.client(owner)?, keys).await?;
        hosting::expect_error(
            restored.client(stranger)?.get("k").await,
            "permission denied",
        )?;
    }

    let one = fixture.cluster.dir().join("one.db").display().to_string();
    fixture
        .expect_error(&["restore", &one, "--revision=1"], "other stores changed")
        .await?;
    fixture
        .output(&["restore", &one, "--store=a", &before])
        .await?;
    let mut replace = fixture.mainstay("store");
    replace
        .args(["restore", "a", &one, "--replace"])
        .args(fixture.cluster.command_flags());
    let refused =
        crate::support::command::run(&mut replace, "", crate::support::command::LIMIT).await?;
    ensure!(
        !refused.success() && refused.stderr.contains("earlier owner"),
        "{refused:?}"
    );

    // In another timeline, nothing shows which store has the name.
    fixture.restore_in_place(&[]).await?;
    fixture.wait_timelines(2).await?;
    let file = fixture.cluster.dir().join("refused.db");
    fixture
        .expect_error(
            &[
                "restore",
                &file.to_string_lossy(),
                "--store=a",
                "--revision=2",
            ],
            "another store named a",
        )
        .await?;
    fixture
        .expect_error(&["delete", "--timeline=1", "--store=a"], "2 stores")
        .await
}

pub async fn limits_and_keys(options: &Options) -> Result<()> {
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &["deleted"]).await?;
    let mut settings = StoreSettings::named("full");
    (
        settings.clients,
        settings.watchers,
        settings.requests_per_second,
    ) = (vec!["full".to_owned()], 1, 5);
    fixture.client.stores().create(&settings).await?;
    let full = fixture.tenant("full")?;
    let _watch = full.watch("k").await?;
    full.put("k", "first").await?;
    hosting::expect_error(
        full.access().add_role(&"r".repeat(32_769)).await,
        "name is longer",
    )?;
    full.access().add_role(&"r".repeat(32_768)).await?;
    fixture.encrypt("old")?;
    let archiver = fixture.archiver().await?;
    fixture.client.stores().delete("deleted").await?;
    full.put("k", "second").await?;
    fixture
        .wait_output(&["get", "k", "--store=full"], "second")
        .await?;
    drop(archiver);

    fixture.encrypt("new")?;
    full.put("k", "third").await?;
    let _archiver = fixture.archiver().await?;
    fixture
        .wait_output(&["get", "k", "--store=full"], "third")
        .await?;
    fixture
        .wait_output(&["verify"], "store full: until")
        .await?;
    let mut restored = fixture.restore_host(&[]).await?;
    expect_content(&restored.client("full")?, "k=third").await?;
    ensure!(restored.root.stores().list().await?.len() == 1);
    fixture.encrypt("old")?;
    fixture
        .expect_error(&["get", "k", "--store=full"], "wrong key")
        .await?;
    let mut restored = fixture.restore_host(&["--timeline=1"]).await?;
    expect_content(&restored.client("full")?, "k=second").await
}

/// The archiver of the frozen archive has seen the end of the store `deleted-late`, and only the new one sees the next store
/// with that name.
pub async fn after_format_1(options: &Options) -> Result<()> {
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &[]).await?;
    fs::create_dir(fixture.path(""))?;
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(paths::checkout()?.join(FORMAT_1));
    command::output(tar.current_dir(fixture.path(""))).await?;
    fixture.restore_in_place(&["--keep-revision"]).await?;
    // The restored cluster stands for the one that was archived, whose id came from its ports.
    let cluster = fixture.client.maintenance().status().await?.cluster_id;
    let mut replace_id = Command::new("find");
    replace_id.args([".", "-name", "timeline.json", "-exec", "sed", "-i"]);
    replace_id
        .arg(format!("s/{FORMAT_1_CLUSTER}/{cluster:x}/"))
        .args(["{}", "+"]);
    command::output(replace_id.current_dir(fixture.path(""))).await?;

    let mut settings = StoreSettings::named("deleted-late");
    settings.clients = vec!["second".to_owned()];
    fixture.client.stores().create(&settings).await?;
    for client in ["late", "second", "second"] {
        fixture.tenant(client)?.put("deleted-late", "new").await?;
    }
    let _archiver = fixture.archiver().await?;
    for store in ["--store=late", "--store=deleted-late"] {
        fixture
            .wait_output(&["get", "deleted-late", store], "new")
            .await?;
    }
    for (get, expected) in [
        ("get first/changed --store=limits --revision=12", "4"),
        ("get deleted-late --store=deleted-late --revision=2", "new"),
    ] {
        let value = fixture.output(&Vec::from_iter(get.split(' '))).await?;
        ensure!(value == expected, "{get} has given {value:?}");
    }
    wait_async("the old folder is marked", WAIT, sleep, async || {
        Ok(fixture.path("stores/late/moved/timeline.json").exists())
    })
    .await?;
    // Like a reader that may see only the folder of its store.
    let alone = fixture.cluster.dir().join("alone");
    let mut copy = Command::new("cp");
    command::output(copy.arg("-r").arg(fixture.path("stores/late")).arg(&alone)).await?;
    let mut get = fixture.command()?;
    get.args(["get", "late", "--dir"]).arg(alone);
    let stale = command::run(&mut get, "", command::LIMIT).await?;
    ensure!(stale.stderr.contains("give the whole archive"), "{stale:?}");
    fixture
        .wait_output(&["verify"], "store late: until")
        .await?;
    let mut newest = fixture.restore_host(&[]).await?;
    expect_content(&newest.client("late")?, "deleted-late=new late=8").await?;
    let earlier = fixture
        .restore_host(&["--revision=13", &format!("--timeline={FORMAT_1_TIMELINE}")])
        .await?;
    ensure!(earlier.root.get("second/changed").await?.kvs.is_empty());
    ensure!(earlier.root.get("archived").await?.kvs.len() == 1);
    Ok(())
}
