//! The pause between two rounds on a machine whose cores are all busy.
//!
//! A round costs as much CPU time as several reads. The consensus thread has a high priority, so it would begin round after
//! round for a few reads each, while hundreds wait for a core on their way here. A fixed pause would slow down clients that
//! wait for nothing else. So a thread of normal priority offers its core to the others. With a free core, that takes microseconds.

use std::time::Duration;

use mainstay_threads::Work;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// After a smaller group, few reads are on their way.
const GROUP_MIN: usize = 4;
const YIELDS: usize = 8;
/// The threads that take the core may belong to other programs. So the pause has a limit, which grows with the last group.
const TIME_PER_READ: Duration = Duration::from_micros(250);
const TIME_MAX: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct Pause {
    /// Stays after a timeout, so that no second one begins.
    yielding: Option<JoinHandle<()>>,
}

impl Pause {
    pub async fn after_group(&mut self, reads: usize) {
        if reads < GROUP_MIN {
            return;
        }
        let limit = TIME_MAX.min(TIME_PER_READ.mul_f64(reads as f64));
        self.yielding.take_if(|earlier| earlier.is_finished());
        let offer_core = || (0..YIELDS).for_each(|_| std::thread::yield_now());
        let yielding = self
            .yielding
            .get_or_insert_with(|| Work::Compute.spawn(offer_core));
        if timeout(limit, yielding).await.is_ok() {
            self.yielding = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_thread_that_gets_no_core_delays_reads_only_up_to_the_limit() {
        let mut pause = Pause {
            yielding: Some(tokio::spawn(std::future::pending())),
        };
        assert!(pause.after_group(3).now_or_never().is_some());
        for (reads, millis) in [(4, 1), (20, 5), (100_000, 10)] {
            let began = Instant::now();
            pause.after_group(reads).await;
            assert_eq!(began.elapsed().as_millis(), millis);
        }
    }
}
