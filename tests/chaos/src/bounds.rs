//! The bounds checker: no member's memory or disk may grow without limit, whatever the others do.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use mainstay_harness::process;
use tokio::time::sleep;

use crate::{cluster::Cluster, storage::walk, tally::Tally};

const INTERVAL: Duration = Duration::from_millis(250);

/// The documented size of Mainstay's log: 256 MiB and two spare segments. A member checks its log
/// once a second, and must flush its store before it removes entries. So the log may be larger for
/// [`GRACE`].
pub const LOG_MIB: u64 = 256 + 2 * 64;

/// A size counts as a violation if it stays above its limit for this long.
pub const GRACE: Duration = Duration::from_secs(6);

const NAMES: [&str; 3] = ["memory", "log", "store"];

/// Limits for each member, in MiB.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub memory: u64,
    pub log: u64,
    pub store: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Gauge {
    limit: u64,
    peak: u64,
    above_since: Option<Instant>,
    is_violated: bool,
}

impl Gauge {
    fn new(limit: u64) -> Gauge {
        Gauge {
            limit,
            ..Gauge::default()
        }
    }

    fn record(&mut self, size: u64, now: Instant) {
        let limit = self.limit;
        self.peak = self.peak.max(size);
        self.above_since = (size > limit).then(|| self.above_since.unwrap_or(now));
        let is_lasting = self.above_since.is_some_and(|since| now - since >= GRACE);
        self.is_violated |= is_lasting || size > 2 * limit;
    }
}

/// The sizes of all members over time.
#[derive(Debug)]
pub struct Bounds {
    /// The gauges of each member are in the order of [`NAMES`].
    members: Vec<[Gauge; 3]>,
}

impl Bounds {
    #[must_use]
    pub fn new(cluster: &Cluster, limits: Limits) -> Bounds {
        let gauges = [limits.memory, limits.log, limits.store].map(Gauge::new);
        Bounds {
            members: vec![gauges; cluster.members.len()],
        }
    }

    pub fn raise_log_limit(&mut self, member: usize, mib: u64) {
        let [_, log, _] = &mut self.members[member];
        log.limit += mib;
    }

    /// Measures the members while `work` runs.
    pub async fn during<T>(&mut self, cluster: &Cluster, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            self.measure(cluster);
            tokio::select! {
                result = &mut work => return result,
                () = sleep(INTERVAL) => {}
            }
        }
    }

    /// Goes on measuring until each size is below its limit, or is a violation.
    pub async fn settle(&mut self, cluster: &Cluster) {
        let is_open = |gauge: &Gauge| gauge.above_since.is_some() && !gauge.is_violated;
        self.measure(cluster);
        while self.members.iter().flatten().any(is_open) {
            sleep(INTERVAL).await;
            self.measure(cluster);
        }
    }

    fn measure(&mut self, cluster: &Cluster) {
        for (index, gauges) in self.members.iter_mut().enumerate() {
            let (pid, storage) = (cluster.members[index].pid(), &cluster.storage[index]);
            let memory = pid.and_then(|pid| process::resident(pid).ok());
            let (log, store) = (bytes_in(&storage.log), bytes_in(&storage.data));
            let sizes = [memory.unwrap_or(0), log, store];
            for (gauge, size) in gauges.iter_mut().zip(sizes) {
                gauge.record(size >> 20, Instant::now());
            }
        }
    }

    /// The highest sizes of any member.
    #[must_use]
    pub fn peaks(&self) -> String {
        let peak = |at: usize| self.members.iter().map(|gauges| gauges[at].peak).max();
        let peaks = [0, 1, 2].map(|at| format!("{} {}", NAMES[at], peak(at).unwrap_or(0)));
        format!("peak MiB: {}", peaks.join(", "))
    }

    pub fn check(&self, tally: &mut Tally) {
        let mut problems = Vec::new();
        for (member, gauges) in self.members.iter().enumerate() {
            for (gauge, name) in gauges.iter().zip(NAMES) {
                if gauge.is_violated {
                    let Gauge { peak, limit, .. } = gauge;
                    problems.push(format!(
                        "the {name} of m{member} grew to {peak} MiB; the limit is {limit} MiB"
                    ));
                }
            }
        }
        tally.check("memory, log and store stay within their limits", &problems);
    }
}

fn bytes_in(directory: &Path) -> u64 {
    let found = walk(directory)
        .into_iter()
        .filter_map(|path| path.metadata().ok());
    found
        .filter(|one| one.is_file())
        .map(|file| file.len())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes are one second apart, and the limit is 10.
    fn is_violated(sizes: &[u64]) -> bool {
        let (mut gauge, begin) = (Gauge::new(10), Instant::now());
        for (second, size) in (0..).zip(sizes) {
            gauge.record(*size, begin + Duration::from_secs(second));
        }
        gauge.is_violated
    }

    #[test]
    fn a_size_may_be_a_little_too_large_for_a_short_time() {
        assert!(!is_violated(&[11, 12, 13, 14, 10, 11, 12, 13, 14]));
        assert!(is_violated(&[11, 11, 11, 11, 11, 11, 11, 1]));
        assert!(is_violated(&[1, 21, 1]));
    }
}
