//! Checks the probes of a member that is not ready.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::process::wait_async;

use crate::support::plain_http;

const WAIT: Duration = Duration::from_secs(30);

/// Waits until `/readyz` fails with a text that contains `reason`. Then checks that `/livez` succeeds.
pub async fn wait_until_not_ready(port: u16, reason: &str) -> Result<()> {
    let mut response = None;
    let wait = wait_async("not ready", WAIT, tokio::time::sleep, async || {
        // The member does not listen immediately.
        response = plain_http::call(port, "GET", "/readyz").await.ok();
        Ok(matches!(&response, Some(found) if found.status == 503 && found.body.contains(reason)))
    });
    let result = wait.await;
    result.with_context(|| format!("expected {reason:?}, but /readyz returned {response:?}"))?;
    let live = plain_http::call(port, "GET", "/livez").await?;
    ensure!(live.status == 200, "the member is not alive: {live:?}");
    Ok(())
}
