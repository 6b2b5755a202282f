//! Services that ignore ranges, answer with 403, or refuse checksums.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use hyper::StatusCode;
use hyper::header::CONTENT_RANGE;
use mainstay_harness::process::wait_async;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::keys;
use super::mock::{Reply, Request};
use super::s3::{BACKUP, S3};
use crate::operations::archive::fixture::WAIT;
use crate::operations::snapshot::Product;
use crate::support::options::Options;

/// The header `Range` is signed, so the mock cannot remove it. It reads the object from versitygw's folder instead.
fn whole_object(root: &Path, request: &Request, mut reply: Reply) -> Result<Reply> {
    if reply.status == StatusCode::PARTIAL_CONTENT {
        reply.status = StatusCode::OK;
        reply.headers.remove(CONTENT_RANGE);
        reply.body = fs::read(root.join(&request.path()[1..]))?.into();
    }
    Ok(reply)
}

/// Runs two archivers, one after the other, and restores their keys.
async fn archive_and_restore(s3: &S3) -> Result<()> {
    let archiver = s3.fixture.archiver().await?;
    keys::archive(&s3.fixture, 0..3).await?;
    let is_described = async || Ok(s3.path("db/1/timeline.json").exists());
    wait_async("timeline.json is written", WAIT, sleep, is_described).await?;
    drop(archiver);
    keys::expect_continued(&s3.fixture, 3).await
}

pub async fn ignored_range(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    let root = s3.bucket.root();
    s3.change_replies(move |request, reply| whole_object(&root, request, reply));
    archive_and_restore(&s3).await
}

/// The first download of the backup and of the base breaks in the middle.
pub async fn cut_download(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    keys::put(&s3.fixture, 0).await?;
    keys::save(&s3.fixture, BACKUP).await?;
    let archiver = s3.fixture.archiver().await?;
    keys::archive(&s3.fixture, 1..3).await?;
    drop(archiver);

    let cut = Arc::new(Mutex::new(BTreeSet::new()));
    let (root, paths) = (s3.bucket.root(), cut.clone());
    s3.change_replies(move |request, reply| {
        let is_download = reply.status == StatusCode::OK && !reply.body.is_empty();
        let mut reply = whole_object(&root, request, reply)?;
        reply.is_cut =
            is_download && request.path().contains(".db") && paths.lock().insert(request.path());
        Ok(reply)
    });
    keys::expect_in_backup(options, &s3.fixture, BACKUP, 1).await?;
    keys::expect_in_archive(&s3.fixture, 3).await?;
    let cut = cut.lock();
    ensure!(cut.len() == 2, "these downloads were cut: {cut:?}");
    Ok(())
}

/// Ceph can do this although the client may list the bucket.
pub async fn forbidden_if_missing(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    s3.change_replies(|request, reply| {
        Ok(
            match request.reads_object() && reply.status == StatusCode::NOT_FOUND {
                true => Reply::error(StatusCode::FORBIDDEN, "AccessDenied", ""),
                false => reply,
            },
        )
    });
    for numbers in [0..2, 2..4] {
        let _archiver = s3.fixture.archiver().await?;
        keys::archive(&s3.fixture, numbers).await?;
    }
    let report = s3.fixture.output(&["status"]).await?;
    ensure!(report.matches("timeline ").count() == 1, "{report}");
    let verified = s3.fixture.run(&["verify"]).await?;
    ensure!(
        !verified.success() && verified.stderr.contains("may have later writes"),
        "{verified:?}"
    );

    // Nothing proves where the archive ends. Both steps that the refusal names lead to all keys.
    let refused = s3.fixture.run(&["get", "key00"]).await?;
    let time = refused.stderr.split_once("; give that time");
    let time = time.and_then(|(before, _)| before.rsplit(' ').next());
    let time = time.with_context(|| format!("no time is named: {refused:?}"))?;
    for flag in [&format!("--time={time}"), "--accept-older-stores"] {
        let (_cluster, client) = s3.fixture.restore(Product::Mainstay, &[flag]).await?;
        keys::expect_keys(&client, 4).await?;
    }
    Ok(())
}

/// As Backblaze B2 does.
pub async fn no_conditions(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    let is_conditional = |request: &Request| request.header("if-none-match").is_some();
    s3.refuse(move |request| {
        let refusal = || Reply::error(StatusCode::NOT_IMPLEMENTED, "NotImplemented", "");
        is_conditional(request).then(refusal)
    });
    drop(s3.fixture.archiver().await?);
    let refused = s3
        .mock
        .take_log()
        .into_iter()
        .filter(is_conditional)
        .count();
    ensure!(refused <= 4, "the archiver has sent {refused} conditions");
    archive_and_restore(&s3).await
}

/// The client may list the bucket, but not use its KMS key.
pub async fn forbidden_reads(options: &Options) -> Result<()> {
    const REASON: &str = "not allowed to perform kms:Decrypt";
    let s3 = S3::start(options).await?;
    let archiver = s3.fixture.archiver().await?;
    keys::archive(&s3.fixture, 0..1).await?;
    drop(archiver);
    s3.refuse(|request| {
        let refusal = || Reply::error(StatusCode::FORBIDDEN, "AccessDenied", REASON);
        request.reads_object().then(refusal)
    });
    let file = s3.fixture.cluster.dir().join("restored.db");
    for arguments in [&["restore", &file.to_string_lossy()][..], &["verify"]] {
        let output = s3.fixture.run(arguments).await?;
        ensure!(
            !output.success() && output.stderr.contains(REASON),
            "{arguments:?}: expected {REASON:?}: {output:?}"
        );
    }
    Ok(())
}

/// Saves and restores a backup at a service whose refusal does not mention checksums. Returns whether any were sent.
async fn sends_checksums(options: &Options, s3: &S3) -> Result<bool> {
    s3.refuse(|request| {
        request.header("x-amz-checksum-algorithm")?;
        Some(Reply::error(StatusCode::BAD_REQUEST, "InvalidRequest", ""))
    });
    keys::put(&s3.fixture, 0).await?;
    keys::save(&s3.fixture, BACKUP).await?;
    keys::expect_in_backup(options, &s3.fixture, BACKUP, 1).await?;
    let log = s3.mock.take_log();
    let mut headers = log.iter().flat_map(|request| request.headers.keys());
    Ok(headers.any(|name| name.as_str().starts_with("x-amz-checksum-")))
}

pub async fn refused_checksums(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    ensure!(
        sends_checksums(options, &s3).await?,
        "no request had a checksum"
    );
    Ok(())
}

pub async fn no_checksums(options: &Options) -> Result<()> {
    let mut s3 = S3::start(options).await?;
    s3.fixture.variables.insert(
        "AWS_REQUEST_CHECKSUM_CALCULATION",
        "when_required".to_owned(),
    );
    ensure!(
        !sends_checksums(options, &s3).await?,
        "a request had a checksum"
    );
    Ok(())
}
