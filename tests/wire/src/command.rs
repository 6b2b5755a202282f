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

/// Runs a command with `input` as its standard input. Kills it if it does not exit within `limit`.
pub async fn run(command: &mut Command, input: &str, limit: Duration) -> Result<CommandOutput> {
    let line = describe(command.as_std());
    remove_etcd_variables(command.as_std_mut());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot run {line}"))?;
    let mut stdin = child.stdin.take().context("the program has no input")?;
    let finished = async {
        // Writing fails if the program exits early. Its exit status shows whether the early exit is an error.
        let _ = stdin.write_all(input.as_bytes()).await;
        drop(stdin);
        child.wait_with_output().await
    };
    let done = timeout(limit, finished).await;
    let done = done.with_context(|| format!("{line} did not exit within {limit:?}"))??;
    Ok(done.into())
}

/// Runs a command, which must succeed, and returns its standard output.
pub async fn output(command: &mut Command) -> Result<String> {
    let done = run(command, "", LIMIT).await?;
    done.into_stdout(command.as_std())
}
