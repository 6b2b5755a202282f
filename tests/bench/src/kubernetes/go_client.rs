//! Builds and runs the program in `tests/bench/go`, which uses etcd's client library.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};
use mainstay_harness::{command, process};
use xtask::{paths, peers};

use crate::readings::Readings;

/// Dropping it kills the process.
pub struct GoClient {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl GoClient {
    /// Returns when the program is ready for its load.
    pub fn prepare(endpoints: &[String], flags: &str) -> Result<GoClient> {
        let mut program = Command::new(build()?);
        program
            .args(["--endpoints", &endpoints.join(",")])
            .args(flags.split(' '));
        let mut child = program
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("no output")?);
        let (mut client, mut line) = (GoClient { child, output }, String::new());
        client.output.read_line(&mut line)?;
        ensure!(
            line == "ready\n",
            "the Go client has failed before its load: {flags}"
        );
        Ok(client)
    }

    /// Runs the load, and records the values that the program prints.
    pub async fn run(mut self, readings: &mut Readings, load: &str) -> Result<()> {
        writeln!(self.child.stdin.take().context("no input")?)?;
        while self.child.try_wait()?.is_none() {
            tokio::time::sleep(process::POLL).await;
        }
        ensure!(self.child.wait()?.success(), "the Go client has failed");
        let mut line = String::new();
        self.output.read_to_string(&mut line)?;
        let mut words = line.split_whitespace();
        while let Some((name, value)) = words.next().zip(words.next()) {
            readings.set(&format!("{load}.{name}"), value.parse()?);
        }
        Ok(())
    }
}

impl Drop for GoClient {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn build() -> Result<PathBuf> {
    let program = paths::cache()?.join("bench/go-client");
    command::output(&mut peers::go_on_client(
        "bench/go",
        &["build".as_ref(), "-o".as_ref(), program.as_ref()],
    )?)?;
    Ok(program)
}
