use futures::StreamExt;
use mainstay_operator_api::tls::{SecretsSpec, TlsSource};
use serde_json::{Value, json};

use super::*;
use crate::reconciler::fake_api;

/// As large as the API server allows.
fn large() -> String {
    "x".repeat(1_300_000)
}

fn resource(kind: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": "mainstay.dev/v1alpha1",
        "kind": kind,
        "metadata": {
            "name": "a", "namespace": "n", "uid": "u", "resourceVersion": "1",
            "annotations": { "a": large() },
            "labels": { "a": large() },
            "finalizers": ["mainstay.dev/cluster"],
        },
        "spec": spec,
    })
}

/// Returns the resource as it is cached, and the number of bytes that it has as JSON.
fn cached_form<K: CachedResource + serde::Serialize>(spec: &Value) -> (K, usize) {
    let object = resource(&K::kind(&()), spec);
    let mut guarded: DeserializeGuard<K> = serde_json::from_value(object).unwrap();
    drop_unused(&mut guarded);
    let object = guarded.0.unwrap();
    let size = serde_json::to_string(&object).unwrap().len();
    (object, size)
}

#[test]
fn a_cache_has_no_field_that_a_tenant_can_make_large() {
    let annotations = json!({ "annotations": { "a": large() } });
    let affinity = json!({ "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [
        { "weight": 1, "preference": { "matchFields": [{ "key": large(), "operator": "Exists" }] } },
    ] } });
    let spec = json!({
        "services": { "client": annotations, "leader": annotations },
        "podTemplate": annotations,
        "scheduling": { "affinity": affinity },
        "auth": { "rootSecret": { "name": "root" } },
        "tls": { "source": "Secrets", "secrets": { "server": "a", "peer": "b", "operator": "c" } },
    });
    let (cluster, size) = cached_form::<MainstayCluster>(&spec);
    assert!(size < 2000, "{size}");
    // The controller needs the names of the Secrets.
    let secrets = SecretsSpec {
        server: "a".to_owned(),
        peer: "b".to_owned(),
        operator: "c".to_owned(),
    };
    assert_eq!(cluster.spec.tls.source, TlsSource::Secrets);
    assert_eq!(cluster.spec.tls.secrets, Some(secrets));
    assert_eq!(cluster.spec.auth.unwrap().root_secret.name, "root");

    let destination = json!({ "s3": { "bucket": "b", "prefix": large() } });
    let backup = json!({ "cluster": "db", "destination": destination });
    let schedule = json!({ "cluster": "db", "destination": destination, "schedule": "0 3 * * *" });
    let role = json!({ "cluster": "db", "permissions": [{ "access": "Read", "key": large() }] });
    let set =
        json!({ "cluster": "db", "prefix": "p/", "keys": [{ "key": "a", "value": large() }] });
    let sizes = [
        cached_form::<MainstayBackup>(&backup).1,
        cached_form::<MainstayBackupSchedule>(&schedule).1,
        cached_form::<MainstayUser>(&json!({ "cluster": "db" })).1,
        cached_form::<MainstayRole>(&role).1,
        cached_form::<MainstayKeySet>(&set).1,
    ];
    assert!(sizes.iter().all(|size| *size < 1000), "{sizes:?}");
}

#[tokio::test]
async fn resources_are_listed_in_small_pages() {
    let (client, _) = fake_api::client(|_, uri| {
        let query = uri.query().unwrap_or_default().to_owned();
        // Return the query as the name of the resource, so that the test can check the query.
        let mut object = resource("MainstayCluster", &json!({}));
        object["metadata"]["name"] = json!(query);
        let list = json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayClusterList",
            "metadata": { "resourceVersion": "1" }, "items": [object],
        });
        (200, list)
    });
    let api = Api::<DeserializeGuard<MainstayCluster>>::namespaced(client, "n");
    let events = cached(api).take(2).collect::<Vec<_>>().await;
    let [Ok(Event::Init), Ok(Event::InitApply(cluster))] = &events[..] else {
        panic!("unexpected events: {events:?}");
    };
    let query = cluster.meta().name.as_deref().unwrap();
    assert!(query.contains("limit=4"), "{query}");
    assert!(cluster.meta().annotations.is_none());
}
