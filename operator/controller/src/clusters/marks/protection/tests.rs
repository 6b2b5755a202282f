//! Tests which claims get and lose the finalizer.

use http::Method;
use serde_json::{Value, json};

use super::*;
use crate::reconciler::fake_api;

const FINALIZER: &str = "protection.mainstay.dev/db";

/// The names of the objects that [`update`] changes, in their order.
async fn changed(is_protected: bool, finalizers: Value, claims: Value) -> Vec<String> {
    let cluster = json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster",
        "metadata": {"name": "db", "namespace": "n", "finalizers": finalizers},
        "spec": {"deletionProtection": is_protected},
    });
    let typed: MainstayCluster = serde_json::from_value(cluster.clone()).unwrap();
    let (client, requests) = fake_api::client(move |method, _| match *method {
        Method::GET => {
            let claims = claims.as_array().unwrap().iter();
            fake_api::list(
                claims
                    .map(|metadata| json!({"metadata": metadata}))
                    .collect(),
            )
        }
        _ => (200, cluster.clone()),
    });
    let context = Context::with_client(client);
    update(&context, &typed, &["backups".to_owned()])
        .await
        .unwrap();
    let name = |request: &String| {
        request
            .split(' ')
            .nth(1)?
            .rsplit('/')
            .next()
            .map(str::to_owned)
    };
    requests.changes().iter().filter_map(name).collect()
}

#[tokio::test]
async fn the_claims_of_members_and_backups_are_protected() {
    let claims = json!([
        {"name": "data-db-0", "labels": labels::of("db")},
        {"name": "data-db-1", "labels": labels::of("db"), "deletionTimestamp": "2026-01-02T03:04:05Z"},
        {"name": "data-other-0", "labels": labels::of("other")},
        {"name": "backups"},
        {"name": "former-backups", "finalizers": [FINALIZER]},
        {"name": "foreign"},
    ]);
    assert_eq!(
        changed(true, json!([]), claims).await,
        ["db", "data-db-0", "backups"]
    );
}

#[tokio::test]
async fn the_claims_are_released_before_the_cluster() {
    let claims = json!([
        {"name": "data-db-0", "labels": labels::of("db"), "finalizers": [FINALIZER]},
        {"name": "backups", "finalizers": ["protection.mainstay.dev/other"]},
        {"name": "former-backups", "finalizers": [FINALIZER]},
    ]);
    let changed = changed(false, json!([CLUSTER_FINALIZER]), claims).await;
    assert_eq!(changed, ["data-db-0", "former-backups", "db"]);
}
