//! Notices that the machine was suspended. The monotonic clock stands still meanwhile, so it makes earlier events look recent.

use std::time::Duration;

use mainstay_threads::simulated;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// The two clocks are not read at the same moment, so a smaller change of their difference means nothing.
const NOISE: Duration = Duration::from_millis(20);

pub struct Suspensions(Mutex<State>);

struct State {
    suspended_time: Duration,
    awake_since: Instant,
}

impl Suspensions {
    pub fn new() -> Suspensions {
        Suspensions(Mutex::new(State {
            suspended_time: suspended_time(),
            awake_since: Instant::now(),
        }))
    }

    /// The machine has not been suspended since this time.
    pub fn awake_since(&self) -> Instant {
        let mut state = self.0.lock();
        let suspended_time = suspended_time();
        if std::mem::replace(&mut state.suspended_time, suspended_time) + NOISE < suspended_time {
            state.awake_since = Instant::now();
        }
        state.awake_since
    }
}

/// The total time for which the machine was suspended.
fn suspended_time() -> Duration {
    if let Some(machine) = simulated::machine() {
        return machine.suspended_time();
    }
    let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
    let monotonic = read(ClockId::Monotonic);
    read(ClockId::Boottime).saturating_sub(monotonic)
}
