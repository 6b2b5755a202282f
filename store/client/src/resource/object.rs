//! Builds an object from its keys.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mainstay_proto::mvccpb::KeyValue;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Format, Resource};
use crate::error::Error;

/// An object with its spec and status.
#[derive(Clone, Debug)]
pub struct Object<R: Resource> {
    pub name: String,
    /// The spec. For an object that is being deleted, this is the last spec.
    pub spec: R,
    /// The status that the controller has written. `None` also if it cannot be decoded, so that the controller can replace it.
    pub status: Option<R::Status>,
    /// The generation that the status belongs to; 0 if there is no status.
    pub observed_generation: i64,
    /// The create revision. A later object with the same name has a different create revision.
    pub created: i64,
    /// The revision of the last change of the spec.
    pub generation: i64,
    pub finalizers: Vec<String>,
    pub(super) deleting: bool,
    /// The mod revisions of the status key and the finalizer key; 0 if the key does not exist.
    pub(super) status_revision: i64,
    pub(super) finalizers_revision: i64,
    /// The mod revision of the last status that was written through this object; 0 if there is none.
    pub(super) written_revision: Arc<AtomicI64>,
}

impl<R: Resource> Object<R> {
    /// True if the object was deleted but still has finalizers.
    pub fn is_being_deleted(&self) -> bool {
        self.deleting
    }

    /// True if the status belongs to the current spec.
    pub fn is_observed(&self) -> bool {
        self.observed_generation == self.generation
    }
}

/// The content of the status key.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StatusRecord<S> {
    pub(super) observed_generation: i64,
    pub(super) status: S,
}

/// The content of the finalizer key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FinalizerRecord {
    pub(super) finalizers: Vec<String>,
    /// The create revision of the object.
    pub(super) created: i64,
    pub(super) generation: i64,
    /// The spec of that generation: the original bytes in base64.
    spec: String,
}

impl FinalizerRecord {
    pub(super) fn new(created: i64, generation: i64, spec: &[u8]) -> FinalizerRecord {
        FinalizerRecord {
            finalizers: Vec::new(),
            created,
            generation,
            spec: STANDARD.encode(spec),
        }
    }

    fn spec(&self) -> Result<Vec<u8>, String> {
        let decoded = STANDARD.decode(&self.spec);
        decoded.map_err(|error| format!("last spec: {error}"))
    }
}

/// What a key of an object contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyRole {
    Spec,
    Status,
    Finalizers,
}

/// The key prefixes of one resource kind.
#[derive(Clone, Debug)]
pub(crate) struct KeyLayout {
    spec: String,
    status: String,
    finalizers: String,
}

impl KeyLayout {
    pub(crate) fn of(kind: &str) -> KeyLayout {
        KeyLayout {
            spec: format!("{kind}/"),
            status: format!("{kind}.status/"),
            finalizers: format!("{kind}.held/"),
        }
    }

    pub(crate) fn key(&self, role: KeyRole, name: &str) -> String {
        let prefix = match role {
            KeyRole::Spec => &self.spec,
            KeyRole::Status => &self.status,
            KeyRole::Finalizers => &self.finalizers,
        };
        format!("{prefix}{name}")
    }

    /// The range that contains all keys of the kind. It may also contain other keys that begin with `<kind>.`.
    /// The range is from `<kind>.` to `<kind>0`, because `.`, `/` and `0` are consecutive bytes.
    pub(crate) fn range(&self) -> (String, String) {
        let kind = self.spec.trim_end_matches('/');
        (format!("{kind}."), format!("{kind}0"))
    }

    /// Returns the role and the object name of a key; `None` if the key does not belong to this kind.
    pub(crate) fn parse<'a>(&self, key: &'a [u8]) -> Option<(KeyRole, &'a str)> {
        let key = std::str::from_utf8(key).ok()?;
        let roles = [
            (KeyRole::Spec, &self.spec),
            (KeyRole::Status, &self.status),
            (KeyRole::Finalizers, &self.finalizers),
        ];
        roles.into_iter().find_map(|(role, prefix)| {
            let name = key.strip_prefix(prefix.as_str())?;
            (!name.is_empty()).then_some((role, name))
        })
    }
}

/// The existing keys of one object.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectKeys {
    pub(crate) spec: Option<Arc<KeyValue>>,
    pub(crate) status: Option<Arc<KeyValue>>,
    pub(crate) finalizers: Option<Arc<KeyValue>>,
}

impl ObjectKeys {
    /// The status key, if the object itself does not exist any more.
    pub(crate) fn orphaned_status(&self) -> Option<&KeyValue> {
        let gone = self.spec.is_none() && self.finalizers.is_none();
        self.status.as_deref().filter(|_| gone)
    }

    /// Decodes the object; `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error::Value`] if the spec cannot be decoded.
    pub(crate) fn object<R: Resource>(&self, name: &str) -> Result<Option<Object<R>>, Error> {
        let finalizers_revision = self.finalizers.as_deref().map_or(0, |kv| kv.mod_revision);
        let record = self.finalizer_record()?;
        let spec_key = self.spec.as_deref();
        // A new object with the same name is ignored until the old one is deleted completely.
        let is_deleted = |record: &FinalizerRecord| {
            spec_key.is_none_or(|kv| kv.create_revision != record.created)
        };
        let deleted_record = record.as_ref().filter(|record| is_deleted(record));
        let (bytes, created, generation) = match (deleted_record, spec_key) {
            (Some(record), _) => {
                let spec = record.spec().map_err(|reason| value_error(name, reason))?;
                (spec, record.created, record.generation)
            }
            (None, Some(kv)) => (kv.value.to_vec(), kv.create_revision, kv.mod_revision),
            (None, None) => return Ok(None),
        };
        let spec = R::Format::decode(&bytes).map_err(|reason| {
            match deleted_record.and(self.finalizers.as_deref()) {
                Some(kv) => cleanup_error(kv, reason),
                None => value_error(name, reason),
            }
        })?;
        // If a client deletes only the spec key and creates it again, the status of the old object still exists.
        // Ignore such a status.
        let status_record = self
            .status
            .as_deref()
            .and_then(decode_or_warn::<StatusRecord<R::Status>>);
        let status_record = status_record.filter(|record| record.observed_generation >= created);
        let (status, observed_generation) = match status_record {
            Some(record) => (Some(record.status), record.observed_generation),
            None => (None, 0),
        };
        Ok(Some(Object {
            name: name.to_owned(),
            spec,
            status,
            observed_generation,
            created,
            generation,
            deleting: deleted_record.is_some(),
            finalizers: record.map_or_else(Vec::new, |record| record.finalizers),
            status_revision: self.status.as_deref().map_or(0, |kv| kv.mod_revision),
            finalizers_revision,
            written_revision: Arc::default(),
        }))
    }

    /// While the spec exists, a controller can replace a damaged record. Afterwards, the record is all that is left of the object.
    pub(super) fn finalizer_record(&self) -> Result<Option<FinalizerRecord>, Error> {
        match (self.finalizers.as_deref(), &self.spec) {
            (Some(kv), None) => serde_json::from_slice(&kv.value)
                .map(Some)
                .map_err(|error| cleanup_error(kv, error)),
            (kv, _) => Ok(kv.and_then(decode_or_warn)),
        }
    }

    pub(super) fn set(&mut self, role: KeyRole, kv: KeyValue) {
        let key = match role {
            KeyRole::Spec => &mut self.spec,
            KeyRole::Status => &mut self.status,
            KeyRole::Finalizers => &mut self.finalizers,
        };
        *key = Some(Arc::new(kv));
    }
}

/// For a key that the controller owns.
fn decode_or_warn<T: DeserializeOwned>(kv: &KeyValue) -> Option<T> {
    let warn = |error: &serde_json::Error| {
        tracing::warn!(key = %kv.key.escape_ascii(), error = error.to_string(), "cannot decode a key, so it counts as missing");
    };
    serde_json::from_slice(&kv.value).inspect_err(warn).ok()
}

fn cleanup_error(kv: &KeyValue, reason: impl Display) -> Error {
    let advice = "the object was deleted, and its finalizers cannot run. Clean up by hand, and delete this key";
    value_error(
        &String::from_utf8_lossy(&kv.key),
        format!("{reason}; {advice}"),
    )
}

pub(super) fn value_error(key: &str, reason: String) -> Error {
    Error::Value {
        key: key.to_owned(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::resource::Json;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Workers {
        count: u32,
    }

    impl Resource for Workers {
        const KIND: &'static str = "fleet/workers";
        type Status = u32;
        type Format = Json;
    }

    fn kv(value: &str, created: i64, changed: i64) -> Option<Arc<KeyValue>> {
        Some(Arc::new(KeyValue {
            key: Bytes::from_static(b"k"),
            value: Bytes::copy_from_slice(value.as_bytes()),
            create_revision: created,
            mod_revision: changed,
            ..KeyValue::default()
        }))
    }

    fn finalizer_key(created: i64, generation: i64, spec: &str) -> Option<Arc<KeyValue>> {
        let mut record = FinalizerRecord::new(created, generation, spec.as_bytes());
        record.finalizers.push("fleet".to_owned());
        kv(&serde_json::to_string(&record).unwrap(), 50, 60)
    }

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
        for role in [KeyRole::Spec, KeyRole::Status, KeyRole::Finalizers] {
            let key = layout.key(role, "blue");
            assert!(from < key && key < to, "{key}");
        }
    }

    #[test]
    fn an_object_is_decoded_from_its_keys() {
        let keys = ObjectKeys {
            spec: kv(r#"{"count":3}"#, 5, 9),
            status: kv(r#"{"observedGeneration":7,"status":2}"#, 6, 8),
            finalizers: None,
        };
        let object: Object<Workers> = keys.object("blue").unwrap().unwrap();
        assert_eq!((object.spec.count, object.status), (3, Some(2)));
        assert_eq!((object.created, object.generation), (5, 9));
        assert!(!object.is_observed() && !object.is_being_deleted());
    }

    #[test]
    fn a_new_object_does_not_get_the_status_of_a_deleted_one() {
        let keys = ObjectKeys {
            spec: kv(r#"{"count":3}"#, 11, 11),
            status: kv(r#"{"observedGeneration":7,"status":2}"#, 6, 8),
            finalizers: None,
        };
        let object: Object<Workers> = keys.object("blue").unwrap().unwrap();
        assert_eq!((object.status, object.observed_generation), (None, 0));
        // The next update of the status must be able to overwrite the old key.
        assert_eq!(object.status_revision, 8);
    }

    #[test]
    fn finalizers_keep_a_deleted_object_even_if_its_key_is_created_again() {
        for spec in [None, kv(r#"{"count":9}"#, 70, 70)] {
            let keys = ObjectKeys {
                spec,
                status: None,
                finalizers: finalizer_key(5, 9, r#"{"count":3}"#),
            };
            let object: Object<Workers> = keys.object("blue").unwrap().unwrap();
            assert!(object.is_being_deleted());
            assert_eq!((object.spec.count, object.created), (3, 5));
        }
    }

    #[test]
    fn a_decoding_error_contains_the_object_name() {
        let keys = ObjectKeys {
            spec: kv(r#"{"count":"many"}"#, 5, 9),
            ..ObjectKeys::default()
        };
        let error = keys.object::<Workers>("blue").unwrap_err().to_string();
        assert!(error.starts_with("blue: invalid type"), "{error}");
    }
}
