//! `mainstay store`, as an administrator uses it.

use anyhow::{Result, ensure};

use super::hosting::{self, Hosting, enable_auth, expect_content, expect_error};
use crate::support::cluster::Cluster;
use crate::support::command;
use crate::support::options::Options;

pub async fn manage(options: &Options) -> Result<()> {
    let mut hosting = Hosting::start(&hosting::plan(options, 3), &["a", "b"]).await?;
    for name in ["a", "b", "root"] {
        let revision = hosting.client(name)?.put("k", name).await?.revision;
        ensure!(
            revision == 2,
            "the first write of {name} has the revision {revision}"
        );
    }
    hosting.crash().await?;
    expect_content(&hosting.client("a")?, "k=a").await?;
    expect_content(&hosting.root, "k=root").await?;
    let list = hosting.store("list").await?;
    ensure!(
        list.lines().count() == 3 && list.contains("512.0 MiB"),
        "{list}"
    );
    let usage = command::output(&mut hosting.command("usage --seconds=0")?).await?;
    ensure!(
        usage.contains("STORE") && usage.trim_end().ends_with(['a', 'b']),
        "{usage}"
    );

    // A connection follows its name to another store.
    let moving = hosting.client("b")?;
    expect_content(&moving, "k=b").await?;
    hosting
        .store("update b --client=other --quota=1GiB")
        .await?;
    hosting.store("update a --client=a --client=b").await?;
    hosting.store("update b --watchers=5").await?;
    expect_content(&moving, "k=a").await?;
    expect_content(&hosting.client("other")?, "k=b").await?;
    let settings = hosting
        .root
        .stores()
        .get("b")
        .await?
        .unwrap_or_default()
        .settings;
    ensure!(
        (settings.quota_bytes, settings.watchers) == (1 << 30, 5),
        "{settings:?}"
    );

    hosting.refused("delete a", "--with-data").await?;
    hosting.store("delete a --with-data").await?;
    expect_error(moving.get("k").await, "permission denied")?;
    hosting.store("create a --client=a").await?;
    hosting.crash().await?;
    expect_content(&hosting.client("a")?, "").await?;
    expect_content(&hosting.client("other")?, "k=b").await
}

pub async fn bad_input(options: &Options) -> Result<()> {
    let mut hosting = Hosting::of(Cluster::start(&hosting::plan(options, 1)).await?)?;
    hosting.refused("create a", "needs authentication").await?;
    enable_auth(&hosting.root, "password").await?;
    hosting.refused("delete a", "not found").await?;
    hosting.root.access().add_user("user", "password").await?;
    hosting.store("create a --client=a").await?;
    std::fs::write(hosting.cluster.dir().join("text"), "no backup")?;
    let long = format!("create {}", "a".repeat(129));
    for (line, text) in [
        ("create a", "exists"),
        ("create default", "the name of a store"),
        ("create ../a", "the name of a store"),
        ("create A", "the name of a store"),
        (&long, "the name of a store"),
        ("create b --client=root", "not root"),
        ("create b --client=a\nb", "of text"),
        ("create b --client=a", "client of two stores"),
        ("create b --client=user", "user of the default store"),
        ("create b --quota=lots", "--quota"),
        ("update b --quota=1GiB", "no store"),
        ("backup b file", "no store"),
        ("restore b text", "cut off"),
        ("restore b missing", "missing"),
    ] {
        hosting.refused(line, text).await?;
    }
    let access = hosting.root.access();
    expect_error(access.add_user("a", "password").await, "client of a store")?;
    expect_error(access.disable().await, "needs authentication")?;
    let stores = hosting.root.stores().list().await?;
    ensure!(stores.len() == 1, "{stores:?}");
    Ok(())
}
