//! Tests an archiver against a fake API server.

use serde_json::{Value, from_value, json};

use super::*;
use crate::reconciler::fake_api;

const LONG_AGO: &str = "2020-01-01T00:00:00Z";

/// The message of the condition `Archiving` and the changes, if the pod is on a node with this readiness.
async fn reconcile_with(ready: &'static str, claim: Value) -> (String, Vec<String>) {
    reconcile_beside(ready, claim, Vec::new()).await
}

/// `schedules` are the others in the namespace.
async fn reconcile_beside(
    ready: &'static str,
    claim: Value,
    schedules: Vec<Value>,
) -> (String, Vec<String>) {
    let (client, requests) = fake_api::client(move |_, uri| {
        let condition = |kind, status| json!({"type": kind, "status": status, "reason": "", "message": "", "lastTransitionTime": LONG_AGO});
        let owner = json!({"apiVersion": "v1", "kind": "K", "name": "nightly", "uid": "s", "controller": true});
        let pod =
            json!({"metadata": {"name": "old"}, "spec": {"nodeName": "n1", "containers": []}});
        match uri.path() {
            path if path.ends_with("/mainstaybackupschedules") => fake_api::list(schedules.clone()),
            path if path.ends_with("/pods") => fake_api::list(vec![pod]),
            path if path.contains("/pods/") => (200, pod),
            path if path.contains("/nodes/") => (
                200,
                json!({"status": {"conditions": [condition("Ready", ready)]}}),
            ),
            path if path.contains("/deployments/") => (
                200,
                json!({"metadata": {"name": "archiver", "ownerReferences": [owner]}, "apiVersion": "apps/v1", "kind": "Deployment"}),
            ),
            path if path.contains("/mainstayclusters/") => (
                200,
                json!({"metadata": {"name": "db"}, "spec": {}, "status": {"conditions": [condition("Available", "True")]}}),
            ),
            path if path.contains("/persistentvolumeclaims/") => (200, json!({"metadata": claim})),
            _ => fake_api::failure(404, "NotFound", ""),
        }
    });
    let mut context = Context::with_client(client);
    context.settings.operator_image = Some("operator:1".to_owned());
    let spec = json!({"cluster": "db", "schedule": "@daily", "destination": {"volume": {"claimName": "c"}}, "continuous": {}});
    let metadata = json!({"name": "nightly", "namespace": "n", "uid": "s"});
    let schedule = from_value(json!({"metadata": metadata, "spec": spec})).unwrap();
    let report = reconcile(&context, &schedule).await.unwrap();
    (report.condition(&schedule).message, requests.changes())
}

#[tokio::test]
async fn an_archiver_on_a_lost_node_is_reported_and_replaced() {
    for (ready, is_lost) in [("Unknown", true), ("True", false)] {
        let (message, changes) = reconcile_with(ready, json!({"name": "c"})).await;
        assert_eq!(
            message.contains("kubectl taint node n1"),
            is_lost,
            "{message}"
        );
        let deletes = |change: &String| change.starts_with("DELETE /api/v1/namespaces/n/pods/old");
        assert_eq!(changes.iter().any(deletes), is_lost, "{changes:?}");
    }
}

#[tokio::test]
async fn nothing_is_stored_in_the_volume_of_a_member() {
    let labels = mainstay_operator_act::labels::of("db");
    for (name, is_refused) in [("data-db-1", true), ("data-db-backups", false)] {
        let (message, changes) =
            reconcile_with("True", json!({"name": name, "labels": labels})).await;
        assert_eq!(
            message.contains("belongs to a member"),
            is_refused,
            "{message}"
        );
        assert_eq!(changes.is_empty(), is_refused, "{changes:?}");
    }
}

#[tokio::test]
async fn no_plain_archive_is_written_beside_the_encrypted_backups_of_its_cluster() {
    for (cluster, claim, is_refused) in [("db", "c", true), ("db", "d", false), ("x", "c", false)] {
        let destination =
            json!({"volume": {"claimName": claim}, "encryptionKeySecret": {"name": "k"}});
        let spec = json!({"cluster": cluster, "schedule": "@daily", "destination": destination});
        let other = json!({"metadata": {"name": "secret"}, "spec": spec});
        let (message, _) = reconcile_beside("True", json!({"name": "c"}), vec![other]).await;
        assert_eq!(message.contains("secret encrypts"), is_refused, "{message}");
    }
}
