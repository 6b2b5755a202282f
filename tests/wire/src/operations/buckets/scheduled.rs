//! `mainstay pod backup`, which the chart's Job runs.

use std::fs;
use std::sync::Arc;

use anyhow::{Result, ensure};
use hyper::{Method, StatusCode};
use jiff::Timestamp;
use mainstay_harness::command::CommandOutput;
use mainstay_harness::process::wait_async;
use parking_lot::Mutex;
use serde_json::json;
use tokio::process::Command;
use tokio::time::sleep;

use super::listings::{self, Ending};
use super::mock::Reply;
use super::s3::S3;
use crate::operations::archive::fixture::WAIT;
use crate::support::command;
use crate::support::options::Options;

fn pod_command(s3: &S3) -> Result<Command> {
    let cluster = &s3.fixture.cluster;
    let file = cluster.dir().join("config.json");
    let config = json!({"members": [], "volume": cluster.dir(), "backups": "s3://backups/jobs", "endpoint": cluster.members[0].client_url()});
    fs::write(&file, config.to_string())?;
    let mut job = s3.fixture.mainstay("pod");
    job.arg("--config").arg(file);
    Ok(job)
}

async fn run_job(s3: &S3) -> Result<CommandOutput> {
    let mut job = pod_command(s3)?;
    job.args(["backup", "s3://backups/jobs", "--keep=2"]);
    command::run(&mut job, "", command::LIMIT).await
}

/// Runs a Job, which must succeed. Returns the names of all backups, the oldest first.
async fn back_up(s3: &S3) -> Result<Vec<String>> {
    // Two backups from the same second would have the same name.
    let second = Timestamp::now().as_second();
    let has_passed = async || Ok(Timestamp::now().as_second() > second);
    wait_async("the next second", WAIT, sleep, has_passed).await?;
    let output = run_job(s3).await?;
    ensure!(output.success(), "the Job failed: {output:?}");
    s3.names("jobs", ".db.zst")
}

pub async fn encryption(options: &Options) -> Result<()> {
    const VARIABLE: &str = "MAINSTAY_ENCRYPTION_KEY_FILE";
    let mut s3 = S3::start(options).await?;
    let dir = s3.fixture.cluster.dir().to_owned();
    let (key, other_key, copy) = (dir.join("key"), dir.join("other"), dir.join("copy.db"));
    fs::write(&key, "k".repeat(32))?;
    fs::write(&other_key, "o".repeat(32))?;
    back_up(&s3).await?;
    s3.fixture
        .variables
        .insert(VARIABLE, key.display().to_string());
    let names = back_up(&s3).await?;
    let status = async |file: &std::path::Path| {
        let mut status = s3.fixture.mainstay("snapshot");
        command::run(status.arg("status").arg(file), "", command::LIMIT).await
    };
    for (name, is_encrypted) in names.iter().zip([false, true]) {
        let output = status(&s3.path(&format!("jobs/{name}"))).await?;
        ensure!(
            output.stderr.contains("snapshot decrypt") == is_encrypted,
            "{output:?}"
        );
        let mut get = pod_command(&s3)?;
        get.args(["files", "get", name]);
        fs::write(&copy, get.output().await?.stdout)?;
        ensure!(
            status(&copy).await?.success(),
            "{name} was not printed as a plain backup"
        );
    }
    for (key, is_right) in [(other_key, false), (key, true)] {
        let (mut decrypt, plain) = (s3.fixture.mainstay("snapshot"), dir.join("plain.db"));
        decrypt
            .arg("decrypt")
            .arg(format!("s3://backups/jobs/{}", names[1]));
        decrypt.arg(&plain).arg("--encryption-key-file").arg(key);
        let output = command::run(&mut decrypt, "", command::LIMIT).await?;
        ensure!(
            output.stderr.contains("wrong key") != is_right,
            "{output:?}"
        );
        ensure!(plain.exists() == is_right && status(&plain).await?.success() == is_right);
    }
    Ok(())
}

pub async fn truncated_listing(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    back_up(&s3).await?;
    back_up(&s3).await?;
    listings::end_early(&s3, "jobs/", Ending::Truncated);
    listings::expect_truncation_error(&run_job(&s3).await?)
}

pub async fn retention_policy(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    let unlocked = Arc::new(Mutex::new(Vec::<String>::new()));
    let names = unlocked.clone();
    s3.refuse(move |request| {
        // The name of a backup is also part of its stamp's name.
        let is_locked = !names
            .lock()
            .iter()
            .any(|name| request.path().contains(name));
        (request.method == Method::DELETE && request.uri.query().is_none() && is_locked).then(
            || {
                Reply::error(
                    StatusCode::FORBIDDEN,
                    "RetentionPolicyNotMet",
                    "the object is under retention",
                )
            },
        )
    });
    let mut before = Vec::new();
    for count in 1..=4 {
        before = back_up(&s3).await?;
        ensure!(before.len() == count, "after {count} Jobs: {before:?}");
    }

    // Each of the two stands beside a backup that is still locked.
    *unlocked.lock() = vec![before[0].clone(), before[2].clone()];
    let after = back_up(&s3).await?;
    ensure!(
        after.len() == 3 && after[0] == before[1] && after[1] == before[3],
        "the first and the third of {before:?} must be deleted: {after:?}"
    );

    *unlocked.lock() = after.clone();
    let last = back_up(&s3).await?;
    ensure!(
        last.len() == 2 && last[0] == after[2],
        "only the newest of {after:?} must stay: {last:?}"
    );
    Ok(())
}
