//! Runs the clients of the workloads: etcd's `benchmark` and `etcdctl`, and the clients that are built into
//! this program.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use mainstay_harness::background::{Background, last_lines};
use mainstay_harness::{command, interrupt, process};
use tokio::runtime::Builder;
use tokio::time::sleep;

/// The time limit for one load: one run of `benchmark`, or one call of [`block_on`].
const LIMIT: Duration = Duration::from_secs(600);
/// How many lines at the end of the output of `benchmark` are read. They contain the last summary.
const OUTPUT_LINES: usize = 100;

/// The summary that `benchmark` prints. Times are in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    /// From the first request to the last response.
    pub total: f64,
    pub per_second: f64,
    pub p50: f64,
    /// `benchmark` omits this percentile if there were too few requests.
    pub p99: Option<f64>,
}

/// Runs etcd's client programs, `benchmark` and `etcdctl`, against one cluster.
#[derive(Clone)]
pub struct Client {
    /// The folder that contains `benchmark` and `etcdctl`.
    pub peers: PathBuf,
    pub endpoints: Vec<String>,
    /// Additional flags for both programs, for TLS.
    pub flags: Vec<String>,
    /// `benchmark` writes its output here.
    pub folder: PathBuf,
}

impl Client {
    /// Runs `benchmark` with the given numbers of connections and clients. The clients share the
    /// connections. `line` is the subcommand of `benchmark` with its flags, separated by spaces.
    pub fn run_load(&self, connections: u32, clients: u32, line: &str) -> Result<Summary> {
        let log = self.folder.join("benchmark.log");
        let mut benchmark = self.command("benchmark");
        benchmark.args(line.split(' ')).arg("--precise").args([
            format!("--conns={connections}"),
            format!("--clients={clients}"),
        ]);
        let mut running = Background::start(&mut benchmark, &log)?;
        process::wait_until(line, LIMIT, || Ok(running.child.try_wait()?.is_some()))?;
        let status = running.child.wait()?;
        let output = last_lines(&log, OUTPUT_LINES);
        ensure!(
            status.success() && !output.contains("Error distribution"),
            "benchmark {line} failed:\n{output}"
        );
        parse(&output).with_context(|| format!("no summary in the output of benchmark:\n{output}"))
    }

    /// Puts `count` keys. Each key is `prefix` followed by 8 digits. Uses etcdctl, because `benchmark`
    /// cannot create ordered keys with a common prefix.
    pub fn put_numbered(&self, prefix: &str, count: usize, value: &str) -> Result<()> {
        const TXN_PUTS: usize = 100;
        for first in (0..count).step_by(TXN_PUTS) {
            let mut text = String::from("\n");
            for number in first..count.min(first + TXN_PUTS) {
                text.push_str(&format!("put {prefix}{number:08} {value}\n"));
            }
            text.push_str("\n\n");
            let mut etcdctl = self.command("etcdctl");
            command::run(etcdctl.arg("txn"), &text)?.into_stdout(&etcdctl)?;
        }
        Ok(())
    }

    /// A command that runs `program` (`benchmark` or `etcdctl`) with the flags for the connection.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.peers.join(program));
        let endpoints = self.endpoints.join(",");
        command.args(["--endpoints", &endpoints]).args(&self.flags);
        command
    }
}

/// Runs the client of a load on this thread, to leave the other cores to the members.
pub fn block_on<T>(load: impl Future<Output = Result<T>>) -> Result<T> {
    block_on_within(LIMIT, load)
}

/// Like [`block_on`], for loads whose time grows with the store.
pub fn block_on_without_limit<T>(load: impl Future<Output = Result<T>>) -> Result<T> {
    block_on_within(Duration::from_secs(u32::MAX.into()), load)
}

fn block_on_within<T>(limit: Duration, load: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let is_interrupted = async || Ok(interrupt::requested());
    runtime.block_on(async {
        tokio::select! {
            result = load => result,
            waited = process::wait_async("the load", limit, sleep, is_interrupted) => {
                waited.and(Err(anyhow!("interrupted")))
            }
        }
    })
}

/// Parses the last summary. `benchmark watch` also prints an earlier one for creating the watches.
fn parse(text: &str) -> Option<Summary> {
    let summary = text
        .rsplit_once("Summary:")
        .or_else(|| text.rsplit_once("summary:"))?
        .1;
    let number_after = |label: &str| {
        let (_, rest) = summary.split_once(label)?;
        rest.split_whitespace().next()?.parse::<f64>().ok()
    };
    Some(Summary {
        total: number_after("Total:")?,
        per_second: number_after("Requests/sec:")?,
        p50: number_after("50% in")?,
        p99: number_after("\n  99% in"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "Watch creation summary:\n\nSummary:\n  Total:\t0.0191 secs.\n  \
        Requests/sec:\t5239.07\n  50% in 0.1 secs.\n  99% in 0.2 secs.\n\
        Watch events received summary:\n\nSummary:\n  Total:\t0.335 secs.\n  Slowest:\t0.01 secs.\n  \
        Requests/sec:\t29852.7866\n\nLatency distribution:\n  50% in 0.0002 secs.\n  \
        99% in 1.5e-05 secs.\n  99.9% in 0.9 secs.\n";

    #[test]
    fn the_last_summary_is_used() {
        let summary = parse(OUTPUT).unwrap();
        assert_eq!(summary.total, 0.335);
        assert_eq!(summary.per_second, 29852.7866);
        assert_eq!((summary.p50, summary.p99), (0.0002, Some(0.000015)));
    }

    #[test]
    fn output_without_a_summary_gives_none() {
        assert_eq!(parse("dial error"), None);
    }
}
