//! Key-value pairs and events with the fields of etcd's `mvccpb`, as printable text.

use serde::{Deserialize, Serialize};

/// One version of a key. Keys and values are text, so that people can read a history; the load
/// generator writes only text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyValue {
    pub key: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub create_revision: i64,
    pub mod_revision: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub version: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease: i64,
}

/// A change of one key at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Event {
    pub kind: EventKind,
    /// For a delete, only the key and the modification revision are set, as in etcd.
    pub kv: KeyValue,
    #[serde(default, skip_serializing_if = "is_default")]
    pub prev_kv: Option<KeyValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    Put,
    Delete,
}

impl Event {
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.kv.mod_revision
    }

    /// Whether this put created the key. etcd's clients use the same rule.
    #[must_use]
    pub fn is_create(&self) -> bool {
        self.kind == EventKind::Put && self.kv.create_revision == self.kv.mod_revision
    }

    /// The event without the previous value, which only some watchers request.
    #[must_use]
    pub fn without_prev(&self) -> Event {
        Event {
            kind: self.kind,
            kv: self.kv.clone(),
            prev_kv: None,
        }
    }
}

/// Whether `key` lies in the range, by etcd's rules. If `end` is empty, the range is one key. If `end` is
/// one zero byte, the range contains every key from `start` on. Otherwise `end` is exclusive.
#[must_use]
pub fn in_range(key: &str, start: &str, end: &str) -> bool {
    match end {
        "" => key == start,
        "\0" => key >= start,
        _ => key >= start && key < end,
    }
}

/// Fields with their default value are left out of the history file.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_etcd() {
        assert!(in_range("a", "a", ""));
        assert!(!in_range("ab", "a", ""));
        assert!(in_range("zz", "a", "\0"));
        assert!(!in_range("0", "a", "\0"));
        assert!(in_range("a1", "a", "b"));
        assert!(!in_range("b", "a", "b"));
        assert!(!in_range("a", "b", "a"), "an inverted range is empty");
    }
}
