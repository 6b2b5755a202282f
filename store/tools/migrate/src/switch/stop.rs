//! Has etcd stopped. A fenced etcd still serves reads and renews leases, so it must be gone before the standby opens.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::command::Processes;
use crate::Scratch;
use crate::etcd::Members;
use crate::planted::Fault;
use crate::presence::Sign;
use crate::report::say;

/// After SIGTERM, etcd serves its open streams for seven seconds.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
const COMMAND_SECONDS: u32 = 45;
const PROMPT_SECONDS: u32 = 300;

#[derive(Debug, Args)]
pub struct Stop {
    /// A shell command that runs while the source is fenced. It must stop each member of etcd for good, best with SIGKILL,
    /// and fail unless it has. It gets no input, and can move a load balancer. Without it, you are asked to stop etcd.
    #[arg(long, value_name = "COMMAND")]
    pub(super) stop_command: Option<String>,
    /// Kills the stop command after this time, and lifts the fence if all of etcd answers. By default 45, or 300 if you stop etcd yourself.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    stop_timeout: Option<u32>,
    /// Takes a member of etcd for stopped if it only falls silent. Use this if you turn its machine off: a lost route looks the same.
    #[arg(long)]
    accept_silent_members: bool,
}

impl Stop {
    /// `members` is `None` if the source is Mainstay, which goes on running.
    pub(super) async fn run(
        &self,
        processes: &mut Processes,
        scratch: &Scratch,
        members: Option<&mut Members>,
    ) -> Result<()> {
        let limit = |default: u32| Duration::from_secs(self.stop_timeout.unwrap_or(default).into());
        match &self.stop_command {
            _ if Fault::OpenWhileEtcdRuns.is_planted() => return Ok(()),
            Some(command) => {
                let ended = timeout(limit(COMMAND_SECONDS), processes.run(command, scratch)).await;
                ended.context("the stop command has not ended within --stop-timeout")??;
            }
            None if members.is_some() => {
                let typed = ask("Stop each member of etcd for good. Then type", "stopped");
                timeout(limit(PROMPT_SECONDS), typed)
                    .await
                    .context("nobody has confirmed the stop within --stop-timeout")??;
            }
            None => {}
        }
        let Some(members) = members else {
            return Ok(());
        };
        let began = Instant::now();
        loop {
            match self.ensure_stopped(members).await {
                Err(_) if began.elapsed() < EXIT_TIMEOUT => sleep(CHECK_INTERVAL).await,
                ended => return ended,
            }
        }
    }

    pub(super) async fn ensure_stopped(&self, members: &mut Members) -> Result<()> {
        let remaining = members.remaining().await;
        let urls = Vec::from_iter(remaining.iter().map(|(url, _)| url));
        if remaining.iter().any(|(_, sign)| *sign != Sign::Silent) {
            bail!("etcd still runs at {urls:?}");
        }
        ensure!(
            urls.is_empty() || self.accept_silent_members,
            "etcd has only fallen silent at {urls:?}, so it may run behind a lost route. If its machines were turned off, a switch needs --accept-silent-members"
        );
        Ok(())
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
