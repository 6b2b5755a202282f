//! What the members spend on one request: CPU time by thread, system calls and context switches.
//!
//! `perf` counts the last two, because `/proc` omits calls such as `sendto`. Where it cannot, these rows are missing.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::threads::cpu_times::{ALL_THREADS, CpuTimes};

/// The events of `perf`, and the readings that they count for.
const EVENTS: [(&str, &str); 6] = [
    ("raw_syscalls:sys_enter", "calls"),
    ("syscalls:sys_enter_write", "writes"),
    ("syscalls:sys_enter_writev", "writes"),
    ("syscalls:sys_enter_sendto", "writes"),
    ("syscalls:sys_enter_sendmsg", "writes"),
    ("context-switches", "switches"),
];

pub struct Meter {
    pids: Vec<u32>,
    before: CpuTimes,
    perf: Option<Perf>,
}

/// The name under which the threads of a load are recorded.
pub fn threads_of(load: &str) -> String {
    format!("{load}-threads")
}

impl Meter {
    pub fn start(cluster: &RunningCluster) -> Result<Meter> {
        super::wait_until_idle(cluster)?;
        let pids = cluster.pids();
        let perf = Perf::start(&pids, cluster.client.folder.join("perf.csv"));
        let report = |error: &anyhow::Error| println!("  system calls are not counted: {error:#}");
        Ok(Meter {
            perf: perf.inspect_err(report).ok(),
            before: CpuTimes::read(&pids)?,
            pids,
        })
    }

    pub fn record(self, readings: &mut Readings, load: &str, requests: f64) -> Result<()> {
        for (thread, seconds) in CpuTimes::read(&self.pids)?.since(&self.before) {
            let micros = seconds * 1e6 / requests;
            readings.set(&format!("{}.{thread}", threads_of(load)), micros);
            if thread == ALL_THREADS {
                readings.set(&format!("{load}.cpu"), micros);
            }
        }
        if let Some(perf) = self.perf {
            let report = perf.finish()?;
            for (event, name) in EVENTS {
                *readings.0.entry(format!("{load}.{name}")).or_default() +=
                    count(&report, event)? / requests;
            }
        }
        Ok(())
    }
}

/// Counts until its input is closed.
struct Perf {
    child: Child,
    report: PathBuf,
}

impl Perf {
    fn start(pids: &[u32], report: PathBuf) -> Result<Perf> {
        let pids = Vec::from_iter(pids.iter().map(u32::to_string)).join(",");
        let events = EVENTS.map(|(event, _)| event).join(",");
        let mut perf = Command::new("perf");
        perf.args(["stat", "-x,", "-e", &events, "-p", &pids, "-o"])
            .arg(&report);
        perf.args(["--", "sh", "-c", "echo counting; exec cat"]);
        let spawned = perf.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let (mut child, mut line) = (spawned.context("cannot run perf")?, String::new());
        BufReader::new(child.stdout.as_mut().context("no output")?).read_line(&mut line)?;
        ensure!(
            !line.is_empty(),
            "perf has ended with {}; it needs root",
            child.wait()?
        );
        Ok(Perf { child, report })
    }

    fn finish(mut self) -> Result<String> {
        let status = self.child.wait()?;
        ensure!(status.success(), "perf has ended with {status}");
        Ok(fs::read_to_string(&self.report)?)
    }
}

/// A line of the report begins with the count, its unit and the event.
fn count(report: &str, event: &str) -> Result<f64> {
    let line = report
        .lines()
        .find(|line| line.split(',').nth(2) == Some(event));
    let count = line.and_then(|line| line.split(',').next()?.parse().ok());
    count.with_context(|| format!("perf has not counted {event}:\n{report}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_was_not_counted_is_an_error() {
        let report =
            "# started\n\n7,,writev,9,100.00,,\n3,,write,9,100.00,,\n<not counted>,,sendto,0,,\n";
        assert_eq!(count(report, "write").unwrap(), 3.0);
        assert!(count(report, "sendto").is_err() && count(report, "sendmsg").is_err());
    }
}
