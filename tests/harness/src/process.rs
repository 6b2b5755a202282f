//! CPU time, memory and signals of a process, and loops that wait for a condition.

use std::fs;
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};

/// Times in `/proc/<pid>/stat` are in ticks. The kernel never changes the length of a tick.
const TICKS_PER_SECOND: u64 = 100;
/// The numbers that proc(5) gives to the fields with user times.
const OWN_TIMES: usize = 14;
const TIMES_OF_CHILDREN: usize = 16;
/// The interval of loops that wait for a condition.
pub const POLL: Duration = Duration::from_millis(20);
/// The pause after a slow check of a condition.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// User and system time of all threads of a process since its start, with a resolution of 10 ms.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    read_cpu_time(pid, OWN_TIMES)
}

/// The CPU time of a child process and of all processes that it has waited for, or `None` while it runs. The caller
/// must still wait for the child.
pub fn final_cpu_time(child: &Child) -> Result<Option<Duration>> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    if waitid(WaitId::Pid(Pid::from_child(child)), options)?.is_none() {
        return Ok(None);
    }
    let own = read_cpu_time(child.id(), OWN_TIMES)?;
    Ok(Some(own + read_cpu_time(child.id(), TIMES_OF_CHILDREN)?))
}

fn read_cpu_time(pid: u32, field: usize) -> Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).context("the process has ended")?;
    parse_cpu_time(&stat, field).with_context(|| format!("unexpected /proc/{pid}/stat: {stat}"))
}

/// Adds the user time in `field` and the system time after it. The process name in parentheses may contain
/// spaces and parentheses, so fields are counted after the last `)`.
fn parse_cpu_time(stat: &str, field: usize) -> Option<Duration> {
    let (_, after_name) = stat.rsplit_once(") ")?;
    let mut fields = after_name.split_whitespace().skip(field - 3);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    let millis = user.checked_add(system)?.checked_mul(1000)? / TICKS_PER_SECOND;
    Some(Duration::from_millis(millis))
}

/// Resident memory of a process in bytes.
pub fn resident(pid: u32) -> Result<u64> {
    memory(pid, "VmRSS")
}

/// The highest resident memory of a process so far, in bytes.
pub fn peak_resident(pid: u32) -> Result<u64> {
    memory(pid, "VmHWM")
}

/// The resident pages of mapped files, such as the program, in bytes.
pub fn resident_of_files(pid: u32) -> Result<u64> {
    memory(pid, "RssFile")
}

fn memory(pid: u32, row: &str) -> Result<u64> {
    let status =
        fs::read_to_string(format!("/proc/{pid}/status")).context("the process has ended")?;
    let line = status.lines().find_map(|line| line.strip_prefix(row));
    let text = line.and_then(|rest| rest.strip_prefix(':')?.trim().strip_suffix(" kB"));
    let kib = text.and_then(|text| text.trim().parse::<u64>().ok());
    Ok(kib.with_context(|| format!("no {row} in /proc/{pid}/status"))? * 1024)
}

/// Whether every thread of a process is stopped or dead.
pub fn is_stopped(pid: u32) -> Result<bool> {
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread may end after it was listed.
        let Ok(stat) = fs::read_to_string(task?.path().join("stat")) else {
            continue;
        };
        let state = stat.rsplit(") ").next();
        let state = state.and_then(|rest| rest.chars().next());
        if !matches!(state, Some('T' | 't' | 'Z' | 'X')) {
            return Ok(false);
        }
    }
    Ok(true)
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
    fn cpu_time_is_found_after_a_name_with_parentheses() {
        let stat = "12 (a) b) (c) S 1 1 1 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 9 0 1 2 3";
        assert_eq!(
            parse_cpu_time(stat, OWN_TIMES),
            Some(Duration::from_millis(3000))
        );
        assert_eq!(parse_cpu_time("12 (a) S 1", OWN_TIMES), None);
    }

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
