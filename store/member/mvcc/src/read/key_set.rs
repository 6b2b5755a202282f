//! The keys whose changes a group of watchers wants.

use bytes::Bytes;

use crate::index::bounds::Bounds;

/// The lowest key of a client. As the end of a range, it means that the range has no end.
const ZERO: Bytes = Bytes::from_static(&[0]);

/// Equal sets are equal values, unless their ranges only touch.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct KeySet {
    /// Keys and range ends as in a range request. They are sorted and do not overlap.
    ranges: Vec<(Bytes, Bytes)>,
    pub(super) with_puts: bool,
}

impl KeySet {
    /// `ranges` has keys and range ends as in a range request. Without `with_puts`, only the deletions are wanted.
    pub fn new(ranges: impl IntoIterator<Item = (Bytes, Bytes)>, with_puts: bool) -> KeySet {
        let mut sorted = Vec::from_iter(ranges);
        sorted.retain(|(key, end)| Bounds::new(key, end) != Bounds::Empty);
        sorted.sort_unstable();
        let mut ranges: Vec<(Bytes, Bytes)> = Vec::new();
        for (key, end) in sorted {
            match ranges.last_mut() {
                Some((last_key, last_end)) if Bounds::new(last_key, last_end).contains(&key) => {
                    if *last_end != ZERO && (end == ZERO || end > *last_end) {
                        *last_end = end;
                    }
                }
                _ => ranges.push((key, end)),
            }
        }
        KeySet { ranges, with_puts }
    }

    pub(super) fn bounds(&self) -> impl Iterator<Item = Bounds<'_>> {
        self.ranges.iter().map(|(key, end)| Bounds::new(key, end))
    }

    /// All other keys, if this set is one range and wants all its changes.
    pub(super) fn others(&self) -> Option<KeySet> {
        let ([(key, end)], true) = (&self.ranges[..], self.with_puts) else {
            return None;
        };
        let after = match end.is_empty() {
            true => Some(Bytes::from([key, &ZERO[..]].concat())),
            false => (*end != ZERO).then(|| end.clone()),
        };
        let before = (*key > ZERO).then(|| (ZERO, key.clone()));
        let ranges = before.into_iter().chain(after.map(|from| (from, ZERO)));
        Some(KeySet::new(ranges, true))
    }
}
