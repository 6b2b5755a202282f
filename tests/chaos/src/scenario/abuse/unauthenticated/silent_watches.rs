//! Watch streams that never send a request, while another client logs in.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::{grpc, hold_streams};
use crate::scenario::abuse::test_cluster::{Target, log_in};

/// Pause between two logins to the same member.
const PAUSE: Duration = Duration::from_millis(200);

/// The time limit of a login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn run(target: Target) -> anyhow::Result<usize> {
    let (connections, watch) = (target.scale(20, 200), grpc("Watch/Watch"));
    tokio::select! {
        stream_count = hold_streams(&target, connections, 600, watch, Bytes::new()) => Ok(stream_count),
        failure = log_in_repeatedly(&target) => failure,
    }
}

/// Logs in over new connections again and again. Returns only if a login fails.
async fn log_in_repeatedly(target: &Target) -> anyhow::Result<usize> {
    loop {
        for connection in target.connect()? {
            let logged_in = timeout(LOGIN_TIMEOUT, log_in(&connection)).await;
            logged_in
                .context("a login timed out")?
                .context("a login failed")?;
        }
        sleep(PAUSE).await;
    }
}
