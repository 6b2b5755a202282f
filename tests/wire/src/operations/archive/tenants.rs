//! No tenant gets the data of another from a restore, or keeps it from working.

use std::fs;

use anyhow::{Result, ensure};
use jiff::Timestamp;
use mainstay_client::stores::StoreSettings;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;
use xtask::release;

use super::fixture::{Fixture, WAIT};
use crate::operations::stores::hosting::{self, expect_content};
use crate::support::options::Options;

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

/// The archiver of format 1 sees the end of the store `b`, and only the new one sees the next `b`.
pub async fn name_used_across_formats(options: &Options) -> Result<()> {
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &["a", "b"]).await?;
    let mut run = Command::new(release::server(release::BEFORE_STANDBYS)?);
    run.arg("archive");
    let old = fixture.archiver_of(run).await?;
    for store in ["a", "b"] {
        fixture.tenant(store)?.put("k", "early").await?;
        let get = ["get", "k", &format!("--store={store}")];
        fixture.wait_output(&get, "early").await?;
    }
    let path = fixture.path("stores/b_settings");
    let record = fs::read(&path)?;
    fixture.client.stores().delete("b").await?;
    wait_async("the deletion is recorded", WAIT, sleep, async || {
        Ok(fs::read(&path)? != record)
    })
    .await?;
    drop(old);
    let mut settings = StoreSettings::named("b");
    settings.clients = vec!["second".to_owned()];
    fixture.client.stores().create(&settings).await?;
    for client in ["a", "second", "second"] {
        fixture.tenant(client)?.put("k", "late").await?;
    }
    let _archiver = fixture.archiver().await?;
    for store in ["--store=a", "--store=b"] {
        fixture.wait_output(&["get", "k", store], "late").await?;
    }
    fixture
        .wait_output(&["get", "k", "--store=a", "--revision=2"], "early")
        .await?;
    let value = fixture
        .output(&["get", "k", "--store=b", "--revision=2"])
        .await?;
    ensure!(value == "late", "the second store has given {value:?}");
    Ok(())
}
