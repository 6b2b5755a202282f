use futures::channel::mpsc;
use kube::{Client, Config};
use serde_json::json;

use super::*;

/// The tests send no requests to the API server.
fn states(trigger: UnboundedSender<ObjectRef<GuardedKeySet>>) -> SetStates {
    let config = Config::new("http://127.0.0.1:1".parse().unwrap());
    let client = Client::try_from(config).unwrap();
    SetStates::new(Arc::new(Context::with_client(client)), trigger)
}

fn set(name: &str, prefix: &str) -> MainstayKeySet {
    serde_json::from_value(json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayKeySet",
        "metadata": { "name": name, "namespace": "n", "uid": name, "generation": 1 },
        "spec": { "cluster": "db", "prefix": prefix },
    }))
    .unwrap()
}

#[tokio::test]
async fn new_claims_of_a_set_trigger_the_sets_that_overlap_with_it() {
    let (trigger, mut triggers) = mpsc::unbounded();
    let states = states(trigger);
    let (older, younger, other) = (
        set("older", "p/"),
        set("younger", "p/q/"),
        set("other", "o/"),
    );
    let all_sets = [&older, &younger, &other];
    for set in all_sets {
        states.record_watched(set.clone());
    }
    for set in all_sets {
        states.get(&object_name(set)).take_triggers();
    }
    let status = MainstayKeySetStatus {
        managed: vec!["q/x".to_owned()],
        ..MainstayKeySetStatus::default()
    };
    states.record_written(&older, &status);
    assert_eq!(
        triggers.try_recv().ok(),
        Some(key_set_ref(&object_name(&younger)))
    );
    let claims_changed =
        |set: &MainstayKeySet| states.get(&object_name(set)).take_triggers().claims_changed;
    assert!(claims_changed(&younger) && !claims_changed(&older) && !claims_changed(&other));
    let claims = || {
        let sets = states.sets_in_namespace(&younger);
        claims::Claims::of(&younger, sets.iter().map(|set| &**set))
    };
    assert_eq!(claims().of_key(b"p/q/x"), claims::Claim::Older("older"));
    // The watch delivers the old state after the new one was written. This does not undo the new claims.
    assert!(states.record_watched(older.clone()).is_empty());
    assert_eq!(claims().of_key(b"p/q/x"), claims::Claim::Older("older"));
    states.record_written(&older, &status);
    assert!(triggers.try_recv().is_err(), "the claims have not changed");
    // A new list lacks the set `older`, so its claims end.
    states.begin_list();
    let triggered = states.finish_list(&[object_name(&younger), object_name(&other)].into());
    assert_eq!(triggered, [key_set_ref(&object_name(&younger))]);
    assert_eq!(claims().of_key(b"p/q/x"), claims::Claim::None);
}
