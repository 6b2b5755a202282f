//! How nodes stop the pods of Jobs and archivers. Each message names the node and the next step.
//!
//! Kubernetes does not end a pod on a dead node. So its Job never fails, and its volumes stay attached to that node.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{
    Event, Node, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim, Pod,
};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

/// A node is lost this long after Kubernetes has marked it as silent, which takes up to 50 seconds. A node that the operator
/// may not read is lost if one of its pods is this late to end.
const SILENCE_MAX: SignedDuration = SignedDuration::from_secs(30);
/// A pod that has not started after this time may wait for a volume.
const USUAL_START: SignedDuration = SignedDuration::from_secs(30);
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The reasons of the events about a pod whose volume cannot be used.
const VOLUME_EVENTS: [&str; 2] = ["FailedAttachVolume", "FailedMount"];

/// The rule for all Jobs of the operator: a Job has failed if the node of its newest pod is lost. Returns the reason.
pub async fn lost_node(client: &Client, pod: &Pod) -> Option<String> {
    let node = node_of(pod)?;
    let loss = loss(client, node, pod).await?;
    let (pod, advice) = (pod.name_any(), loss.advice(node));
    Some(format!("pod {pod} is on node {node}, which {advice}"))
}

/// Why a pod that does not start cannot get one of its volumes. `None` if no volume is known to be the cause.
pub async fn volume_obstacle(client: &Client, pod: &Pod) -> Option<String> {
    if !is_late_to_start(pod) {
        return None;
    }
    match first_obstacle(client, pod, claims(pod).collect()).await {
        None => volume_event(client, pod).await,
        obstacle => obstacle,
    }
}

/// Why a member's pod cannot get the volume with the backup that it restores. The planner explains the member's own volume.
pub(crate) async fn backup_obstacle(client: &Client, pod: &Pod) -> Option<String> {
    let own = format!("data-{}", pod.name_any());
    let others = claims(pod).filter(|claim| *claim != own && is_late_to_start(pod));
    let obstacle = first_obstacle(client, pod, others.collect()).await?;
    Some(format!(
        "pod {} cannot read its backup: {obstacle}",
        pod.name_any()
    ))
}

fn is_late_to_start(pod: &Pod) -> bool {
    let created = pod.creation_timestamp();
    is_pending(pod) && created.is_some_and(|time| is_past(time.0, USUAL_START))
}

async fn first_obstacle(client: &Client, pod: &Pod, claims: Vec<&str>) -> Option<String> {
    for claim in claims {
        if let Some(obstacle) = claim_obstacle(client, pod, claim).await {
            return Some(format!(
                "the volume of PersistentVolumeClaim {claim} {obstacle}"
            ));
        }
    }
    None
}

/// Whether only one node at a time can use the volume of the claim.
pub fn is_for_one_node(claim: &PersistentVolumeClaim) -> bool {
    let modes = claim.spec.iter().flat_map(|spec| &spec.access_modes);
    modes.flatten().all(|mode| !mode.ends_with("Many"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Silent,
    OutOfService,
    Deleted,
}

impl Loss {
    fn advice(self, node: &str) -> String {
        match self {
            Loss::Silent => format!(
                "does not answer: bring the node back. If it is switched off, release its pods and volumes with \
                 kubectl taint node {node} {OUT_OF_SERVICE}=nodeshutdown:NoExecute"
            ),
            Loss::OutOfService => {
                "is out of service: wait until Kubernetes has released its pods and volumes"
                    .to_owned()
            }
            Loss::Deleted => {
                "no longer exists: wait until Kubernetes has released its pods and volumes"
                    .to_owned()
            }
        }
    }

    fn of(node: &Node) -> Option<Loss> {
        let mut taints = node.spec.iter().flat_map(|spec| &spec.taints).flatten();
        if taints.any(|taint| taint.key == OUT_OF_SERVICE) {
            return Some(Loss::OutOfService);
        }
        let mut conditions = node.status.as_ref()?.conditions.iter().flatten();
        let silent = conditions.find(|it| it.type_ == "Ready" && it.status == "Unknown")?;
        is_past(silent.last_transition_time.as_ref()?.0, SILENCE_MAX).then_some(Loss::Silent)
    }
}

/// `pod` is on the node.
async fn loss(client: &Client, node: &str, pod: &Pod) -> Option<Loss> {
    match Api::<Node>::all(client.clone()).get_opt(node).await {
        Ok(Some(node)) => Loss::of(&node),
        Ok(None) => Some(Loss::Deleted),
        Err(error) => {
            tracing::debug!(node, %error, "cannot read a node");
            // This time is the end of the pod's grace period.
            let ends_at = pod.metadata.deletion_timestamp.as_ref()?.0;
            is_past(ends_at, SILENCE_MAX).then_some(Loss::Silent)
        }
    }
}

/// The node of a pod that has not ended.
fn node_of(pod: &Pod) -> Option<&str> {
    let has_ended = matches!(phase(pod), Some("Succeeded" | "Failed"));
    pod.spec
        .as_ref()?
        .node_name
        .as_deref()
        .filter(|_| !has_ended)
}

fn phase(pod: &Pod) -> Option<&str> {
    pod.status.as_ref()?.phase.as_deref()
}

/// A pod also has the phase `Pending` while its init container works.
fn is_pending(pod: &Pod) -> bool {
    let statuses = pod.status.iter().flat_map(|it| &it.init_container_statuses);
    let mut states = statuses.flatten().flat_map(|container| &container.state);
    phase(pod) == Some("Pending") && states.all(|state| state.waiting.is_some())
}

fn claims(pod: &Pod) -> impl Iterator<Item = &str> {
    let volumes = pod.spec.iter().flat_map(|spec| &spec.volumes).flatten();
    volumes.filter_map(|volume| Some(&*volume.persistent_volume_claim.as_ref()?.claim_name))
}

fn is_past(time: Timestamp, by: SignedDuration) -> bool {
    Timestamp::now().duration_since(time) > by
}

/// The messages are only advice, so an object that cannot be read is no error.
fn readable<T>(result: kube::Result<T>) -> Option<T> {
    let log = |error: &kube::Error| tracing::debug!(%error, "cannot find out why a pod waits");
    result.inspect_err(log).ok()
}

async fn claim_obstacle(client: &Client, pod: &Pod, name: &str) -> Option<String> {
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), &pod.namespace()?);
    let claim = readable(claims.get(name).await)?;
    match volume_on_lost_node(client, &claim).await {
        None if is_for_one_node(&claim) => user_on_other_node(client, pod, name).await,
        obstacle => obstacle,
    }
}

/// The volume can only be used on lost nodes, or is still attached to one.
async fn volume_on_lost_node(client: &Client, claim: &PersistentVolumeClaim) -> Option<String> {
    const WAY_OUT: &str = "or name another claim in the destination";
    let name = claim.spec.as_ref()?.volume_name.as_ref()?;
    let volumes = Api::<PersistentVolume>::all(client.clone());
    let volume = readable(volumes.get(name).await)?.spec?;
    let affinity = volume.node_affinity.and_then(|affinity| affinity.required);
    let selectors = match affinity {
        Some(it) => Option::from_iter(it.node_selector_terms.iter().map(selector))?,
        None => vec![String::new()],
    };
    let mut nodes = Vec::new();
    for selector in &selectors {
        let params = ListParams::default().labels(selector).match_any();
        nodes.extend(readable(
            Api::<Node>::all(client.clone()).list(&params).await,
        )?);
    }
    if nodes.is_empty() {
        let selectors = selectors.join(" or ");
        return Some(format!(
            "needs a node with {selectors}, but there is none: add such a node, {WAY_OUT}"
        ));
    }
    if nodes.iter().all(|node| Loss::of(node).is_some()) {
        let names = Vec::from_iter(nodes.iter().map(Node::name_any)).join(" or ");
        return Some(format!(
            "can only be used on node {names}, which does not answer: bring the node back, {WAY_OUT}"
        ));
    }
    let csi = volume.csi.filter(|_| is_for_one_node(claim))?;
    let id = format!("kubernetes.io/csi/{}^{}", csi.driver, csi.volume_handle);
    nodes.iter().find_map(|node| {
        let mut attached = node.status.as_ref()?.volumes_attached.iter().flatten();
        attached.find(|volume| volume.name == id)?;
        Some(still_attached(&node.name_any(), Loss::of(node)?))
    })
}

fn still_attached(node: &str, loss: Loss) -> String {
    format!(
        "is still attached to node {node}, which {}",
        loss.advice(node)
    )
}

/// The term as a label selector. `None` if a selector cannot express it.
fn selector(term: &NodeSelectorTerm) -> Option<String> {
    let rules = term.match_expressions.as_ref()?.iter().map(|rule| {
        let values = rule.values.as_ref().filter(|_| rule.operator == "In")?;
        Some(format!("{} in ({})", rule.key, values.join(",")))
    });
    Some(rules.collect::<Option<Vec<_>>>()?.join(","))
}

/// Another pod keeps the volume on its node.
async fn user_on_other_node(client: &Client, pod: &Pod, claim: &str) -> Option<String> {
    let pods = Api::<Pod>::namespaced(client.clone(), &pod.namespace()?);
    let pods = readable(pods.list(&ListParams::default().match_any()).await)?;
    let users = pods
        .iter()
        .filter(|other| claims(other).any(|it| it == claim));
    let mut obstacle = None;
    for (user, node) in users.filter_map(|user| Some((user, node_of(user)?))) {
        if let Some(loss) = loss(client, node, user).await {
            return Some(still_attached(node, loss));
        }
        if node_of(pod).is_some_and(|own| own != node) && !is_pending(user) {
            obstacle = Some(format!(
                "is attached to node {node} for pod {}, and only one node can use it: wait until that pod has ended, or delete pod {}",
                user.name_any(),
                pod.name_any()
            ));
        }
    }
    obstacle
}

async fn volume_event(client: &Client, pod: &Pod) -> Option<String> {
    let (name, node) = (pod.name_any(), node_of(pod)?);
    let events = Api::<Event>::namespaced(client.clone(), &pod.namespace()?);
    let params = ListParams::default().fields(&format!("involvedObject.uid={}", pod.uid()?));
    let events = readable(events.list(&params).await)?.into_iter();
    let is_about_volume = |event: &Event| {
        VOLUME_EVENTS
            .iter()
            .any(|it| event.reason.as_deref() == Some(it))
    };
    let last = events
        .filter(is_about_volume)
        .max_by_key(|event| event.last_timestamp.clone())?;
    Some(format!(
        "pod {name} cannot mount a volume on node {node}: {}. See kubectl describe pod {name}",
        last.message?
    ))
}

#[cfg(test)]
mod tests;
