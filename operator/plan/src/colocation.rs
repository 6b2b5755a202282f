//! Whether the members are so close together that the failure of one node or zone stops the cluster.
//!
//! This is no finding. A cluster on one node can be what its owner wants, so it stays `Ready`.

use std::collections::{BTreeMap, BTreeSet};

use mainstay_operator_api::condition::Reason;

use crate::observed::Pod;
use crate::view::quorum_size;

/// The reason and message of the condition `Colocated`. `None` unless there are at least two pods and each has a node.
pub(crate) fn of(pods: &[Option<&Pod>]) -> Option<(Reason, String)> {
    if pods.len() < 2 {
        return None;
    }
    let (mut by_node, mut zones) = (BTreeMap::new(), BTreeSet::new());
    for pod in pods {
        let pod = (*pod)?;
        *by_node.entry(pod.node.as_deref()?).or_insert(0) += 1;
        zones.insert(pod.zone.as_deref());
    }
    let total = pods.len();
    let (node, count) = by_node.into_iter().max_by_key(|(_, count)| *count)?;
    if count > 1 && total - count < quorum_size(total) {
        let message = format!(
            "{count} of {total} members run on the node {node}, so its failure stops the cluster. Require different nodes in \
             spec.scheduling.affinity"
        );
        return Some((Reason::SameNode, message));
    }
    Some(match Vec::from_iter(zones)[..] {
        [Some(zone)] => (
            Reason::SameZone,
            format!(
                "all {total} members run in the zone {zone}, so its failure stops the cluster. If there are other zones, \
                 require them in spec.scheduling.topologySpreadConstraints"
            ),
        ),
        ref zones if zones.contains(&None) => (
            Reason::Spread,
            "the members run on several nodes, whose zones are not known".to_owned(),
        ),
        _ => (
            Reason::Spread,
            "the members run on several nodes and in several zones".to_owned(),
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is the node of a pod and, after a slash, its zone. `-` is a pod without a node.
    fn reason(places: &str) -> Option<Reason> {
        let pod = |place: &str| {
            let mut parts = place.split('/').map(str::to_owned);
            Pod {
                node: parts.next().filter(|node| node != "-"),
                zone: parts.next(),
                ..Pod::default()
            }
        };
        let pods = Vec::from_iter(places.split(' ').map(pod));
        of(&Vec::from_iter(pods.iter().map(Some))).map(|(reason, _)| reason)
    }

    #[test]
    fn a_node_that_the_quorum_needs_and_a_single_zone_are_reported() {
        for (places, expected) in [
            ("a", None),
            ("a a -", None),
            ("a a", Some(Reason::SameNode)),
            ("a a a", Some(Reason::SameNode)),
            ("a/x a/x b/y", Some(Reason::SameNode)),
            ("a/x b/x c/x", Some(Reason::SameZone)),
            ("a b", Some(Reason::Spread)),
            ("a a b b c", Some(Reason::Spread)),
            ("a/x b/x c", Some(Reason::Spread)),
            ("a/x b/x c/y", Some(Reason::Spread)),
        ] {
            assert_eq!(reason(places), expected, "{places}");
        }
    }
}
