//! Finds a key that one branch of a txn writes twice: two puts, or a put and a delete.
//!
//! Only one branch of a nested txn is executed, so both branches can put the same key. The other
//! operations of the parent txn, including its other nested txns, must not put that key. As in etcd, a
//! nested txn can delete a key that an earlier nested txn has put, but it cannot put a key that an
//! earlier one has deleted. The check takes O(n log n) for each level of nesting.

use std::collections::{BTreeMap, BTreeSet};

use mainstay_proto::etcdserverpb::{RequestOp, request_op::Request};

use crate::error::Error;

/// The keys that a list of operations puts, and the ranges that it deletes.
#[derive(Default)]
pub struct WrittenKeys<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Ranges<'a>,
}

/// Checks one branch with all its nested txns.
pub fn check_branch(ops: &[RequestOp]) -> Result<WrittenKeys<'_>, Error> {
    let mut written = WrittenKeys::default();
    for op in ops {
        if let Some(Request::RequestDeleteRange(delete)) = &op.request {
            written.deletes.add(&delete.key, &delete.range_end);
        }
    }
    for op in ops {
        if let Some(Request::RequestTxn(inner)) = &op.request {
            written.add_nested(check_branch(&inner.success)?, check_branch(&inner.failure)?)?;
        }
    }
    for op in ops {
        if let Some(Request::RequestPut(put)) = &op.request {
            written.put(&put.key)?;
        }
    }
    Ok(written)
}

impl<'a> WrittenKeys<'a> {
    fn put(&mut self, key: &'a [u8]) -> Result<(), Error> {
        if self.deletes.contains(key) || !self.puts.insert(key) {
            return Err(Error::DuplicateKey);
        }
        Ok(())
    }

    fn add_nested(
        &mut self,
        success: WrittenKeys<'a>,
        failure: WrittenKeys<'a>,
    ) -> Result<(), Error> {
        // Both branches are compared with the keys that were collected before, not with each other.
        for key in success.puts.iter().chain(&failure.puts) {
            if self.puts.contains(key) || self.deletes.contains(key) {
                return Err(Error::DuplicateKey);
            }
        }
        self.puts.extend(success.puts);
        self.puts.extend(failure.puts);
        self.deletes.merge(success.deletes);
        self.deletes.merge(failure.deletes);
        Ok(())
    }
}

/// A union of half-open key ranges. They are stored as disjoint ranges, in a map from start to end.
#[derive(Default)]
struct Ranges<'a>(BTreeMap<&'a [u8], End<'a>>);

/// The end of a range.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End<'a> {
    Before(&'a [u8]),
    /// The range ends with this key and includes it. An exclusive end would be the next possible
    /// key, which is not in the request and so cannot be borrowed from it.
    After(&'a [u8]),
}

impl<'a> Ranges<'a> {
    fn add(&mut self, key: &'a [u8], range_end: &'a [u8]) {
        let end = if range_end.is_empty() {
            End::After(key)
        } else {
            End::Before(range_end)
        };
        // A range whose end is before its start contains no key, so it is ignored. This includes
        // ranges whose end is a single zero byte: as in etcd, this check does not know that such an
        // end means "all keys from the start on".
        if end.covers(key) {
            self.insert(key, end);
        }
    }

    fn insert(&mut self, start: &'a [u8], end: End<'a>) {
        let mut from = start;
        let mut until = end;
        if let Some((other_start, other_end)) = self.0.range(..=start).next_back()
            && other_end.reaches(start)
        {
            from = other_start;
            until = until.later(*other_end);
        }
        let overlapping: Vec<_> = self
            .0
            .range(from..)
            .take_while(|(other_start, _)| until.reaches(other_start))
            .map(|(other_start, other_end)| (*other_start, *other_end))
            .collect();
        for (other_start, other_end) in overlapping {
            self.0.remove(other_start);
            until = until.later(other_end);
        }
        self.0.insert(from, until);
    }

    fn merge(&mut self, other: Ranges<'a>) {
        for (start, end) in other.0 {
            self.insert(start, end);
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.0
            .range(..=key)
            .next_back()
            .is_some_and(|(_, end)| end.covers(key))
    }
}

impl<'a> End<'a> {
    /// Whether the range with this end contains `key`. The key must not be before the start of the range.
    fn covers(self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => key < end,
            End::After(last) => key <= last,
        }
    }

    /// Whether a range that begins at `start` overlaps or touches the range with this end.
    fn reaches(self, start: &[u8]) -> bool {
        match self {
            End::Before(end) => start <= end,
            End::After(last) => start <= last,
        }
    }

    fn later(self, other: End<'a>) -> End<'a> {
        let other_is_later = match (self, other) {
            (End::Before(a), End::Before(b)) => a < b,
            (End::After(a), End::After(b)) => a < b,
            (End::Before(a), End::After(b)) => a <= b,
            (End::After(a), End::Before(b)) => a < b,
        };
        if other_is_later { other } else { self }
    }
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};

    use super::*;

    fn put(key: &'static str) -> RequestOp {
        let request = PutRequest {
            key: key.into(),
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestPut(request)),
        }
    }

    fn delete(key: &'static str, end: &'static str) -> RequestOp {
        let request = DeleteRangeRequest {
            key: key.into(),
            range_end: end.into(),
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestDeleteRange(request)),
        }
    }

    fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
        let inner = TxnRequest {
            success,
            failure,
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestTxn(inner)),
        }
    }

    fn has_duplicates(ops: Vec<RequestOp>) -> bool {
        matches!(check_branch(&ops), Err(Error::DuplicateKey))
    }

    #[test]
    fn duplicates_on_one_level_are_found() {
        assert!(has_duplicates(vec![put("a"), put("a")]));
        assert!(has_duplicates(vec![put("b"), delete("a", "c")]));
        assert!(has_duplicates(vec![delete("a", "c"), put("b")]));
        assert!(has_duplicates(vec![delete("a", ""), put("a")]));
        assert!(!has_duplicates(vec![delete("a", "c"), put("c")]));
        assert!(!has_duplicates(vec![delete("a", "c"), delete("b", "d")]));
        assert!(!has_duplicates(vec![delete("c", "a"), put("b")]));
        assert!(!has_duplicates(vec![delete("a", "\0"), put("b")]));
        assert!(!has_duplicates(vec![put("a"), put("b")]));
    }

    #[test]
    fn duplicates_in_nested_txns_are_found() {
        assert!(has_duplicates(vec![put("a"), txn(vec![put("a")], vec![])]));
        assert!(has_duplicates(vec![
            delete("a", "c"),
            txn(vec![], vec![put("b")])
        ]));
        assert!(has_duplicates(vec![
            txn(vec![delete("a", "c")], vec![]),
            put("b")
        ]));
        assert!(!has_duplicates(vec![txn(vec![put("a")], vec![put("a")])]));
        assert!(has_duplicates(vec![
            txn(vec![put("a")], vec![]),
            txn(vec![], vec![put("a")])
        ]));
        assert!(has_duplicates(vec![
            txn(vec![delete("a", "")], vec![]),
            txn(vec![put("a")], vec![])
        ]));
        assert!(!has_duplicates(vec![
            txn(vec![put("a")], vec![]),
            txn(vec![delete("a", "")], vec![])
        ]));
        assert!(!has_duplicates(vec![txn(
            vec![put("a")],
            vec![delete("a", "")]
        )]));
    }

    #[test]
    fn a_union_contains_the_keys_of_all_its_ranges() {
        let keys = ["a", "aa", "b", "bb", "c", "d", "e", "ea", "f"];
        let bounds = [
            ("b", "c"),
            ("a", ""),
            ("e", ""),
            ("aa", "bb"),
            ("d", "ea"),
            ("a", "b"),
        ];
        for rotation in 0..bounds.len() {
            let mut union = Ranges::default();
            let mut order = bounds;
            order.rotate_left(rotation);
            for (start, end) in order {
                union.add(start.as_bytes(), end.as_bytes());
            }
            for key in keys {
                let expected = bounds.iter().any(|(start, end)| {
                    if end.is_empty() {
                        key == *start
                    } else {
                        (*start..*end).contains(&key)
                    }
                });
                assert_eq!(
                    union.contains(key.as_bytes()),
                    expected,
                    "key {key}, with the order of the ranges rotated by {rotation}"
                );
            }
        }
    }
}
