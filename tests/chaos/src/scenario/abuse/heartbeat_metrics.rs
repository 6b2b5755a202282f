//! Reads from a member's metrics how late its heartbeats were.

use std::{net::Ipv4Addr, time::Duration};

use super::pages;

/// The longest delays that a member has had since an earlier reading of its metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Delays {
    /// The longest time between two messages from the leader. `None` if the server has no such metric.
    pub heartbeat_gap: Option<Duration>,
    /// The longest time that a timer on the consensus thread was late because the thread was blocked.
    pub thread_delay: Duration,
}

/// The metrics of a member at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HeartbeatMetrics {
    max_gap: Option<f64>,
    max_thread_delay: f64,
    /// The histogram of heartbeat gaps: upper bounds in seconds and cumulative counts.
    gaps: Vec<(f64, u64)>,
}

impl HeartbeatMetrics {
    pub async fn read(port: u16) -> anyhow::Result<HeartbeatMetrics> {
        let page = pages::get(Ipv4Addr::LOCALHOST, port, "/metrics").await?;
        Ok(HeartbeatMetrics::parse(&page))
    }

    fn parse(page: &str) -> HeartbeatMetrics {
        let mut metrics = HeartbeatMetrics::default();
        for line in page.lines() {
            let Some((name, value)) = line.rsplit_once(' ') else {
                continue;
            };
            match name {
                "mainstay_raft_heartbeat_gap_max_seconds" => metrics.max_gap = value.parse().ok(),
                "mainstay_raft_thread_delay_max_seconds" => {
                    metrics.max_thread_delay = value.parse().unwrap_or_default();
                }
                _ => metrics.gaps.extend(parse_bucket(name, value)),
            }
        }
        metrics
    }

    /// The longest delays since an earlier reading. Every request for `/metrics` resets the maximum. Other
    /// clients send such requests too, so the maximum can miss a gap. Therefore the histogram is also used: if a
    /// bucket has counted a new gap, the longest gap is at least the lower bound of that bucket.
    pub fn since(&self, earlier: &HeartbeatMetrics) -> Delays {
        let (mut longest, mut lower_bound, mut count_below) = (self.max_gap, 0.0, 0);
        for (at, (bound, count)) in self.gaps.iter().enumerate() {
            let before = earlier.gaps.get(at).map_or(0, |(_, count)| *count);
            let count = count.saturating_sub(before);
            if count > count_below {
                longest = longest.map(|longest| longest.max(lower_bound));
            }
            (lower_bound, count_below) = (*bound, count);
        }
        Delays {
            heartbeat_gap: longest.map(Duration::from_secs_f64),
            thread_delay: Duration::from_secs_f64(self.max_thread_delay),
        }
    }
}

/// Parses one bucket of the histogram of heartbeat gaps.
fn parse_bucket(name: &str, value: &str) -> Option<(f64, u64)> {
    let bound = name.strip_prefix("mainstay_raft_heartbeat_gap_seconds_bucket{le=\"")?;
    let bound = bound.strip_suffix("\"}")?.replace("+Inf", "inf");
    Some((bound.parse().ok()?, value.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics(max_gap: f64, counts: [u64; 3]) -> HeartbeatMetrics {
        let [half, one, all] = counts;
        HeartbeatMetrics::parse(&format!(
            "# TYPE mainstay_raft_heartbeat_gap_seconds histogram\n\
             mainstay_raft_heartbeat_gap_seconds_bucket{{le=\"0.5\"}} {half}\n\
             mainstay_raft_heartbeat_gap_seconds_bucket{{le=\"1\"}} {one}\n\
             mainstay_raft_heartbeat_gap_seconds_bucket{{le=\"+Inf\"}} {all}\n\
             mainstay_raft_heartbeat_gap_max_seconds {max_gap}\n"
        ))
    }

    #[test]
    fn the_histogram_shows_a_gap_after_another_client_has_reset_the_maximum() {
        let before = metrics(0.1, [5, 6, 6]);
        let longest = |after: HeartbeatMetrics| after.since(&before).heartbeat_gap;
        let millis = |millis| Some(Duration::from_millis(millis));
        assert_eq!(longest(metrics(0.2, [9, 10, 10])), millis(200));
        assert_eq!(longest(metrics(0.2, [9, 11, 11])), millis(500));
        assert_eq!(longest(metrics(0.2, [9, 10, 11])), millis(1000));
        assert_eq!(longest(HeartbeatMetrics::default()), None);
    }
}
