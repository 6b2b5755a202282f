//! The highest anonymous memory of each member, over all its restarts.

use std::cell::Cell;
use std::convert::Infallible;
use std::fmt;

use mainstay_harness::process::{POLL, resident, resident_of_files};
use tokio::time::sleep;

use super::MEMBERS;
use crate::support::cluster::Cluster;

#[derive(Default)]
pub struct Peaks {
    members: [Peak; MEMBERS],
}

#[derive(Default)]
struct Peak {
    pid: Cell<Option<u32>>,
    bytes: Cell<u64>,
}

impl Peaks {
    /// Call this whenever a member was started or stopped.
    pub fn follow(&self, cluster: &Cluster) {
        for (peak, member) in self.members.iter().zip(&cluster.members) {
            peak.pid.set(member.pid());
        }
    }

    /// The kernel records only the peak that includes mapped files, so this function takes samples.
    pub async fn sample(&self) -> Infallible {
        loop {
            for peak in &self.members {
                if let Some(bytes) = peak.pid.get().and_then(anonymous_bytes) {
                    peak.bytes.set(peak.bytes.get().max(bytes));
                }
            }
            sleep(POLL).await;
        }
    }
}

/// `None` if the process has exited, which `Loads::serve` reports.
fn anonymous_bytes(pid: u32) -> Option<u64> {
    let (all, files) = (resident(pid).ok()?, resident_of_files(pid).ok()?);
    Some(all.saturating_sub(files))
}

impl fmt::Display for Peaks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mebibytes = self.members.each_ref().map(|peak| peak.bytes.get() >> 20);
        write!(formatter, "peak anonymous memory {mebibytes:?} MiB")
    }
}
