//! Ranges of keys, and the set of keys that a user may read or write.
//!
//! Permissions and requests use the same ranges: an empty end means a single key, and the end `\0`
//! means the key and all keys after it. Ranges that touch or overlap are merged, so several permissions
//! together can allow one request, if there is no gap between them.

use std::cmp::Ordering;

use bytes::{BufMut, Bytes, BytesMut};

/// The range end that means "the key and all keys after it".
const FROM_KEY: &[u8] = b"\0";

/// Keys from `begin` (inclusive) to `end` (exclusive).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interval {
    pub begin: Bytes,
    /// `None` if the range has no end.
    pub end: Option<Bytes>,
}

impl Interval {
    /// Converts the key and range end of a request.
    pub fn of(key: &[u8], range_end: &[u8]) -> Interval {
        let begin = Bytes::copy_from_slice(key);
        let end = match range_end {
            b"" => Some(next_key(key)),
            FROM_KEY => None,
            end => Some(Bytes::copy_from_slice(end)),
        };
        Interval { begin, end }
    }

    fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.begin)
    }
}

/// The smallest key greater than `key`.
fn next_key(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len().saturating_add(1));
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}

/// Compares two range ends. `None` means "no end" and is greater than every other end.
fn compare_ends(left: Option<&[u8]>, right: Option<&[u8]>) -> Ordering {
    match (left, right) {
        (Some(left), Some(right)) => left.cmp(right),
        (None, None) => Ordering::Equal,
        (None, Some(_)) => Ordering::Greater,
        (Some(_), None) => Ordering::Less,
    }
}

/// A set of keys, stored as sorted ranges that do not touch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeySet(Vec<Interval>);

impl FromIterator<Interval> for KeySet {
    fn from_iter<T: IntoIterator<Item = Interval>>(intervals: T) -> KeySet {
        let mut sorted: Vec<Interval> = intervals
            .into_iter()
            .filter(|interval| !interval.is_empty())
            .collect();
        sorted.sort_by(|left, right| left.begin.cmp(&right.begin));
        let mut union: Vec<Interval> = Vec::with_capacity(sorted.len());
        for interval in sorted {
            match union.last_mut() {
                Some(last) if last.end.as_ref().is_none_or(|end| *end >= interval.begin) => {
                    if compare_ends(last.end.as_deref(), interval.end.as_deref()).is_lt() {
                        last.end = interval.end;
                    }
                }
                _ => union.push(interval),
            }
        }
        KeySet(union)
    }
}

impl KeySet {
    /// Whether the set contains every key of `other`.
    pub(crate) fn includes(&self, other: &KeySet) -> bool {
        other.0.iter().all(|wanted| {
            let after = self.0.partition_point(|own| own.begin <= wanted.begin);
            let own = after.checked_sub(1).and_then(|at| self.0.get(at));
            own.is_some_and(|own| compare_ends(own.end.as_deref(), wanted.end.as_deref()).is_ge())
        })
    }

    /// Whether the set contains every key of a requested range. A range whose end is not after its
    /// key is empty. As in etcd, an empty range needs permission too: one interval of the set must
    /// contain `key` and begin before `range_end`.
    pub fn covers(&self, key: &[u8], range_end: &[u8]) -> bool {
        // Only the last interval that begins at or before the key can contain it.
        let first_after_key = self
            .0
            .partition_point(|interval| interval.begin.as_ref() <= key);
        let Some(interval) = first_after_key.checked_sub(1).and_then(|at| self.0.get(at)) else {
            return false;
        };
        let end = interval.end.as_deref();
        if end.is_some_and(|end| key >= end) {
            return false;
        }
        match range_end {
            b"" => true,
            FROM_KEY => end.is_none(),
            requested_end if requested_end <= key => interval.begin.as_ref() < requested_end,
            requested_end => compare_ends(end, Some(requested_end)).is_ge(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// All keys of one or two bytes, from an alphabet of three bytes.
    fn universe() -> Vec<Vec<u8>> {
        let letters = [0_u8, b'a', b'b'];
        let mut keys: Vec<Vec<u8>> = letters.iter().map(|letter| vec![*letter]).collect();
        for first in letters {
            keys.extend(letters.map(|second| vec![first, second]));
        }
        keys.sort();
        keys
    }

    /// Whether a key is in a range, as etcd's API defines it.
    fn contains(range: &(Vec<u8>, Vec<u8>), key: &[u8]) -> bool {
        let (begin, end) = range;
        match end.as_slice() {
            b"" => key == begin.as_slice(),
            b"\0" => key >= begin.as_slice(),
            end => key >= begin.as_slice() && key < end,
        }
    }

    fn union(ranges: &[(Vec<u8>, Vec<u8>)]) -> KeySet {
        let intervals = ranges.iter().map(|(key, end)| Interval::of(key, end));
        intervals.collect()
    }

    fn ranges() -> impl Strategy<Value = Vec<(Vec<u8>, Vec<u8>)>> {
        let keys = universe();
        let mut ends = keys.clone();
        ends.push(Vec::new());
        let range = (
            proptest::sample::select(keys),
            proptest::sample::select(ends),
        );
        proptest::collection::vec(range, 0..5)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        /// A range is covered if and only if each of its keys is covered. To check longer keys too, the test
        /// appends some bytes to each key of `universe()`.
        #[test]
        fn a_range_is_covered_if_each_of_its_keys_is(
            granted in ranges(),
            begin in proptest::sample::select(universe()),
            end in proptest::sample::select({
                let mut ends = universe();
                ends.push(Vec::new());
                ends
            }),
        ) {
            let mut keys = universe();
            keys.extend(universe().into_iter().map(|mut key| { key.extend([0, 0]); key }));
            keys.extend(universe().into_iter().map(|mut key| { key.push(0xff); key }));
            keys.push(vec![0xff; 3]);
            let range = (begin.clone(), end.clone());
            let requested_keys: Vec<_> = keys.iter().filter(|key| contains(&range, key)).collect();
            if requested_keys.is_empty() {
                return Ok(());
            }
            let all_granted = requested_keys
                .iter()
                .all(|key| granted.iter().any(|granted| contains(granted, key)));
            let covered = union(&granted).covers(&begin, &end);
            prop_assert_eq!(covered, all_granted, "{:?}", union(&granted));
        }
    }

    #[test]
    fn ranges_that_touch_are_merged() {
        let range = |key: &str, end: &str| (key.into(), end.into());
        let touching = union(&[range("a", "c"), range("c", "e"), range("d", "f")]);
        assert!(touching.covers(b"a", b"f"));
        assert!(!touching.covers(b"a", b"g") && !touching.covers(b"a", b"\0"));
        let apart = union(&[range("a", "c"), range("d", "f")]);
        assert!(!apart.covers(b"a", b"f"));
        assert!(apart.covers(b"b\xff", b"") && !apart.covers(b"c", b""));
        let point = union(&[range("k", "")]);
        assert!(point.covers(b"k", b"k\0") && !point.covers(b"k", b"l"));
        assert!(!point.covers(b"k\0", b""));
        let all = union(&[range("\0", "\0")]);
        assert!(all.covers(b"\0", b"\0") && all.covers(b"x", b""));
    }

    #[test]
    fn an_empty_range_needs_permission_for_both_bounds() {
        let granted = union(&[("b".into(), "m".into())]);
        assert!(granted.covers(b"k", b"c"));
        assert!(!granted.covers(b"x", b"c") && !granted.covers(b"k", b"a"));
        assert!(!granted.covers(b"b", b"b"));
    }
}
