//! Reads stored resources that have the first spelling of their fields.
//!
//! [`SPELLINGS`] lists the old spellings of fields. The rest of the operator knows only the new ones: a spec is converted while
//! it is read. The stored resource stays as its author wrote it, so that Git and Kubernetes do not differ. `legacy/schema.rs`
//! adds the old spellings to the CRDs.

mod schema;
#[cfg(test)]
mod tests;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::MainstayClusterSpec;
use crate::access::MainstayUserSpec;
use crate::backup::MainstayBackupScheduleSpec;
use crate::keyset::MainstayKeySetSpec;

pub(crate) use schema::extend;

/// An old spelling of a field.
struct Spelling {
    kind: &'static str,
    /// The JSON pointer from the spec to the object that has the field.
    parent: &'static str,
    old: &'static str,
    new: &'static str,
    form: Form,
}

/// How the old value becomes the new one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The value is a name in both spellings.
    Name,
    /// A name has become an object with the field `name`.
    Reference,
    /// The new boolean is also true if the old one is.
    Switch,
    /// The new boolean is also true if the old field has the value `on`.
    Choice { off: &'static str, on: &'static str },
}

#[rustfmt::skip]
const SPELLINGS: &[Spelling] = &[
    spelling("MainstayCluster", "/storage", "class", "storageClassName", Form::Name),
    spelling("MainstayCluster", "/auth", "rootSecret", "rootSecret", Form::Reference),
    credentials("MainstayCluster", "/bootstrap/restoreFrom/from/at/s3"),
    credentials("MainstayBackup", "/destination/s3"),
    credentials("MainstayBackupSchedule", "/destination/s3"),
    spelling("MainstayBackupSchedule", "", "suspended", "suspend", Form::Switch),
    spelling("MainstayUser", "/password", "secretName", "secret", Form::Reference),
    spelling("MainstayKeySet", "", "suspended", "suspend", Form::Switch),
    spelling("MainstayKeySet", "", "unlisted", "prune", Form::Choice { off: "Keep", on: "Delete" }),
];

const fn spelling(
    kind: &'static str,
    parent: &'static str,
    old: &'static str,
    new: &'static str,
    form: Form,
) -> Spelling {
    Spelling {
        kind,
        parent,
        old,
        new,
        form,
    }
}

const fn credentials(kind: &'static str, parent: &'static str) -> Spelling {
    let field = "credentialsSecret";
    spelling(kind, parent, field, field, Form::Reference)
}

fn spellings_of(kind: &str) -> impl Iterator<Item = &'static Spelling> {
    SPELLINGS.iter().filter(move |row| row.kind == kind)
}

impl Spelling {
    /// The value for the new field. `None` if the old field is missing or has no effect.
    fn new_value(&self, spec: &Value) -> Option<Value> {
        let old = spec.pointer(self.parent)?.get(self.old)?;
        match self.form {
            Form::Name => old.is_string().then(|| old.clone()),
            Form::Reference => old.is_string().then(|| json!({"name": old})),
            Form::Switch => (old == true).then_some(Value::Bool(true)),
            Form::Choice { on, .. } => (old == on).then_some(Value::Bool(true)),
        }
    }
}

fn convert(kind: &str, spec: &mut Value) {
    for row in spellings_of(kind) {
        let value = row.new_value(spec);
        let parent = spec.pointer_mut(row.parent).and_then(Value::as_object_mut);
        let (Some(value), Some(parent)) = (value, parent) else {
            continue;
        };
        // If both fields name an object, the CRD requires the same name, and the new field can say more, such as a key.
        let new = parent.entry(row.new).or_insert(Value::Null);
        if !new.is_object() {
            *new = value;
        }
    }
}

/// The specs have `#[serde(remote = "Self")]`, so serde derives plain functions instead of these implementations.
macro_rules! convert_while_reading {
    ($($kind:literal: $spec:ty,)*) => {$(
        impl<'de> Deserialize<'de> for $spec {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let mut spec = Value::deserialize(deserializer)?;
                convert($kind, &mut spec);
                <$spec>::deserialize(spec).map_err(D::Error::custom)
            }
        }

        impl Serialize for $spec {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                <$spec>::serialize(self, serializer)
            }
        }
    )*};
}

convert_while_reading! {
    "MainstayCluster": MainstayClusterSpec,
    "MainstayBackupSchedule": MainstayBackupScheduleSpec,
    "MainstayUser": MainstayUserSpec,
    "MainstayKeySet": MainstayKeySetSpec,
}

/// Reads a reference that may be a plain name. A bucket needs this in addition to [`convert`], because its location is also
/// stored outside of specs: in the operator's record during a restore, and in the arguments of jobs.
pub(crate) fn reference<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<T, D::Error> {
    let value = match Value::deserialize(deserializer)? {
        Value::String(name) => json!({"name": name}),
        other => other,
    };
    T::deserialize(value).map_err(D::Error::custom)
}
