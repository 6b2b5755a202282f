//! Runs programs without blocking other asynchronous tasks.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::command::{CommandOutput, describe, remove_etcd_variables};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

/// The time limit of a command. Most commands take a few seconds, but can take much longer on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(300);

/// Flags for etcdctl. By default, it allows 2 s to connect and log in, and 5 s for the command. Mainstay hashes passwords
/// with a low priority, so that can take longer while other suites use all cores.
pub const ETCDCTL_TIMEOUTS: [&str; 2] = ["--dial-timeout=15s", "--command-timeout=15s"];

/// Runs a command with `input` as its standard input. Kills it if it does not exit within `limit`.
pub async fn run(command: &mut Command, input: &str, limit: Duration) -> Result<CommandOutput> {
    let command_line = describe(command.as_std());
    remove_etcd_variables(command.as_std_mut());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot run {command_line}"))?;
    let mut stdin = child.stdin.take().context("the program has no input")?;
    let write_and_wait = async {
        // Writing fails if the program exits early. Its exit status shows whether the early exit is an error.
        let _ = stdin.write_all(input.as_bytes()).await;
        drop(stdin);
        child.wait_with_output().await
    };
    let output = timeout(limit, write_and_wait).await;
    let output =
        output.with_context(|| format!("{command_line} did not exit within {limit:?}"))??;
    Ok(output.into())
}

/// Runs a command, which must succeed, and returns its standard output.
pub async fn output(command: &mut Command) -> Result<String> {
    let output = run(command, "", LIMIT).await?;
    output.into_stdout(command.as_std())
}
