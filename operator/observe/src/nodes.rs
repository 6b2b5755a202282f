//! The state of the nodes that pods and volumes are on.
//!
//! A node counts as gone only if this is certain. If the operator is not allowed to read nodes, all nodes count as present.

use k8s_openapi::api::core::v1::{Node, PersistentVolume};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use kube::api::ListParams;
use kube::{Api, Client};

/// A taint that people or cloud providers set on a node that is certainly shut down.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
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

/// Whether a volume is on the disks of nodes that no longer exist. A node that is out of service can come back with its disks.
/// So this function does not count such a node as gone, although [`state`] does.
pub async fn are_volume_nodes_gone(client: &Client, volume: &str) -> bool {
    let found = Api::<PersistentVolume>::all(client.clone())
        .get_opt(volume)
        .await;
    let volume = match found {
        Ok(Some(volume)) => volume,
        Ok(None) => return false,
        Err(error) => {
            tracing::debug!(volume, %error, "cannot read a volume");
            return false;
        }
    };
    let Some(selectors) = node_selectors(&volume) else {
        return false;
    };
    for selector in selectors {
        // No limit: the API server may filter a page after it has read it, so an empty page proves nothing.
        let params = ListParams::default().labels(&selector);
        match Api::<Node>::all(client.clone())
            .list_metadata(&params)
            .await
        {
            Ok(nodes) if nodes.items.is_empty() && is_last_page(&nodes.metadata) => {}
            Ok(_) => return false,
            Err(error) => {
                tracing::debug!(selector, %error, "cannot list nodes");
                return false;
            }
        }
    }
    true
}

fn is_last_page(list: &ListMeta) -> bool {
    list.continue_.as_deref().is_none_or(str::is_empty)
}

/// Label selectors for the nodes that can mount a volume. `None` if the volume is not bound to individual nodes.
fn node_selectors(volume: &PersistentVolume) -> Option<Vec<String>> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    let mut selectors = Vec::new();
    for term in &affinity.required.as_ref()?.node_selector_terms {
        let mut rules = term.match_expressions.iter().flatten();
        let rule = rules.find(|rule| is_unique_per_node(&rule.key) && rule.operator == "In")?;
        let nodes = rule.values.as_ref().filter(|nodes| !nodes.is_empty())?;
        selectors.push(format!("{} in ({})", rule.key, nodes.join(",")));
    }
    (!selectors.is_empty()).then_some(selectors)
}

/// Whether each node has its own value of this label. Storage drivers have labels of their own, such as
/// `topology.topolvm.io/node` and `openebs.io/nodename`.
fn is_unique_per_node(label: &str) -> bool {
    let name = label.rsplit('/').next();
    name.is_some_and(|name| ["hostname", "node", "nodename", "nodeid"].contains(&name))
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

    fn selectors(terms: Value) -> Option<Vec<String>> {
        let volume = json!({
            "metadata": {"name": "v"},
            "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}},
        });
        node_selectors(&serde_json::from_value(volume).unwrap())
    }

    #[test]
    fn a_local_volume_is_bound_to_its_nodes() {
        let term = |key: &str, values: &[&str]| json!({"matchExpressions": [{"key": key, "operator": "In", "values": values}]});
        for key in [
            "kubernetes.io/hostname",
            "topology.topolvm.io/node",
            "openebs.io/nodename",
            "openebs.io/nodeid",
        ] {
            let expected = vec![format!("{key} in (a,b)")];
            assert_eq!(selectors(json!([term(key, &["a", "b"])])), Some(expected));
        }
        let host = term("kubernetes.io/hostname", &["a"]);
        let zone = term("topology.kubernetes.io/zone", &["z"]);
        // All nodes of a zone can mount a zonal volume.
        assert_eq!(selectors(json!([zone])), None);
        assert_eq!(selectors(json!([host, zone])), None);
        assert_eq!(selectors(json!([])), None);
    }
}
