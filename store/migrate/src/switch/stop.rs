//! Has etcd stopped. A fenced etcd still serves reads and renews leases, so it must be gone before the standby opens.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::io::AsyncWriteExt;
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
            if let Err(error) = run(command).await {
                let Some(members) = members else {
                    return Err(error);
                };
                bail!(
                    "{error:#}, and etcd still runs at {:?}; both commands need its quorum, so start the stopped members first",
                    members.running().await
                );
            }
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

/// A command that outlives its switch could stop etcd after a cancel. So a second shell kills their process group when its
/// input ends without a line, which also happens if this process is killed.
async fn run(command: &str) -> Result<()> {
    let mut reaper = Command::new("sh");
    reaper
        .args(["-c", "trap '' TTIN TTOU; read line || kill -s KILL 0"])
        .stdin(Stdio::piped());
    #[cfg(unix)]
    reaper.process_group(0);
    let mut reaper = reaper.spawn().context("cannot run `sh`")?;
    let mut shell = Command::new("sh");
    // Outside the terminal's group, a prompt must fail instead of suspending the command.
    shell
        .args(["-c", "trap '' TTIN TTOU; exec sh -c \"$0\"", command])
        .stdin(Stdio::null());
    #[cfg(unix)]
    shell.process_group(reaper.id().context("`sh` has ended")?.try_into()?);
    let status = shell.status().await.context("cannot run `sh`")?;
    ensure!(
        status.success(),
        "the stop command has failed with {status}"
    );
    if let Some(input) = &mut reaper.stdin {
        input
            .write_all(b"\n")
            .await
            .context("the stop command has killed its process group")?;
    }
    Ok(())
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
