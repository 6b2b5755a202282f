//! Reads the state of pods, their zones, and the state of the nodes of pods that are not ready.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod as ApiPod};
use kube::{Client, ResourceExt};
use mainstay_operator_plan::observed::{NO_SPACE, Pod, PodPhase};
use mainstay_operator_plan::record;

use crate::mounts;
use crate::nodes::{self, NodeState};

const REVISION_LABEL: &str = "controller-revision-hash";

pub async fn read(client: &Client, pods: &BTreeMap<u32, ApiPod>) -> BTreeMap<u32, Pod> {
    let mut observed_pods = BTreeMap::new();
    for (ordinal, api_pod) in pods {
        let mut pod = read_pod(api_pod);
        if !pod.ready
            && let Some(node) = api_pod
                .spec
                .as_ref()
                .and_then(|spec| spec.node_name.as_deref())
        {
            let state = nodes::state(client, node).await;
            pod.node_gone = state == NodeState::Gone;
            pod.silent_node = (state == NodeState::Silent).then(|| node.to_owned());
            pod.mounting_since = mounts::mounting_since(client, api_pod).await;
            // The exit code is from before the node's reboot.
            pod.has_failed &= pod.mounting_since.is_none();
        }
        observed_pods.insert(*ordinal, pod);
    }
    add_zones(client, &mut observed_pods).await;
    observed_pods
}

/// Zones matter only for pods on several nodes, and only if all zones are known. So this reads no more nodes than needed.
async fn add_zones(client: &Client, pods: &mut BTreeMap<u32, Pod>) {
    let nodes: BTreeSet<_> = pods.values().map(|pod| &pod.node).collect();
    if nodes.len() < 2 || nodes.contains(&None) {
        return;
    }
    for pod in pods.values_mut() {
        if let (None, Some(node)) = (&pod.zone, &pod.node) {
            pod.zone = nodes::zone(client, node).await;
        }
        if pod.zone.is_none() {
            return;
        }
    }
}

fn read_pod(pod: &ApiPod) -> Pod {
    let status = pod.status.clone().unwrap_or_default();
    let containers = status.container_statuses.unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    let condition = |kind: &str| conditions.iter().find(|known| known.type_ == kind);
    let ready = condition("Ready").is_some_and(|known| known.status == "True");
    let created = pod.creation_timestamp().map(|time| time.0);
    let changed_at = condition("Ready").and_then(|known| known.last_transition_time.as_ref());
    let changed_at = changed_at.map(|time| time.0).or(created);
    let unschedulable_reason = condition("PodScheduled")
        .filter(|known| known.status == "False")
        .and_then(|known| known.reason.clone());
    Pod {
        uid: pod.uid().unwrap_or_default(),
        revision: pod
            .labels()
            .get(REVISION_LABEL)
            .cloned()
            .unwrap_or_default(),
        phase: phase(status.phase.as_deref()),
        ready,
        deleting: pod.metadata.deletion_timestamp.is_some(),
        stop_deadline: pod.metadata.deletion_timestamp.as_ref().map(|time| time.0),
        mounting_since: None,
        restarts: containers
            .iter()
            .map(|container| u32::try_from(container.restart_count).unwrap_or(0))
            .max()
            .unwrap_or(0),
        waiting: containers
            .iter()
            .find_map(waiting_reason)
            .or(unschedulable_reason),
        has_failed: containers
            .iter()
            .any(|container| exit_code(container).is_some_and(|code| code != 0)),
        out_of_memory: containers.iter().any(ran_out_of_memory),
        out_of_disk: containers.iter().filter_map(disk_full_at).max(),
        node_gone: false,
        silent_node: None,
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        // Newer versions of Kubernetes copy this label from the node.
        zone: pod.labels().get(nodes::ZONE).cloned(),
        created,
        unready_since: changed_at
            .filter(|_| !ready)
            .filter(|time: &Timestamp| !time.is_zero()),
        copied_from: advertised_namespace(pod)
            .filter(|name| pod.namespace().is_some_and(|own| own != *name)),
        restores: has_restore_container(pod),
        lacks_space_to_fetch: fetch_error(pod).is_some_and(|error| error.contains(NO_SPACE)),
        annotations: pod.annotations().clone(),
    }
}

fn advertised_namespace(pod: &ApiPod) -> Option<String> {
    let mut args = pod
        .spec
        .as_ref()?
        .containers
        .iter()
        .flat_map(|container| container.args.iter().flatten());
    let url = args.find_map(|arg| arg.strip_prefix("--initial-advertise-peer-urls="))?;
    Some(url.rsplit_once(".svc:")?.0.rsplit('.').next()?.to_owned())
}

/// Why the init container could not fetch the snapshot that the member must restore. `None` if the fetch has succeeded or has
/// not failed yet.
pub fn fetch_error(pod: &ApiPod) -> Option<String> {
    let container = restore_container(pod).filter(|container| !container.ready)?;
    let termination = terminations(container).next()?;
    let message = termination
        .message
        .as_deref()
        .or(termination.reason.as_deref());
    let message = message.unwrap_or("no reason given").trim();
    (termination.exit_code != 0).then(|| message.to_owned())
}

/// How the snapshot that was made from an archive differs from the target.
pub fn fetch_notes(pod: &ApiPod) -> Option<&str> {
    let termination = restore_container(pod)?
        .state
        .as_ref()?
        .terminated
        .as_ref()?;
    termination
        .message
        .as_deref()
        .filter(|notes| termination.exit_code == 0 && !notes.is_empty())
}

fn restore_container(pod: &ApiPod) -> Option<&ContainerStatus> {
    let mut containers = pod
        .status
        .as_ref()?
        .init_container_statuses
        .iter()
        .flatten();
    containers.find(|known| known.name == record::RESTORE_CONTAINER)
}

fn has_restore_container(pod: &ApiPod) -> bool {
    let containers = pod.spec.iter().flat_map(|spec| &spec.init_containers);
    let mut containers = containers.flatten();
    containers.any(|container| container.name == record::RESTORE_CONTAINER)
}

fn phase(text: Option<&str>) -> PodPhase {
    match text {
        Some("Running") => PodPhase::Running,
        Some("Succeeded") => PodPhase::Succeeded,
        Some("Failed") => PodPhase::Failed,
        Some("Unknown") => PodPhase::Unknown,
        _ => PodPhase::Pending,
    }
}

/// `None` if the container runs or waits.
fn exit_code(container: &ContainerStatus) -> Option<i32> {
    Some(container.state.as_ref()?.terminated.as_ref()?.exit_code)
}

fn waiting_reason(container: &ContainerStatus) -> Option<String> {
    let state = container.state.as_ref()?;
    state.waiting.as_ref()?.reason.clone()
}

fn terminations(container: &ContainerStatus) -> impl Iterator<Item = &ContainerStateTerminated> {
    let states = [&container.state, &container.last_state];
    let states = states.into_iter().flatten();
    states.filter_map(|state| state.terminated.as_ref())
}

fn ran_out_of_memory(container: &ContainerStatus) -> bool {
    terminations(container).any(|termination| termination.reason.as_deref() == Some("OOMKilled"))
}

/// When a container last failed because its disk was full. The termination message contains the last log lines
/// (`terminationMessagePolicy`).
fn disk_full_at(container: &ContainerStatus) -> Option<Timestamp> {
    let was_disk_full = |termination: &&ContainerStateTerminated| {
        let message = termination.message.as_deref();
        message.is_some_and(|message| message.contains(NO_SPACE))
    };
    let termination = terminations(container).find(was_disk_full)?;
    termination.finished_at.as_ref().map(|time| time.0)
}
