//! The part of the diagnosis that reads resources without their types: which resources of a cluster the operator cannot read,
//! and whether the operator has seen the cluster at all.

use jiff::{SignedDuration, Timestamp};
use kube::api::{DynamicObject, ListParams};
use kube::{Api, ResourceExt};
use mainstay_operator_api::readable::{Kind, UNREADABLE};
use serde_json::Value;

use crate::Target;

/// A running operator writes the first status of a cluster within this time.
const FIRST_STATUS_LIMIT: SignedDuration = SignedDuration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Reason and message of each problem.
    pub problems: Vec<(String, String)>,
}

/// Skips the kinds that the user may not list.
pub async fn check(target: &Target, cluster: &str) -> Findings {
    let mut findings = Findings::default();
    for kind in Kind::all() {
        let api = Api::namespaced_with(target.client.clone(), &target.namespace, &kind.resource);
        for object in api.list(&ListParams::default()).await.into_iter().flatten() {
            findings.add(cluster, &kind, &object);
        }
    }
    findings
}

impl Findings {
    pub fn problems_as_text(&self) -> String {
        let rows = self.problems.iter();
        let rows = rows.map(|(reason, message)| format!("{reason}: {message}"));
        let mut lines = Vec::new();
        super::section(&mut lines, "What is wrong", rows);
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    fn add(&mut self, cluster: &str, kind: &Kind, object: &DynamicObject) {
        let name = object.name_any();
        // Every kind except MainstayCluster names its cluster.
        let named = object.data.pointer("/spec/cluster").and_then(Value::as_str);
        if named.unwrap_or(&name) != cluster {
            return;
        }
        let about = |text: String| format!("{} {name}: {text}", kind.name);
        if let Some(why) = kind.why_unreadable(object) {
            self.problems.push((UNREADABLE.to_owned(), about(why)));
        } else if let Some((reason, message)) = refusal_of_writes(object) {
            self.problems
                .push((reason.to_owned(), about(message.to_owned())));
        } else if named.is_none() && is_ignored(object) {
            let message = "no operator has written a status. Check that the operator runs, that it watches this namespace, and \
                           that its Role here exists. `helm upgrade` creates a missing Role again";
            self.problems
                .push(("NotManaged".to_owned(), message.to_owned()));
        }
    }
}

/// The reason and message of a store that is full or a standby, or whose cluster is full.
fn refusal_of_writes(object: &DynamicObject) -> Option<(&str, &str)> {
    let ready = object.data.pointer("/status/conditions/0")?;
    let (reason, message) = (ready["reason"].as_str()?, ready["message"].as_str()?);
    matches!(reason, "StoreFull" | "ClusterFull" | "StoreStandby").then_some((reason, message))
}

fn is_ignored(object: &DynamicObject) -> bool {
    let is_old = |created: Timestamp| Timestamp::now().duration_since(created) > FIRST_STATUS_LIMIT;
    object.data.pointer("/status/conditions").is_none()
        && object
            .creation_timestamp()
            .is_some_and(|time| is_old(time.0))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cluster_without_a_status_is_reported_after_a_minute() {
        let problems = |created: Timestamp| {
            let metadata = json!({"name": "db", "creationTimestamp": created});
            let object = json!({"apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster", "metadata": metadata, "spec": {}});
            let mut findings = Findings::default();
            findings.add(
                "db",
                &Kind::all()[0],
                &serde_json::from_value(object).unwrap(),
            );
            findings.problems
        };
        assert_eq!(problems(Timestamp::now()), []);
        assert_eq!(problems(Timestamp::UNIX_EPOCH)[0].0, "NotManaged");
    }
}
