//! Measures how long work waits for a disk, including work that has not finished yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A delay is remembered in the period in which it ended, and in the following ones.
const PERIODS: usize = 3;

/// Work that finishes in the order in which it began.
pub struct Backlog {
    created: Instant,
    period: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When each unfinished piece of work began, oldest first.
    began: VecDeque<Instant>,
    bytes: usize,
    /// The number of a period and the longest delay that ended in it.
    longest: [(usize, Duration); PERIODS],
}

/// A piece of work. It has finished when this value is dropped.
pub struct Work {
    backlog: Arc<Backlog>,
    bytes: usize,
}

impl Backlog {
    pub fn new(period: Duration) -> Backlog {
        Backlog {
            created: Instant::now(),
            period,
            state: Mutex::default(),
        }
    }

    pub fn begin(self: &Arc<Self>, began: Instant, bytes: usize) -> Work {
        let mut state = self.state.lock();
        state.began.push_back(began);
        state.bytes += bytes;
        Work {
            backlog: self.clone(),
            bytes,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.state.lock().began.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// How long the oldest unfinished work has waited.
    pub fn current_delay(&self, now: Instant) -> Duration {
        let oldest = self.state.lock().began.front().copied();
        oldest.map_or(Duration::ZERO, |began| now - began)
    }

    /// The longest delay of the last two to three periods, or the current delay if that is longer.
    pub fn recent_delay(&self, now: Instant) -> Duration {
        let period = self.period_at(now);
        let longest = self.state.lock().longest;
        let recent = longest.iter().filter(|(at, _)| at + PERIODS > period);
        recent.fold(self.current_delay(now), |max, (_, delay)| max.max(*delay))
    }

    fn period_at(&self, now: Instant) -> usize {
        (now - self.created).div_duration_f64(self.period) as usize
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        let now = Instant::now();
        let period = self.backlog.period_at(now);
        let mut state = self.backlog.state.lock();
        state.bytes -= self.bytes;
        if let Some(began) = state.began.pop_front() {
            let longest = &mut state.longest[period % PERIODS];
            *longest = (*longest).max((period, now - began));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_delay_counts_while_it_lasts_and_for_some_periods_after_it() {
        let backlog = Arc::new(Backlog::new(SECOND));
        let delays = || {
            let now = Instant::now();
            (backlog.current_delay(now), backlog.recent_delay(now))
        };
        let first = backlog.begin(Instant::now(), 10);
        advance(SECOND * 4).await;
        let second = backlog.begin(Instant::now(), 5);
        advance(SECOND).await;
        assert_eq!((delays(), backlog.bytes()), ((SECOND * 5, SECOND * 5), 15));
        drop(first);
        assert_eq!((delays(), backlog.bytes()), ((SECOND, SECOND * 5), 5));
        advance(SECOND).await;
        drop(second);
        advance(SECOND).await;
        assert_eq!(delays(), (Duration::ZERO, SECOND * 5));
        advance(SECOND).await;
        assert_eq!(delays(), (Duration::ZERO, SECOND * 2));
        advance(SECOND).await;
        assert_eq!(delays(), (Duration::ZERO, Duration::ZERO));
        assert!(backlog.is_empty());
    }
}
