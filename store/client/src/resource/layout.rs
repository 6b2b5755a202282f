//! The keys of the objects of one kind.

use std::sync::Arc;

use mainstay_proto::mvccpb::KeyValue;

use crate::kv::Compare;
use crate::reflector::Keys;

/// What a key of an object contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyRole {
    Spec,
    Status,
    Finalizers,
    Owner,
}

impl KeyRole {
    pub(crate) const ALL: [KeyRole; 4] = [
        KeyRole::Spec,
        KeyRole::Status,
        KeyRole::Finalizers,
        KeyRole::Owner,
    ];

    /// What stands between the kind and the name.
    fn infix(self) -> &'static str {
        match self {
            KeyRole::Spec => "/",
            KeyRole::Status => ".status/",
            KeyRole::Finalizers => ".held/",
            KeyRole::Owner => ".owned-by/",
        }
    }
}

/// The keys of one resource kind.
#[derive(Clone, Debug)]
pub(crate) struct KeyLayout {
    kind: Arc<str>,
}

impl KeyLayout {
    pub(crate) fn of(kind: &str) -> KeyLayout {
        KeyLayout { kind: kind.into() }
    }

    pub(crate) fn kind(&self) -> &str {
        &self.kind
    }

    pub(crate) fn key(&self, role: KeyRole, name: &str) -> String {
        [&self.kind, role.infix(), name].concat()
    }

    /// The range that contains all keys of the kind. It may also contain other keys that begin with `<kind>.`.
    /// The range is from `<kind>.` to `<kind>0`, because `.`, `/` and `0` are consecutive bytes.
    pub(crate) fn range(&self) -> (String, String) {
        let kind = self.kind.trim_end_matches('/');
        (format!("{kind}."), format!("{kind}0"))
    }

    /// Returns the role and the object name of a key; `None` if the key does not belong to this kind.
    pub(crate) fn parse<'a>(&self, key: &'a [u8]) -> Option<(KeyRole, &'a str)> {
        let after_kind = std::str::from_utf8(key).ok()?.strip_prefix(self.kind())?;
        KeyRole::ALL.into_iter().find_map(|role| {
            let name = after_kind.strip_prefix(role.infix())?;
            (!name.is_empty()).then_some((role, name))
        })
    }

    /// The keys of one object in a local copy.
    pub(crate) fn find(&self, keys: &Keys, name: &str) -> ObjectKeys {
        ObjectKeys(KeyRole::ALL.map(|role| keys.get(self.key(role, name).as_bytes()).cloned()))
    }

    /// The condition that this key of an object is still as in `keys`, or still missing.
    pub(crate) fn is_unchanged(&self, role: KeyRole, name: &str, keys: &ObjectKeys) -> Compare {
        Compare::unchanged_since(self.key(role, name), keys.revision(role))
    }
}

/// The existing keys of one object.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectKeys([Option<Arc<KeyValue>>; KeyRole::ALL.len()]);

impl ObjectKeys {
    pub(crate) fn get(&self, role: KeyRole) -> Option<&KeyValue> {
        self.0[role as usize].as_deref()
    }

    pub(crate) fn set(&mut self, role: KeyRole, kv: KeyValue) {
        self.0[role as usize] = Some(Arc::new(kv));
    }

    /// The mod revision of a key; 0 if the key does not exist.
    pub(crate) fn revision(&self, role: KeyRole) -> i64 {
        self.get(role).map_or(0, |kv| kv.mod_revision)
    }

    /// True if the object does not exist, and is not being deleted either.
    pub(crate) fn is_gone(&self) -> bool {
        self.get(KeyRole::Spec).is_none() && self.get(KeyRole::Finalizers).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_parsed_into_role_and_object_name() {
        let layout = KeyLayout::of("fleet/workers");
        assert_eq!(
            layout.parse(b"fleet/workers/blue"),
            Some((KeyRole::Spec, "blue"))
        );
        assert_eq!(
            layout.parse(b"fleet/workers.status/a/b"),
            Some((KeyRole::Status, "a/b"))
        );
        for other in ["fleet/workers/", "fleet/workers.more/a", "fleet/other/a"] {
            assert_eq!(layout.parse(other.as_bytes()), None, "{other}");
        }
        let (from, to) = layout.range();
        for role in KeyRole::ALL {
            let key = layout.key(role, "blue");
            assert!(from < key && key < to, "{key}");
        }
    }
}
