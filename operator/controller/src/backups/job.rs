//! The jobs for backups. The agent, a container with the operator's image, accesses the destination of the backup. A second
//! container, with the server's image, restores the snapshot to verify it.

use std::collections::BTreeMap;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::{
    Container, LocalObjectReference, PodSpec, PodTemplateSpec, ResourceRequirements, Volume,
    VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use mainstay_operator_act::labels::{INSTANCE, MANAGED_BY, NAME, OPERATOR};
use mainstay_operator_act::render::{Settings, destination, security};
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayClusterSpec};

/// The label `app.kubernetes.io/name` of jobs. Members have another value, so no Service or PodDisruptionBudget selects the pods
/// of jobs.
const PRODUCT: &str = "mainstay-backup";
/// The time limit of jobs that restore a snapshot. A job that takes longer fails.
const RESTORE_SECONDS: i64 = 6 * 3600;
/// The time limit of jobs that delete a file.
const ERASE_SECONDS: i64 = 600;
/// How long Kubernetes keeps a finished job that has a temporary volume, so that the operator can read the result of the job. If
/// the operator is down for this whole time, it later finds no job and creates the job again.
const KEEP_SECONDS: i32 = 3600;
/// A job name contains at most this many bytes of the resource name. The job name must fit into a label, which has at most 63
/// characters. The job name also contains a part of the uid (9 characters) and the task (6 characters). A pod name is the job
/// name plus a suffix.
const NAME_BYTES: usize = 40;
/// The container that restores the snapshot. Its log contains the result.
pub const VERIFY: &str = "verify";
/// The container that accesses the destination. Its termination message contains the result.
pub const AGENT: &str = "agent";

const SNAPSHOT: &str = "/scratch/snapshot.db";

/// What all jobs of a backup need.
pub struct JobContext<'a> {
    pub backup: &'a MainstayBackup,
    /// The job uses the pull secrets, scheduling and resource limits of the cluster. `None` if the cluster was deleted: then
    /// the job uses the pull secrets and tolerations of the operator (see `cluster_spec`).
    pub cluster: Option<&'a MainstayClusterSpec>,
    pub settings: &'a Settings,
    pub operator_image: &'a str,
}

/// The cluster from which a snapshot is taken.
pub struct Source<'a> {
    /// Secret with a client certificate.
    pub credentials: &'a str,
    /// Host of the client Service.
    pub host: &'a str,
}

pub fn selector() -> String {
    format!("{MANAGED_BY}={OPERATOR},{NAME}={PRODUCT}")
}

/// The name of the backup file. It contains a part of the uid, so that a later backup with the same name has another file.
pub fn file(backup: &MainstayBackup) -> String {
    format!("{}-{}.db", backup.name_any(), short_uid(backup))
}

/// The job that takes, stores and verifies a snapshot.
pub fn take(
    job_context: &JobContext<'_>,
    from: &Source<'_>,
    server_image: &str,
    scratch: Volume,
) -> Result<Job, serde_json::Error> {
    let mut agent = agent(job_context, "backup")?;
    let more_args = [
        format!("--host={}", from.host),
        format!("--file={SNAPSHOT}"),
    ];
    agent.args.get_or_insert_default().extend(more_args);
    let mounts = [
        mount("tls", "/tls", true),
        mount("scratch", "/scratch", false),
    ];
    agent.volume_mounts.get_or_insert_default().extend(mounts);
    let mut pod = restore_pod(job_context, agent, server_image, scratch);
    let secret = destination::secret("tls", from.credentials);
    pod.volumes.get_or_insert_default().push(secret);
    Ok(job(
        job_context.backup,
        "take",
        RESTORE_SECONDS,
        job_context,
        pod,
    ))
}

/// The job that reads a stored snapshot and restores it into a scratch directory.
pub fn drill(
    job_context: &JobContext<'_>,
    schedule: &MainstayBackupSchedule,
    server_image: &str,
    scratch: Volume,
) -> Result<Job, serde_json::Error> {
    let mut agent = agent(job_context, "read")?;
    let file = format!("--file={SNAPSHOT}");
    agent.args.get_or_insert_default().push(file);
    let mount = mount("scratch", "/scratch", false);
    agent.volume_mounts.get_or_insert_default().push(mount);
    let pod = restore_pod(job_context, agent, server_image, scratch);
    Ok(job(schedule, "drill", RESTORE_SECONDS, job_context, pod))
}

/// The job that deletes the stored snapshot.
pub fn erase(job_context: &JobContext<'_>) -> Result<Job, serde_json::Error> {
    let agent = Container {
        resources: Some(erase_resources()),
        ..agent(job_context, "erase")?
    };
    let pod = PodSpec {
        containers: vec![agent],
        volumes: Some(destination_volumes(job_context)),
        ..PodSpec::default()
    };
    Ok(job(
        job_context.backup,
        "erase",
        ERASE_SECONDS,
        job_context,
        pod,
    ))
}

pub fn name(owner: &impl ResourceExt, task: &str) -> String {
    format!("{}-{task}", short_name(owner))
}

/// The name of the resource, or a shorter unique one. It is also a label of the pods.
fn short_name(owner: &impl ResourceExt) -> String {
    let name = owner.name_any();
    if name.len() <= NAME_BYTES {
        return name;
    }
    // Names of resources are ASCII.
    let prefix = name.get(..NAME_BYTES).unwrap_or_default();
    let prefix = prefix.trim_end_matches(|end: char| !end.is_ascii_alphanumeric());
    format!("{prefix}-{}", short_uid(owner))
}

/// The first part of the uid.
fn short_uid(owner: &impl ResourceExt) -> String {
    let uid = owner.uid().unwrap_or_default();
    uid.split('-').next().unwrap_or_default().to_owned()
}

fn agent(job_context: &JobContext<'_>, task: &str) -> Result<Container, serde_json::Error> {
    let destination = serde_json::to_string(&job_context.backup.spec.destination)?;
    let mount = destination::mount(&job_context.backup.spec.destination, false);
    Ok(Container {
        name: AGENT.to_owned(),
        image: Some(job_context.operator_image.to_owned()),
        args: Some(vec![
            "agent".to_owned(),
            task.to_owned(),
            format!("--destination={destination}"),
            format!("--name={}", file(job_context.backup)),
        ]),
        volume_mounts: Some(mount.into_iter().collect()),
        security_context: Some(security::container()),
        ..Container::default()
    })
}

fn destination_volumes(job_context: &JobContext<'_>) -> Vec<Volume> {
    let volume = destination::volume(&job_context.backup.spec.destination, false);
    volume.into_iter().collect()
}

/// A pod in which the agent writes a snapshot into the scratch directory, and then the server restores it there.
fn restore_pod(
    job_context: &JobContext<'_>,
    agent: Container,
    server_image: &str,
    scratch: Volume,
) -> PodSpec {
    let args = [
        "snapshot",
        "restore",
        SNAPSHOT,
        "--data-dir=/scratch/restored",
    ];
    let verify = Container {
        name: VERIFY.to_owned(),
        image: Some(server_image.to_owned()),
        args: Some(args.map(str::to_owned).to_vec()),
        volume_mounts: Some(vec![mount("scratch", "/scratch", false)]),
        security_context: Some(security::container()),
        ..Container::default()
    };
    let mut volumes = destination_volumes(job_context);
    volumes.push(scratch);
    PodSpec {
        init_containers: Some(vec![agent]),
        containers: vec![verify],
        volumes: Some(volumes),
        ..PodSpec::default()
    }
}

/// Gives all containers the resource requests and limits of the members. If the scratch directory is on the disk of the node,
/// the size of the directory replaces the members' values for `ephemeral-storage`.
fn set_resources(pod: &mut PodSpec, cluster: &MainstayClusterSpec) {
    let Some(mut resources) = cluster.resources.clone() else {
        return;
    };
    let volumes = pod.volumes.iter().flatten();
    let mut empty_dirs = volumes.filter_map(|volume| volume.empty_dir.as_ref());
    if let Some(size) = empty_dirs.find_map(|scratch| scratch.size_limit.clone()) {
        let lists = [&mut resources.requests, &mut resources.limits];
        for list in lists.into_iter().flatten() {
            if let Some(amount) = list.get_mut("ephemeral-storage") {
                amount.clone_from(&size);
            }
        }
    }
    let init_containers = pod.init_containers.iter_mut().flatten();
    for container in init_containers.chain(&mut pod.containers) {
        container.resources = Some(resources.clone());
    }
}

/// Enough CPU and memory to delete a file. A resource quota may require limits for every container. So the job uses these
/// amounts if the `MainstayCluster` has no `spec.resources` or was deleted.
fn erase_resources() -> ResourceRequirements {
    let amounts = |cpu: &str, memory: &str| {
        let amounts = [("cpu", cpu), ("memory", memory)];
        let amounts = amounts.map(|(name, amount)| (name.to_owned(), Quantity(amount.to_owned())));
        Some(BTreeMap::from(amounts))
    };
    ResourceRequirements {
        requests: amounts("10m", "64Mi"),
        limits: amounts("500m", "256Mi"),
        ..ResourceRequirements::default()
    }
}

/// The spec of the cluster. If the cluster was deleted, returns the default spec with the pull secrets and tolerations of the
/// operator. So the job can run wherever the operator can.
fn cluster_spec(job_context: &JobContext<'_>) -> MainstayClusterSpec {
    if let Some(cluster) = job_context.cluster {
        return cluster.clone();
    }
    let settings = job_context.settings;
    let names = settings.pull_secrets.iter().cloned();
    let mut spec = MainstayClusterSpec::default();
    spec.image.pull_secrets = names.map(|name| LocalObjectReference { name }).collect();
    spec.scheduling
        .tolerations
        .clone_from(&settings.tolerations);
    spec
}

/// Renders a job. `pod` contains the containers and volumes of the job.
fn job<K>(
    owner: &K,
    task: &str,
    deadline_seconds: i64,
    job_context: &JobContext<'_>,
    mut pod: PodSpec,
) -> Job
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let destination = &job_context.backup.spec.destination;
    let cluster = cluster_spec(job_context);
    set_resources(&mut pod, &cluster);
    let mut volumes = pod.volumes.iter().flatten();
    let has_temporary_volume = volumes.any(|volume| volume.ephemeral.is_some());
    let labels = BTreeMap::from([
        (NAME.to_owned(), PRODUCT.to_owned()),
        (INSTANCE.to_owned(), short_name(owner)),
        (MANAGED_BY.to_owned(), OPERATOR.to_owned()),
    ]);
    let mut pod_labels = destination::labels(destination);
    pod_labels.extend(labels.clone());
    Job {
        metadata: ObjectMeta {
            name: Some(name(owner, task)),
            namespace: owner.namespace(),
            labels: Some(labels),
            owner_references: Some(owner.controller_owner_ref(&()).into_iter().collect()),
            ..ObjectMeta::default()
        },
        spec: Some(JobSpec {
            backoff_limit: Some(2),
            active_deadline_seconds: Some(deadline_seconds),
            // Kubernetes deletes a temporary volume with its pod, and the pod with its job.
            ttl_seconds_after_finished: has_temporary_volume.then_some(KEEP_SECONDS),
            template: PodTemplateSpec {
                metadata: Some(ObjectMeta {
                    labels: Some(pod_labels),
                    ..ObjectMeta::default()
                }),
                spec: Some(PodSpec {
                    restart_policy: Some("Never".to_owned()),
                    service_account_name: destination.service_account_name.clone(),
                    // The job does not access the API server. A workload identity does not need the token of the service account
                    // either: the cloud provider mounts a token of its own.
                    automount_service_account_token: Some(false),
                    enable_service_links: Some(false),
                    security_context: Some(security::pod(job_context.settings)),
                    image_pull_secrets: Some(cluster.image.pull_secrets),
                    tolerations: Some(cluster.scheduling.tolerations),
                    node_selector: Some(cluster.scheduling.node_selector),
                    priority_class_name: cluster.scheduling.priority_class_name,
                    ..pod
                }),
            },
            ..JobSpec::default()
        }),
        status: None,
    }
}

fn mount(name: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    }
}

#[cfg(test)]
mod tests;
