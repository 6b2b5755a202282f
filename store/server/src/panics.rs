//! Ends the process when a background thread panics. Without that thread, for example the one for compaction or
//! the log, the member would seem to run but not work. A restart is better.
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
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        report(panic);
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

    /// Environment variable with the name of the thread that panics in the child process of the test below.
    const PANICS: &str = "MAINSTAY_TEST_PANICS_ON";

    #[test]
    fn a_background_thread_that_panics_ends_the_process() {
        if let Ok(name) = std::env::var(PANICS) {
            abort_on_panic();
            let thread = thread::Builder::new().name(name);
            let panics = thread.spawn(|| panic!("planted")).unwrap();
            assert!(panics.join().is_err());
            thread::sleep(Duration::from_millis(100));
            return;
        }
        let ends_well = |thread: &str| {
            let test = "panics::tests::a_background_thread_that_panics_ends_the_process";
            let program = std::env::current_exe().unwrap();
            let mut command = Command::new(program);
            let output = command.args([test, "--exact"]).env(PANICS, thread).output();
            output.unwrap().status.success()
        };
        assert!(!ends_well("mvcc-background"));
        assert!(!ends_well(names::APPLY));
        assert!(ends_well(names::CLIENT));
    }
}
