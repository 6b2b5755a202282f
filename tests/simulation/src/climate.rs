//! What stays the same during a run: the members' settings, and their links and disks on a good day.

use std::time::Duration;

use mainstay_raft::LogCompactionLimits;
use rand::RngExt;
use rand::rngs::StdRng;

/// The initial members, and spare machines for those that are added.
pub const HOSTS: usize = 7;
/// The limits are small, so that a run reaches them.
pub const LOG_BYTES_MAX: u64 = 2 << 20;
pub const QUOTA_BYTES: i64 = 12 << 20;

const ONE_REGION: [u8; HOSTS] = [0; HOSTS];
pub const TWO_REGIONS: [u8; HOSTS] = [0, 0, 0, 1, 1, 1, 1];
pub const THREE_REGIONS: [u8; HOSTS] = [0, 1, 2, 0, 1, 2, 0];

#[derive(Clone, Debug)]
pub struct Climate {
    pub initial_members: usize,
    /// The shortest election timeout. Most other times are multiples of it.
    pub timeout: Duration,
    pub timeouts: [Duration; HOSTS],
    /// The speed of each clock, at most 1.
    pub clock_rates: [f64; HOSTS],
    pub pre_vote: bool,
    /// The last initial member starts when the others have formed the cluster, and nobody can connect to it at first.
    pub has_late_member: bool,
    pub log_limits: LogCompactionLimits,
    pub link_delay: Duration,
    pub regions: [u8; HOSTS],
    /// The further delay of a link between two regions.
    pub region_delay: Duration,
    pub priorities: [u32; HOSTS],
    pub sync_delay: Duration,
    /// The step of the simulated time. Packets and syncs end between two steps.
    pub tick: Duration,
}

impl Climate {
    pub fn draw(random: &mut StdRng) -> Climate {
        let timeout = Duration::from_millis(pick(random, &[500, 1000, 1000, 1000, 2000, 5000]));
        let mut timeouts = [timeout; HOSTS];
        if random.random_bool(0.25) {
            // As during a rolling change of the flag.
            let longer = timeout * pick(random, &[2, 3, 8]);
            timeouts = timeouts.map(|_| {
                pick(
                    random,
                    &[timeout, timeout, longer.min(Duration::from_secs(10))],
                )
            });
        }
        let slowest_clock = pick(random, &[1.0, 0.99, 0.9]);
        Climate {
            initial_members: pick(random, &[1, 2, 3, 3, 3, 3, 3, 4, 5, 5]),
            timeout,
            timeouts,
            clock_rates: [(); HOSTS].map(|()| random.random_range(slowest_clock..=1.0)),
            pre_vote: random.random_bool(0.9),
            log_limits: LogCompactionLimits {
                unflushed_entries_max: pick(random, &[30, 100, 100_000]),
                catchup_entries: pick(random, &[5, 50, 5000]),
                catchup_bytes: 0,
                log_bytes_max: LOG_BYTES_MAX,
                free_percent_min: 0,
            },
            link_delay: timeout.mul_f64(pick(random, &[0.0, 0.0, 0.01, 0.05, 0.15])),
            sync_delay: timeout.mul_f64(pick(random, &[0.0, 0.0, 0.01, 0.04])),
            tick: timeout / pick(random, &[100, 100, 250]),
            has_late_member: random.random_bool(0.05),
            regions: pick(
                random,
                &[ONE_REGION, ONE_REGION, TWO_REGIONS, THREE_REGIONS],
            ),
            region_delay: timeout.mul_f64(pick(random, &[0.015, 0.04])),
            priorities: match random.random_bool(0.2) {
                true => [(); HOSTS].map(|()| random.random_range(0..3)),
                false => [0; HOSTS],
            },
        }
    }

    /// Three members with the default timeouts in one data centre.
    pub fn usual() -> Climate {
        let timeout = Duration::from_secs(1);
        Climate {
            initial_members: 3,
            timeout,
            timeouts: [timeout; HOSTS],
            clock_rates: [1.0; HOSTS],
            pre_vote: true,
            has_late_member: false,
            log_limits: LogCompactionLimits {
                unflushed_entries_max: 100_000,
                catchup_entries: 5000,
                catchup_bytes: 0,
                log_bytes_max: LOG_BYTES_MAX,
                free_percent_min: 0,
            },
            link_delay: Duration::ZERO,
            regions: ONE_REGION,
            region_delay: Duration::from_millis(40),
            priorities: [0; HOSTS],
            sync_delay: Duration::ZERO,
            tick: timeout / 100,
        }
    }

    pub fn longest_timeout(&self) -> Duration {
        self.timeouts.into_iter().fold(self.timeout, Duration::max)
    }
}

/// `choices` must not be empty.
pub fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}
