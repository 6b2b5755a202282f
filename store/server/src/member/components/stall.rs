//! Logs a disk operation that has not returned yet. The thread that waits for it cannot log.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// An operation is slow after this time (etcd: `warnSyncDuration`).
pub const SLOW_OPERATION: Duration = Duration::from_secs(1);
/// Time between two lines about the same operation.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Watches the operations of one thread. Its own thread ends when this value is dropped.
pub struct StallMonitor(Arc<Mutex<Option<Running>>>);

struct Running {
    /// Logs that the operation has run for this long.
    log: fn(Duration),
    started_at: Instant,
    log_after: Duration,
}

impl StallMonitor {
    pub fn start() -> io::Result<StallMonitor> {
        let running = Arc::new(Mutex::new(None));
        let shared = Arc::downgrade(&running);
        let watch = move || {
            while let Some(running) = shared.upgrade() {
                let pause = StallMonitor(running).check(Instant::now());
                thread::sleep(pause);
            }
        };
        let thread = thread::Builder::new().name("stall-monitor".to_owned());
        thread.spawn(watch)?;
        Ok(StallMonitor(running))
    }

    /// An operation begins, and the previous one has ended. `log` is called while it is slow.
    pub fn begin(&self, log: fn(Duration)) {
        *self.running() = Some(Running {
            log,
            started_at: Instant::now(),
            log_after: SLOW_OPERATION,
        });
    }

    pub fn end(&self) {
        *self.running() = None;
    }

    /// Returns the time until the next line can be due.
    fn check(&self, now: Instant) -> Duration {
        let Some(running) = &mut *self.running() else {
            return SLOW_OPERATION;
        };
        let waited = now.saturating_duration_since(running.started_at);
        if waited >= running.log_after {
            running.log_after = waited + REPEAT_INTERVAL;
            (running.log)(waited);
        }
        SLOW_OPERATION.min(running.log_after - waited)
    }

    fn running(&self) -> MutexGuard<'_, Option<Running>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_logged_repeatedly_until_it_ends() {
        static LOGGED: Mutex<Vec<u64>> = Mutex::new(Vec::new());
        let monitor = StallMonitor(Arc::default());
        monitor.begin(|waited| LOGGED.lock().unwrap().push(waited.as_secs()));
        let started_at = monitor.running().as_ref().unwrap().started_at;
        for second in 0..40 {
            if second == 25 {
                monitor.end();
            }
            monitor.check(started_at + Duration::from_secs(second));
        }
        assert_eq!(*LOGGED.lock().unwrap(), [1, 11, 21]);
    }

    #[test]
    fn the_monitor_wakes_when_an_operation_becomes_slow() {
        let monitor = StallMonitor(Arc::default());
        assert_eq!(monitor.check(Instant::now()), SLOW_OPERATION);
        monitor.begin(|_| {});
        let started_at = monitor.running().as_ref().unwrap().started_at;
        let pause = monitor.check(started_at + SLOW_OPERATION / 4);
        assert_eq!(pause, SLOW_OPERATION * 3 / 4);
    }
}
