//! Counts the system calls of the members with strace.

use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::process;
use procfs::process::Process;

const ATTACH_LIMIT: Duration = Duration::from_secs(10);

pub struct SystemCalls {
    strace: Child,
    summary: PathBuf,
}

impl SystemCalls {
    /// Returns when strace follows all these processes.
    pub fn start(pids: &[u32], folder: &Path) -> Result<SystemCalls> {
        let summary = folder.join("system-calls.txt");
        let mut command = Command::new("strace");
        command.args([
            "--quiet",
            "--follow-forks",
            "--summary-only",
            "--summary-columns=calls,name",
        ]);
        command.args(pids.iter().map(|pid| format!("--attach={pid}")));
        let strace = command.arg("--output").arg(&summary).spawn();
        let strace = strace.context("cannot start strace")?;
        for pid in pids {
            let member = Process::new(i32::try_from(*pid)?)?;
            let is_traced = || Ok(member.status()?.tracerpid != 0);
            process::wait_until(
                "strace follows the members, which needs root",
                ATTACH_LIMIT,
                is_traced,
            )?;
        }
        Ok(SystemCalls { strace, summary })
    }

    pub fn finish(mut self) -> Result<u64> {
        process::terminate(self.strace.id());
        self.strace.wait()?;
        let summary = std::fs::read_to_string(&self.summary)?;
        let total = summary.lines().find_map(|line| line.strip_suffix("total"));
        Ok(total
            .context("strace has printed no total")?
            .trim()
            .parse()?)
    }
}
