//! Which nodes can mount a volume, and whether nodes take the pods of members. What cannot be read is unknown.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, Taint,
    Toleration,
};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use mainstay_operator_api::scheduling::SchedulingSpec;
use mainstay_operator_plan::observed::{Availability, Place};

use crate::nodes::OUT_OF_SERVICE;

/// The number of nodes in one response.
const PAGE: u32 = 50;
/// More nodes than a cluster can have members. So one of them has no member.
const ENOUGH_NODES: usize = 10;

/// `None` if the node affinity of the volume selects all nodes, or if the nodes cannot be read.
pub async fn of_volume(
    client: &Client,
    volume: &PersistentVolume,
    scheduling: &SchedulingSpec,
) -> Option<Place> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    let terms = affinity.required.as_ref()?.node_selector_terms.iter();
    let rules: Vec<_> = terms.map(narrowest_rule).collect::<Option<_>>()?;
    let mut best = None;
    for rule in &rules {
        let selector = selector(rule)?;
        best = best.max(Some(best_node(client, &selector, scheduling).await?));
    }
    let names = rules.iter().flat_map(|rule| rule.values.iter().flatten());
    Some(Place {
        name: Vec::from_iter(names.map(String::as_str)).join(", "),
        is_local: rules.iter().all(|rule| is_unique_per_node(&rule.key)),
        nodes: best?,
    })
}

/// A node on which the spec lets no member run counts as closed, if there is no other.
async fn best_node(
    client: &Client,
    selector: &str,
    scheduling: &SchedulingSpec,
) -> Option<Availability> {
    let mut best = Availability::Missing;
    let tolerations = &scheduling.tolerations;
    for allowed in allowed_nodes(scheduling) {
        let both = [vec![selector.to_owned()], allowed].concat().join(",");
        best = best.max(scan(client, &both, tolerations, 1).await?.best);
    }
    if best == Availability::Missing {
        let of_all = scan(client, selector, tolerations, 1).await?.best;
        return Some(of_all.min(Availability::Closed));
    }
    Some(best)
}

/// The label selectors of the spec. A member may run on a node that matches all selectors of one list.
fn allowed_nodes(scheduling: &SchedulingSpec) -> Vec<Vec<String>> {
    let affinity = scheduling.affinity.as_ref();
    let affinity = affinity.and_then(|affinity| affinity.node_affinity.clone());
    let required = affinity.and_then(|it| it.required_during_scheduling_ignored_during_execution);
    let any_node = NodeSelector {
        node_selector_terms: vec![NodeSelectorTerm::default()],
    };
    let terms = required.unwrap_or(any_node).node_selector_terms;
    let selectors = terms.iter().map(|term| {
        let labels = scheduling.node_selector.iter();
        let labels = labels.map(|(key, value)| format!("{key}={value}"));
        let rules = term.match_expressions.iter().flatten().filter_map(selector);
        labels.chain(rules).collect()
    });
    selectors.collect()
}

/// Some nodes on which the spec lets a member run. Empty if the nodes cannot be read.
pub async fn open_nodes(client: &Client, scheduling: &SchedulingSpec) -> BTreeSet<String> {
    let mut open = BTreeSet::new();
    for allowed in allowed_nodes(scheduling) {
        let selector = allowed.join(",");
        let found = scan(client, &selector, &scheduling.tolerations, ENOUGH_NODES).await;
        open.extend(found.into_iter().flat_map(|found| found.open));
    }
    open
}

/// The rule of a term that names nodes, or else a zone, or else anything. The other rules can only exclude more nodes.
fn narrowest_rule(term: &NodeSelectorTerm) -> Option<&NodeSelectorRequirement> {
    let rules = term.match_expressions.iter().flatten();
    let rules = rules.filter(|rule| rule.operator == "In");
    rules.max_by_key(|rule| (is_unique_per_node(&rule.key), rule.key.ends_with("zone")))
}

/// Whether each node has its own value of this label. Storage drivers have labels of their own, such as
/// `topology.topolvm.io/node` and `openebs.io/nodename`.
fn is_unique_per_node(label: &str) -> bool {
    let name = label.rsplit('/').next();
    name.is_some_and(|name| ["hostname", "node", "nodename", "nodeid"].contains(&name))
}

/// A rule as a label selector. `None` if it compares numbers.
fn selector(rule: &NodeSelectorRequirement) -> Option<String> {
    let key = &rule.key;
    let values = rule.values.as_ref().filter(|values| !values.is_empty());
    match rule.operator.as_str() {
        "In" => Some(format!("{key} in ({})", values?.join(","))),
        "NotIn" => Some(format!("{key} notin ({})", values?.join(","))),
        "Exists" => Some(key.clone()),
        "DoesNotExist" => Some(format!("!{key}")),
        _ => None,
    }
}

struct Scan {
    best: Availability,
    open: Vec<String>,
}

/// Reads the selected nodes until `wanted` of them are open. The API server may filter a page after it has read it, so only the
/// last page proves that there is no such node.
async fn scan(
    client: &Client,
    selector: &str,
    tolerations: &[Toleration],
    wanted: usize,
) -> Option<Scan> {
    let mut params = ListParams::default().labels(selector).limit(PAGE);
    let mut found = Scan {
        best: Availability::Missing,
        open: Vec::new(),
    };
    loop {
        let page = Api::<Node>::all(client.clone()).list(&params).await;
        let page = page
            .inspect_err(|error| tracing::debug!(selector, %error, "cannot list nodes"))
            .ok()?;
        for node in &page.items {
            let availability = availability(node, tolerations);
            found.best = found.best.max(availability);
            if availability == Availability::Open {
                found.open.push(node.name_any());
            }
        }
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() || found.open.len() >= wanted {
            return Some(found);
        }
    }
}

fn availability(node: &Node, tolerations: &[Toleration]) -> Availability {
    let spec = node.spec.clone().unwrap_or_default();
    let taints = spec.taints.unwrap_or_default();
    let mut conditions = node
        .status
        .iter()
        .flat_map(|it| it.conditions.iter().flatten());
    let is_ready = conditions.any(|it| it.type_ == "Ready" && it.status == "True");
    let repels = |taint: &Taint| {
        taint.effect != "PreferNoSchedule" && !tolerations.iter().any(|it| tolerates(it, taint))
    };
    if !is_ready || taints.iter().any(|taint| taint.key == OUT_OF_SERVICE) {
        Availability::Down
    } else if spec.unschedulable == Some(true) || taints.iter().any(repels) {
        Availability::Closed
    } else {
        Availability::Open
    }
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let is_unset_or = |field: &Option<String>, value: &str| {
        field
            .as_deref()
            .is_none_or(|it| it.is_empty() || it == value)
    };
    let is_any_value = toleration.operator.as_deref() == Some("Exists");
    let is_same_value = toleration.value.as_deref().unwrap_or_default()
        == taint.value.as_deref().unwrap_or_default();
    is_unset_or(&toleration.key, &taint.key)
        && is_unset_or(&toleration.effect, &taint.effect)
        && (is_any_value || is_same_value)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn cordons_and_taints_close_a_node_unless_they_are_tolerated() {
        let check = |spec: Value, ready: &str, tolerations: Value| {
            let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
            let node = from_value(json!({"spec": spec, "status": status})).unwrap();
            availability(&node, &from_value::<Vec<_>>(tolerations).unwrap())
        };
        let taint = |effect| json!({"taints": [{"key": "pool", "value": "db", "effect": effect}]});
        let cordon = json!({"unschedulable": true});
        assert_eq!(check(json!({}), "True", json!([])), Availability::Open);
        assert_eq!(
            check(cordon.clone(), "True", json!([])),
            Availability::Closed
        );
        assert_eq!(check(cordon, "Unknown", json!([])), Availability::Down);
        assert_eq!(
            check(taint("PreferNoSchedule"), "True", json!([])),
            Availability::Open
        );
        for (tolerations, expected) in [
            (json!([]), Availability::Closed),
            (
                json!([{"key": "pool", "value": "web"}]),
                Availability::Closed,
            ),
            (
                json!([{"operator": "Exists", "effect": "NoExecute"}]),
                Availability::Closed,
            ),
            (json!([{"key": "pool", "value": "db"}]), Availability::Open),
            (json!([{"operator": "Exists"}]), Availability::Open),
        ] {
            assert_eq!(check(taint("NoSchedule"), "True", tolerations), expected);
        }
    }

    #[test]
    fn a_node_is_narrower_than_a_zone_and_a_zone_than_a_region() {
        let narrowest = |keys: &[&str]| {
            let rules = keys
                .iter()
                .map(|key| json!({"key": key, "operator": "In", "values": ["a", "b"]}));
            let term = from_value(json!({"matchExpressions": Vec::from_iter(rules)})).unwrap();
            narrowest_rule(&term).and_then(selector)
        };
        let (zone, region) = (
            "topology.kubernetes.io/zone",
            "topology.kubernetes.io/region",
        );
        for key in [
            "kubernetes.io/hostname",
            "topology.topolvm.io/node",
            "openebs.io/nodename",
            "openebs.io/nodeid",
        ] {
            assert_eq!(narrowest(&[key, zone]), Some(format!("{key} in (a,b)")));
        }
        assert_eq!(narrowest(&[zone, region]), Some(format!("{zone} in (a,b)")));
        assert_eq!(narrowest(&[]), None);
    }
}
