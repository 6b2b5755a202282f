//! The common beat of a thread's periodic tasks.
//!
//! A wake-up costs more than most periodic checks. So these checks run at the multiples of their period, counted from one
//! origin. Tasks with the same period then share one wake-up.

use std::cell::Cell;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use tokio::runtime::{Handle, Id};
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at, sleep_until};

thread_local! {
    /// The clock of a runtime can be simulated, so the origin belongs to one runtime.
    static ORIGIN: Cell<Option<(Id, Instant)>> = const { Cell::new(None) };
}

/// The next multiple of `period`. It is later than now, by at most `period`.
pub fn next_tick(period: Duration) -> Instant {
    let (runtime, now) = (Handle::current().id(), Instant::now());
    let own_origin = ORIGIN.get().filter(|(owner, _)| *owner == runtime);
    let origin = own_origin.map_or(now, |(_, origin)| origin);
    ORIGIN.set(Some((runtime, origin)));
    let passed = (now - origin).as_nanos().checked_rem(period.as_nanos());
    now + (period - Duration::from_nanos(passed.unwrap_or(0) as u64))
}

/// Sleeps until the next multiple of `period`.
pub fn tick(period: Duration) -> Sleep {
    sleep_until(next_tick(period))
}

/// Like [`tick`], and saves the other periodic tasks of the thread a system call each. Use it in the task with the shortest period.
///
/// tokio signals its own thread for each new timer that is earlier than all timers that were left at the last wake-up. So this
/// function holds a timer for the tick after the next one.
pub async fn base_tick(period: Duration) {
    let due = next_tick(period);
    let mut following = pin!(sleep_until(due + period));
    // The first poll registers the timer.
    if following
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()))
        .is_pending()
    {
        sleep_until(due).await;
    }
}

/// Like calling [`tick`] again and again, with one timer. It suits a loop that other events often interrupt.
pub fn ticks(period: Duration) -> Interval {
    let mut ticks = interval_at(next_tick(period), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}
