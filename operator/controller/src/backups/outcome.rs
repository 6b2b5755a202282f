//! Reads the progress and the result of a job from its pod.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::ResourceExt;

use mainstay_operator_agent::NotFound;
use serde::de::DeserializeOwned;

use super::job::VERIFY;
use super::pod::AGENT;

/// Kubernetes does not say in the status of a pod that a volume cannot be mounted. So after this time, a pod that is still
/// starting counts as stuck.
const START_MAX: SignedDuration = SignedDuration::from_mins(5);

/// The number of keys and the revision of a restored snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreResult {
    pub keys: i64,
    pub revision: i64,
    /// Besides the default store, which the numbers above describe.
    pub stores: i64,
    /// Of the data directory.
    pub bytes: i64,
}

/// The containers that the operator has put into the pod. Others were injected, and may never end.
fn own_containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    containers(pod).filter(|container| is_own(container))
}

fn is_own(container: &ContainerStatus) -> bool {
    [AGENT, VERIFY].contains(&container.name.as_str())
}

fn ended(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    container.state.as_ref()?.terminated.as_ref()
}

fn is_running(container: &ContainerStatus) -> bool {
    container
        .state
        .as_ref()
        .is_some_and(|state| state.running.is_some())
}

/// Whether the work of the pod is done.
pub fn has_succeeded(pod: &Pod) -> bool {
    let has_succeeded = |container| ended(container).is_some_and(|ended| ended.exit_code == 0);
    own_containers(pod).next().is_some() && own_containers(pod).all(has_succeeded)
}

/// Whether the work of the pod has failed, but Kubernetes will never notice, because a sidecar still runs.
pub fn has_failed_beside_sidecar(pod: &Pod) -> bool {
    let main = || {
        pod.status
            .iter()
            .flat_map(|status| status.container_statuses.iter().flatten())
    };
    let has_failed = |container| ended(container).is_some_and(|ended| ended.exit_code != 0);
    pod.metadata.deletion_timestamp.is_none()
        && main().any(|container| is_own(container) && has_failed(container))
        && main().any(|container| !is_own(container) && is_running(container))
}

/// Whether the agent runs or has run.
pub fn has_started(pod: &Pod) -> bool {
    own_containers(pod).any(|container| is_running(container) || ended(container).is_some())
}

/// Parses the termination message of the agent.
pub fn agent_outcome<T: DeserializeOwned>(pod: &Pod) -> Option<T> {
    let agent = containers(pod).find(|container| container.name == AGENT)?;
    serde_json::from_str(ended(agent)?.message.as_ref()?).ok()
}

/// Whether the agent has read the destination, and has not found the file.
pub fn lacks_file(pod: &Pod) -> bool {
    let agent = containers(pod).find(|container| container.name == AGENT);
    let exit_code = agent.and_then(ended).map(|ended| ended.exit_code);
    exit_code == Some(NotFound::EXIT_CODE.into())
}

/// Why a pod failed: the message of the first failed container.
pub fn failure_reason(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    // A sidecar that was stopped is not the cause.
    for container in own_containers(pod).chain(containers(pod)) {
        let Some(ended) = ended(container) else {
            continue;
        };
        if ended.exit_code != 0 {
            let message = ended.message.as_deref().or(ended.reason.as_deref());
            let message = message.unwrap_or("no reason is given").trim();
            return Some(format!(
                "{} ended with exit code {}: {message}",
                container.name, ended.exit_code
            ));
        }
    }
    status.message.clone()
}

/// Why a pod does not start. `None` if it is starting normally.
pub fn waiting_reason(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let name = pod.name_any();
    let mut conditions = status.conditions.iter().flatten();
    let unscheduled =
        conditions.find(|entry| entry.type_ == "PodScheduled" && entry.status == "False");
    if let Some(condition) = unscheduled {
        let reason = condition.message.as_deref().unwrap_or_default();
        return Some(format!("pod {name} cannot be scheduled: {reason}"));
    }
    let reason = containers(pod).find_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.as_deref()?;
        let is_starting = ["ContainerCreating", "PodInitializing"].contains(&reason);
        let message = waiting.message.as_deref().unwrap_or_default();
        (!is_starting).then(|| {
            format!(
                "container {} of pod {name} waits: {reason}: {message}",
                container.name
            )
        })
    });
    let age = pod
        .creation_timestamp()
        .map(|time| Timestamp::now().duration_since(time.0));
    let is_late =
        status.phase.as_deref() == Some("Pending") && !has_started(pod) && age > Some(START_MAX);
    reason.or_else(|| {
        is_late.then(|| format!("pod {name} does not start: see kubectl describe pod {name}"))
    })
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let lists = pod
        .status
        .iter()
        .flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    lists.flatten().flatten()
}

/// Parses the output of `mainstay snapshot restore`.
pub fn restore_result(log: &str) -> Option<RestoreResult> {
    let line = log.lines().find(|line| line.starts_with("restored "))?;
    let words: Vec<&str> = line.split_whitespace().collect();
    let number_after = |label: &str| {
        let at = words.iter().position(|word| *word == label)?;
        words.get(at.checked_add(1)?)?.parse().ok()
    };
    let number_between = |before: &str, after: &str| {
        let number = |line: &str| line.strip_prefix(before)?.strip_suffix(after)?.parse().ok();
        log.lines().find_map(number)
    };
    Some(RestoreResult {
        stores: number_between("restored ", " other stores").unwrap_or(0),
        bytes: number_between("the data directory has ", " bytes")?,
        keys: number_after("restored")?,
        revision: number_after("revision")?,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_reason_is_reported_if_a_pod_cannot_start() {
        let pod = |status: serde_json::Value| -> Pod {
            let pod = json!({"metadata": {"name": "take-x"}, "status": status});
            serde_json::from_value(pod).unwrap()
        };
        let container = |reason: &str| {
            let state = json!({"waiting": {"reason": reason, "message": "not found"}});
            pod(json!({"initContainerStatuses": [{
                "name": "agent", "image": "i", "imageID": "", "ready": false, "restartCount": 0,
                "state": state,
            }]}))
        };
        let message = waiting_reason(&container("ErrImagePull")).unwrap();
        assert_eq!(
            message,
            "container agent of pod take-x waits: ErrImagePull: not found"
        );
        assert_eq!(waiting_reason(&container("ContainerCreating")), None);
        let unscheduled =
            json!({"type": "PodScheduled", "status": "False", "message": "no memory"});
        let message = waiting_reason(&pod(json!({"conditions": [unscheduled]}))).unwrap();
        assert_eq!(message, "pod take-x cannot be scheduled: no memory");
    }

    #[test]
    fn the_output_of_a_restore_is_parsed() {
        let log = "x\nrestored 12 keys and 0 leases at revision 34 into /scratch/restored as member 1 of cluster 2\nrestored 5 other stores\nthe data directory has 678 bytes\n";
        let expected = RestoreResult {
            keys: 12,
            revision: 34,
            stores: 5,
            bytes: 678,
        };
        assert_eq!(restore_result(log), Some(expected));
        assert_eq!(restore_result("error: x"), None);
    }
}
