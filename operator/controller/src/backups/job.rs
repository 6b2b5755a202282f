//! The jobs for backups. The agent accesses the destination of the backup. A second container, with the server's image,
//! restores the snapshot to verify it.

use std::collections::BTreeMap;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::batch::v1::{
    Job, JobSpec, PodFailurePolicy, PodFailurePolicyOnPodConditionsPattern, PodFailurePolicyRule,
};
use k8s_openapi::api::core::v1::{Container, PodSpec, ResourceRequirements, Volume, VolumeMount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use mainstay_operator_act::labels::{INSTANCE, MANAGED_BY, NAME, OPERATOR};
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};
use sha2::{Digest, Sha256};

use super::file;
use super::pod::{AgentPod, amounts, mount};

/// The label `app.kubernetes.io/name` of jobs. Members have another value, so no Service or PodDisruptionBudget selects the pods
/// of jobs.
const PRODUCT: &str = "mainstay-backup";
/// An annotation with a hash of the job as the operator has rendered it.
pub const HASH: &str = "mainstay.dev/job-hash";
/// The shortest time limit of jobs that restore a snapshot. A job that exceeds its limit fails.
const RESTORE_SECONDS_MIN: i64 = 6 * 3600;
/// The limit is long enough for a job that fills only this many bytes of its scratch volume in a second.
const SLOWEST_BYTES_PER_SECOND: u64 = 1_000_000;
/// The time limit of jobs that only check or delete a file.
const SHORT_SECONDS: i64 = 600;
/// The operator deletes a job when it has read the result. If the operator is down for this time, Kubernetes deletes a job
/// that has a temporary volume. The operator then finds no job, and creates the job again.
const KEEP_SECONDS: i32 = 3600;
/// A job name contains at most this many bytes of the resource name. The job name must fit into a label, which has at most 63
/// characters. The job name also contains a part of the uid (9 characters) and the task (14 characters). A pod name is the job
/// name plus a suffix.
const NAME_BYTES: usize = 40;
/// The container that restores the snapshot. Its log contains the result.
pub const VERIFY: &str = "verify";

/// The tasks, which are the ends of the names of the jobs.
pub const TAKE: &str = "take";
pub const FIND: &str = "find";
pub const CHECK: &str = "check";
pub const ERASE: &str = "erase";
pub const DRILL: &str = "drill";
/// The start of the task that searches a destination for the newest backups. The task that verifies a backup before a restore
/// starts with [`VERIFY`].
pub const NEWEST: &str = "newest";

const SNAPSHOT: &str = "/scratch/snapshot.db";

type Rendered = Result<Job, serde_json::Error>;

/// The cluster from which a snapshot is taken.
pub struct Source<'a> {
    /// Secret with a client certificate.
    pub credentials: &'a str,
    /// Host of the client Service.
    pub host: &'a str,
}

/// How a job restores a snapshot to verify it.
pub struct Verifier {
    pub server_image: String,
    pub scratch: Volume,
    /// The bytes that the restore needs on that volume.
    pub space: u64,
}

/// What a job runs, and for how long.
struct Work {
    /// The containers and their own volumes.
    spec: PodSpec,
    seconds_max: i64,
}

pub fn selector() -> String {
    format!("{MANAGED_BY}={OPERATOR},{NAME}={PRODUCT}")
}

/// The job that takes, stores and verifies a snapshot. If an earlier backup with this name has left a file, the job verifies
/// that file instead.
pub fn take(
    pod: &AgentPod<'_>,
    backup: &MainstayBackup,
    from: &Source<'_>,
    verifier: Verifier,
) -> Rendered {
    let mut args = vec![
        format!("--name={}", file::own(backup)),
        format!("--host={}", from.host),
    ];
    args.extend(file::may_exist(backup).then(|| "--reuse".to_owned()));
    let work = restore_pod(pod.agent("backup", args)?, verifier);
    job(backup, TAKE, pod, Some(from.credentials), work)
}

/// The job that looks for the file of an earlier backup with this name, and verifies it. It needs no cluster.
pub fn find(pod: &AgentPod<'_>, backup: &MainstayBackup, verifier: Verifier) -> Rendered {
    let args = vec![
        format!("--name={}", file::own(backup)),
        "--reuse".to_owned(),
    ];
    job(
        backup,
        FIND,
        pod,
        None,
        restore_pod(pod.agent("read", args)?, verifier),
    )
}

/// The job that reads a stored snapshot and restores it into a scratch directory.
pub fn drill(
    pod: &AgentPod<'_>,
    backup: &MainstayBackup,
    schedule: &MainstayBackupSchedule,
    verifier: Verifier,
) -> Rendered {
    let agent = pod.agent("read", vec![format!("--name={}", file::stored(backup))])?;
    job(schedule, DRILL, pod, None, restore_pod(agent, verifier))
}

/// The job that fetches a backup as the first member of the cluster will, and restores it into a scratch directory.
pub fn verify(
    pod: &AgentPod<'_>,
    cluster: &MainstayCluster,
    task: &str,
    args: Vec<String>,
    verifier: Verifier,
) -> Rendered {
    let mut work = restore_pod(pod.agent("fetch", args)?, verifier);
    // The first member must fit beside the volume with the backup, and only the scheduler can tell.
    if pod.destination.volume.is_some() {
        for container in &mut work.spec.containers {
            container.resources = requests_of_member(cluster);
        }
    }
    job(cluster, task, pod, None, work)
}

/// Kubernetes takes a limit for a request that is left out.
fn requests_of_member(cluster: &MainstayCluster) -> Option<ResourceRequirements> {
    let member = cluster.spec.resources.clone()?;
    let mut requests = member.limits.unwrap_or_default();
    requests.extend(member.requests.unwrap_or_default());
    requests.retain(|name, _| name == "cpu" || name == "memory");
    Some(ResourceRequirements {
        requests: Some(requests).filter(|requests| !requests.is_empty()),
        ..ResourceRequirements::default()
    })
}

/// The job that reports the newest backups of the cluster in one destination.
pub fn newest(
    pod: &AgentPod<'_>,
    cluster: &MainstayCluster,
    task: &str,
    args: Vec<String>,
    scratch: Volume,
) -> Rendered {
    let spec = PodSpec {
        containers: vec![with_scratch(pod.agent(NEWEST, args)?)],
        volumes: Some(vec![scratch]),
        ..PodSpec::default()
    };
    let seconds_max = RESTORE_SECONDS_MIN;
    job(cluster, task, pod, None, Work { spec, seconds_max })
}

/// The job that checks that the stored snapshot exists ([`CHECK`]), or deletes it ([`ERASE`]).
pub fn on_file(pod: &AgentPod<'_>, backup: &MainstayBackup, task: &str) -> Rendered {
    let agent = Container {
        // A resource quota may require limits, also when the cluster is gone.
        resources: Some(ResourceRequirements {
            requests: Some(amounts("10m", "64Mi")),
            limits: Some(amounts("500m", "256Mi")),
            ..ResourceRequirements::default()
        }),
        ..pod.agent(task, vec![format!("--name={}", file::stored(backup))])?
    };
    let spec = PodSpec {
        containers: vec![agent],
        ..PodSpec::default()
    };
    let seconds_max = SHORT_SECONDS;
    job(backup, task, pod, None, Work { spec, seconds_max })
}

pub fn name(owner: &impl ResourceExt, task: &str) -> String {
    format!("{}-{task}", short_name(owner))
}

/// The name of the resource, or a shorter unique one. It is also a label of the pods.
pub fn short_name(owner: &impl ResourceExt) -> String {
    let name = owner.name_any();
    if name.len() <= NAME_BYTES {
        return name;
    }
    // Names of resources are ASCII.
    let prefix = name.get(..NAME_BYTES).unwrap_or_default();
    let prefix = prefix.trim_end_matches(|end: char| !end.is_ascii_alphanumeric());
    let uid = owner.uid().unwrap_or_default();
    format!("{prefix}-{}", uid.split('-').next().unwrap_or_default())
}

fn scratch_mount() -> VolumeMount {
    mount("scratch", "/scratch", false)
}

/// Lets the agent write a snapshot into the scratch directory.
fn with_scratch(mut agent: Container) -> Container {
    let args = agent.args.get_or_insert_default();
    args.push(format!("--file={SNAPSHOT}"));
    let mounts = agent.volume_mounts.get_or_insert_default();
    mounts.push(scratch_mount());
    agent
}

/// A pod in which the agent writes a snapshot into the scratch directory, and then the server restores it there.
fn restore_pod(agent: Container, verifier: Verifier) -> Work {
    let args = [
        "snapshot",
        "restore",
        SNAPSHOT,
        "--data-dir=/scratch/restored",
    ];
    let verify = Container {
        name: VERIFY.to_owned(),
        image: Some(verifier.server_image),
        args: Some(args.map(str::to_owned).to_vec()),
        volume_mounts: Some(vec![scratch_mount()]),
        ..Container::default()
    };
    let seconds = i64::try_from(verifier.space / SLOWEST_BYTES_PER_SECOND).unwrap_or(i64::MAX);
    let spec = PodSpec {
        init_containers: Some(vec![with_scratch(agent)]),
        containers: vec![verify],
        volumes: Some(vec![verifier.scratch]),
        ..PodSpec::default()
    };
    Work {
        spec,
        seconds_max: seconds.max(RESTORE_SECONDS_MIN),
    }
}

/// An eviction is no failure of the work. The deadline of the job still ends it.
fn ignore_evictions() -> PodFailurePolicy {
    let evicted = PodFailurePolicyOnPodConditionsPattern {
        type_: "DisruptionTarget".to_owned(),
        status: "True".to_owned(),
    };
    let rule = PodFailurePolicyRule {
        action: "Ignore".to_owned(),
        on_pod_conditions: Some(vec![evicted]),
        on_exit_codes: None,
    };
    PodFailurePolicy { rules: vec![rule] }
}

fn job<K>(
    owner: &K,
    task: &str,
    pod: &AgentPod<'_>,
    client_secret: Option<&str>,
    Work {
        mut spec,
        seconds_max,
    }: Work,
) -> Rendered
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let mut volumes = spec.volumes.iter().flatten();
    let has_temporary_volume = volumes.any(|volume| volume.ephemeral.is_some());
    let labels = BTreeMap::from([
        (NAME.to_owned(), PRODUCT.to_owned()),
        (INSTANCE.to_owned(), short_name(owner)),
        (MANAGED_BY.to_owned(), OPERATOR.to_owned()),
    ]);
    spec.restart_policy = Some("Never".to_owned());
    let is_search = matches!(task, FIND | CHECK) || task.starts_with(NEWEST);
    let spec = JobSpec {
        // A search that finds nothing fails. The operator itself repeats a search that has failed for another reason.
        backoff_limit: Some(if is_search { 0 } else { 2 }),
        pod_failure_policy: Some(ignore_evictions()),
        active_deadline_seconds: Some(seconds_max),
        // Kubernetes deletes a temporary volume with its pod, and the pod with its job.
        ttl_seconds_after_finished: has_temporary_volume.then_some(KEEP_SECONDS),
        template: pod.template(labels.clone(), client_secret, spec),
        ..JobSpec::default()
    };
    let hash = Sha256::digest(serde_json::to_vec(&spec)?);
    Ok(Job {
        metadata: ObjectMeta {
            name: Some(name(owner, task)),
            namespace: owner.namespace(),
            labels: Some(pod.labels(labels)),
            annotations: Some([(HASH.to_owned(), hex::encode(&hash[..8]))].into()),
            owner_references: Some(owner.controller_owner_ref(&()).into_iter().collect()),
            ..ObjectMeta::default()
        },
        spec: Some(spec),
        status: None,
    })
}

#[cfg(test)]
mod tests;
