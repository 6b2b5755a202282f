//! The state of the nodes that pods are on.
//!
//! A node counts as gone only if this is certain. If the operator is not allowed to read nodes, all nodes count as present.

use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client};

/// A taint that people or cloud providers set on a node that is certainly shut down.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The label with the zone of a node.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Present,
    /// The kubelet has stopped reporting. The pods may still run.
    Silent,
    /// The node was deleted or marked as out of service.
    Gone,
}

pub async fn state(client: &Client, name: &str) -> NodeState {
    match Api::<Node>::all(client.clone()).get_opt(name).await {
        Ok(node) => node.as_ref().map_or(NodeState::Gone, state_of),
        Err(error) => {
            tracing::debug!(node = name, %error, "cannot read a node");
            NodeState::Present
        }
    }
}

/// `None` if the node has no zone or cannot be read.
pub async fn zone(client: &Client, name: &str) -> Option<String> {
    match Api::<Node>::all(client.clone()).get_metadata(name).await {
        Ok(node) => node.metadata.labels?.remove(ZONE),
        Err(error) => {
            tracing::debug!(node = name, %error, "cannot read a node");
            None
        }
    }
}

fn state_of(node: &Node) -> NodeState {
    let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_ref());
    let mut taints = taints.into_iter().flatten();
    if taints.any(|taint| taint.key == OUT_OF_SERVICE) {
        return NodeState::Gone;
    }
    let status = node.status.as_ref();
    let mut conditions = status
        .and_then(|status| status.conditions.as_ref())
        .into_iter()
        .flatten();
    let is_silent =
        conditions.any(|condition| condition.type_ == "Ready" && condition.status == "Unknown");
    if is_silent {
        NodeState::Silent
    } else {
        NodeState::Present
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn state_with(taints: Value, ready: &str) -> NodeState {
        let node = json!({
            "metadata": {"name": "n"}, "spec": {"taints": taints},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        });
        state_of(&serde_json::from_value(node).unwrap())
    }

    #[test]
    fn a_silent_node_is_not_gone() {
        let out_of_service = json!([{"key": OUT_OF_SERVICE, "effect": "NoExecute"}]);
        assert_eq!(state_with(json!([]), "True"), NodeState::Present);
        assert_eq!(state_with(json!([]), "False"), NodeState::Present);
        assert_eq!(state_with(json!([]), "Unknown"), NodeState::Silent);
        assert_eq!(state_with(out_of_service, "Unknown"), NodeState::Gone);
    }
}
