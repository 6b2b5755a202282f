//! Runs the Go program, and stops and starts members when it asks. Its `main.go` describes the lines that it prints.

use std::process::Stdio;

use anyhow::{Context, Result, anyhow, bail};
use mainstay_harness::{command, member::Member, process::POLL};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use super::Peaks;
use crate::support::cluster::Cluster;

pub struct Loads {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    /// Whether to print each round.
    trace: bool,
    round: String,
    counts: Option<String>,
}

impl Loads {
    pub fn start(cluster: &Cluster, flags: &[String], trace: bool) -> Result<Loads> {
        let program = cluster.dir().join("memory-mix");
        let build = ["build".as_ref(), "-o".as_ref(), program.as_os_str()];
        command::output(&mut xtask::peers::go_on_client("wire/memory_mix", &build)?)?;
        let mut child = Command::new(program)
            .current_dir(cluster.dir())
            .arg(format!("--endpoints={}", cluster.endpoints()))
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        Ok(Loads {
            input: child.stdin.take().context("no input")?,
            output: BufReader::new(child.stdout.take().context("no output")?).lines(),
            child,
            trace,
            round: "the fill".to_owned(),
            counts: None,
        })
    }

    /// Returns when the program has ended. Fails as soon as a member exits by itself.
    pub async fn serve(&mut self, cluster: &mut Cluster, peaks: &Peaks) -> Result<()> {
        let result = self.obey_lines(cluster, peaks).await;
        result.with_context(|| format!("during {}", self.round))
    }

    async fn obey_lines(&mut self, cluster: &mut Cluster, peaks: &Peaks) -> Result<()> {
        peaks.follow(cluster);
        loop {
            let line = timeout(POLL, self.output.next_line()).await;
            if let Some(report) = cluster.exit_report() {
                bail!(report);
            }
            let Ok(line) = line else { continue };
            let Some(line) = line? else { return Ok(()) };
            match line.split_once(' ').unwrap_or((&line, "")) {
                ("stop", at) => {
                    cluster.members[at.parse::<usize>()?].kill()?;
                    peaks.follow(cluster);
                    self.input.write_all(b"\n").await?;
                }
                ("start", _) => {
                    cluster.members.iter_mut().try_for_each(Member::start)?;
                    peaks.follow(cluster);
                    cluster.wait_ready().await?;
                    self.input.write_all(b"\n").await?;
                }
                ("round", _) => {
                    if self.trace {
                        println!("{line}");
                    }
                    self.round = line;
                }
                ("counts", counts) => self.counts = Some(counts.to_owned()),
                _ => bail!("the Go program has printed the unknown line {line:?}"),
            }
        }
    }

    /// Ends the program if it still runs. Returns its counts of calls and failures, and its verdict.
    pub async fn finish(mut self) -> Result<(String, Result<()>)> {
        drop(self.input);
        while let Some(line) = self.output.next_line().await? {
            if let Some(counts) = line.strip_prefix("counts ") {
                self.counts = Some(counts.to_owned());
            }
        }
        let status = self.child.wait().await?;
        let counts = self.counts.unwrap_or_else(|| "no counts".to_owned());
        let verdict = match status.success() {
            true => Ok(()),
            false => Err(anyhow!("the loads have ended with {status}: {counts}")),
        };
        Ok((counts, verdict))
    }
}
