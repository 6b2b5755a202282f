//! Detects that another client always reverts the operator's correction of a key. After more than ten corrections within a
//! minute, the operator pauses the correction of this key.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// A key is contested if it has more than this many corrections within [`PERIOD`].
const CORRECTIONS_MAX: usize = 10;
const PERIOD: Duration = Duration::from_secs(60);
/// How long a contested key is not corrected.
const PAUSE: Duration = Duration::from_secs(30);

/// The recent corrections of a set's keys.
#[derive(Debug, Default)]
pub struct ContestedKeys {
    /// When each key was corrected.
    corrected: HashMap<Bytes, VecDeque<Instant>>,
    /// When the pause of each contested key ends.
    paused: HashMap<Bytes, Instant>,
}

impl ContestedKeys {
    /// Counts a correction. Returns whether the key is contested from now on.
    pub fn record_correction(&mut self, key: &Bytes, now: Instant) -> bool {
        let times = self.corrected.entry(key.clone()).or_default();
        while times
            .front()
            .is_some_and(|time| now.duration_since(*time) >= PERIOD)
        {
            times.pop_front();
        }
        times.push_back(now);
        if times.len() <= CORRECTIONS_MAX {
            return false;
        }
        self.corrected.remove(key);
        self.paused.insert(key.clone(), now + PAUSE);
        true
    }

    /// The keys that are contested now. Also forgets keys without a recent correction.
    pub fn active(&mut self, now: Instant) -> BTreeSet<Bytes> {
        let is_recent = |time: &Instant| now.duration_since(*time) < PERIOD;
        self.corrected
            .retain(|_, times| times.back().is_some_and(is_recent));
        self.paused.retain(|_, until| *until > now);
        self.paused.keys().cloned().collect()
    }

    /// The time until the next pause ends.
    pub fn next_pause_ends_in(&self, now: Instant) -> Option<Duration> {
        let first = self.paused.values().min()?;
        Some(first.saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_paused_after_more_than_ten_corrections_within_a_minute() {
        let (mut contested, start) = (ContestedKeys::default(), Instant::now());
        let (key, other) = (Bytes::from_static(b"k"), Bytes::from_static(b"o"));
        for second in 0..10 {
            assert!(!contested.record_correction(&key, start + Duration::from_secs(second)));
        }
        assert!(!contested.record_correction(&other, start));
        let now = start + Duration::from_secs(10);
        assert!(contested.record_correction(&key, now));
        assert_eq!(contested.active(now), [key.clone()].into());
        assert_eq!(contested.next_pause_ends_in(now), Some(PAUSE));
        assert!(contested.active(now + PAUSE).is_empty());
        assert_eq!(contested.next_pause_ends_in(now + PAUSE), None);
    }

    #[test]
    fn keys_without_a_recent_correction_are_forgotten() {
        let (mut contested, start) = (ContestedKeys::default(), Instant::now());
        contested.record_correction(&Bytes::from_static(b"old"), start);
        contested.record_correction(&Bytes::from_static(b"new"), start + PERIOD);
        contested.active(start + PERIOD);
        assert_eq!(Vec::from_iter(contested.corrected.keys()), ["new"]);
    }

    #[test]
    fn a_key_with_rare_corrections_is_not_contested() {
        let (mut contested, start) = (ContestedKeys::default(), Instant::now());
        for count in 0..50 {
            let now = start + Duration::from_secs(count * 7);
            assert!(!contested.record_correction(&Bytes::from_static(b"k"), now));
        }
    }
}
