//! Has etcd stopped. A fenced etcd still serves reads and renews leases, so it must be gone before the standby opens.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::etcd::Members;
use crate::planted::Fault;
use crate::report::say;

/// After SIGTERM, etcd serves its open streams for seven seconds.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// `members` is `None` if the source is Mainstay, which goes on running.
pub async fn stop(command: Option<&str>, members: Option<&mut Members>) -> Result<()> {
    match command {
        _ if Fault::OpenWhileEtcdRuns.is_planted() => return Ok(()),
        Some(command) => {
            let status = Command::new("sh")
                .args(["-c", command])
                .kill_on_drop(true)
                .status()
                .await;
            let status = status.context("cannot run the stop command with `sh`")?;
            ensure!(
                status.success(),
                "the stop command has failed with {status}"
            );
        }
        None if members.is_some() => {
            ask("Stop each member of etcd for good. Then type", "stopped").await?
        }
        None => {}
    }
    let Some(members) = members else {
        return Ok(());
    };
    let began = Instant::now();
    loop {
        let running = members.running().await;
        if running.is_empty() {
            return Ok(());
        }
        ensure!(
            began.elapsed() < EXIT_TIMEOUT,
            "etcd still runs at {running:?}"
        );
        sleep(CHECK_INTERVAL).await;
    }
}

/// Waits until the user types the word.
pub async fn ask(request: &str, word: &str) -> Result<()> {
    loop {
        say(format_args!("{request} `{word}`:"));
        let (sender, receiver) = oneshot::channel();
        // A read by tokio would keep the process from ending after an error.
        std::thread::spawn(move || sender.send(std::io::stdin().lines().next()));
        let line = receiver
            .await?
            .context("standard input has ended; without a terminal, use --stop-command")??;
        if line.trim().eq_ignore_ascii_case(word) {
            return Ok(());
        }
    }
}
