//! The priority of the consensus thread.
//!
//! If all cores are busy, a thread with the normal priority can wait tens of milliseconds for its turn. So
//! the consensus thread asks for a higher priority. Linux grants it if the process runs as root or has
//! `CAP_SYS_NICE`, or if `RLIMIT_NICE` allows it. Without this permission, the thread keeps the normal priority.
//!
//! On Linux each thread has its own nice value, and a new thread inherits the value of its creator.

use rustix::io::Result;
use rustix::process::{getpid, getpriority_process, setpriority_process};

/// Added to the nice value of the consensus thread. With -10, the thread gets about nine times as much CPU
/// time as a normal thread, if both are busy.
const CONSENSUS_NICENESS: i32 = -10;

/// Raises the priority of the calling thread, if the process has the permission.
pub(crate) fn raise_priority() {
    if let Err(error) = set_niceness(CONSENSUS_NICENESS) {
        tracing::info!(%error, "the consensus thread keeps the normal priority");
    }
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
