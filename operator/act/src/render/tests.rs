//! Compares the rendered objects with golden files. A difference changes every existing cluster, and a difference in
//! the pod template restarts all members. `UPDATE_GOLDEN=1` writes the files again.

use std::path::Path;

use mainstay_operator_api::tls::{CertManagerSpec, IssuerRef, TlsSource};
use serde::Serialize;
use serde_json::json;

use super::workload::WorkloadState;
use super::*;
use crate::apply::DesiredObject;

fn assert_golden(name: &str, objects: &[impl Serialize]) {
    let texts = objects
        .iter()
        .map(|object| serde_yaml::to_string(object).unwrap());
    let text = texts.collect::<Vec<_>>().join("---\n");
    let folder = Path::new("tests/golden");
    let path = folder.join(format!("{name}.yaml"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(text, expected, "{name} differs from its golden file");
}

fn info<'a>(
    spec: &'a MainstayClusterSpec,
    annotations: &'a BTreeMap<String, String>,
    settings: &'a Settings,
) -> ClusterInfo<'a> {
    ClusterInfo {
        name: "db",
        namespace: "prod",
        uid: "5f1c",
        annotations,
        spec,
        settings,
    }
}

fn state() -> WorkloadState {
    WorkloadState {
        replicas: 3,
        storage_size: "8Gi".into(),
        storage_class: None,
        claim_labels: Some(crate::labels::of("db")),
        claim_annotations: Some(workload::claim_annotations()),
        restore: None,
        replacement: None,
        strict_cas: false,
        default_requests: false,
        stop_delay: false,
    }
}

/// cloudnative-pg/cloudnative-pg#11245: OpenShift rejects pods with a fixed user id.
#[test]
fn pods_can_leave_the_user_id_to_the_platform() {
    let (spec, no_annotations) = (MainstayClusterSpec::default(), BTreeMap::new());
    let settings = Settings {
        set_user_ids: false,
        ..Settings::default()
    };
    let info = info(&spec, &no_annotations, &settings);
    let text = serde_yaml::to_string(&workload::render(&info, &state())).unwrap();
    assert!(text.contains("runAsNonRoot: true"), "{text}");
    for field in ["runAsUser", "runAsGroup", "fsGroup:"] {
        assert!(!text.contains(field), "{field} in {text}");
    }
}

/// ricsanfre/pi-cluster#216: Argo CD deleted the volumes of a cluster when it synchronized the application.
#[test]
fn argo_cd_does_not_delete_volumes() {
    let (spec, no_annotations) = (MainstayClusterSpec::default(), BTreeMap::new());
    let settings = Settings::default();
    let set = workload::render(&info(&spec, &no_annotations, &settings), &state());
    let claims = set.spec.unwrap().volume_claim_templates.unwrap();
    // Because of this label, Argo CD treats the claims as its own.
    let labels = claims[0].metadata.labels.as_ref().unwrap();
    assert_eq!(labels["app.kubernetes.io/instance"], "db");
    let annotations = claims[0].metadata.annotations.as_ref().unwrap();
    let options = &annotations["argocd.argoproj.io/sync-options"];
    assert!(
        options.split(',').any(|option| option == "Prune=false"),
        "{options}"
    );
}

/// Only a small volume needs the flag `--quota-backend-bytes`. Members with the default spec must not get the flag:
/// otherwise an upgrade of the operator would restart all of them.
#[test]
fn the_default_quota_fits_on_the_volume() {
    let quota = |storage: serde_json::Value| {
        let spec = serde_json::from_value::<MainstayClusterSpec>(json!({ "storage": storage }));
        let (spec, no_annotations, settings) =
            (spec.unwrap(), BTreeMap::new(), Settings::default());
        let args = args::of(&info(&spec, &no_annotations, &settings)).into_iter();
        let prefix = "--quota-backend-bytes=";
        let mut quotas = args.filter_map(|arg| arg.strip_prefix(prefix)?.parse::<u64>().ok());
        quotas.next()
    };
    assert_eq!(quota(json!({ "size": "1Gi" })), Some(512 << 20));
    assert_eq!(quota(json!({ "size": "4Gi" })), None);
    // With `maxSize` the volumes can grow, so the quota depends on `maxSize` instead of `size`.
    assert_eq!(
        quota(json!({ "size": "1Gi", "maxSize": "3Gi" })),
        Some(1536 << 20)
    );
    assert_eq!(quota(json!({ "size": "1Gi", "maxSize": "8Gi" })), None);
}

#[test]
fn only_a_new_cluster_with_the_operators_cas_turns_the_fallback_verifier_off() {
    let (no_annotations, settings) = (BTreeMap::new(), Settings::default());
    let render = |spec: serde_json::Value, live| {
        let spec: MainstayClusterSpec = serde_json::from_value(spec).unwrap();
        let info = info(&spec, &no_annotations, &settings);
        let strict_cas = strict_cas::is_wanted(&info, live);
        workload::render(
            &info,
            &WorkloadState {
                strict_cas,
                ..state()
            },
        )
    };
    let (new, old) = (
        render(json!({}), None),
        render(json!({"tls": {"source": "Secrets"}}), None),
    );
    let text = |set| serde_yaml::to_string(set).unwrap();
    assert!(text(&new).contains("clients of prod/db *,members of prod/db *"));
    assert!(!text(&old).contains("ETCD_"));
    // Neither an upgrade of the operator nor a change of the source restarts the members.
    assert_eq!(render(json!({}), Some(&old)), old);
    assert_eq!(render(json!({}), Some(&new)), new);
    assert_eq!(
        render(json!({"tls": {"source": "Secrets"}}), Some(&new)),
        new
    );
    let own_flag = render(
        json!({"server": {"extraArgs": ["--tls-strict-cas="]}}),
        Some(&new),
    );
    assert!(!text(&own_flag).contains("ETCD_"));
}

#[test]
fn an_empty_spec_renders_defaults() {
    let spec = MainstayClusterSpec {
        version: "1.2.3".into(),
        ..MainstayClusterSpec::default()
    };
    let (no_annotations, settings) = (BTreeMap::new(), Settings::default());
    let info = info(&spec, &no_annotations, &settings);
    assert_golden("workload", &[workload::render(&info, &state())]);
    let services = [
        services::peer(&info),
        services::client(&info),
        services::leader(&info),
    ];
    assert_golden("services", &services);
    assert_golden("budget", &[budget::render(&info, 2)]);
}

#[test]
fn an_init_container_fetches_the_snapshot() {
    let spec = MainstayClusterSpec {
        version: "1.2.3".into(),
        ..MainstayClusterSpec::default()
    };
    let (no_annotations, mut settings) = (BTreeMap::new(), Settings::default());
    settings.operator_image = Some("registry.example/operator:1".into());
    let info = info(&spec, &no_annotations, &settings);
    let pod_for_restore = |at: serde_json::Value| {
        let from = json!({"at": at, "path": "nightly.db"});
        let state = WorkloadState {
            restore: Some(serde_json::from_value(from).unwrap()),
            ..state()
        };
        let template = workload::render(&info, &state).spec.unwrap().template;
        template.spec.unwrap()
    };
    let volume_pod = pod_for_restore(json!({"volume": {"claimName": "backups"}}));
    let secret = json!({"name": "bucket"});
    let bucket_pod = pod_for_restore(json!({"s3": {"bucket": "all", "credentialsSecret": secret}}));
    for (pod, path) in [(&volume_pod, "/backup"), (&bucket_pod, "/credentials")] {
        let init_container = &pod.init_containers.as_ref().unwrap()[0];
        let mounts = init_container.volume_mounts.as_ref().unwrap();
        let mount = mounts.iter().find(|mount| mount.mount_path == path);
        assert_eq!(mount.unwrap().read_only, Some(true));
        assert!(mounts.iter().any(|mount| mount.name == workload::CLAIM));
        // The container of the member does not mount the backup.
        let member_mounts = pod.containers[0].volume_mounts.as_ref().unwrap();
        assert!(member_mounts.iter().all(|mount| mount.mount_path != path));
    }
    let volumes = volume_pod.volumes.clone().unwrap();
    let claim = volumes
        .iter()
        .find_map(|item| item.persistent_volume_claim.as_ref());
    assert_eq!(claim.unwrap().read_only, Some(true));
    assert_golden("restore", &volume_pod.init_containers.unwrap());
}

#[test]
fn the_restoring_pod_joins_the_other_users_of_the_claim() {
    let own_rule = json!({"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "x"}}});
    let own_rules =
        json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [own_rule]}});
    for (for_one_node, affinity, is_required) in [
        (true, json!(null), true),
        (false, json!(null), false),
        (true, own_rules, false),
    ] {
        let spec = serde_json::from_value(json!({"scheduling": {"affinity": affinity}})).unwrap();
        let at = json!({"volume": {"claimName": "backups"}});
        let from = json!({"at": at, "path": "a.db", "forOneNode": for_one_node});
        let info = ClusterInfo {
            name: "db",
            namespace: "n",
            uid: "u",
            annotations: &Default::default(),
            spec: &spec,
            settings: &Settings::default(),
        };
        let state = WorkloadState {
            restore: Some(serde_json::from_value(from).unwrap()),
            ..state()
        };
        let template = json!(pod::template(&info, &state));
        let label = "mainstay.dev/archive-claim";
        assert_eq!(template["metadata"]["labels"][label], "backups");
        let rules = &template["spec"]["affinity"]["podAffinity"];
        let has_label = |kind: &str| {
            let terms = &rules[format!("{kind}DuringSchedulingIgnoredDuringExecution")];
            terms.to_string().contains(label)
        };
        assert_eq!(has_label("required"), is_required, "{rules}");
        assert_eq!(has_label("preferred"), !is_required, "{rules}");
    }
}

#[test]
fn members_use_the_service_account_of_the_destination_during_a_restore() {
    let (spec, no_annotations) = (MainstayClusterSpec::default(), BTreeMap::new());
    let settings = Settings {
        operator_image: Some("registry.example/operator:1".into()),
        ..Settings::default()
    };
    let info = info(&spec, &no_annotations, &settings);
    let template = |at: Option<serde_json::Value>| {
        let from = at.map(|at| json!({"at": at, "path": "nightly.db"}));
        let state = WorkloadState {
            restore: from.map(|from| serde_json::from_value(from).unwrap()),
            ..state()
        };
        workload::render(&info, &state).spec.unwrap().template
    };
    let azure = json!({"account": "store", "container": "all"});
    let with_identity = template(Some(
        json!({"azure": azure, "serviceAccountName": "backup"}),
    ));
    let pod = with_identity.spec.unwrap();
    assert_eq!(pod.service_account_name.as_deref(), Some("backup"));
    // No Secret is mounted.
    let mounts = pod.init_containers.unwrap()[0].volume_mounts.clone();
    assert!(
        mounts
            .unwrap()
            .iter()
            .all(|mount| mount.name != "destination")
    );
    assert!(
        pod.volumes
            .unwrap()
            .iter()
            .all(|volume| volume.name != "destination")
    );
    let labels = with_identity.metadata.unwrap().labels.unwrap();
    assert_eq!(labels["azure.workload.identity/use"], "true");
    let after_restore = template(None);
    assert_eq!(after_restore.spec.unwrap().service_account_name, None);
    let labels = after_restore.metadata.unwrap().labels.unwrap();
    assert!(!labels.contains_key("azure.workload.identity/use"));
}

#[test]
fn every_field_of_the_spec_is_rendered() {
    let spec: MainstayClusterSpec = serde_json::from_value(json!({
        "replicas": 5,
        "version": "1.2.3",
        "image": {
            "repository": "registry.example/mainstay",
            "digest": format!("sha256:{}", "0".repeat(64)),
            "pullPolicy": "Never",
            "pullSecrets": [{"name": "registry"}],
        },
        "storage": {"size": "20Gi", "storageClassName": "fast", "whenDeleted": "Delete"},
        "resources": {"requests": {"cpu": "500m", "memory": "1Gi"}},
        "scheduling": {
            "affinity": {},
            "topologySpreadConstraints": [
                {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"},
            ],
            "tolerations": [{"key": "db", "operator": "Exists"}],
            "nodeSelector": {"disk": "ssd"},
            "priorityClassName": "high",
        },
        "compaction": {"mode": "Periodic", "retention": "30m"},
        "quota": "4Gi",
        "server": {
            "heartbeatMillis": 200, "electionMillis": 2000, "maxRequestBytes": 4096,
            "maxTxnOps": 64, "logLevel": "debug", "extraArgs": ["--snapshot-count=5000"],
        },
        "services": {"client": {
            "type": "LoadBalancer", "annotations": {"lb": "internal"},
            "loadBalancerClass": "example.com/lb", "loadBalancerSourceRanges": ["192.0.2.0/24"],
            "ipFamilyPolicy": "PreferDualStack",
        }},
        "podTemplate": {
            "labels": {"team": "a"}, "annotations": {"note": "b"},
            "serviceAccountName": "members", "automountServiceAccountToken": true,
            "runtimeClassName": "gvisor",
            "securityContext": {"runAsUser": 1000, "supplementalGroups": [7]},
            "containerSecurityContext": {"readOnlyRootFilesystem": false},
            "env": [{"name": "TZ", "value": "UTC"}],
        },
    }))
    .unwrap();
    let annotations = [(
        mainstay_operator_api::annotation::RESTART.to_owned(),
        "1".to_owned(),
    )];
    let (annotations, settings) = (annotations.into(), Settings::default());
    let info = info(&spec, &annotations, &settings);
    let state = WorkloadState {
        storage_class: spec.storage.storage_class_name.clone(),
        strict_cas: true,
        ..state()
    };
    assert_golden("workload-full", &[workload::render(&info, &state)]);
    assert_golden("services-full", &[services::client(&info)]);
}

#[test]
fn cert_manager_gets_one_certificate_for_each_secret() {
    let issuer = |name: &str, kind: &str| IssuerRef {
        name: name.into(),
        kind: kind.into(),
        group: "cert-manager.io".into(),
    };
    let mut spec = MainstayClusterSpec::default();
    spec.tls.source = TlsSource::CertManager;
    spec.tls.cert_manager = Some(CertManagerSpec {
        client_issuer: issuer("clients", "ClusterIssuer"),
        peer_issuer: issuer("peers", "Issuer"),
    });
    spec.tls.extra_sans = vec!["db.example.com".into(), "192.0.2.1".into()];
    let (no_annotations, settings) = (BTreeMap::new(), Settings::default());
    let info = info(&spec, &no_annotations, &settings);
    let desired: Vec<DesiredObject> = certificates::render(&info);
    let objects: Vec<_> = desired.into_iter().map(|desired| desired.object).collect();
    assert_golden("certificates", &objects);
}

#[test]
fn only_new_clusters_get_the_default_requests() {
    let (no_annotations, settings) = (BTreeMap::new(), Settings::default());
    let render = |spec: serde_json::Value, live| {
        let spec = serde_json::from_value(spec).unwrap();
        let state = WorkloadState {
            default_requests: super::resources::are_defaults_wanted(live),
            ..state()
        };
        workload::render(&info(&spec, &no_annotations, &settings), &state)
    };
    let requests = |set: &k8s_openapi::api::apps::v1::StatefulSet| {
        serde_json::json!(set)["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]
            .clone()
    };
    let minimal = || serde_json::json!({});
    let new = render(minimal(), None);
    assert_eq!(requests(&new)["cpu"], "100m");
    assert_eq!(render(minimal(), Some(&new)), new);
    let without = render(serde_json::json!({"resources": {}}), None);
    assert!(requests(&without).is_null());
    assert!(requests(&render(minimal(), Some(&without))).is_null());
}

#[test]
fn common_labels_change_no_selector_and_no_pod() {
    let (no_annotations, settings) = (BTreeMap::new(), Settings::default());
    let plain = MainstayClusterSpec::default();
    let mut labelled = plain.clone();
    labelled.common_labels = [("team".to_owned(), "shop".to_owned())].into();
    let [plain, labelled] = [&plain, &labelled].map(|spec| info(spec, &no_annotations, &settings));
    let (set, service) = (
        workload::render(&labelled, &state()),
        services::peer(&labelled),
    );
    assert_eq!(set.spec, workload::render(&plain, &state()).spec);
    assert_eq!(service.spec, services::peer(&plain).spec);
    for metadata in [set.metadata, service.metadata] {
        assert_eq!(metadata.labels.unwrap()["team"], "shop");
    }
}

#[test]
fn an_old_cluster_gets_the_pause_before_a_stop_with_its_next_restart() {
    let spec = serde_json::from_value(json!({})).unwrap();
    let settings = Settings::default();
    let none = BTreeMap::new();
    let restart = BTreeMap::from([("mainstay.dev/restart".to_owned(), "1".to_owned())]);
    let live = |stop_delay| {
        workload::render(
            &info(&spec, &none, &settings),
            &WorkloadState {
                stop_delay,
                ..state()
            },
        )
    };
    for (annotations, live, expected) in [
        (&none, None, true),
        (&none, Some(live(true)), true),
        (&none, Some(live(false)), false),
        (&restart, Some(live(false)), true),
    ] {
        assert_eq!(
            super::stop_delay::is_wanted(&info(&spec, annotations, &settings), live.as_ref()),
            expected
        );
    }
}
