//! Tests the jobs of a backup: what their pods get from the spec of the cluster and from the destination.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use mainstay_operator_act::render::Settings;
use mainstay_operator_api::MainstayClusterSpec;
use serde_json::{Value, json};

use super::*;
use crate::backups::labels::SCHEDULE_GENERATION;

fn backup(name: &str, destination: Value) -> MainstayBackup {
    serde_json::from_value(json!({
        "apiVersion": "mainstay.dev/v1alpha1",
        "kind": "MainstayBackup",
        "metadata": {"name": name, "namespace": "ns", "uid": "0a1b2c3d-4e5f-6789-abcd-ef0123456789"},
        "spec": {"cluster": "db", "destination": destination},
    }))
    .unwrap()
}

fn schedule() -> MainstayBackupSchedule {
    serde_json::from_value(json!({
        "apiVersion": "mainstay.dev/v1alpha1",
        "kind": "MainstayBackupSchedule",
        "metadata": {"name": "nightly", "namespace": "ns", "uid": "1"},
        "spec": {"cluster": "db", "schedule": "@daily", "destination": {"volume": {"claimName": "c"}}},
    }))
    .unwrap()
}

/// A scratch directory on the disk of the node.
fn scratch_on_node() -> Volume {
    serde_json::from_value(json!({"name": "scratch", "emptyDir": {"sizeLimit": "6Gi"}})).unwrap()
}

fn verifier(scratch: Volume) -> Verifier {
    Verifier {
        server_image: "server:1".to_owned(),
        scratch,
        space: 2 << 30,
    }
}

fn agent_pod<'a>(
    backup: &'a MainstayBackup,
    cluster: Option<&'a MainstayClusterSpec>,
    settings: &'a Settings,
) -> AgentPod<'a> {
    AgentPod {
        namespace: Some("shop".to_owned()),
        destination: backup.destination_with_key(),
        is_for_one_node: true,
        overrides: backup.spec.pod_template.as_ref(),
        cluster,
        settings,
        operator_image: "operator:1",
        limit_ranges: Default::default(),
    }
}

/// The pod templates of all jobs for a backup.
fn templates(backup: &MainstayBackup) -> [PodTemplateSpec; 3] {
    let on_members =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "host"}]});
    let cluster = serde_json::from_value(json!({
        "image": {"pullSecrets": [{"name": "registry"}], "pullPolicy": "Always"},
        "resources": {
            "requests": {"cpu": "50m", "memory": "1Gi"},
            "limits": {"cpu": "50m", "memory": "1Gi", "ephemeral-storage": "1Gi"},
        },
        "scheduling": {
            "tolerations": [{"operator": "Exists"}], "nodeSelector": {"disk": "ssd"},
            "affinity": {"nodeAffinity": {}, "podAntiAffinity": on_members},
        },
        "podTemplate": {
            "labels": {"team": "a"}, "annotations": {"inject": "true"}, "runtimeClassName": "sandbox",
            "securityContext": {"runAsUser": 7}, "containerSecurityContext": {"runAsGroup": 8},
            "env": [{"name": "https_proxy", "value": "http://proxy"}, {"name": "OTHER", "value": "x"}],
        },
    }));
    let (cluster, settings) = (cluster.unwrap(), Settings::default());
    let pod = agent_pod(backup, Some(&cluster), &settings);
    let source = Source {
        credentials: "db-operator-tls",
        host: "db-client.ns.svc",
    };
    let jobs = [
        take(&pod, backup, &source, verifier(scratch_on_node())),
        drill(&pod, backup, &schedule(), verifier(scratch_on_node())),
        on_file(&pod, backup, ERASE),
    ];
    jobs.map(|job| job.unwrap().spec.unwrap().template)
}

fn pods(backup: &MainstayBackup) -> [PodSpec; 3] {
    templates(backup).map(|template| template.spec.unwrap())
}

#[test]
fn long_names_are_shortened_and_stay_unique() {
    let destination = || json!({"volume": {"claimName": "c"}});
    assert_eq!(
        name(&backup("nightly", destination()), "take"),
        "nightly-take"
    );
    let long = format!("{}.{}", "a".repeat(39), "b".repeat(200));
    let job_name = name(&backup(&long, destination()), "erase");
    assert_eq!(job_name, format!("{}-0a1b2c3d-erase", "a".repeat(39)));
    assert!(job_name.len() + "-xxxxx".len() <= 63, "{}", job_name.len());
}

#[test]
fn a_job_looks_for_an_earlier_file_unless_a_schedule_has_created_the_backup() {
    let reuses = |backup: &MainstayBackup| {
        let [take, ..] = pods(backup);
        let arguments = take.init_containers.unwrap()[0].args.clone().unwrap();
        arguments.contains(&"--reuse".to_owned())
    };
    let mut backup = backup("nightly", json!({"volume": {"claimName": "c"}}));
    assert!(reuses(&backup));
    let annotations = backup.annotations_mut();
    annotations.insert(SCHEDULE_GENERATION.to_owned(), "1".to_owned());
    assert!(!reuses(&backup));
}

/// If members can start in a namespace, the jobs can too.
#[test]
fn a_job_has_the_pull_secrets_scheduling_and_limits_of_its_cluster() {
    for pod in pods(&backup("nightly", json!({"volume": {"claimName": "c"}}))) {
        assert_eq!(pod.image_pull_secrets.unwrap()[0].name, "registry");
        assert_eq!(pod.tolerations.unwrap().len(), 1);
        assert_eq!(pod.node_selector.unwrap()["disk"], "ssd");
        let init_containers = pod.init_containers.unwrap_or_default();
        for container in pod.containers.iter().chain(&init_containers) {
            let limits = container.resources.clone().unwrap().limits.unwrap();
            // For the limit `ephemeral-storage`, Kubernetes also counts the data in the scratch directory.
            let has_scratch = pod
                .volumes
                .iter()
                .flatten()
                .any(|volume| *volume == scratch_on_node());
            let (memory, storage) = if has_scratch {
                ("1Gi", "6Gi")
            } else {
                ("256Mi", "1Gi")
            };
            assert_eq!(limits["memory"].0, memory, "{}", container.name);
            assert_eq!(limits["ephemeral-storage"].0, storage, "{}", container.name);
        }
    }
}

#[test]
fn a_job_meets_the_same_policies_as_the_members() {
    for template in templates(&backup("nightly", json!({"volume": {"claimName": "c"}}))) {
        let (metadata, pod) = (template.metadata.unwrap(), template.spec.unwrap());
        assert_eq!(metadata.labels.unwrap()["team"], "a");
        assert_eq!(metadata.annotations.unwrap()["inject"], "true");
        assert_eq!(pod.security_context.unwrap().run_as_user, Some(7));
        assert_eq!(pod.runtime_class_name.as_deref(), Some("sandbox"));
        let affinity = pod.affinity.unwrap();
        assert!(affinity.node_affinity.is_some() && affinity.pod_anti_affinity.is_none());
        let containers = [pod.init_containers.unwrap_or_default(), pod.containers].concat();
        assert_eq!(
            json!(containers[0].env),
            json!([{"name": "https_proxy", "value": "http://proxy"}, {"name": "MAINSTAY_NAMESPACE", "value": "shop"}])
        );
        for container in containers {
            assert_eq!(container.image_pull_policy.as_deref(), Some("Always"));
            assert_eq!(container.security_context.unwrap().run_as_group, Some(8));
        }
    }
}

#[test]
fn a_job_must_run_beside_the_archiver_only_if_one_node_can_use_the_volume() {
    let backup = backup("nightly", json!({"volume": {"claimName": "c"}}));
    let settings = Settings::default();
    for is_for_one_node in [true, false] {
        let pod = AgentPod {
            is_for_one_node,
            ..agent_pod(&backup, None, &settings)
        };
        let template = json!(
            on_file(&pod, &backup, ERASE)
                .unwrap()
                .spec
                .unwrap()
                .template
        );
        let near = &template["spec"]["affinity"]["podAffinity"];
        let required = &near["requiredDuringSchedulingIgnoredDuringExecution"][0];
        let preferred =
            &near["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"];
        assert_eq!(required.is_object(), is_for_one_node);
        let term = if is_for_one_node { required } else { preferred };
        let label = "mainstay.dev/archive-claim";
        assert_eq!(term["labelSelector"]["matchLabels"], json!({label: "c"}));
        // Otherwise the pod could not run without an archiver.
        assert_eq!(template["metadata"]["labels"][label], "c");
    }
}

#[test]
fn only_the_agent_gets_the_key_of_the_destination() {
    let destination = json!({"s3": {"bucket": "all"}, "encryptionKeySecret": {"name": "k"}});
    let [take, drill, _] = pods(&backup("nightly", destination));
    for pod in [take, drill].map(|pod| json!(pod)) {
        assert!(pod["volumes"].to_string().contains(r#""secretName":"k""#));
        let has_key = |containers: &Value| {
            containers[0]["volumeMounts"]
                .to_string()
                .contains("/encryption-key")
        };
        assert!(has_key(&pod["initContainers"]) && !has_key(&pod["containers"]));
    }
}

#[test]
fn a_job_requests_less_than_a_member_unless_the_backup_says_otherwise() {
    let mut backup = backup("nightly", json!({"volume": {"claimName": "c"}}));
    let [take, ..] = pods(&backup);
    let requests = take.containers[0].resources.clone().unwrap().requests;
    assert_eq!(json!(requests), json!({"cpu": "50m", "memory": "128Mi"}));
    let resources = json!({"requests": {"memory": "2Gi"}});
    let labels = json!({"team": "b", NAME: "mainstay"});
    let overrides =
        json!({"labels": labels, "annotations": {"inject": "false"}, "resources": resources});
    backup.spec.pod_template = serde_json::from_value(overrides).unwrap();
    for template in templates(&backup) {
        let metadata = template.metadata.unwrap();
        let labels = metadata.labels.unwrap();
        assert_eq!((&*labels["team"], &*labels[NAME]), ("b", PRODUCT));
        assert_eq!(metadata.annotations.unwrap()["inject"], "false");
        assert_eq!(
            json!(template.spec.unwrap().containers[0].resources),
            resources
        );
    }
}

#[test]
fn jobs_of_a_deleted_cluster_have_the_pull_secrets_and_tolerations_of_the_operator() {
    let backup = backup("nightly", json!({"volume": {"claimName": "c"}}));
    let settings = Settings {
        pull_secrets: vec!["registry".to_owned()],
        tolerations: serde_json::from_value(json!([{"key": "dedicated"}])).unwrap(),
        ..Settings::default()
    };
    let agent = agent_pod(&backup, None, &settings);
    let pod =
        |job: Result<Job, serde_json::Error>| job.unwrap().spec.unwrap().template.spec.unwrap();
    let drill = pod(drill(
        &agent,
        &backup,
        &schedule(),
        verifier(scratch_on_node()),
    ));
    let erase = pod(on_file(&agent, &backup, ERASE));
    // A resource quota may require limits.
    let limits = erase.containers[0]
        .resources
        .clone()
        .unwrap()
        .limits
        .unwrap();
    assert!(limits.contains_key("cpu") && limits.contains_key("memory"));
    for pod in [drill, erase] {
        assert_eq!(pod.image_pull_secrets.unwrap()[0].name, "registry");
        assert_eq!(pod.tolerations.unwrap(), settings.tolerations);
    }
}

/// Finished pods stay as long as their job. While the operator is down, a job must not keep a volume for long.
#[test]
fn only_jobs_with_a_temporary_volume_are_deleted_soon() {
    let backup = backup("nightly", json!({"volume": {"claimName": "c"}}));
    let settings = Settings::default();
    let pod = agent_pod(&backup, None, &settings);
    let claim = json!({"spec": {"accessModes": ["ReadWriteOnce"]}});
    let temporary = json!({"name": "scratch", "ephemeral": {"volumeClaimTemplate": claim}});
    let temporary: Volume = serde_json::from_value(temporary).unwrap();
    for (scratch, is_deleted) in [(scratch_on_node(), false), (temporary, true)] {
        let job = drill(&pod, &backup, &schedule(), verifier(scratch)).unwrap();
        let ttl = job.spec.unwrap().ttl_seconds_after_finished;
        assert_eq!(ttl.is_some(), is_deleted);
    }
}

#[test]
fn a_stored_snapshot_is_restored_to_verify_it() {
    let secret = json!({"name": "s"});
    for (destination, mount_path) in [
        (json!({"volume": {"claimName": "c"}}), "/backup"),
        (
            json!({"s3": {"bucket": "backups", "credentialsSecret": secret}}),
            "/credentials",
        ),
    ] {
        let [take, drill, _] = pods(&backup("nightly", destination));
        for pod in [take, drill] {
            let agent = &pod.init_containers.unwrap()[0];
            let mounts = agent.volume_mounts.clone().unwrap();
            assert!(
                mounts.iter().any(|mount| mount.mount_path == mount_path),
                "{mounts:?}"
            );
            let verify = &pod.containers[0];
            assert_eq!(verify.image.as_deref(), Some("server:1"));
            // The container `verify` restores the file that the agent has read back from the destination.
            let file = "/scratch/snapshot.db".to_owned();
            let arguments = agent.args.clone().unwrap();
            assert!(arguments.contains(&format!("--file={file}")));
            assert!(verify.args.clone().unwrap().contains(&file));
        }
    }
}

/// Storing, checking and deleting a snapshot need the same identity.
#[test]
fn every_job_runs_as_the_service_account_of_the_destination() {
    let backup_to = |bucket: Value| {
        let mut destination = json!({"serviceAccountName": "backup"});
        let fields = destination.as_object_mut().unwrap();
        fields.extend(bucket.as_object().unwrap().clone());
        backup("nightly", destination)
    };
    let azure = json!({"account": "store", "container": "all"});
    for (bucket, needs_label) in [
        (json!({"s3": {"bucket": "all"}}), false),
        (json!({"gcs": {"bucket": "all"}}), false),
        (json!({ "azure": azure }), true),
    ] {
        for template in templates(&backup_to(bucket.clone())) {
            let labels = template.metadata.unwrap().labels.unwrap();
            let has_label = labels.contains_key("azure.workload.identity/use");
            assert_eq!(has_label, needs_label, "{bucket}");
            let pod = template.spec.unwrap();
            assert_eq!(pod.service_account_name.as_deref(), Some("backup"));
            // There is no Secret to mount.
            let volumes = pod.volumes.unwrap_or_default();
            assert!(volumes.iter().all(|volume| volume.name != "destination"));
        }
    }
    let without_account = backup("nightly", json!({"s3": {"bucket": "all"}}));
    assert!(
        pods(&without_account)
            .iter()
            .all(|pod| pod.service_account_name.is_none())
    );
}

#[test]
fn a_drill_belongs_to_its_schedule_and_reads_the_file_of_the_backup() {
    let backup = backup("nightly-1", json!({"volume": {"claimName": "c"}}));
    let settings = Settings::default();
    let pod = agent_pod(&backup, None, &settings);
    let job = drill(&pod, &backup, &schedule(), verifier(scratch_on_node())).unwrap();
    assert_eq!(job.name_any(), "nightly-drill");
    assert_eq!(job.owner_references()[0].kind, "MainstayBackupSchedule");
    let pod = job.spec.unwrap().template.spec.unwrap();
    let arguments = pod.init_containers.unwrap()[0].args.clone().unwrap();
    assert!(arguments.contains(&"--name=nightly-1-0a1b2c3d.db".to_owned()));
}

#[test]
fn the_time_limit_grows_with_a_large_snapshot() {
    let backup = backup("first", json!({"volume": {"claimName": "c"}}));
    let settings = Settings::default();
    let pod = agent_pod(&backup, None, &settings);
    for (gigabytes, seconds) in [(2, 6 * 3600), (100, 100_000)] {
        let verifier = Verifier {
            space: gigabytes * 1_000_000_000,
            ..verifier(scratch_on_node())
        };
        let spec = find(&pod, &backup, verifier).unwrap().spec.unwrap();
        assert_eq!(spec.active_deadline_seconds, Some(seconds));
    }
}
