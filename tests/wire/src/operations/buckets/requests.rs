//! How many requests and segments an archiver needs. A slow machine can only lower these numbers.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hyper::Method;
use mainstay_harness::background::Background;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::sleep;

use super::keys;
use super::s3::S3;
use crate::operations::archive::fixture::{INTERVAL, WAIT};
use crate::support::http_endpoint::HttpEndpoint;
use crate::support::options::Options;
use crate::support::plain_http;

const KEYS: usize = 20;
/// With the fixture's interval, the archiver checks its files this often.
const CHECK_PERIOD: Duration = Duration::from_secs(30);
/// While it has nothing to store, it looks for the segment of another archiver this often.
const LOOK_PERIOD: Duration = Duration::from_secs(1);
/// A round of checks has about nine requests.
const REQUESTS_PER_ROUND_MAX: usize = 15;
/// A segment needs two requests.
const REQUESTS_PER_SEGMENT_MAX: usize = 3;

/// Starts an archiver, and waits for the end of its first verification. From then on, the mock sees only its requests.
async fn start_archiver(s3: &mut S3) -> Result<Background> {
    let port = free_port()?;
    s3.fixture
        .run_flags
        .push(format!("--listen=127.0.0.1:{port}"));
    let archiver = s3.fixture.archiver().await?;
    let has_verified = async || {
        let response = plain_http::call(HttpEndpoint::new(port, None), "GET", "/").await?;
        let progress: Value = serde_json::from_str(&response.body)?;
        Ok(progress["verifiedAt"].is_string() && progress["from"].is_string())
    };
    wait_async("the first verification", WAIT, sleep, has_verified).await?;
    s3.bypass_mock();
    Ok(archiver)
}

/// Counts the archiver's requests while `work` runs. Returns the number of new segments.
async fn expect_few_requests(s3: &S3, work: impl Future<Output = Result<()>>) -> Result<usize> {
    let (began, before) = (Instant::now(), s3.segments()?.len());
    s3.mock.take_log();
    work.await?;
    let log = s3.mock.take_log();
    let segments = s3.segments()?.len() - before;
    let rounds = 1 + began.elapsed().div_duration_f64(CHECK_PERIOD) as usize;
    let looks = began.elapsed().div_duration_f64(LOOK_PERIOD) as usize;
    let limit = segments * REQUESTS_PER_SEGMENT_MAX + rounds * REQUESTS_PER_ROUND_MAX + looks;
    let lines = Vec::from_iter(
        log.iter()
            .map(|request| format!("{} {}", request.method, request.uri)),
    );
    ensure!(
        log.len() <= limit,
        "{} requests for {segments} segments; the limit is {limit}:\n{}",
        log.len(),
        lines.join("\n")
    );
    Ok(segments)
}

pub async fn busy(options: &Options) -> Result<()> {
    let mut s3 = S3::start(options).await?;
    let _archiver = start_archiver(&mut s3).await?;
    expect_few_requests(&s3, keys::archive(&s3.fixture, 0..KEYS))
        .await
        .map(drop)
}

pub async fn idle(options: &Options) -> Result<()> {
    let mut s3 = S3::start(options).await?;
    let _archiver = start_archiver(&mut s3).await?;
    let one_round = async {
        sleep(CHECK_PERIOD + Duration::from_secs(5)).await;
        Ok(())
    };
    let segments = expect_few_requests(&s3, one_round).await?;
    ensure!(segments <= 2, "an idle archiver stored {segments} segments");
    Ok(())
}

/// The archiver checks a bucket rarely, but a stop must not leave an archive without a base.
pub async fn lost_base(options: &Options) -> Result<()> {
    let mut s3 = S3::start(options).await?;
    keys::put(&s3.fixture, 0).await?;
    let mut archiver = start_archiver(&mut s3).await?;
    for name in s3.names("db/1/base", ".db.zst")? {
        fs::remove_file(s3.path("db/1/base").join(name))?;
    }
    kill_process(Pid::from_child(&archiver.child), Signal::TERM)?;
    // The cluster stays busy.
    let has_ended = async || {
        keys::put(&s3.fixture, 0).await?;
        Ok(archiver.child.try_wait()?.is_some())
    };
    wait_async("the archiver ends", WAIT, sleep, has_ended).await?;
    ensure!(archiver.child.wait()?.success(), "{}", archiver.log_tail());
    keys::expect_in_archive(&s3.fixture, 1).await
}

/// The bucket holds a PUT while many intervals with writes pass.
pub async fn held(options: &Options) -> Result<()> {
    let mut s3 = S3::start(options).await?;
    let archiver = start_archiver(&mut s3).await?;
    let is_open = watch::Sender::new(false);
    let gate = is_open.clone();
    s3.set_hook(move |request, port| {
        let gate = (request.method == Method::PUT).then(|| gate.subscribe());
        async move {
            if let Some(mut gate) = gate {
                gate.wait_for(|is_open| *is_open).await?;
            }
            request.forward(port).await
        }
    });
    let mut revision = keys::put(&s3.fixture, 0).await?;
    let is_held = async || Ok(is_open.receiver_count() > 0);
    wait_async("a PUT is held", WAIT, sleep, is_held).await?;
    let before = s3.segments()?.len();
    for number in 1..KEYS {
        sleep(INTERVAL).await;
        revision = keys::put(&s3.fixture, number).await?;
    }
    is_open.send_replace(true);
    s3.fixture.wait_archived(revision).await?;
    drop(archiver);

    // The archiver may have stored further segments without writes, so their number proves nothing.
    for name in s3.segments()?.iter().skip(before + 3) {
        fs::remove_file(s3.path("db/1/cuts").join(name))?;
    }
    keys::expect_in_archive(&s3.fixture, KEYS).await
}
