//! Ends the process when a background thread panics. Examples are the threads for compaction and for the log.
//! Without such a thread, the process would still run, but the member would not work. A restart is better.
//!
//! A panic on a thread of the async runtime ends only one task. `mainstay_raft::Tasks` watches the tasks that the
//! member needs. If a request panics, only its caller is affected.

use std::panic;
use std::thread;
use std::time::Duration;

use mainstay_threads::names;

/// Names of the threads that belong to a runtime.
const RUNTIME_THREADS: [&str; 7] = [
    "main",
    names::CLIENT,
    names::CONSENSUS,
    names::SCAN,
    names::PASSWORDS,
    names::READER,
    names::BLOCKING,
];

/// After a failure, the process may take this long to close its components.
const FAILED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Installs a panic hook. It ends the process after a panic on any thread that is not in `RUNTIME_THREADS`.
pub fn abort_on_panic() {
    let previous_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        previous_hook(panic);
        let thread = thread::current();
        let name = thread.name().unwrap_or("unnamed");
        if !RUNTIME_THREADS.contains(&name) {
            eprintln!("mainstay: thread {name:?} has panicked; the process ends");
            std::process::abort();
        }
    }));
}

/// Aborts the process if it still runs after `FAILED_SHUTDOWN_TIMEOUT`. Call this when the member stops because
/// of an error. If the disk is full or hangs, the apply thread may wait for the disk for ever, and the shutdown
/// waits for that thread.
pub fn abort_if_shutdown_hangs(error: &anyhow::Error) {
    let reason = format!("{error:#}");
    let watchdog = thread::Builder::new().spawn(move || {
        thread::sleep(FAILED_SHUTDOWN_TIMEOUT);
        eprintln!("mainstay: {reason}; the shutdown hangs, so the process ends now");
        std::process::abort();
    });
    if let Err(error) = watchdog {
        tracing::warn!(%error, "cannot limit the time of the shutdown");
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// The test below starts a child process. This environment variable tells the child which thread must panic.
    const THREAD_VARIABLE: &str = "MAINSTAY_TEST_PANICS_ON";

    #[test]
    fn a_background_thread_that_panics_ends_the_process() {
        if let Ok(name) = std::env::var(THREAD_VARIABLE) {
            abort_on_panic();
            let thread = thread::Builder::new().name(name);
            let handle = thread.spawn(|| panic!("planted")).unwrap();
            assert!(handle.join().is_err());
            thread::sleep(Duration::from_millis(100));
            return;
        }
        let survives_panic_on = |thread: &str| {
            let test = "process::panics::tests::a_background_thread_that_panics_ends_the_process";
            let program = std::env::current_exe().unwrap();
            let mut command = Command::new(program);
            let output = command
                .args([test, "--exact"])
                .env(THREAD_VARIABLE, thread)
                .output();
            output.unwrap().status.success()
        };
        assert!(!survives_panic_on("mvcc-background"));
        assert!(!survives_panic_on(names::APPLY));
        assert!(survives_panic_on(names::CLIENT));
    }
}
