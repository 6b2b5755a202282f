//! `mainstay archive` with real clusters of both servers.

mod bucket;
mod faults;
mod fixture;
mod kubernetes;

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::case::{Case, case};
use crate::options::{Flags, Options};
use crate::snapshot::Product;
use fixture::Fixture;

pub fn cases(flags: &Flags) -> Vec<Case> {
    let (rounds, restores) = if flags.long { (24, 50) } else { (6, 10) };
    vec![
        case(
            "random revisions after faults",
            async move |options: &Options| faults::run(options, rounds, restores).await,
        ),
        case("a deleted key in Mainstay", async |options: &Options| {
            undo_delete(options, Product::Mainstay).await
        }),
        case("a deleted key in etcd", async |options: &Options| {
            undo_delete(options, Product::Etcd).await
        }),
        case("a gap and a new cluster", start_timelines),
        case("a deleted namespace", kubernetes::undo_namespace_deletion),
        case("changed users", change_users),
    ]
}

/// With encryption: reads a deleted key, and restores the time before its deletion twice.
async fn undo_delete(options: &Options, product: Product) -> Result<()> {
    let mut fixture = Fixture::start(options, product, 1).await?;
    fixture.encrypt()?;
    let _archiver = fixture.archiver().await?;
    let client = &fixture.client;
    let revision = client.put("orders/1", "a secret value").await?.revision;
    fixture.wait_archived(revision).await?;
    let before = fixture.wait_marked(revision).await?;
    let deleted = client.delete("orders/").prefix().await?.revision;
    fixture.wait_archived(deleted).await?;

    let history = fixture.output(&["history", "--prefix", "orders"]).await?;
    ensure!(
        history.contains("put 14 bytes") && history.contains("delete"),
        "{history}"
    );
    fixture
        .expect_error(
            &["get", "orders/1"],
            &format!("revision {revision} has its last value"),
        )
        .await?;
    let value = fixture
        .output(&["get", "orders/1", &format!("--revision={revision}")])
        .await?;
    ensure!(value == "a secret value", "{value}");
    fixture
        .expect_error(&["get", "orders/1", "--time=2026-03-01T14:30:00"], "--time")
        .await?;

    let mut issued = deleted;
    for _ in 0..2 {
        let (_cluster, restored) = fixture
            .restore(product, &[&format!("--time={before}")])
            .await?;
        let found = restored.get("orders/").prefix().await?;
        ensure!(
            found.count == 1 && found.revision > issued,
            "after revision {issued}: {found:?}"
        );
        ensure!(
            restored.get("orders/1").at_revision(issued).await.is_err(),
            "an old revision can be read"
        );
        issued = restored.put("new", "").await?.revision;
    }
    fixture.expect_key_needed().await
}

async fn start_timelines(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    let archiver = fixture.archiver().await?;
    let archived = fixture.client.put("k", "archived").await?.revision;
    fixture.wait_archived(archived).await?;
    drop(archiver);
    let missed = fixture.client.put("k", "missed").await?.revision;
    let last = fixture.client.put("k", "last").await?.revision;
    fixture.client.compact(last).await?;
    let _archiver = fixture.archiver().await?;
    fixture.wait_archived(last).await?;
    fixture
        .expect_error(
            &["get", "k", &format!("--revision={missed}")],
            "not in the archive",
        )
        .await?;
    ensure!(
        fixture
            .output(&["get", "k", &format!("--revision={archived}")])
            .await?
            == "archived"
    );
    ensure!(fixture.output(&["get", "k"]).await? == "last");

    // The new cluster has the same id, and the archiver still runs.
    fixture.cluster.kill_all()?;
    fs::remove_dir_all(fixture.cluster.data_dir(0))?;
    fixture.cluster.start_all().await?;
    let has_third = |status: &str| status.matches("  times ").count() == 3;
    let status = fixture.wait_status("a third timeline", has_third).await?;
    fixture
        .expect_error(&["get", "k"], "several timelines")
        .await?;
    let second = status
        .lines()
        .filter_map(|line| line.strip_prefix("timeline "))
        .nth(1);
    let second = format!("--timeline={}", second.context("no second timeline")?);
    ensure!(fixture.output(&["get", "k", &second]).await? == "last");

    // The id is the same again, and the old revisions are compacted. But this is no gap, after which a timeline would expire.
    fixture.restore_in_place(&[&second]).await?;
    let is_restored = |status: &str| status.contains("the cluster was restored");
    fixture
        .wait_status("a fourth timeline", is_restored)
        .await?;
    Ok(())
}

async fn change_users(options: &Options) -> Result<()> {
    let fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    let _archiver = fixture.archiver().await?;
    fixture
        .client
        .access()
        .add_user_without_password("late")
        .await?;
    fixture
        .wait_status("a second base", |status| status.contains(" 2 bases"))
        .await?;
    let (_cluster, restored) = fixture.restore(Product::Mainstay, &[]).await?;
    ensure!(restored.access().users().await? == ["late"]);
    Ok(())
}
