//! The CPU time of each server thread.

use std::collections::{BTreeMap, HashMap};

use anyhow::Result;
use procfs::process::{Process, Stat, Task};

/// In the results, this name stands for all threads of all members.
pub const ALL_THREADS: &str = "all threads";

/// The CPU seconds that the members have used since they started.
#[derive(Default)]
pub struct CpuTimes {
    /// Includes the time of threads that have ended.
    total: f64,
    /// Name and time of each running thread, by its id.
    threads: HashMap<i32, (String, f64)>,
}

impl CpuTimes {
    /// Reads the times of the members with these process ids.
    pub fn read(pids: &[u32]) -> Result<CpuTimes> {
        let mut times = CpuTimes::default();
        for pid in pids {
            let process = Process::new(i32::try_from(*pid)?)?;
            times.total += seconds(&process.stat()?);
            // A thread may end after it was listed.
            for thread in process.tasks()?.flatten() {
                if let Ok(stat) = thread.stat() {
                    let time = exact_seconds(&thread).unwrap_or_else(|| seconds(&stat));
                    times.threads.insert(stat.pid, (stat.comm, time));
                }
            }
        }
        Ok(times)
    }

    /// The CPU seconds used since an earlier reading, by the name of the thread. If several threads have the
    /// same name, in one member or in different members, the result has the time of the busiest of them.
    pub fn since(&self, earlier: &CpuTimes) -> BTreeMap<String, f64> {
        let total = self.total - earlier.total;
        let mut busiest = BTreeMap::from([(ALL_THREADS.to_owned(), total)]);
        for (id, (name, time)) in &self.threads {
            // A thread that has started after the earlier reading has no earlier time.
            let before = earlier.threads.get(id).map_or(0.0, |(_, time)| *time);
            let used = busiest.entry(name.clone()).or_insert(0.0);
            *used = used.max(time - before);
        }
        busiest
    }
}

/// The CPU seconds of a thread from its file `schedstat`, which has a resolution of nanoseconds. `None` if the
/// kernel does not keep these statistics: then the file is missing or contains zero.
fn exact_seconds(thread: &Task) -> Option<f64> {
    let nanos = thread.schedstat().ok()?.sum_exec_runtime;
    (nanos > 0).then(|| nanos as f64 / 1e9)
}

/// The CPU seconds of a process or a thread, with a resolution of 10 ms.
fn seconds(stat: &Stat) -> f64 {
    (stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(total: f64, threads: &[(i32, &str, f64)]) -> CpuTimes {
        let threads = threads.iter();
        let threads = threads.map(|(id, name, time)| (*id, ((*name).to_owned(), *time)));
        CpuTimes {
            total,
            threads: threads.collect(),
        }
    }

    #[test]
    fn the_busiest_thread_of_each_name_is_found() {
        // Thread 3 ends between the readings, thread 4 starts.
        let before = times(9.0, &[(1, "main", 1.0), (2, "main", 6.0), (3, "log", 2.0)]);
        let after = times(16.0, &[(1, "main", 5.0), (2, "main", 8.0), (4, "log", 1.0)]);
        let expected = [(ALL_THREADS, 7.0), ("log", 1.0), ("main", 4.0)];
        let expected = expected.map(|(name, time)| (name.to_owned(), time));
        assert_eq!(after.since(&before), BTreeMap::from(expected));
    }

    #[test]
    fn the_main_thread_of_this_process_is_found() {
        let own_pid = std::process::id();
        let times = CpuTimes::read(&[own_pid]).unwrap();
        // The id of the main thread is that of the process.
        assert!(times.threads.contains_key(&own_pid.cast_signed()));
    }
}
