//! Functions for the member that gets a snapshot. They read the member's log file, and kill the member while
//! it receives or installs the snapshot.

use std::{fs, path::Path, time::Duration};

use anyhow::bail;
use rand::RngExt;
use tokio::time::{Instant, sleep};

use super::{POLL, Run};

impl Run {
    /// How many times the receiver began to install a snapshot, according to its log file.
    pub(super) fn count_installs(&self) -> usize {
        let member = &self.cluster.members[self.receiver];
        let installs = member.log_lines(|line| line.contains("installing a snapshot"));
        installs.len()
    }

    /// Fails if the receiver has exited by itself.
    fn check_running(&mut self) -> anyhow::Result<()> {
        match self.cluster.members[self.receiver].exit_report() {
            Some(report) => bail!(report),
            None => Ok(()),
        }
    }

    /// Waits until the receiver installs a snapshot or serves requests. Returns true if it installs one.
    /// `before` is the result of `count_installs` before the receiver started.
    async fn wait_install_or_serving(&mut self, before: usize) -> anyhow::Result<bool> {
        let deadline = Instant::now() + self.timeout;
        while self.count_installs() <= before {
            self.check_running()?;
            let serving = self.cluster.wait_serving(&[self.receiver], POLL).await;
            if serving.is_ok() {
                return Ok(self.count_installs() > before);
            }
            if Instant::now() > deadline {
                bail!("the receiver neither installs a snapshot nor serves requests");
            }
        }
        Ok(true)
    }

    /// Waits until the receiver begins to install another snapshot. `before` is an earlier result of `count_installs`.
    pub(super) async fn wait_install(&mut self, before: usize) -> anyhow::Result<()> {
        let deadline = Instant::now() + self.timeout;
        while self.count_installs() <= before {
            self.check_running()?;
            if Instant::now() > deadline {
                bail!("the receiver installs no snapshot");
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Kills the receiver twice while it receives files, and twice while it installs them.
    pub(super) async fn kill_while_receiving(&mut self, megabytes: u64) -> anyhow::Result<()> {
        // The snapshot contains the compacted store, which is much smaller than the data that was written. So
        // kill the receiver as soon as it has a small fraction of that data.
        for divisor in [32, 8] {
            let min_bytes = (megabytes << 20) / divisor;
            self.cluster.members[self.receiver].start()?;
            let deadline = Instant::now() + self.timeout;
            let dir = self.transfer_directory(self.receiver);
            while directory_bytes(&dir) < min_bytes {
                self.check_running()?;
                if Instant::now() > deadline {
                    bail!("the receiver did not get {min_bytes} bytes of a snapshot in time");
                }
                sleep(POLL).await;
            }
            self.cluster.members[self.receiver].kill()?;
            println!("killed the receiver after {} MiB", min_bytes >> 20);
        }
        for is_second_start in [false, true] {
            let before = self.count_installs();
            self.cluster.members[self.receiver].start()?;
            let is_installing = self.wait_install_or_serving(before).await?;
            // On a fast machine the first installation may finish before the kill. Then the receiver needs no
            // snapshot after its second start.
            if !is_installing && !is_second_start {
                bail!("the receiver serves requests without a snapshot");
            }
            sleep(Duration::from_millis(self.random.random_range(0..50))).await;
            self.cluster.members[self.receiver].kill()?;
        }
        Ok(())
    }

    /// Starts the receiver and waits until it serves requests. Fails if it has never begun to install a snapshot.
    pub(super) async fn catch_up(&mut self) -> anyhow::Result<()> {
        let started = Instant::now();
        self.cluster.members[self.receiver].start()?;
        let (receiver, timeout) = (self.receiver, self.timeout);
        self.cluster.wait_serving(&[receiver], timeout).await?;
        let duration = started.elapsed();
        println!("the receiver serves requests after {duration:.1?}");
        match self.count_installs() {
            0 => bail!("the receiver caught up without a snapshot"),
            _ => Ok(()),
        }
    }
}

/// The total size of all files below a directory; 0 if it does not exist.
fn directory_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .map(|entry| match entry.metadata() {
            Ok(meta) if meta.is_dir() => directory_bytes(&entry.path()),
            Ok(meta) => meta.len(),
            Err(_) => 0,
        })
        .sum()
}
