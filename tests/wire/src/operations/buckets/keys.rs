//! Writes numbered keys, and checks that backups and archives contain all of them.

use std::ops::Range;

use anyhow::{Result, ensure};
use mainstay_client::Client;

use crate::operations::archive::fixture::Fixture;
use crate::operations::snapshot::Product;
use crate::operations::snapshot::tools::Tools;
use crate::operations::stores::hosting::expect_content;
use crate::support::cluster::{Cluster, NewMember};
use crate::support::command::output;
use crate::support::options::Options;

/// Writes `key07=7` for the number 7. Returns the revision.
pub async fn put(fixture: &Fixture, number: usize) -> Result<i64> {
    let put = fixture
        .client
        .put(format!("key{number:02}"), number.to_string());
    Ok(put.await?.revision)
}

/// Waits for the archiver after each key, so that each is in a segment of its own.
pub async fn archive(fixture: &Fixture, numbers: Range<usize>) -> Result<()> {
    for number in numbers {
        fixture.wait_archived(put(fixture, number).await?).await?;
    }
    Ok(())
}

pub async fn expect_keys(client: &Client, count: usize) -> Result<()> {
    let pairs = Vec::from_iter((0..count).map(|number| format!("key{number:02}={number}")));
    expect_content(client, &pairs.join(" ")).await
}

/// Restores the newest state of the archive into a new cluster.
pub async fn expect_in_archive(fixture: &Fixture, count: usize) -> Result<()> {
    let (_cluster, client) = fixture.restore(Product::Mainstay, &[]).await?;
    expect_keys(&client, count).await
}

/// The archive has the keys below `count`. A new archiver must add two keys to the same timeline.
pub async fn expect_continued(fixture: &Fixture, count: usize) -> Result<()> {
    put(fixture, count).await?;
    let archiver = fixture.archiver().await?;
    archive(fixture, count + 1..count + 2).await?;
    drop(archiver);
    let report = fixture.output(&["verify"]).await?;
    ensure!(report.matches("timeline ").count() == 1, "{report}");
    expect_in_archive(fixture, count + 2).await
}

pub async fn save(fixture: &Fixture, url: &str) -> Result<()> {
    let mut save = fixture.mainstay("snapshot");
    save.args(["save", url])
        .args(fixture.cluster.command_flags());
    output(&mut save).await.map(drop)
}

/// Restores the backup at `url` into a new cluster.
pub async fn expect_in_backup(
    options: &Options,
    fixture: &Fixture,
    url: &str,
    count: usize,
) -> Result<()> {
    let restore = async |member: &NewMember| {
        let mut restore = fixture.mainstay("snapshot");
        restore.args(["restore", url]).args(member.restore_flags());
        output(&mut restore).await.map(drop)
    };
    let plan = Product::Mainstay.plan(&Tools::new(options)?, 1);
    let cluster = Cluster::start_prepared(&plan, restore).await?;
    let client = Client::builder().endpoints([cluster.endpoints()]).build()?;
    expect_keys(&client, count).await
}
