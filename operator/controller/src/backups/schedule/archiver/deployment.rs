//! The Deployment of an archiver.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy};
use k8s_openapi::api::core::v1::{Container, PodSpec, Probe, TCPSocketAction};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{Resource, ResourceExt};
use mainstay_operator_act::labels::{INSTANCE, MANAGED_BY, NAME, OPERATOR};
use mainstay_operator_act::render::SecretNames;
use mainstay_operator_act::render::destination::variable;
use mainstay_operator_api::archive::{self, ContinuousSpec};
use mainstay_operator_api::{MainstayBackupSchedule, MainstayCluster};

use crate::backups::pod::{AgentPod, mount};
use crate::backups::{job, scratch};
use crate::reconciler::context::Context;

/// The end of the Deployment's name.
pub const TASK: &str = "archiver";
/// The port with the progress. Members have their probes at the same port, so one network policy fits both.
pub const PORT: u16 = 2381;
const PRODUCT: &str = "mainstay-archiver";
/// A cluster that is created again has other certificates, so it gets another pod.
const CLUSTER_UID: &str = "mainstay.dev/cluster-uid";
/// The archiver reads its key once. Without a new pod, it would go on with a key that no Secret has.
const KEY_ID: &str = "mainstay.dev/key-id";
/// An autoscaler removes no node whose pods have an `emptyDir`, unless this names it.
const DISPOSABLE_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
const SCRATCH: &str = "/scratch";

pub async fn render(
    context: &Context,
    schedule: &MainstayBackupSchedule,
    continuous: &ContinuousSpec,
    cluster: &MainstayCluster,
    (pod, key_id): (&AgentPod<'_>, Option<&str>),
) -> Result<Deployment, serde_json::Error> {
    let (namespace, name) = (schedule.namespace().unwrap_or_default(), cluster.name_any());
    let agent = agent(pod, continuous, &namespace, &name)?;
    // A new base needs more space than a restore.
    let bytes = cluster.spec.restore_space() / 3 * 4;
    let volumes =
        vec![scratch::volume(&context.client, &namespace, &name, &cluster.spec, bytes).await];
    let selected = BTreeMap::from([
        (NAME.to_owned(), PRODUCT.to_owned()),
        (INSTANCE.to_owned(), job::short_name(schedule)),
        (MANAGED_BY.to_owned(), OPERATOR.to_owned()),
    ]);
    let spec = PodSpec {
        containers: vec![agent],
        volumes: Some(volumes),
        ..PodSpec::default()
    };
    let mut template = pod.template(
        selected.clone(),
        Some(&SecretNames::of(&name).operator),
        spec,
    );
    let annotations = template
        .metadata
        .get_or_insert_default()
        .annotations
        .get_or_insert_default();
    annotations.insert(CLUSTER_UID.to_owned(), cluster.uid().unwrap_or_default());
    annotations.extend(key_id.map(|id| (KEY_ID.to_owned(), id.to_owned())));
    annotations
        .entry(DISPOSABLE_VOLUMES.to_owned())
        .or_insert("scratch".to_owned());
    Ok(Deployment {
        metadata: ObjectMeta {
            name: Some(job::name(schedule, TASK)),
            namespace: Some(namespace),
            labels: Some(pod.labels(selected.clone())),
            owner_references: Some(schedule.controller_owner_ref(&()).into_iter().collect()),
            ..ObjectMeta::default()
        },
        spec: Some(DeploymentSpec {
            replicas: Some(1),
            revision_history_limit: Some(0),
            selector: LabelSelector {
                match_labels: Some(selected),
                ..LabelSelector::default()
            },
            // A second pod could wait for the volume for ever.
            strategy: Some(DeploymentStrategy {
                type_: Some("Recreate".to_owned()),
                rolling_update: None,
            }),
            template,
            ..DeploymentSpec::default()
        }),
        status: None,
    })
}

fn agent(
    pod: &AgentPod<'_>,
    continuous: &ContinuousSpec,
    namespace: &str,
    cluster: &str,
) -> Result<Container, serde_json::Error> {
    let mut agent = pod.agent("archive", Vec::new())?;
    let command = ["agent", "archive", "run", "--tls=/tls"].map(str::to_owned);
    let flags = [
        format!("--endpoints=https://{cluster}-client.{namespace}.svc:2379"),
        format!("--retention={}", continuous.retention),
        format!("--scratch-dir={SCRATCH}"),
        format!("--listen=0.0.0.0:{PORT}"),
    ];
    agent.args = Some([command, flags].concat());
    // The commands of `kubectl exec` get these too.
    agent.env.get_or_insert_default().extend([
        variable(
            "MAINSTAY_DESTINATION",
            serde_json::to_string(&pod.destination)?,
        ),
        variable("MAINSTAY_BACKUP_NAME", archive::path(namespace, cluster)),
        variable("TMPDIR", SCRATCH.to_owned()),
    ]);
    agent
        .volume_mounts
        .get_or_insert_default()
        .push(mount("scratch", SCRATCH, false));
    agent.readiness_probe = Some(Probe {
        tcp_socket: Some(TCPSocketAction {
            port: IntOrString::Int(PORT.into()),
            host: None,
        }),
        ..Probe::default()
    });
    Ok(agent)
}

/// The uid of the cluster that the archiver reads.
pub fn cluster_uid(deployment: &Deployment) -> Option<&str> {
    let annotations = deployment
        .spec
        .as_ref()?
        .template
        .metadata
        .as_ref()?
        .annotations
        .as_ref()?;
    annotations.get(CLUSTER_UID).map(String::as_str)
}

/// Selects the pods of the archiver.
pub fn selector(deployment: &Deployment) -> String {
    let instance = deployment
        .labels()
        .get(INSTANCE)
        .cloned()
        .unwrap_or_default();
    format!("{NAME}={PRODUCT},{INSTANCE}={instance}")
}
