//! Reads the operator's record of a cluster.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::owner::{foreign_object_message, owns};
use mainstay_operator_plan::observed::{Problem, StoredRecord};
use mainstay_operator_plan::record::Record;

use crate::observation::Source;

/// Key of the record in the ConfigMap `<cluster>-members`.
const RECORD: &str = "record.json";

/// Returns `None` if there is no record, or if a backup tool has restored the record of a former cluster. The operator
/// replaces such a record.
///
/// Returns a [`Problem`] for the planner in two cases. If the record cannot be read, the planner changes nothing. If the
/// ConfigMap belongs to something else, the planner forms no cluster.
pub(crate) fn read(
    source: &Source<'_>,
    map: Option<&ConfigMap>,
) -> Result<Option<StoredRecord>, Problem> {
    let Some(map) = map else {
        return Ok(None);
    };
    let uid = source.cluster.metadata.uid.as_deref().unwrap_or_default();
    let Some(text) = map.data.as_ref().and_then(|data| data.get(RECORD)) else {
        return match owns(uid, &map.metadata) || source.takes_over(&map.metadata) {
            true => Ok(None),
            false => Err(foreign_problem(source, map)),
        };
    };
    let record: Record =
        serde_json::from_str(text).map_err(|error| unreadable_problem(map, &error))?;
    let is_restored = is_restored(source, map, &record);
    Ok((!is_restored).then(|| StoredRecord {
        record,
        version: map.resource_version().unwrap_or_default(),
        orphaned: !owns(uid, &map.metadata),
    }))
}

/// Whether the record belongs to a former cluster and a backup tool has restored it. The operator then writes a new record.
fn is_restored(source: &Source<'_>, map: &ConfigMap, record: &Record) -> bool {
    let uid = source.cluster.metadata.uid.as_deref();
    uid != Some(record.uid.as_str()) && source.takes_over(&map.metadata)
}

fn foreign_problem(source: &Source<'_>, map: &ConfigMap) -> Problem {
    let what = format!("ConfigMap {}", map.name_any());
    Problem {
        reason: Reason::ObjectForeign,
        message: foreign_object_message(&source.cluster.name_any(), &what, &map.metadata),
    }
}

fn unreadable_problem(map: &ConfigMap, error: &serde_json::Error) -> Problem {
    let message = format!(
        "{RECORD} in ConfigMap {} cannot be read, so the operator changes nothing: {error}. If a newer version of the \
         operator has written it, install that version. Otherwise delete the ConfigMap while a quorum of members is \
         ready: the operator then writes it again",
        map.name_any()
    );
    Problem {
        reason: Reason::RecordLost,
        message,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use jiff::Timestamp;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use mainstay_operator_api::{FINALIZER, MainstayCluster};
    use mainstay_operator_plan::observed::Observed;
    use mainstay_operator_plan::plan;
    use mainstay_operator_plan::step::Step;
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_api::api_server;
    use crate::{Route, observe};

    /// The answer of an API server that has only the ConfigMap `db-members`.
    fn answer(path: &str, query: &str, owners: Value, data: Value) -> Option<Value> {
        if query.contains("labelSelector") {
            return Some(json!({"kind": "List", "apiVersion": "v1", "items": []}));
        }
        let meta = json!({"name": "db-members", "ownerReferences": owners});
        let map = json!({"metadata": meta, "data": data});
        path.ends_with("/configmaps/db-members").then_some(map)
    }

    fn cluster() -> MainstayCluster {
        serde_json::from_value(json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster",
            "metadata": {"name": "db", "namespace": "n", "uid": "u", "finalizers": [FINALIZER]},
            "spec": {}, "status": {"clusterID": "1f"},
        }))
        .unwrap()
    }

    async fn observed(
        cluster: &MainstayCluster,
        find: fn(&str, &str) -> Option<Value>,
    ) -> Observed {
        let source = Source {
            client: &api_server(find),
            cluster,
            selector: "instance=db",
            leaves: &BTreeMap::new(),
            issued: &BTreeMap::new(),
            authorities: &BTreeMap::new(),
            names: &BTreeMap::new(),
            route: Route::Direct {
                client_port: 2379,
                probe_port: 2381,
            },
        };
        observe(&source).await.unwrap().observed
    }

    /// Answers with a record in a format that this version of the operator does not know.
    fn find_new_format(path: &str, query: &str) -> Option<Value> {
        let data = json!({RECORD: r#"{"members": "in a new format"}"#});
        answer(path, query, json!([]), data)
    }

    #[tokio::test]
    async fn a_cluster_whose_record_cannot_be_read_can_only_be_deleted() {
        let mut cluster = cluster();
        let first_plan = plan(&observed(&cluster, find_new_format).await);
        assert_eq!(first_plan.step, None);
        let mut conditions = first_plan.status.conditions.iter();
        let stalled = conditions.find(|item| item.type_ == "Stalled").unwrap();
        assert_eq!(stalled.reason, "RecordLost");
        assert!(
            stalled.message.contains("ConfigMap db-members"),
            "{}",
            stalled.message
        );
        cluster.metadata.deletion_timestamp = Some(Time(Timestamp::now()));
        let deletion = plan(&observed(&cluster, find_new_format).await);
        assert_eq!(deletion.step, Some(Step::RemoveFinalizer));
    }

    /// If the problem were not reported, the operator would try to write its record again and again, and the conditions
    /// would change each time.
    #[tokio::test]
    async fn a_config_map_of_another_owner_is_reported() {
        let cluster = cluster();
        let foreign = observed(&cluster, |path, query| {
            answer(path, query, json!([]), json!({"by": "them"}))
        });
        let problems = foreign.await.problems;
        let is_expected = |problem: &Problem| {
            let start = "ConfigMap db-members exists but does not belong to this cluster";
            problem.reason == Reason::ObjectForeign && problem.message.starts_with(start)
        };
        assert!(problems.iter().any(is_expected), "{problems:?}");
        // Somebody has removed the record from the operator's own ConfigMap.
        let own = observed(&cluster, |path, query| {
            let owner = json!({"apiVersion": "v1", "kind": "A", "name": "db", "uid": "u"});
            answer(path, query, json!([owner]), json!({}))
        });
        let problems = own.await.problems;
        assert!(!problems.iter().any(is_expected), "{problems:?}");
    }
}
