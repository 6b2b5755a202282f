//! Reads the progress and the result of a job from its pod.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt;

use mainstay_operator_agent::StoredSnapshot;

/// The number of keys and the revision of a restored snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreResult {
    pub keys: i64,
    pub revision: i64,
}

/// Whether all containers of the pod have succeeded.
pub fn has_succeeded(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_ref());
    phase.is_some_and(|phase| phase == "Succeeded")
}

/// Parses the termination message of the container with the name `agent`. `None` unless this container has succeeded.
pub fn stored_snapshot(pod: &Pod, agent: &str) -> Option<StoredSnapshot> {
    let ended = container(pod, agent)?.state.as_ref()?.terminated.as_ref()?;
    let message = (ended.exit_code == 0).then_some(ended.message.as_ref()?)?;
    serde_json::from_str(message).ok()
}

/// Why a pod failed: the message of the first failed container.
pub fn failure_reason(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let lists = [&status.init_container_statuses, &status.container_statuses];
    let containers = lists.into_iter().flatten().flatten();
    for container in containers {
        let Some(ended) = container
            .state
            .as_ref()
            .and_then(|state| state.terminated.as_ref())
        else {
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
    let lists = [&status.init_container_statuses, &status.container_statuses];
    let mut containers = lists.into_iter().flatten().flatten();
    containers.find_map(|container| {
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
    })
}

fn container<'a>(pod: &'a Pod, name: &str) -> Option<&'a ContainerStatus> {
    let status = pod.status.as_ref()?;
    let lists = [&status.init_container_statuses, &status.container_statuses];
    let mut containers = lists.into_iter().flatten().flatten();
    containers.find(|container| container.name == name)
}

/// Parses the output of `mainstay snapshot restore`.
pub fn restore_result(log: &str) -> Option<RestoreResult> {
    let line = log.lines().find(|line| line.starts_with("restored "))?;
    let words: Vec<&str> = line.split_whitespace().collect();
    let number_after = |label: &str| {
        let at = words.iter().position(|word| *word == label)?;
        words.get(at.checked_add(1)?)?.parse().ok()
    };
    Some(RestoreResult {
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
        let log = "x\nrestored 12 keys and 0 leases at revision 34 into /scratch/restored as member 1 of cluster 2\n";
        let expected = RestoreResult {
            keys: 12,
            revision: 34,
        };
        assert_eq!(restore_result(log), Some(expected));
        assert_eq!(restore_result("error: x"), None);
    }
}
