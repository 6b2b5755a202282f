//! `verify` and the metrics show damage, and the archiver repairs it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use tokio::time::sleep;

use super::fixture::{Fixture, WAIT};
use crate::operations::snapshot::Product;
use crate::support::http_endpoint::HttpEndpoint;
use crate::support::options::Options;
use crate::support::plain_http;

fn sorted_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = fs::read_dir(folder)?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

async fn expect_failure(fixture: &Fixture, arguments: &[&str], text: &str) -> Result<()> {
    let output = fixture.run(arguments).await?;
    ensure!(
        output.code() == Some(1) && output.stderr.contains(text),
        "{arguments:?}: expected {text:?}: {output:?}"
    );
    Ok(())
}

pub async fn files(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    fs::create_dir_all(fixture.path("lost+found"))?;
    fs::write(fixture.path("notes\n.txt"), "")?;
    let archiver = fixture.archiver().await?;
    for key in ["a", "b", "c"] {
        fixture
            .wait_archived(fixture.client.put(key, key).await?.revision)
            .await?;
    }
    drop(archiver);
    fixture.output(&["verify"]).await?;
    expect_failure(&fixture, &["verify", "--max-age=1ms"], "the limit is").await?;
    let (bases, segments) = (
        sorted_files(&fixture.path("1/base"))?,
        sorted_files(&fixture.path("1/cuts"))?,
    );
    for path in bases.iter().chain(&segments).chain([&fixture.path("1")]) {
        ensure!(
            fs::metadata(path)?.permissions().mode() & 0o077 == 0,
            "others can read {}",
            path.display()
        );
    }

    for path in [bases.first().context("no base")?, &segments[1]] {
        let (whole, name) = (
            fs::read(path)?,
            path.file_name().context("no name")?.to_string_lossy(),
        );
        let mut flipped = whole.clone();
        flipped[whole.len() / 2] ^= 1;
        for (content, command) in [(&flipped[..], "verify"), (&[], "status")] {
            fs::write(path, content)?;
            expect_failure(&fixture, &[command], &name).await?;
            fixture.expect_error(&["get", "a"], &name).await?;
        }
        fs::write(path, whole)?;
    }

    fs::write(&bases[0], "")?;
    let port = free_port()?;
    fixture.run_flags.push(format!("--listen=127.0.0.1:{port}"));
    fixture.client.put("d", "").await?;
    let _archiver = fixture.archiver().await?;
    fixture.wait_output(&["get", "a"], "a").await?;
    let metric = async |name| plain_http::metric(HttpEndpoint::new(port, None), name).await;
    let shows_damage = async || {
        let damaged = metric("mainstay_archive_damaged_files").await?;
        Ok(damaged == Some(1.0)
            && metric("mainstay_archive_unrestorable_stores").await? == Some(0.0))
    };
    wait_async("the metrics show the damage", WAIT, sleep, shows_damage).await?;

    fs::remove_dir_all(fixture.path("1"))?;
    fixture.client.put("a", "after the loss").await?;
    fixture.wait_output(&["get", "a"], "after the loss").await
}
