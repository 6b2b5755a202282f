//! Tells a pod that waits for its volumes from one that is slow for another reason.
//!
//! The kubelet mounts the volumes, creates the sandbox, and then pulls the image. The condition `PodReadyToStartContainers` is
//! false until the sandbox exists. But a kubelet may report it only after the pull, and it is also false if the network fails.
//! Only events show that. Events can be missing, so they never prove a problem with a volume: they only rule it out.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ContainerState, Event, Pod};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

/// The reasons of events that show another cause.
const OTHER_CAUSES: &[&str] = &[
    "Pulling",
    "Pulled",
    "FailedCreatePodSandBox",
    "NetworkNotReady",
];
/// The events of a younger wait are not read. Each new pod waits for a few seconds.
const USUAL_WAIT: SignedDuration = SignedDuration::from_secs(20);
/// The kubelet may send an event shortly before it sets the condition.
const EVENT_LEAD: SignedDuration = SignedDuration::from_secs(5);

/// Since when the pod has waited for its volumes. `None` if it does not, or if that is not known.
pub async fn mounting_since(client: &Client, pod: &Pod) -> Option<Timestamp> {
    let status = pod.status.as_ref()?;
    let mut conditions = status.conditions.iter().flatten();
    let condition =
        conditions.find(|it| it.type_ == "PodReadyToStartContainers" && it.status == "False");
    let since = condition?.last_transition_time.as_ref()?.0;
    let containers = status.container_statuses.iter().flatten();
    let mut states = containers.flat_map(|container| &container.state);
    let has_ended = matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"))
        || pod.metadata.deletion_timestamp.is_some();
    if has_ended || !states.any(awaits_start) || Timestamp::now().duration_since(since) < USUAL_WAIT
    {
        return None;
    }
    let api: Api<Event> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    let params = ListParams::default().fields(&format!("involvedObject.uid={}", pod.uid()?));
    let events = api.list(&params).await;
    let events = events
        .inspect_err(|error| tracing::debug!(pod = pod.name_any(), %error, "cannot list events"))
        .ok()?;
    let mut recent = events.iter().filter(|event| {
        let time = event.last_timestamp.as_ref();
        time.is_none_or(|time| since.duration_since(time.0) <= EVENT_LEAD)
    });
    (!recent.any(shows_other_cause)).then_some(since)
}

/// After a reboot, the kubelet reports the container from before as terminated, until it can start another.
fn awaits_start(state: &ContainerState) -> bool {
    let reason = state.waiting.as_ref().and_then(|it| it.reason.as_deref());
    state.terminated.is_some() || matches!(reason, Some("ContainerCreating" | "PodInitializing"))
}

fn shows_other_cause(event: &Event) -> bool {
    let reason = event.reason.as_deref().unwrap_or_default();
    let message = event.message.as_deref().unwrap_or_default();
    // Secrets and ConfigMaps are mounted too.
    let lacks_files = ["secret \"", "configmap \""]
        .iter()
        .any(|kind| message.contains(kind));
    OTHER_CAUSES.contains(&reason) || reason == "FailedMount" && lacks_files
}
