//! Periodic tasks share their wake-ups.

use std::time::Duration;

use mainstay_threads::{base_tick, next_tick, tick, ticks};
use tokio::time::{Instant, sleep};

const MS: Duration = Duration::from_millis(1);

#[tokio::test(start_paused = true)]
async fn tasks_that_begin_at_different_times_wake_together() {
    let origin = Instant::now();
    assert_eq!(next_tick(MS * 100), origin + MS * 100);
    sleep(MS * 30).await;
    let mut interval = ticks(MS * 100);
    tick(MS * 100).await;
    assert_eq!(origin.elapsed(), MS * 100);
    assert_eq!(interval.tick().await, origin + MS * 100);
    // A task that was late returns to the beat.
    sleep(MS * 345).await;
    interval.tick().await;
    assert_eq!(interval.tick().await, origin + MS * 500);
    assert_eq!(next_tick(MS * 250), origin + MS * 750);
    assert_eq!(next_tick(Duration::ZERO), Instant::now());
    base_tick(MS * 100).await;
    assert_eq!(origin.elapsed(), MS * 600);
}
