//! CPU time, memory and signals of a process, and loops that wait for a condition.

use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use procfs::process::{Process, Status};
use procfs::{CurrentSI, KernelStats};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};

/// The interval of loops that wait for a condition.
pub const POLL: Duration = Duration::from_millis(20);
/// The pause after a slow check of a condition.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// User and system time of all threads of a process since its start, with a resolution of 10 ms.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    let stat = process(pid)?.stat()?;
    Ok(ticks(stat.utime + stat.stime))
}

/// The CPU time of a child process and of all processes that it has waited for, or `None` while it runs. The caller
/// must still wait for the child.
pub fn final_cpu_time(child: &Child) -> Result<Option<Duration>> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    if waitid(WaitId::Pid(Pid::from_child(child)), options)?.is_none() {
        return Ok(None);
    }
    let stat = process(child.id())?.stat()?;
    let of_children = u64::try_from(stat.cutime + stat.cstime)?;
    Ok(Some(ticks(stat.utime + stat.stime + of_children)))
}

/// How all cores of this machine have spent their time since its start.
#[derive(Clone, Copy)]
pub struct MachineTime {
    pub busy: Duration,
    /// Without the time in which a core has waited for a disk.
    pub idle: Duration,
}

pub fn machine_time() -> Result<MachineTime> {
    let total = KernelStats::current()?.total;
    let interrupts = total.irq.unwrap_or(0) + total.softirq.unwrap_or(0);
    Ok(MachineTime {
        busy: ticks(total.user + total.nice + total.system + interrupts),
        idle: ticks(total.idle),
    })
}

fn process(pid: u32) -> Result<Process> {
    Process::new(pid.try_into()?).context("the process has ended")
}

fn ticks(count: u64) -> Duration {
    Duration::from_millis(count * 1000 / procfs::ticks_per_second())
}

/// Resident memory of a process in bytes.
pub fn resident(pid: u32) -> Result<u64> {
    memory(pid, |status| status.vmrss)
}

/// The highest resident memory of a process so far, in bytes.
pub fn peak_resident(pid: u32) -> Result<u64> {
    memory(pid, |status| status.vmhwm)
}

/// The resident pages of mapped files, such as the program, in bytes.
pub fn resident_of_files(pid: u32) -> Result<u64> {
    memory(pid, |status| status.rssfile)
}

fn memory(pid: u32, kib: fn(Status) -> Option<u64>) -> Result<u64> {
    Ok(kib(process(pid)?.status()?).context("the process has ended")? * 1024)
}

/// Whether every thread of a process is stopped or dead.
pub fn is_stopped(pid: u32) -> Result<bool> {
    // A thread may end after it was listed.
    let mut threads = process(pid)?
        .tasks()?
        .flatten()
        .flat_map(|task| task.stat());
    Ok(threads.all(|thread| matches!(thread.state, 'T' | 't' | 'Z' | 'X')))
}

/// Sends SIGTERM. It is not an error if the process has already ended.
pub fn terminate(pid: u32) {
    signal(pid, Signal::TERM, kill_process);
}

/// Sends SIGKILL. It is not an error if the process has already ended.
pub fn kill(pid: u32) {
    signal(pid, Signal::KILL, kill_process);
}

/// Sends SIGTERM to a whole process group whose leader is `pid`.
pub fn terminate_group(pid: u32) {
    signal(pid, Signal::TERM, kill_process_group);
}

/// Kills a whole process group whose leader is `pid`.
pub fn kill_group(pid: u32) {
    signal(pid, Signal::KILL, kill_process_group);
}

fn signal(pid: u32, signal: Signal, send: fn(Pid, Signal) -> rustix::io::Result<()>) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = send(pid, signal);
    }
}

/// Calls `ready` until it returns true, and returns how long that took.
///
/// # Errors
/// Fails if the time limit has passed or the user has interrupted the program. The error message then begins with
/// the text in `what`. An error of `ready` is returned unchanged.
pub fn wait_until(
    what: &str,
    limit: Duration,
    mut ready: impl FnMut() -> Result<bool>,
) -> Result<Duration> {
    wait_uninterrupted(what, limit, || {
        if crate::interrupt::requested() {
            bail!("{what}: interrupted");
        }
        ready()
    })
}

/// Like [`wait_until`], but goes on waiting after an interrupt. Use it for clean-up.
pub fn wait_uninterrupted(
    what: &str,
    limit: Duration,
    mut ready: impl FnMut() -> Result<bool>,
) -> Result<Duration> {
    let begin = Instant::now();
    loop {
        let attempt = Instant::now();
        if ready()? {
            return Ok(begin.elapsed());
        }
        if begin.elapsed() > limit {
            bail!("{what}: not within {} s", limit.as_secs());
        }
        // A check that starts a program, such as kubectl, would otherwise keep a core busy.
        std::thread::sleep((2 * attempt.elapsed()).clamp(POLL, LONGEST_PAUSE));
    }
}

/// Like [`wait_uninterrupted`], for an asynchronous condition. `sleep` is the sleep function of the
/// caller's runtime.
pub async fn wait_async<F: Future>(
    what: &str,
    limit: Duration,
    sleep: impl Fn(Duration) -> F,
    mut ready: impl AsyncFnMut() -> Result<bool>,
) -> Result<Duration> {
    let begin = Instant::now();
    while !ready().await? {
        if begin.elapsed() > limit {
            bail!("{what}: not within {} s", limit.as_secs());
        }
        sleep(POLL).await;
    }
    Ok(begin.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_finds_the_memory_of_this_process() {
        assert!(resident(std::process::id()).unwrap() > 100_000);
    }

    #[test]
    fn waiting_ends_at_the_limit() {
        let error = wait_until("never", Duration::from_millis(50), || Ok(false)).unwrap_err();
        assert!(error.to_string().contains("never: not within"));
    }
}
