//! Key ranges, and the namespace prefix of a client.

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;

/// In etcd, this range end means that the range has no upper limit.
const OPEN_END: &[u8] = &[0];
/// The lowest valid key: etcd does not accept an empty one.
const LOWEST_KEY: &[u8] = &[0];

/// One key or a range of keys, inside the namespace of a client. As in etcd, an empty `end` means one key,
/// and a single zero byte means all keys from `key` on. A range with an empty `key` begins at the first key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) key: Bytes,
    pub(crate) end: Bytes,
}

impl KeyRange {
    pub(crate) fn one(key: &[u8]) -> KeyRange {
        KeyRange {
            key: Bytes::copy_from_slice(key),
            end: Bytes::new(),
        }
    }

    /// All keys that begin with `key`. An empty `key` means all keys.
    pub(crate) fn with_prefix(self) -> KeyRange {
        let end = after_prefix(&self.key);
        KeyRange { end, ..self }
    }

    /// `key` and all keys after it.
    pub(crate) fn onwards(self) -> KeyRange {
        KeyRange {
            key: self.key,
            end: Bytes::from_static(OPEN_END),
        }
    }

    /// The keys from `key` to `end` (exclusive).
    pub(crate) fn until(self, end: &[u8]) -> KeyRange {
        KeyRange {
            key: self.key,
            end: Bytes::copy_from_slice(end),
        }
    }
}

/// Returns the first key after all keys that begin with `prefix`. It increments the last byte that is not
/// 0xff and drops the bytes after that byte.
fn after_prefix(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return Bytes::from(end);
        }
    }
    Bytes::from_static(OPEN_END)
}

/// The prefix that a client adds to each key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Namespace(Bytes);

impl Namespace {
    pub(crate) fn new(prefix: &[u8]) -> Namespace {
        Namespace(Bytes::copy_from_slice(prefix))
    }

    /// A namespace inside this one.
    pub(crate) fn within(&self, prefix: &[u8]) -> Namespace {
        Namespace(self.key(prefix))
    }

    pub(crate) fn key(&self, key: &[u8]) -> Bytes {
        match self.0.is_empty() {
            true => Bytes::copy_from_slice(key),
            false => Bytes::from([&self.0[..], key].concat()),
        }
    }

    /// Adds the prefix to a range. The result has the form that etcd accepts.
    pub(crate) fn keys(&self, keys: &KeyRange) -> KeyRange {
        let end = match &keys.end[..] {
            [] => Bytes::new(),
            OPEN_END => after_prefix(&self.0),
            end => self.key(end),
        };
        let key = match self.key(&keys.key) {
            key if key.is_empty() && !end.is_empty() => Bytes::from_static(LOWEST_KEY),
            key => key,
        };
        KeyRange { key, end }
    }

    /// Removes the prefix from a key.
    pub(crate) fn strip(&self, key: Bytes) -> Bytes {
        match key.starts_with(&self.0) {
            true => key.slice(self.0.len()..),
            false => key,
        }
    }

    pub(crate) fn strip_kv(&self, mut kv: KeyValue) -> KeyValue {
        kv.key = self.strip(kv.key);
        kv
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_of_a_prefix_ends_at_the_first_key_without_that_prefix() {
        let end = |prefix: &[u8]| KeyRange::one(prefix).with_prefix().end.to_vec();
        assert_eq!(end(b"ab"), b"ac");
        assert_eq!(end(b"a\xff\xff"), b"b");
        assert_eq!(end(b"\xff"), OPEN_END);
        assert_eq!(end(b""), OPEN_END);
        let all = Namespace::default().keys(&KeyRange::one(b"").with_prefix());
        assert_eq!((&all.key[..], &all.end[..]), (LOWEST_KEY, OPEN_END));
    }

    #[test]
    fn every_range_stays_inside_the_namespace() {
        let namespace = Namespace::new(b"app/");
        let keys = |keys: KeyRange| {
            let inside = namespace.keys(&keys);
            (inside.key.to_vec(), inside.end.to_vec())
        };
        assert_eq!(keys(KeyRange::one(b"k")), (b"app/k".to_vec(), Vec::new()));
        let all = (b"app/".to_vec(), b"app0".to_vec());
        assert_eq!(keys(KeyRange::one(b"").with_prefix()), all);
        assert_eq!(keys(KeyRange::one(b"").onwards()), all);
        let k_to_l = (b"app/k".to_vec(), b"app/l".to_vec());
        assert_eq!(keys(KeyRange::one(b"k").with_prefix()), k_to_l);
        assert_eq!(keys(KeyRange::one(b"k").until(b"l")), k_to_l);
        let rest = (b"app/k".to_vec(), b"app0".to_vec());
        assert_eq!(keys(KeyRange::one(b"k").onwards()), rest);
        // The range after the key "app/", which is the empty key of this namespace.
        let after_empty = (b"app/\0".to_vec(), b"app0".to_vec());
        assert_eq!(keys(KeyRange::one(b"\0").onwards()), after_empty);
    }

    #[test]
    fn the_namespace_is_removed_from_returned_keys() {
        let namespace = Namespace::new(b"app/").within(b"one/");
        assert_eq!(namespace.strip(namespace.key(b"k")), "k");
        assert_eq!(namespace.strip(namespace.key(b"")), "");
    }
}
