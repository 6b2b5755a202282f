use serde::{Deserialize, Serialize};

use super::*;
use crate::resource::Json;
use KeyRole::{Finalizers, Owner, Status};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Workers {
    count: u32,
}

impl Resource for Workers {
    const KIND: &'static str = "fleet/workers";
    type Status = u32;
    type Format = Json;
}

const SPEC: KeyRole = KeyRole::Spec;
const THREE: &str = r#"{"count":3}"#;
const TYPO: &str = r#"{"cuont":4}"#;
const OBSERVED: &str = r#"{"observedGeneration":7,"status":2}"#;
/// As 4f24a158 has stored it, with the spec `THREE`.
const HELD: &str =
    r#"{"finalizers":["fleet"],"created":5,"generation":9,"spec":"eyJjb3VudCI6M30="}"#;
const OWNER: &str = r#"{"kind":"fleets","name":"north","created":2}"#;

/// Each key has its role, its value, its create revision and its mod revision.
fn keys(all: &[(KeyRole, &str, i64, i64)]) -> ObjectKeys {
    let mut keys = ObjectKeys::default();
    for &(role, value, create_revision, mod_revision) in all {
        let value = Bytes::copy_from_slice(value.as_bytes());
        keys.set(
            role,
            KeyValue {
                value,
                create_revision,
                mod_revision,
                ..KeyValue::default()
            },
        );
    }
    keys
}

fn object(all: &[(KeyRole, &str, i64, i64)]) -> Object<Workers> {
    keys(all).object("blue").unwrap().unwrap()
}

#[test]
fn an_object_is_decoded_from_its_keys() {
    let object = object(&[(SPEC, THREE, 5, 9), (Status, OBSERVED, 6, 8)]);
    assert_eq!((object.spec.count, object.status), (3, Some(2)));
    assert_eq!((object.created, object.generation), (5, 9));
    assert!(!object.is_observed() && !object.is_being_deleted());
}

#[test]
fn a_new_object_gets_neither_the_status_nor_the_owner_of_a_deleted_one() {
    let with_spec = |created| {
        object(&[
            (SPEC, THREE, created, 11),
            (Status, OBSERVED, 6, 8),
            (Owner, OWNER, 5, 5),
        ])
    };
    let new = with_spec(11);
    assert_eq!(
        (new.status, new.observed_generation, new.owner()),
        (None, 0, None)
    );
    // The next update of the status must be able to overwrite the old key.
    assert_eq!(new.status_revision, 8);
    assert_eq!(with_spec(5).owner_name().as_deref(), Some("north"));
}

#[test]
fn finalizers_keep_a_deleted_object_even_if_its_key_is_created_again() {
    let held = (Finalizers, HELD, 50, 60);
    for all in [&[held][..], &[held, (SPEC, r#"{"count":9}"#, 70, 70)]] {
        let object = object(all);
        assert!(object.is_being_deleted() && keys(all).has_object(5) && !keys(all).has_object(4));
        assert_eq!((object.spec.count, object.created), (3, 5));
    }
}

#[test]
fn the_finalizer_record_is_written_as_it_is_read() {
    let record: FinalizerRecord = serde_json::from_str(HELD).unwrap();
    assert_eq!(serde_json::to_string(&record).unwrap(), HELD);
}

#[test]
fn a_decoding_error_contains_the_object_name() {
    let keys = keys(&[(SPEC, r#"{"count":"many"}"#, 5, 9)]);
    let error = keys.object::<Workers>("blue").unwrap_err().to_string();
    assert!(error.starts_with("blue: invalid type"), "{error}");
}

#[test]
fn after_a_typo_an_object_has_its_newest_good_spec() {
    let typo = (SPEC, TYPO, 5, 20);
    let count = |all: &[_], previous| {
        let decoded = keys(all).decode::<Workers>("blue", previous);
        assert!(decoded.error.is_some());
        decoded.object.map(|object| object.spec.count)
    };
    let seen = object(&[(SPEC, r#"{"count":7}"#, 5, 12)]);
    assert_eq!(count(&[typo], None), None);
    assert_eq!(count(&[typo, (Finalizers, HELD, 6, 10)], None), Some(3));
    assert_eq!(
        count(&[typo, (Finalizers, HELD, 6, 10)], Some(&seen)),
        Some(7)
    );

    let first = keys(&[typo]).decode("blue", Some(&seen));
    let status = serde_json::json!({"error": first.error}).to_string();
    let reported = [typo, (Status, &status, 21, 21)];
    assert!(!first.is_reported && keys(&reported).decode::<Workers>("blue", None).is_reported);
    assert_eq!(count(&reported, None), Some(7));

    // A new object with the same name has no good spec.
    assert_eq!(
        count(&[(SPEC, TYPO, 30, 30), reported[1]], Some(&seen)),
        None
    );
}
