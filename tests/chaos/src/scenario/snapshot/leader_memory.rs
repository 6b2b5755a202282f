//! Measures the memory of the leader while it sends a snapshot.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, bail};
use mainstay_harness::process;
use tokio::{task::JoinHandle, time::sleep};

use super::Run;
use crate::progress;

/// How much additional memory the leader may use to send a snapshot of any size.
const SEND_MEMORY_MAX: u64 = 128 << 20;

/// A task that records the peak memory use of the leader.
pub(super) struct MemoryMonitor {
    start_bytes: u64,
    peak_bytes: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Run {
    pub(super) async fn monitor_leader_memory(&self) -> anyhow::Result<MemoryMonitor> {
        let (_, leader) = progress::wait_for_leader(&self.cluster).await?;
        let pid = self.cluster.members[leader].pid().context("no process")?;
        let start_bytes = process::resident(pid)?;
        let peak_bytes = Arc::new(AtomicU64::new(start_bytes));
        let shared_peak = Arc::clone(&peak_bytes);
        let task = tokio::spawn(async move {
            while let Ok(bytes) = process::resident(pid) {
                shared_peak.fetch_max(bytes, Ordering::Relaxed);
                sleep(Duration::from_millis(20)).await;
            }
        });
        Ok(MemoryMonitor {
            start_bytes,
            peak_bytes,
            task,
        })
    }
}

impl MemoryMonitor {
    /// Ends the task. Fails if the leader's memory grew by more than [`SEND_MEMORY_MAX`].
    pub(super) fn finish(self) -> anyhow::Result<()> {
        self.task.abort();
        let (start, peak) = (self.start_bytes, self.peak_bytes.load(Ordering::Relaxed));
        let [before, highest] = [start, peak].map(|bytes| bytes >> 20);
        println!("memory of the leader: {before} MiB at the start, {highest} MiB at the peak");
        if peak > start + SEND_MEMORY_MAX {
            bail!("the leader's memory grew from {start} to {peak} bytes");
        }
        Ok(())
    }
}
