//! The priority of the consensus thread.
//!
//! If all cores are busy, a thread with the normal priority can wait tens of milliseconds for its turn. So
//! the consensus thread asks for a higher priority. Linux grants it if the process runs as root or has
//! `CAP_SYS_NICE`, or if `RLIMIT_NICE` allows it.
//!
//! A container usually has no such permission, but there only the difference between the threads matters: the container gets its
//! share of the CPU as a whole. So in a container, all other threads get a lower priority instead, which needs no permission.
//!
//! On Linux each thread has its own nice value, and a new thread inherits the value of its creator.

use rustix::io::Result;
use rustix::process::{Pid, getpid, getpriority_process, setpriority_process};

/// Added to the nice value of the consensus thread. With -10, the thread gets about nine times as much CPU
/// time as a normal thread, if both are busy.
const CONSENSUS_NICENESS: i32 = -10;

/// Gives the calling thread a higher priority than the other threads, if that is possible.
pub(crate) fn raise_priority() {
    let Err(error) = set_niceness(CONSENSUS_NICENESS) else {
        return;
    };
    // The main process of a container has the id 1. Elsewhere, a lower priority would also favour other programs.
    if !getpid().is_init() || lower_other_threads().is_err() {
        tracing::info!(%error, "the consensus thread keeps the normal priority");
    }
}

/// Makes the nice value of all other threads higher than that of the calling thread.
fn lower_other_threads() -> std::io::Result<()> {
    let own_id = std::fs::read_link("/proc/thread-self")?;
    let niceness = getpriority_process(None)? - CONSENSUS_NICENESS;
    // The main thread comes first, so that the threads that it starts meanwhile inherit the new value.
    setpriority_process(Some(getpid()), niceness)?;
    for entry in std::fs::read_dir("/proc/self/task")? {
        let name = entry?.file_name();
        let id = name.to_str().and_then(|id| Pid::from_raw(id.parse().ok()?));
        if id.is_some() && own_id.file_name() != Some(&name) {
            // This fails if the thread has ended, or has an even lower priority.
            let _ = setpriority_process(id, niceness);
        }
    }
    Ok(())
}

/// Gives the calling thread the priority of the main thread. A thread that is started by the consensus
/// thread inherits the higher priority. So every thread that can be started in this way must call this first.
pub fn use_normal_priority() {
    // Lowering the priority needs no permission. If the thread is already below the normal priority, the call
    // may fail, and that is fine.
    let _ = set_niceness(0);
}

/// Sets the nice value of the calling thread to that of the main thread plus `difference`.
fn set_niceness(difference: i32) -> Result<()> {
    let normal = getpriority_process(Some(getpid()))?;
    setpriority_process(None, normal + difference)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_permission_the_other_threads_get_a_lower_priority() {
        let niceness = || getpriority_process(None).unwrap();
        let normal = niceness();
        let consensus = std::thread::spawn(move || {
            lower_other_threads().unwrap();
            niceness()
        });
        assert_eq!(consensus.join().unwrap(), normal);
        assert_eq!(niceness(), (normal - CONSENSUS_NICENESS).min(19));
    }
}
