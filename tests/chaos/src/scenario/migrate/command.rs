//! A process of `mainstay migrate`.

use std::{
    fs::{self, File},
    io::Write,
    path::PathBuf,
    process::Stdio,
};

use anyhow::{Context, Result, ensure};
use mainstay_harness::{
    background::last_lines, command::remove_etcd_variables, process::wait_async,
};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use tokio::{
    process::Child,
    time::{sleep, timeout},
};

use super::{LIMIT, gate::Gate};

/// The test stops etcd itself, and then lets this stop command succeed or fail.
pub const STOP_COMMAND: &str =
    r#"exec <"$STOP_STATUS"; echo the stop command waits; read status && exit "$status""#;
pub const STOP_WAITS: &str = "the stop command waits";

/// Dropping it kills the process.
pub struct Command {
    child: Child,
    /// A named pipe, from which the stop command reads its exit status.
    stop_status: File,
    log: PathBuf,
    pub gate: Gate,
}

impl Command {
    pub fn start(mut command: std::process::Command, log: PathBuf, gate: Gate) -> Result<Command> {
        let output = File::create(&log)?;
        let pipe = log.with_extension("pipe");
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
        let stop_status = File::options().read(true).write(true).open(&pipe)?;
        remove_etcd_variables(&mut command);
        command
            .env("STOP_STATUS", pipe)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        let child = tokio::process::Command::from(command)
            .kill_on_drop(true)
            .spawn()?;
        Ok(Command {
            stop_status,
            child,
            log,
            gate,
        })
    }

    pub fn has_said(&self, text: &str) -> Result<bool> {
        Ok(fs::read_to_string(&self.log)?.contains(text))
    }

    pub fn number_after(&self, text: &str) -> Result<i64> {
        let output = fs::read_to_string(&self.log)?;
        let (_, rest) = output
            .split_once(text)
            .with_context(|| format!("the command has not printed {text:?}"))?;
        Ok(String::from_iter(rest.chars().take_while(char::is_ascii_digit)).parse()?)
    }

    pub fn last_line(&self) -> String {
        last_lines(&self.log, 1)
    }

    /// For error messages.
    pub fn tail(&self) -> String {
        format!(
            "{} ends with:\n{}",
            self.log.display(),
            last_lines(&self.log, 3)
        )
    }

    pub fn ensure_running(&mut self) -> Result<()> {
        ensure!(
            self.child.try_wait()?.is_none(),
            "the command has ended; {}",
            self.tail()
        );
        Ok(())
    }

    /// Waits until the command prints the text. Returns false if it ends without that.
    pub async fn reaches(&mut self, text: &str) -> Result<bool> {
        let what = format!("the command prints {text:?}");
        let is_over = async || Ok(self.child.try_wait()?.is_some() || self.has_said(text)?);
        wait_async(&what, LIMIT, sleep, is_over)
            .await
            .with_context(|| self.tail())?;
        self.has_said(text)
    }

    pub async fn wait_for(&mut self, text: &str) -> Result<()> {
        ensure!(
            self.reaches(text).await?,
            "the command has not printed {text:?}; {}",
            self.tail()
        );
        Ok(())
    }

    pub async fn wait_until_held(&mut self) -> Result<()> {
        let is_held = async || self.ensure_running().map(|()| self.gate.has_bytes());
        wait_async("the gate holds the command", LIMIT, sleep, is_held)
            .await
            .map(drop)
    }

    pub fn confirm_stop(&mut self) -> Result<()> {
        Ok(self.stop_status.write_all(b"0\n")?)
    }

    /// Waits for the exit, and returns whether it is a success. Without [`Command::confirm_stop`], the stop command fails.
    pub async fn end(&mut self) -> Result<bool> {
        self.stop_status.write_all(b"1\n")?;
        let status = timeout(LIMIT, self.child.wait()).await;
        let status = status.with_context(|| format!("the command hangs; {}", self.tail()))??;
        ensure!(
            !self.has_said("panicked")?,
            "the command has panicked; {}",
            self.tail()
        );
        Ok(status.success())
    }

    pub async fn succeed(&mut self) -> Result<()> {
        ensure!(self.end().await?, "the command has failed; {}", self.tail());
        Ok(())
    }

    /// The command must fail, and print the text.
    pub async fn refuse(&mut self, text: &str) -> Result<()> {
        ensure!(!self.end().await?, "the command must fail; {}", self.tail());
        self.wait_for(text).await
    }

    pub async fn kill(&mut self) -> Result<()> {
        Ok(self.child.kill().await?)
    }
}
