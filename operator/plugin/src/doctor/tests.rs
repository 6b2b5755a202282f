//! Tests the texts that are printed for a diagnosis.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_plan::observed::{
    AuthView, Cluster, MemberView, Pod, RestoreView, TlsView, Volume,
};
use mainstay_operator_plan::plan;
use serde_json::{Value, json};

use super::*;

fn cluster(status: Value) -> MainstayCluster {
    serde_json::from_value(json!({
        "apiVersion": "mainstay.dev/v1alpha1",
        "kind": "MainstayCluster",
        "metadata": {"name": "db", "namespace": "prod", "generation": 2},
        "spec": {},
        "status": status,
    }))
    .unwrap()
}

fn condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({
        "type": kind,
        "status": status,
        "reason": reason,
        "message": message,
        "lastTransitionTime": "2026-01-02T03:04:05Z",
    })
}

/// A new cluster.
fn new_cluster() -> Observed {
    Observed {
        now: Timestamp::UNIX_EPOCH,
        cluster: Cluster {
            name: "db".into(),
            namespace: "prod".into(),
            uid: "u".into(),
            generation: 1,
            ..Cluster::default()
        },
        spec: MainstayClusterSpec::default(),
        status: None,
        record: None,
        drift: Vec::new(),
        postponed: Vec::new(),
        workload: None,
        pods: BTreeMap::new(),
        foreign_volumes: BTreeSet::new(),
        adoptable_volumes: BTreeMap::new(),
        volumes: BTreeMap::new(),
        retained_volumes: Vec::new(),
        open_nodes: BTreeSet::new(),
        members: MemberView::Unknown("no member answers".into()),
        probes: BTreeMap::new(),
        tls: TlsView::default(),
        auth: AuthView::Unknown,
        password: None,
        restore: RestoreView::None,
        problems: Vec::new(),
        other_rollout: None,
    }
}

#[test]
fn the_planner_describes_the_next_step() {
    let observed = new_cluster();
    let text = text(
        &cluster(json!(null)),
        &diagnose_from_plan(&observed, &plan(&observed)),
    );
    assert!(text.contains("The operator adds its finalizer"), "{text}");
    assert!(text.contains("the planner of kubectl-mainstay"), "{text}");
}

#[test]
fn members_that_only_the_operator_reaches_are_not_reported_as_lost() {
    let mut observed = new_cluster();
    assert_eq!(planner::unreachable_from_here(&observed), None);
    let available = condition("Available", "True", "QuorumServes", "");
    observed.status = cluster(json!({"conditions": [available]})).status;
    let pod = Pod {
        ready: true,
        ..Pod::default()
    };
    observed.pods.insert(0, pod);
    assert_eq!(
        planner::unreachable_from_here(&observed),
        Some("no member answers")
    );
}

#[test]
fn a_lost_quorum_is_reported_with_commands_and_the_source_of_the_diagnosis() {
    let message = "the volumes of db-1, db-2 are gone";
    let cluster = cluster(json!({
        "observedGeneration": 2,
        "phase": "QuorumLost",
        "ready": "1/3",
        "conditions": [
            condition("Available", "False", "VolumesLost", message),
            condition("Degraded", "True", "VolumesLost", message),
            condition("QuorumLost", "True", "VolumesLost", message),
            condition("Ready", "False", "VolumesLost", message),
        ],
    }));
    let text = text(
        &cluster,
        &diagnose_from_status(&cluster, "you are not allowed to get secrets in prod"),
    );
    assert!(
        text.starts_with("prod/db: QuorumLost, 1/3 members ready\n"),
        "{text}"
    );
    assert_eq!(text.matches(message).count(), 1, "{text}");
    assert!(
        text.contains("  kubectl mainstay -n prod recover db\n"),
        "{text}"
    );
    let source =
        "The plugin could not run the planner: you are not allowed to get secrets in prod.\n";
    assert!(text.ends_with(source), "{text}");
}

#[test]
fn work_in_progress_is_not_a_problem() {
    let message = "db-3 is catching up";
    let cluster = cluster(json!({
        "observedGeneration": 2,
        "conditions": [
            condition("Reconciling", "True", "ScalingUp", message),
            condition("Ready", "False", "ScalingUp", message),
        ],
    }));
    let text = text(&cluster, &diagnose_from_status(&cluster, "x"));
    assert!(!text.contains("Nothing is wrong"), "{text}");
    assert!(
        text.contains(&format!("\nA change is not complete: {message}\n")),
        "{text}"
    );
    assert!(text.contains("What happens next:\n"), "{text}");
    assert!(text.contains(&format!("ScalingUp: {message}")), "{text}");
}

#[test]
fn a_spec_that_the_operator_has_not_processed_is_reported() {
    let cluster = cluster(json!({"observedGeneration": 1}));
    let text = text(&cluster, &diagnose_from_status(&cluster, "x"));
    assert!(
        text.contains("the operator has not processed the newest spec yet"),
        "{text}"
    );
}

#[test]
fn the_volumes_of_deleted_claims_are_kept_before_the_protection_ends() {
    let mut observed = new_cluster();
    observed.spec.deletion_protection = true;
    (observed.cluster.deleting, observed.cluster.finalizer) = (true, true);
    for deleting in [false, true] {
        let volume = Volume {
            deleting,
            ..Volume::default()
        };
        observed.volumes.insert(0, volume);
        let diagnosis = diagnose_from_plan(&observed, &plan(&observed));
        let (reason, message) = &diagnosis.problems[0];
        assert_eq!(reason, "DeletionRefused");
        assert_eq!(message.contains("Retain"), deleting, "{message}");
        assert_eq!(message.contains("keeps it running"), !deleting, "{message}");
        let text = text(&cluster(json!(null)), &diagnosis);
        let position = |command| text.find(command).expect(&text);
        assert!(position("kubectl patch pv") < position(r#""deletionProtection":false"#));
    }
}

#[test]
fn the_fate_of_a_member_is_told_as_the_operator_sees_it() {
    const REPORTED: &str = "db-0: node a1 does not answer. The operator replaces the member";
    let degraded = condition("Degraded", "True", "Unschedulable", REPORTED);
    let observed = Observed {
        status: cluster(json!({"conditions": [degraded]})).status,
        ..new_cluster()
    };
    for (reason, own, is_replaced) in [
        (
            Reason::MemberUnavailable,
            "db-0: its pod is not ready",
            true,
        ),
        (
            Reason::MemberUnavailable,
            "db-1: its pod is not ready",
            false,
        ),
        (Reason::VolumeFull, "db-0: its volume is full", false),
    ] {
        let told = as_operator_says(&observed, reason, own);
        assert_eq!(told, if is_replaced { REPORTED } else { own });
    }
}
