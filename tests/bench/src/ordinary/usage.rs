//! The CPU time and the context switches of the members. An idle member needs less than the resolution of `/proc/PID/stat`,
//! so these are the sums of the threads. A thread that ends between two readings is left out.

use std::collections::HashMap;

use anyhow::{Result, ensure};
use procfs::process::Process;

#[derive(Clone, Copy, Default)]
pub struct Used {
    pub nanos: u64,
    pub switches: u64,
}

/// By the id of the thread.
pub struct Usage(HashMap<i32, Used>);

impl Usage {
    pub fn read(pids: &[u32]) -> Result<Usage> {
        let mut threads = HashMap::new();
        for pid in pids {
            for thread in Process::new(i32::try_from(*pid)?)?.tasks()?.flatten() {
                // A thread may end after it was listed.
                if let Ok(stat) = thread.schedstat() {
                    let (nanos, switches) = (stat.sum_exec_runtime, stat.pcount);
                    threads.insert(thread.tid, Used { nanos, switches });
                }
            }
        }
        let has_times = threads.values().any(|used| used.nanos > 0);
        ensure!(
            has_times,
            "this kernel keeps no statistics in /proc/PID/schedstat"
        );
        Ok(Usage(threads))
    }

    pub fn since(&self, earlier: &Usage) -> Used {
        let mut sum = Used::default();
        for (id, now) in &self.0 {
            let before = earlier.0.get(id).copied().unwrap_or_default();
            sum.nanos += now.nanos.saturating_sub(before.nanos);
            sum.switches += now.switches.saturating_sub(before.switches);
        }
        sum
    }
}
