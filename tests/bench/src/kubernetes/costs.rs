//! What a load costs the members: CPU time by thread for one request, and memory at its end.

use anyhow::Result;

use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::threads::cpu_times::{ALL_THREADS, CpuTimes};

pub struct Meter {
    pids: Vec<u32>,
    before: CpuTimes,
}

/// The name under which the threads of a load are recorded.
pub fn threads_of(load: &str) -> String {
    format!("{load}-threads")
}

impl Meter {
    pub fn start(cluster: &RunningCluster) -> Result<Meter> {
        cluster.wait_until_idle()?;
        let pids = cluster.pids();
        Ok(Meter {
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
        let resident: Result<u64> = self
            .pids
            .into_iter()
            .map(mainstay_harness::process::resident)
            .sum();
        readings.set(&format!("{load}.memory"), (resident? >> 20) as f64);
        Ok(())
    }
}
