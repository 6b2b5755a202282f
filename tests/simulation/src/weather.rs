//! The state of all links and hosts at one time.

pub mod faults;

use std::time::Duration;

use crate::climate::{Climate, HOSTS};

/// The delay of a disk that does not respond.
pub const HUNG: Duration = Duration::from_secs(100_000);
const FAST_BYTES_PER_SECOND: u64 = 100_000_000;

#[derive(Clone, Debug)]
pub struct Weather {
    /// By sender, then by receiver.
    pub links: [[Link; HOSTS]; HOSTS],
    pub hosts: [Host; HOSTS],
}

/// One direction between two hosts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Link {
    pub delay: Duration,
    pub bytes_per_second: u64,
    /// The share of transmissions that TCP must repeat.
    pub loss: f64,
    pub is_cut: bool,
    pub loses_large_packets: bool,
    /// What happens to the connections that the sender tries to open.
    pub new_connections: NewConnections,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewConnections {
    Pass,
    Refused,
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Host {
    pub power: Power,
    pub sync_delay: Duration,
    pub apply_delay: Duration,
    pub flush_delay: Duration,
    pub is_background_starved: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    On,
    /// The process does not run, but its clock does.
    Paused,
    /// The monotonic clock stands still too.
    Suspended,
    /// The process has ended, and the kernel has closed its connections.
    Killed,
    Off,
}

impl Weather {
    pub fn fair(climate: &Climate) -> Weather {
        let link = Link {
            delay: climate.link_delay,
            bytes_per_second: FAST_BYTES_PER_SECOND,
            loss: 0.0,
            is_cut: false,
            loses_large_packets: false,
            new_connections: NewConnections::Pass,
        };
        let host = Host {
            power: Power::On,
            sync_delay: climate.sync_delay,
            apply_delay: Duration::ZERO,
            flush_delay: Duration::ZERO,
            is_background_starved: false,
        };
        Weather {
            links: climate.regions.map(|from| {
                climate.regions.map(|to| Link {
                    delay: link.delay + climate.region_delay * u32::from(from != to),
                    ..link
                })
            }),
            hosts: [host; HOSTS],
        }
    }

    pub fn round_trip(&self, a: usize, b: usize) -> Duration {
        self.links[a][b].delay + self.links[b][a].delay
    }
}

impl Host {
    pub fn longest_delay(&self) -> Duration {
        self.sync_delay.max(self.apply_delay).max(self.flush_delay)
    }
}
