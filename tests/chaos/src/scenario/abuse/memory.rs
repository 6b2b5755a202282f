//! Measures the memory of each member, and kills a member before it uses all memory of the machine.

use mainstay_harness::process;

/// A member that uses more memory than this is killed.
const KILL_ABOVE_BYTES: u64 = 3 << 30;

#[derive(Clone, Copy, Debug)]
pub struct MemberMemory {
    pid: u32,
    /// The memory of the member before the case began.
    idle_bytes: u64,
    pub peak_bytes: u64,
    pub was_killed: bool,
}

impl MemberMemory {
    /// Uses the current memory of a member as its idle memory.
    pub fn start(pid: u32) -> anyhow::Result<MemberMemory> {
        let idle_bytes = process::resident(pid)?;
        Ok(MemberMemory {
            pid,
            idle_bytes,
            peak_bytes: idle_bytes,
            was_killed: false,
        })
    }

    /// Updates the peak. Must be called every few milliseconds.
    pub fn sample(&mut self) {
        // Ignore a member that has exited: requests to it fail, and the clients report these failures.
        let bytes = process::resident(self.pid).unwrap_or(0);
        self.peak_bytes = self.peak_bytes.max(bytes);
        if bytes > KILL_ABOVE_BYTES {
            process::kill(self.pid);
            self.was_killed = true;
        }
    }

    pub fn growth(&self) -> u64 {
        self.peak_bytes.saturating_sub(self.idle_bytes)
    }
}
