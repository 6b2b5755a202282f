//! The JSON records that the library stores beside a spec.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mainstay_proto::mvccpb::KeyValue;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

/// The content of the status key.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "S: Deserialize<'de>"))]
pub(super) struct StatusRecord<S> {
    #[serde(default)]
    pub(super) observed_generation: i64,
    /// Missing if the key only reports an error.
    #[serde(default, deserialize_with = "even_if_null")]
    pub(super) status: Option<S>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<SpecError>,
}

/// A status such as `()` is stored as `null`.
fn even_if_null<'de, D: Deserializer<'de>, S: Deserialize<'de>>(
    value: D,
) -> Result<Option<S>, D::Error> {
    S::deserialize(value).map(Some)
}

/// Why the spec of an object cannot be decoded.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SpecError {
    pub(crate) message: String,
    /// The generation of that spec.
    pub(crate) generation: i64,
    /// The spec that controllers use in the meantime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_good: Option<SavedSpec>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SavedSpec {
    pub(super) generation: i64,
    /// The original bytes in base64.
    spec: String,
}

impl SavedSpec {
    pub(super) fn new(generation: i64, spec: &[u8]) -> SavedSpec {
        SavedSpec {
            generation,
            spec: STANDARD.encode(spec),
        }
    }

    pub(super) fn bytes(&self) -> Result<Vec<u8>, String> {
        STANDARD
            .decode(&self.spec)
            .map_err(|error| format!("last spec: {error}"))
    }
}

/// The content of the finalizer key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FinalizerRecord {
    pub(super) finalizers: Vec<String>,
    /// The create revision of the object.
    pub(super) created: i64,
    #[serde(flatten)]
    pub(super) saved: SavedSpec,
}

/// Refers to one object, and not to a later one with the same name. It can be part of a spec or a status, and a key of an index.
/// [`Object::reference`](super::Object::reference) makes one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ObjectRef {
    /// The object's [`KIND`](super::Resource::KIND).
    pub kind: String,
    pub name: String,
    /// The object's create revision.
    pub created: i64,
}

/// For a key that the library writes.
pub(super) fn decode_or_warn<T: DeserializeOwned>(kv: &KeyValue) -> Option<T> {
    let warn = |error: &serde_json::Error| {
        tracing::warn!(key = %kv.key.escape_ascii(), error = error.to_string(), "cannot decode a key, so it counts as missing");
    };
    serde_json::from_slice(&kv.value).inspect_err(warn).ok()
}
