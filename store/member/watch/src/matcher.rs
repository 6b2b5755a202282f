//! Finds the watched keys and ranges that contain a key.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;

use crate::interval_tree::{End, Intervals};

/// The ids of the watches of a group, by key or range. A read of the history has a clone while it runs.
pub(crate) type Scopes = Arc<Matcher<Vec<i64>>>;

/// The key or range of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Scope {
    Key(Bytes),
    Range(Bytes, End),
}

impl Scope {
    /// Interprets a key and range end as etcd does: an empty key means a zero byte, and a range end
    /// of one zero byte means no end. Returns `None` for an empty range. The bytes are copied, because
    /// a watch lives much longer than the network buffer of its request.
    pub(crate) fn new(key: &[u8], range_end: &[u8]) -> Option<Scope> {
        let key = if key.is_empty() { b"\0" } else { key };
        let start = Bytes::copy_from_slice(key);
        match range_end {
            b"" => Some(Scope::Key(start)),
            b"\0" => Some(Scope::Range(start, End::Never)),
            end if key < end => Some(Scope::Range(
                start,
                End::Before(Bytes::copy_from_slice(end)),
            )),
            _ => None,
        }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        match self {
            Scope::Key(own) => own == key,
            Scope::Range(start, end) => start[..] <= *key && end.is_after(key),
        }
    }

    /// Like [`Scope::range`]. The result shares the bytes of the scope.
    pub(crate) fn to_range(&self) -> (Bytes, Bytes) {
        match self {
            Scope::Key(key) => (key.clone(), Bytes::new()),
            Scope::Range(start, End::Never) => (start.clone(), Bytes::from_static(b"\0")),
            Scope::Range(start, End::Before(end)) => (start.clone(), end.clone()),
        }
    }

    /// Converts back to key and range end.
    pub(crate) fn range(&self) -> (&[u8], &[u8]) {
        match self {
            Scope::Key(key) => (key, b""),
            Scope::Range(start, End::Never) => (start, b"\0"),
            Scope::Range(start, End::Before(end)) => (start, end),
        }
    }
}

/// A map from scopes to values: single keys in a hash map, ranges in an interval tree.
#[derive(Debug, Clone)]
pub(crate) struct Matcher<V> {
    keys: HashMap<Bytes, V>,
    ranges: Intervals<V>,
}

impl<V> Default for Matcher<V> {
    fn default() -> Matcher<V> {
        Matcher {
            keys: HashMap::new(),
            ranges: Intervals::default(),
        }
    }
}

impl<V: Default> Matcher<V> {
    pub(crate) fn entry(&mut self, scope: &Scope) -> &mut V {
        match scope {
            Scope::Key(key) => self.keys.entry(key.clone()).or_default(),
            Scope::Range(start, end) => self.ranges.entry(start, end),
        }
    }

    pub(crate) fn get_mut(&mut self, scope: &Scope) -> Option<&mut V> {
        match scope {
            Scope::Key(key) => self.keys.get_mut(key),
            Scope::Range(start, end) => self.ranges.get_mut(start, end),
        }
    }

    pub(crate) fn remove(&mut self, scope: &Scope) {
        match scope {
            Scope::Key(key) => drop(self.keys.remove(key)),
            Scope::Range(start, end) => self.ranges.remove(start, end),
        }
    }

    /// Calls `on_match` with the value of every scope that contains `key`.
    pub(crate) fn visit(&self, key: &[u8], mut on_match: impl FnMut(&V)) {
        if let Some(value) = self.keys.get(key) {
            on_match(value);
        }
        self.ranges.visit(key, &mut on_match);
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        let mut found = false;
        self.visit(key, |_| found = true);
        found
    }

    /// Calls `on_match` with the value of every scope that overlaps `scope`. For a range, this function
    /// checks all entries of the hash map, so call it only rarely.
    pub(crate) fn visit_overlapping(&self, scope: &Scope, mut on_match: impl FnMut(&V)) {
        let (start, end) = match scope {
            Scope::Key(key) => return self.visit(key, on_match),
            Scope::Range(start, end) => (start, end),
        };
        let inside = |key: &Bytes| key >= start && end.is_after(key);
        let keys = self.keys.iter().filter(|(key, _)| inside(key));
        keys.for_each(|(_, value)| on_match(value));
        self.ranges.visit_overlapping(start, end, &mut on_match);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_interpreted_as_in_etcd() {
        let bytes = Bytes::from_static;
        assert_eq!(Scope::new(b"", b""), Some(Scope::Key(bytes(b"\0"))));
        assert_eq!(
            Scope::new(b"", b"\0"),
            Some(Scope::Range(bytes(b"\0"), End::Never))
        );
        let before = End::Before(bytes(b"b"));
        assert_eq!(
            Scope::new(b"a", b"b"),
            Some(Scope::Range(bytes(b"a"), before))
        );
        assert_eq!(Scope::new(b"b", b"b"), None);
        assert_eq!(Scope::new(b"b", b"a"), None);
    }
}
