//! The CPU clock of another process. It counts nanoseconds, and includes the threads that have ended. `/proc` offers only
//! one of the two, and rustix cannot read this clock, so a small C program does.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use mainstay_harness::command;

use crate::product::clear_folder;

/// A process that uses less than this share of a core has no work.
const IDLE_SHARE: f64 = 0.05;

#[derive(Clone)]
pub struct CpuClock {
    program: PathBuf,
}

impl CpuClock {
    pub fn build() -> Result<CpuClock> {
        let folder = clear_folder("cpu-clock")?;
        fs::create_dir_all(&folder)?;
        let program = folder.join("cpu-clock");
        let mut compiler = Command::new("cc");
        compiler.args(["-x", "c", "-", "-o"]).arg(&program);
        command::run(&mut compiler, include_str!("cpu_clock.c"))?.into_stdout(&compiler)?;
        Ok(CpuClock { program })
    }

    pub fn read(&self, pid: u32) -> Result<Duration> {
        let nanos = command::output(Command::new(&self.program).arg(pid.to_string()))?;
        Ok(Duration::from_nanos(nanos.trim().parse()?))
    }

    /// Waits until the process has had no work for the time `quiet`. Returns the reading from the beginning of that time.
    pub async fn read_when_idle(&self, pid: u32, quiet: Duration) -> Result<Duration> {
        loop {
            let (begin, before) = (Instant::now(), self.read(pid)?);
            tokio::time::sleep(quiet).await;
            if self.read(pid)? - before < begin.elapsed().mul_f64(IDLE_SHARE) {
                return Ok(before);
            }
        }
    }
}
