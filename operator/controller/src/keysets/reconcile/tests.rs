use futures::channel::mpsc;
use http::{Method, Uri};
use serde_json::{Value, json};

use super::*;
use crate::reconciler::fake_api::{self, Answer};

fn key_set_json() -> Value {
    let from = json!({ "configMap": { "name": "m", "key": "k" } });
    json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayKeySet",
        "metadata": { "name": "keys", "namespace": "n", "uid": "u", "generation": 1 },
        "spec": { "cluster": "db", "prefix": "p/", "keys": [{ "key": "a", "from": from }] },
    })
}

/// Answers like an API server with one key set and no cluster.
fn respond(method: &Method, uri: &Uri) -> Answer {
    let is_for_key_set = uri.path().contains("/mainstaykeysets/keys") || *method == Method::POST;
    match is_for_key_set {
        true => (200, key_set_json()),
        false => fake_api::failure(404, "NotFound", ""),
    }
}

#[tokio::test]
async fn a_set_without_a_cluster_reads_no_sources() {
    let (client, requests) = fake_api::client(respond);
    let context = Context::with_client(client);
    let states = SetStates::new(Arc::new(context), mpsc::unbounded().0);
    states.finish_list(&std::collections::HashSet::new());
    let set: MainstayKeySet = serde_json::from_value(key_set_json()).unwrap();
    let object_name = crate::keysets::set_state::object_name(&set);
    let delay = run(&states, &set, &object_name).await.unwrap();
    assert_eq!(delay, Some(RETRY_INTERVAL));
    let status = states.get(&object_name).memory.lock().await.status.clone();
    assert_eq!(status.conditions[0].reason, "ClusterMissing");
    let requests = requests.all().join("\n");
    assert!(requests.contains("/mainstayclusters/db"), "{requests}");
    assert!(!requests.contains("/configmaps/"), "{requests}");
}
