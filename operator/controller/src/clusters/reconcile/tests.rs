//! Tests what a reconcile observes, with an API server that has no objects. Also tests how a pod is deleted, and the metrics
//! that follow from a plan.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use http::{Method, Uri};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use mainstay_operator_act::applied_objects::AppliedObjects;
use mainstay_operator_act::render::{Settings, budget};
use mainstay_operator_api::FINALIZER;
use mainstay_operator_plan::observed::{Pod, StoredRecord};
use mainstay_operator_plan::plan;
use mainstay_operator_plan::record::{
    Bootstrap, MemberPhase, MemberRecord, Origin, Record, Recovery, RecoveryPhase,
};
use serde_json::{Value, json};

use super::*;
use crate::reconciler::fake_api::{self, Answer};

/// Answers like an API server without objects. It does not let the operator read Certificates.
fn respond(_: &Method, uri: &Uri) -> Answer {
    let failure = |code: u16, reason: &str| {
        let message = format!("{reason}: {}", uri.path());
        fake_api::failure(code, reason, &message)
    };
    if uri.path().contains("/certificates/") {
        failure(403, "Forbidden")
    } else if uri.query().unwrap_or_default().contains("labelSelector") {
        fake_api::list(Vec::new())
    } else {
        failure(404, "NotFound")
    }
}

fn cluster(spec: Value) -> MainstayCluster {
    serde_json::from_value(json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster",
        "metadata": {"name": "db", "namespace": "n", "uid": "u", "finalizers": [FINALIZER]},
        "spec": spec,
    }))
    .unwrap()
}

fn info<'a>(cluster: &'a MainstayCluster, settings: &'a Settings) -> ClusterInfo<'a> {
    ClusterInfo {
        name: "db",
        namespace: "n",
        uid: "u",
        annotations: cluster.annotations(),
        spec: &cluster.spec,
        settings,
    }
}

async fn observed(cluster: &MainstayCluster) -> Observed {
    let (client, _) = fake_api::client(respond);
    let reader = Reader {
        client: &client,
        applied_objects: &AppliedObjects::default(),
        route: Route::Direct {
            client_port: 2379,
            probe_port: 2381,
        },
    };
    let settings = Settings::default();
    let info = info(cluster, &settings);
    let (observation, _) = observe_cluster(&reader, cluster, &info).await.unwrap();
    observation.observed
}

/// A cluster that needs Certificates.
fn with_cert_manager() -> MainstayCluster {
    let issuers = json!({"clientIssuer": {"name": "clients"}, "peerIssuer": {"name": "members"}});
    let tls = json!({"source": "CertManager", "certManager": issuers});
    cluster(json!({ "tls": tls }))
}

#[tokio::test]
async fn a_missing_permission_is_reported_and_does_not_prevent_the_deletion() {
    let mut cluster = with_cert_manager();
    let state = observed(&cluster).await;
    let mut conditions = plan(&state).status.conditions.into_iter();
    let degraded = conditions.find(|known| known.type_ == "Degraded").unwrap();
    assert_eq!(degraded.reason, "ApplyFailed");
    let prefix = "Certificate db-server-issued: Forbidden: ";
    assert!(degraded.message.starts_with(prefix), "{}", degraded.message);
    // The other objects are compared and will be applied.
    assert!(state.drift.contains(&Part::ClientService));

    cluster.metadata.deletion_timestamp = Some(Time(Timestamp::now()));
    let deletion = plan(&observed(&cluster).await);
    assert_eq!(deletion.step, Some(Step::RemoveFinalizer));
}

#[tokio::test]
async fn a_problem_has_a_metric_until_it_is_solved() {
    let context = ClusterContext::with_client(fake_api::client(respond).0);
    let object_name = ObjectName {
        namespace: "n".to_owned(),
        name: "db".to_owned(),
    };
    for (cluster, is_degraded) in [(with_cert_manager(), 1), (cluster(json!({})), 0)] {
        let observed = observed(&cluster).await;
        update_metrics(&context, &object_name, &observed, &plan(&observed));
        let row = format!("cluster_degraded{{namespace=\"n\",name=\"db\"}} {is_degraded}");
        let metrics = context.shared.metrics.text();
        assert!(metrics.contains(&row), "{metrics}");
    }
}

#[tokio::test]
async fn nothing_is_written_if_the_cluster_is_deleted_while_its_objects_are_read() {
    let is_deleted = AtomicBool::new(false);
    let (client, requests) = fake_api::client(move |method, uri| {
        if !uri.path().ends_with("/mainstayclusters/db") {
            return respond(method, uri);
        }
        let mut cluster = cluster(json!({}));
        if is_deleted.swap(true, Ordering::Relaxed) {
            cluster.metadata.deletion_timestamp = Some(Time(Timestamp::now()));
        }
        (200, json!(cluster))
    });
    let object_name = ObjectName {
        namespace: "n".to_owned(),
        name: "db".to_owned(),
    };
    let delay = run(&ClusterContext::with_client(client), &object_name).await;
    assert_eq!(requests.changes(), Vec::<String>::new());
    assert_eq!(delay.unwrap(), Some(Duration::ZERO));
}

/// The deletion must name the uid, because Kubernetes may have replaced the pod since it was observed.
#[tokio::test]
async fn only_the_observed_pod_is_deleted() {
    let cluster = cluster(json!({}));
    let observed = observed(&cluster).await;
    let (client, requests) = fake_api::client(|_, _| fake_api::failure(409, "Conflict", "uid"));
    let settings = Settings::default();
    let executor = Executor {
        client: &client,
        applied_objects: &AppliedObjects::default(),
        info: info(&cluster, &settings),
        cluster: &cluster,
        observed: &observed,
        members: &BTreeMap::new(),
        leader: None,
    };
    let (ordinal, uid) = (1, "old".to_owned());
    let deletion = Step::DeletePod {
        ordinal,
        uid: uid.clone(),
        force: false,
    };
    for (step, expected) in [
        (deletion, r#"/pods/db-1 {"preconditions":{"uid":"old"}}"#),
        (
            Step::EvictPod { ordinal, uid },
            r#""deleteOptions":{"preconditions":{"uid":"old"}}"#,
        ),
    ] {
        let error = executor.execute(&step).await.unwrap_err();
        assert!(error.is_concurrent_change(), "{error}");
        let request = requests.changes().pop().unwrap();
        assert!(request.contains(expected), "{request}");
    }
}

/// The record of a cluster with three voters.
fn formed_record() -> Record {
    let member = MemberRecord {
        incarnation: 1,
        origin: Origin::Bootstrap,
        is_replacement: false,
        phase: MemberPhase::Voter,
        since: Timestamp::UNIX_EPOCH,
        former_pod: None,
        member_id: None,
        volume_uid: None,
    };
    Record {
        uid: "u".to_owned(),
        cluster_id: Some("1f".to_owned()),
        target: 3,
        members: (0..3).map(|ordinal| (ordinal, member.clone())).collect(),
        ..Record::default()
    }
}

/// The metrics `cluster_members` and `cluster_quorum` of a cluster in which no member answers.
async fn metrics(record: Record, change: impl FnOnce(&mut Observed)) -> (i64, bool) {
    let mut observed = observed(&cluster(json!({}))).await;
    observed.record = Some(StoredRecord {
        record,
        version: "1".to_owned(),
        orphaned: false,
    });
    change(&mut observed);
    let plan = plan(&observed);
    (member_count(&observed, &plan), has_expected_quorum(&plan))
}

#[tokio::test]
async fn a_missing_quorum_is_reported() {
    assert_eq!(metrics(formed_record(), |_| {}).await, (3, false));
    let add_ready_pods = |observed: &mut Observed| {
        let pod = Pod {
            ready: true,
            ..Pod::default()
        };
        observed.pods = (0..3).map(|ordinal| (ordinal, pod.clone())).collect();
    };
    assert_eq!(metrics(formed_record(), add_ready_pods).await, (3, false));
    let delete_with_protection = |observed: &mut Observed| {
        observed.cluster.deleting = true;
        observed.spec.deletion_protection = true;
    };
    assert_eq!(
        metrics(formed_record(), delete_with_protection).await,
        (3, false)
    );
}

#[tokio::test]
async fn a_missing_quorum_is_not_reported_if_none_is_needed() {
    let forming = Record {
        cluster_id: None,
        ..formed_record()
    };
    let restoring = Record {
        bootstrap: Bootstrap {
            restore: Some("{}".to_owned()),
            ..Bootstrap::default()
        },
        ..forming.clone()
    };
    let recovery = Recovery {
        phase: RecoveryPhase::Fencing,
        since: Timestamp::UNIX_EPOCH,
        survivor: None,
    };
    let recovering = Record {
        recovery: Some(recovery),
        ..formed_record()
    };
    for record in [forming, restoring, recovering] {
        assert_eq!(
            metrics(record.clone(), |_| {}).await,
            (3, true),
            "{record:?}"
        );
    }
    let delete = |observed: &mut Observed| observed.cluster.deleting = true;
    assert_eq!(metrics(formed_record(), delete).await, (3, true));
    let hibernated = Record {
        hibernated: true,
        ..formed_record()
    };
    assert_eq!(metrics(hibernated, |_| {}).await, (0, true));
}

#[tokio::test]
async fn the_budget_allows_evictions_if_all_pods_crash() {
    let (cluster, settings) = (cluster(json!({})), Settings::default());
    let mut observed = observed(&cluster).await;
    observed.record = Some(StoredRecord {
        record: formed_record(),
        version: "1".to_owned(),
        orphaned: false,
    });
    for (has_failed, policy) in [(false, "IfHealthyBudget"), (true, "AlwaysAllow")] {
        let pod = Pod {
            has_failed,
            ..Pod::default()
        };
        observed.pods = (0..3).map(|ordinal| (ordinal, pod.clone())).collect();
        let budget = budget::desired(&info(&cluster, &settings), &observed);
        assert_eq!(json!(budget)["spec"]["unhealthyPodEvictionPolicy"], policy);
    }
}

#[tokio::test]
async fn the_rendered_quota_fits_into_a_volume_that_has_not_grown() {
    let (client, _) = fake_api::client(|method, uri| {
        if uri.path().ends_with("/configmaps/db-members") {
            let data = json!({"record.json": json!(formed_record()).to_string()});
            (200, json!({"metadata": {}, "data": data}))
        } else if uri.path().ends_with("/persistentvolumeclaims") {
            fake_api::list(vec![json!({
                "metadata": {"name": "data-db-0"},
                "status": {"phase": "Bound", "capacity": {"storage": "2Gi"}},
            })])
        } else {
            respond(method, uri)
        }
    });
    let reader = Reader {
        client: &client,
        applied_objects: &AppliedObjects::default(),
        route: Route::Forwarded(&BTreeMap::new()),
    };
    let cluster = cluster(json!({"storage": {"size": "2Ti"}}));
    let settings = Settings::default();
    let info = info(&cluster, &settings);
    let (_, spec) = observe_cluster(&reader, &cluster, &info).await.unwrap();
    assert_eq!(spec.quota_bytes(), 1 << 30);
}
