//! Builds an object from its keys.

use std::fmt::Display;

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;
use serde::de::IgnoredAny;

use super::records::{FinalizerRecord, SavedSpec, SpecError, StatusRecord, decode_or_warn};
use super::{Format, KeyRole, Object, ObjectKeys, ObjectRef, Resource};
use crate::error::Error;
use crate::tasks::contain;

/// What the keys of one object say.
pub(crate) struct Decoded<R: Resource> {
    /// With an `error`, the object has its last good spec. It is missing if there is none.
    pub(crate) object: Option<Object<R>>,
    pub(crate) error: Option<SpecError>,
    /// Whether the status key reports exactly this error, or none if there is none.
    pub(crate) is_reported: bool,
}

/// One version of a spec.
struct Spec<R> {
    value: R,
    bytes: Bytes,
    generation: i64,
}

impl<R: Resource> Spec<R> {
    fn decode(bytes: Bytes, generation: i64) -> Result<Spec<R>, String> {
        let value = contain(|| R::Format::decode(&bytes)).flatten()?;
        Ok(Spec {
            value,
            bytes,
            generation,
        })
    }

    fn of_saved(saved: &SavedSpec) -> Result<Spec<R>, String> {
        Spec::decode(saved.bytes()?.into(), saved.generation)
    }

    fn of_object(object: &Object<R>) -> Spec<R> {
        Spec {
            value: object.spec.clone(),
            bytes: object.spec_bytes.clone(),
            generation: object.generation,
        }
    }

    /// A change of the status leaves the spec as it is, and a copy is faster than decoding.
    fn of_key(kv: &KeyValue, previous: Option<&Object<R>>) -> Result<Spec<R>, String> {
        match previous.filter(|old| old.generation == kv.mod_revision && old.spec_bytes == kv.value)
        {
            Some(old) => Ok(Spec::of_object(old)),
            None => Spec::decode(kv.value.clone(), kv.mod_revision),
        }
    }
}

impl ObjectKeys {
    /// Decodes the object; `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error::Value`] if the spec cannot be decoded.
    pub(super) fn object<R: Resource>(&self, name: &str) -> Result<Option<Object<R>>, Error> {
        let decoded = self.decode(name, None);
        match decoded.error {
            Some(error) => Err(value_error(name, error.message)),
            None => Ok(decoded.object.map(Object::for_one_writer)),
        }
    }

    /// `previous` is the last version of the object that the caller has seen.
    pub(crate) fn decode<R: Resource>(
        &self,
        name: &str,
        previous: Option<&Object<R>>,
    ) -> Decoded<R> {
        if self.is_gone() {
            return Decoded {
                object: None,
                error: None,
                is_reported: true,
            };
        }
        let status = self.status_record::<R>();
        let reported = status.as_ref().and_then(|record| record.error.as_ref());
        let (object, error) = self.without_status(name, previous, reported);
        let generation = |error: &SpecError| error.generation;
        let is_reported = reported.map(generation) == error.as_ref().map(generation);
        let object = object.map(|mut object| {
            // If a client deletes only the spec key and creates it again, the status of the old object still exists.
            if let Some(StatusRecord {
                observed_generation,
                status: Some(status),
                ..
            }) = status
                && observed_generation >= object.created
            {
                object.observed_generation = observed_generation;
                object.status = Some(status);
            }
            object
        });
        Decoded {
            object,
            error,
            is_reported,
        }
    }

    fn without_status<R: Resource>(
        &self,
        name: &str,
        previous: Option<&Object<R>>,
        reported: Option<&SpecError>,
    ) -> (Option<Object<R>>, Option<SpecError>) {
        let record = self.finalizer_record();
        let held = record.as_ref().ok().and_then(Option::as_ref);
        // A new object with the same name is ignored until the old one is deleted completely.
        let is_current =
            |kv: &&KeyValue| held.is_none_or(|held| held.created == kv.create_revision);
        let Some(kv) = self.get(KeyRole::Spec).filter(is_current) else {
            return match record
                .and_then(|record| record.map(|record| self.deleted(name, record)).transpose())
            {
                Ok(object) => (object, None),
                Err(message) => {
                    let generation = self.revision(KeyRole::Finalizers);
                    (
                        None,
                        Some(SpecError {
                            message,
                            generation,
                            last_good: None,
                        }),
                    )
                }
            };
        };
        let previous = previous.filter(|old| old.created == kv.create_revision);
        let (spec, error) = match Spec::of_key(kv, previous) {
            Ok(spec) => (Some(spec), None),
            Err(message) => {
                let saved = [
                    reported.and_then(|error| error.last_good.as_ref()),
                    held.map(|held| &held.saved),
                ];
                let spec = last_good(kv, previous, saved.into_iter().flatten());
                let last_good = spec
                    .as_ref()
                    .map(|spec| SavedSpec::new(spec.generation, &spec.bytes));
                (
                    spec,
                    Some(SpecError {
                        message,
                        generation: kv.mod_revision,
                        last_good,
                    }),
                )
            }
        };
        let object = spec.map(|spec| Object {
            lease: kv.lease,
            spec_error: error.clone().map(Box::new),
            finalizers: held.map_or_else(Vec::new, |held| held.finalizers.clone()),
            ..self.with_spec(name, spec, kv.create_revision)
        });
        (object, error)
    }

    fn deleted<R: Resource>(
        &self,
        name: &str,
        record: FinalizerRecord,
    ) -> Result<Object<R>, String> {
        let spec = Spec::of_saved(&record.saved).map_err(|reason| self.cleanup_error(reason))?;
        Ok(Object {
            deleting: true,
            finalizers: record.finalizers,
            ..self.with_spec(name, spec, record.created)
        })
    }

    fn with_spec<R: Resource>(&self, name: &str, spec: Spec<R>, created: i64) -> Object<R> {
        Object {
            created,
            generation: spec.generation,
            spec_bytes: spec.bytes,
            owner: self.owner_of(created).map(Box::new),
            status_revision: self.revision(KeyRole::Status),
            finalizers_revision: self.revision(KeyRole::Finalizers),
            ..Object::new(name, spec.value)
        }
    }

    /// A status of another type counts as missing, but the error beside it still counts.
    pub(super) fn status_record<R: Resource>(&self) -> Option<StatusRecord<R::Status>> {
        let kv = self.get(KeyRole::Status)?;
        decode_or_warn(kv).or_else(|| {
            let untyped: StatusRecord<IgnoredAny> = serde_json::from_slice(&kv.value).ok()?;
            Some(StatusRecord {
                observed_generation: 0,
                status: None,
                error: untyped.error,
            })
        })
    }

    /// While the spec exists, a controller can replace a damaged record. Afterwards, the record is all that is left of the object.
    pub(super) fn finalizer_record(&self) -> Result<Option<FinalizerRecord>, String> {
        match (self.get(KeyRole::Finalizers), self.get(KeyRole::Spec)) {
            (Some(kv), None) => serde_json::from_slice(&kv.value)
                .map(Some)
                .map_err(|error| self.cleanup_error(error)),
            (kv, _) => Ok(kv.and_then(decode_or_warn)),
        }
    }

    fn cleanup_error(&self, reason: impl Display) -> String {
        let key = self
            .get(KeyRole::Finalizers)
            .map(|kv| String::from_utf8_lossy(&kv.key))
            .unwrap_or_default();
        format!(
            "{reason}; the object was deleted, and its finalizers cannot run. Clean up by hand, and delete the key {key}"
        )
    }

    /// The owner of the object with this create revision. A reference is written together with its object, so an older reference
    /// belongs to an earlier object with the same name.
    pub(super) fn owner_of(&self, created: i64) -> Option<ObjectRef> {
        self.get(KeyRole::Owner)
            .filter(|kv| kv.mod_revision >= created)
            .and_then(decode_or_warn)
    }

    /// Whether the object with this create revision exists or waits for its finalizers. A damaged record may be that object's.
    pub(crate) fn has_object(&self, created: i64) -> bool {
        let is_held = |record: Option<FinalizerRecord>| {
            record.is_some_and(|record| record.created == created)
        };
        self.get(KeyRole::Spec)
            .is_some_and(|kv| kv.create_revision == created)
            || self.finalizer_record().map_or(true, is_held)
    }
}

/// The newest spec before the one in `kv` that belongs to the same object and can be decoded.
fn last_good<'a, R: Resource>(
    kv: &KeyValue,
    previous: Option<&Object<R>>,
    saved: impl Iterator<Item = &'a SavedSpec>,
) -> Option<Spec<R>> {
    let saved = saved.filter_map(|saved| Spec::of_saved(saved).ok());
    let earlier = saved.chain(previous.map(Spec::of_object));
    earlier
        .filter(|spec| (kv.create_revision..kv.mod_revision).contains(&spec.generation))
        .max_by_key(|spec| spec.generation)
}

pub(super) fn value_error(key: &str, reason: impl Display) -> Error {
    Error::Value {
        key: key.to_owned(),
        reason: reason.to_string(),
    }
}

#[cfg(test)]
mod tests;
