//! Measures the CPU time of the whole machine, which includes the pods of the node and the work of the kernel.

use std::time::{Duration, Instant};

use anyhow::Result;
use mainstay_harness::process::{self, MachineTime};

/// How the machine was used for some time.
#[derive(Clone, Copy)]
pub struct Usage {
    pub elapsed: Duration,
    pub busy: Duration,
    pub idle: Duration,
}

pub struct Meter {
    begin: Instant,
    at_begin: MachineTime,
}

impl Meter {
    pub fn start() -> Result<Meter> {
        Ok(Meter {
            begin: Instant::now(),
            at_begin: process::machine_time()?,
        })
    }

    /// The usage since the start.
    pub fn read(&self) -> Result<Usage> {
        let now = process::machine_time()?;
        Ok(Usage {
            elapsed: self.begin.elapsed(),
            busy: now.busy.saturating_sub(self.at_begin.busy),
            idle: now.idle.saturating_sub(self.at_begin.idle),
        })
    }
}
