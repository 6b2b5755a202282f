//! Sometimes the operator cannot read the state of a cluster, for example because a permission is missing. This module reports
//! the error in the status of the cluster.
//!
//! The planner normally writes the status, but it needs the whole state. Without this report, the cluster would still look
//! ready, although nothing is repaired any more.

use kube::Resource;
use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_api::{MainstayCluster, MainstayClusterStatus};

use super::context::{ClusterContext, KIND};
use super::status;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::{condition, events};

/// Most errors of the API server end soon. An error is reported after this many failed reconciles in a row.
const MIN_FAILURES: u32 = 4;

/// Writes the error into the status, if the previous [`MIN_FAILURES`] reconciles have failed too.
pub async fn report(
    context: &ClusterContext,
    object_name: &ObjectName,
    cluster: &MainstayCluster,
    error: &str,
) {
    let failures = context
        .shared
        .backoff
        .failures(&(KIND, object_name.clone()));
    if failures < MIN_FAILURES {
        return;
    }
    let status = with_error(cluster, error);
    let was_reported = cluster.status.as_ref().is_some_and(is_reported);
    if let Err(error) = status::write(context, object_name, cluster, &status).await {
        tracing::warn!(cluster = object_name.name, namespace = object_name.namespace, %error, "cannot write the status");
        return;
    }
    if !was_reported {
        let (about, reason) = (cluster.object_ref(&()), Reason::StateUnknown.to_string());
        events::publish_one(&context.shared.recorder, &about, true, &reason, error).await;
    }
}

/// The conditions that become `Unknown`. The others keep their last state, because the members probably still serve. This
/// matters for `Available`: backups, users and key sets wait until it is `True`.
const UNKNOWN: [ConditionType; 2] = [ConditionType::Degraded, ConditionType::Ready];

fn with_error(cluster: &MainstayCluster, error: &str) -> MainstayClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let reason = Reason::StateUnknown.to_string();
    for kind in UNKNOWN.map(|kind| kind.to_string()) {
        let old_condition = status.conditions.iter().find(|old| old.type_ == kind);
        let state = ("Unknown", reason.as_str());
        let new_condition = condition(old_condition, cluster, &kind, state, error.to_owned());
        let mut conditions = status.conditions.iter_mut();
        match conditions.find(|old| old.type_ == kind) {
            Some(old) => *old = new_condition,
            None => status.conditions.push(new_condition),
        }
    }
    status
}

fn is_reported(status: &MainstayClusterStatus) -> bool {
    let reason = Reason::StateUnknown.to_string();
    let kind = ConditionType::Ready.to_string();
    let mut conditions = status.conditions.iter();
    conditions.any(|one| one.type_ == kind && one.reason == reason)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::clusters::reconcile;
    use crate::reconciler::fake_api;

    fn cluster() -> Value {
        let condition = |kind: &str| {
            json!({
                "type": kind, "status": "True", "reason": "Reconciled", "message": "",
                "lastTransitionTime": "2026-01-02T03:04:05Z",
            })
        };
        json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster",
            "metadata": {"name": "db", "namespace": "n", "uid": "u"}, "spec": {},
            "status": {"conditions": [condition("Available"), condition("Ready")]},
        })
    }

    #[tokio::test]
    async fn an_error_that_stays_is_reported_in_the_status() {
        let (client, requests) =
            fake_api::client(|_, uri| match uri.path().contains("/mainstayclusters/") {
                true => (200, cluster()),
                false => fake_api::failure(403, "Forbidden", "you may not read this"),
            });
        let context = ClusterContext::with_client(client);
        let object_name = ObjectName {
            namespace: "n".to_owned(),
            name: "db".to_owned(),
        };
        for _ in 0..MIN_FAILURES {
            reconcile::run(&context, &object_name).await.unwrap_err();
            context
                .shared
                .backoff
                .record_failure((KIND, object_name.clone()));
        }
        assert_eq!(requests.changes(), Vec::<String>::new());
        reconcile::run(&context, &object_name).await.unwrap_err();
        let changes = requests.changes();
        let content = changes[0].splitn(3, ' ').nth(2).unwrap();
        let content: Value = serde_json::from_str(content).unwrap();
        let conditions = content["status"]["conditions"].as_array().unwrap();
        let text = |condition: &Value, field: &str| condition[field].as_str().unwrap().to_owned();
        let states = conditions
            .iter()
            .map(|condition| (text(condition, "type"), text(condition, "status")));
        let expected = [
            ("Available", "True"),
            ("Ready", "Unknown"),
            ("Degraded", "Unknown"),
        ];
        let expected = expected.map(|(kind, state)| (kind.to_owned(), state.to_owned()));
        assert_eq!(states.collect::<Vec<_>>(), expected);
        let message = text(&conditions[1], "message");
        assert!(message.contains("you may not read this"), "{message}");
    }
}
