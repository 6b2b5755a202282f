//! The pod of a member.

use k8s_openapi::api::core::v1::{
    Affinity, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, EnvVarSource, HTTPGetAction,
    ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity, PodSpec, PodTemplateSpec, Probe,
    TopologySpreadConstraint, Volume, VolumeMount, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use mainstay_operator_api::annotation;
use mainstay_operator_api::bootstrap::SnapshotRef;
use mainstay_operator_api::cluster::PullPolicy;
use mainstay_operator_plan::record;

use super::meta::merge_labels;
use super::workload::WorkloadState;
use super::{
    ClusterInfo, args, destination, neighbours, replacement, resources, security, stop_delay,
    strict_cas, workload,
};
use crate::labels::{self, CLIENT_PORT, METRICS_PORT, PEER_PORT};

/// The time that a member gets at shutdown to transfer its leadership and close its log.
const GRACE_SECONDS: i64 = 60;

/// Volume with the membership intents.
const INTENTS: &str = "members";

pub fn template(info: &ClusterInfo<'_>, state: &WorkloadState) -> PodTemplateSpec {
    let (spec, restore) = (info.spec, state.restore.as_ref());
    let mut annotations = spec.pod_template.annotations.clone();
    if let Some(text) = info.annotations.get(annotation::RESTART) {
        annotations.insert(annotation::RESTART.to_owned(), text.clone());
    }
    let mut labels = merge_labels(&spec.pod_template.labels, labels::of(info.name));
    let mut pod = replacement::adapt(pod(info, state), state);
    if let Some(snapshot) = restore {
        labels.extend(destination::labels(&snapshot.at));
        labels.extend(neighbours::label(&snapshot.at));
        let affinity = pod.affinity.get_or_insert_default();
        neighbours::join(affinity, &snapshot.at, snapshot.for_one_node);
    }
    if let Some(source) = restore.and_then(|snapshot| snapshot.archive.as_ref()) {
        super::archive::add(&mut pod, source);
    }
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            annotations: (!annotations.is_empty()).then_some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(pod),
    }
}

fn pod(info: &ClusterInfo<'_>, state: &WorkloadState) -> PodSpec {
    let restore = state.restore.as_ref();
    let (spec, scheduling) = (info.spec, &info.spec.scheduling);
    let template = &spec.pod_template;
    let affinity = scheduling.affinity.clone();
    let spread = scheduling.topology_spread_constraints.clone();
    let pull_secrets = spec.image.pull_secrets.clone();
    let mut volumes = volumes(info);
    volumes.extend(
        restore
            .iter()
            .flat_map(|snapshot| destination::volumes(&snapshot.at, true)),
    );
    PodSpec {
        init_containers: restore
            .and_then(|snapshot| Some(vec![fetch_container(info, state, snapshot)?])),
        containers: vec![container(info, state)],
        volumes: Some(volumes),
        affinity: Some(affinity.unwrap_or_else(|| different_nodes(info))),
        topology_spread_constraints: Some(match spread.is_empty() {
            true => vec![different_zones(info)],
            false => spread,
        }),
        tolerations: non_empty(scheduling.tolerations.clone()),
        node_selector: (!scheduling.node_selector.is_empty())
            .then(|| scheduling.node_selector.clone()),
        priority_class_name: scheduling.priority_class_name.clone(),
        image_pull_secrets: non_empty(pull_secrets),
        // During a restore, use the service account of the backup location. Other accounts may have no access to the bucket.
        service_account_name: restore
            .and_then(|snapshot| snapshot.at.service_account_name.clone())
            .or_else(|| template.service_account_name.clone()),
        // A member does not use the Kubernetes API.
        automount_service_account_token: Some(
            template.automount_service_account_token.unwrap_or(false),
        ),
        runtime_class_name: template.runtime_class_name.clone(),
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(GRACE_SECONDS),
        security_context: Some(security::member_pod(info)),
        ..PodSpec::default()
    }
}

/// The init container that fetches the snapshot. It does so only if the membership intent tells the member to restore a
/// snapshot, and only while the volume has no data.
fn fetch_container(
    info: &ClusterInfo<'_>,
    state: &WorkloadState,
    snapshot: &SnapshotRef,
) -> Option<Container> {
    let image = info.settings.operator_image.clone()?;
    let destination_json = serde_json::to_string(&snapshot.at).ok()?;
    let mut mounts = mounts();
    mounts.retain(|mount| mount.name == workload::CLAIM || mount.name == INTENTS);
    mounts.extend(destination::mounts(&snapshot.at, true));
    Some(Container {
        name: record::RESTORE_CONTAINER.to_owned(),
        image: Some(image),
        image_pull_policy: Some(pull_policy(info.spec.image.pull_policy).to_owned()),
        args: Some(vec![
            "agent".to_owned(),
            "fetch".to_owned(),
            format!("--destination={destination_json}"),
            format!("--name={}", snapshot.path),
            format!("--to={}", record::SNAPSHOT_PATH),
            format!("--intent={}/$(POD_NAME).json", args::MEMBERS),
            format!("--unless={}/data/member", args::DATA),
        ]),
        env: Some([vec![pod_name()], destination::proxy_variables(info.spec)].concat()),
        // A ResourceQuota can require requests and limits for every container.
        resources: resources::of(info, state),
        volume_mounts: Some(mounts),
        security_context: Some(security::member_container(info)),
        ..Container::default()
    })
}

fn pod_name() -> EnvVar {
    EnvVar {
        name: "POD_NAME".to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: "metadata.name".to_owned(),
            }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    }
}

/// Keeps other clients away from restored data until it has today's access rules (`plan/src/restored_access.rs`). Older
/// servers ignore the variable. The server refuses it together with another list of allowed clients.
fn only_root(info: &ClusterInfo<'_>) -> Option<EnvVar> {
    let spec = info.spec;
    let (mut args, mut env) = (spec.server.extra_args.iter(), spec.pod_template.env.iter());
    let has_list = args.any(|arg| arg.contains("client-cert-allowed-"))
        || env.any(|it| it.name.starts_with("ETCD_CLIENT_CERT_ALLOWED_"));
    let has_auth = spec.auth.as_ref().is_some_and(|auth| auth.enabled);
    (has_auth && !has_list).then(|| EnvVar {
        name: "ETCD_CLIENT_CERT_ALLOWED_CN".to_owned(),
        value: Some("root".to_owned()),
        value_from: None,
    })
}

fn container(info: &ClusterInfo<'_>, state: &WorkloadState) -> Container {
    let port = |name: &str, number: u16| ContainerPort {
        name: Some(name.to_owned()),
        container_port: number.into(),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    };
    let mut env = vec![pod_name()];
    if state.strict_cas {
        env.extend(strict_cas::variable(info));
    }
    env.extend(state.restore.as_ref().and_then(|_| only_root(info)));
    env.extend(info.spec.pod_template.env.iter().cloned());
    Container {
        name: labels::PRODUCT.to_owned(),
        image: Some(info.image()),
        image_pull_policy: Some(pull_policy(info.spec.image.pull_policy).to_owned()),
        args: Some(args::of(info)),
        env: Some(env),
        lifecycle: state.stop_delay.then(stop_delay::lifecycle),
        // If the container fails, its status shows the last lines of the log.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ports: Some(vec![
            port("client", CLIENT_PORT),
            port("peer", PEER_PORT),
            port("metrics", METRICS_PORT),
        ]),
        resources: resources::of(info, state),
        volume_mounts: Some(mounts()),
        // There is no startup probe, because it would delay the first readiness probe by up to a second. A slow start needs no such
        // probe: `/livez` succeeds during the start. `/livez` also succeeds without a quorum, because a restart would not help.
        liveness_probe: Some(probe("/livez", 10, 6)),
        // A rolling update waits for this probe at each pod, so it has the shortest possible period.
        readiness_probe: Some(probe("/readyz", 1, 2)),
        security_context: Some(security::member_container(info)),
        ..Container::default()
    }
}

impl ClusterInfo<'_> {
    /// The server's image.
    pub fn image(&self) -> String {
        let image = &self.spec.image;
        let repository = image
            .repository
            .as_ref()
            .unwrap_or(&self.settings.repository);
        match &image.digest {
            Some(digest) => format!("{repository}@{digest}"),
            None => format!("{repository}:{}", self.spec.version),
        }
    }
}

fn pull_policy(policy: PullPolicy) -> &'static str {
    match policy {
        PullPolicy::IfNotPresent => "IfNotPresent",
        PullPolicy::Always => "Always",
        PullPolicy::Never => "Never",
    }
}

fn probe(path: &str, period_seconds: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::Int(METRICS_PORT.into()),
            scheme: Some("HTTP".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(5),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

fn volumes(info: &ClusterInfo<'_>) -> Vec<Volume> {
    let names = info.secrets();
    // Mount whole volumes: single files (`subPath`) are not updated when their source changes.
    vec![
        Volume {
            name: INTENTS.to_owned(),
            config_map: Some(ConfigMapVolumeSource {
                name: format!("{}-members", info.name),
                ..ConfigMapVolumeSource::default()
            }),
            ..Volume::default()
        },
        destination::secret("client-tls", &names.server),
        destination::secret("peer-tls", &names.peer),
    ]
}

fn mounts() -> Vec<VolumeMount> {
    let mount = |name: &str, path: &str, read_only: bool| VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    };
    vec![
        mount(workload::CLAIM, args::DATA, false),
        mount(INTENTS, args::MEMBERS, true),
        mount("client-tls", args::CLIENT_TLS, true),
        mount("peer-tls", args::PEER_TLS, true),
    ]
}

fn pods_of_cluster(info: &ClusterInfo<'_>) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels::of(info.name)),
        ..LabelSelector::default()
    }
}

/// Only a preference: on a small Kubernetes cluster two members may have to share a node.
fn different_nodes(info: &ClusterInfo<'_>) -> Affinity {
    Affinity {
        pod_anti_affinity: Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(vec![
                WeightedPodAffinityTerm {
                    weight: 100,
                    pod_affinity_term: PodAffinityTerm {
                        label_selector: Some(pods_of_cluster(info)),
                        topology_key: "kubernetes.io/hostname".to_owned(),
                        ..PodAffinityTerm::default()
                    },
                },
            ]),
            ..PodAntiAffinity::default()
        }),
        ..Affinity::default()
    }
}

fn different_zones(info: &ClusterInfo<'_>) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew: 1,
        topology_key: "topology.kubernetes.io/zone".to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(pods_of_cluster(info)),
        ..TopologySpreadConstraint::default()
    }
}

/// `None` for an empty list.
fn non_empty<T>(list: Vec<T>) -> Option<Vec<T>> {
    (!list.is_empty()).then_some(list)
}
