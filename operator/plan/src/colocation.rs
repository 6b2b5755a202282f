//! Whether the members are so close together that the failure of one node or zone stops the cluster.
//!
//! This is no finding. A cluster on one node can be what its owner wants, so it stays `Ready`.

use std::collections::BTreeMap;

use mainstay_operator_api::condition::Reason;

use crate::observed::Pod;
use crate::view::quorum_size;

/// The reason and message of the condition `Colocated`. `None` unless there are at least two pods and each has a node.
pub(crate) fn of(pods: &[Option<&Pod>]) -> Option<(Reason, String)> {
    if pods.len() < 2 {
        return None;
    }
    let (mut by_node, mut by_zone) = (BTreeMap::new(), BTreeMap::new());
    for pod in pods {
        let pod = (*pod)?;
        *by_node.entry(pod.node.as_deref()?).or_insert(0) += 1;
        if let Some(zone) = pod.zone.as_deref() {
            *by_zone.entry(zone).or_insert(0) += 1;
        }
    }
    let total = pods.len();
    let are_zones_known = by_zone.values().sum::<usize>() == total;
    let needed_by_quorum = |counts: BTreeMap<&str, usize>| {
        let (place, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        (count > 1 && total - count < quorum_size(total)).then(|| (place.to_owned(), count))
    };
    Some(if let Some((node, count)) = needed_by_quorum(by_node) {
        let message = format!(
            "{count} of {total} members run on the node {node}, so its failure stops the cluster. Require different nodes in \
             spec.scheduling.affinity"
        );
        (Reason::SameNode, message)
    } else if let Some((zone, count)) = needed_by_quorum(by_zone) {
        let message = format!(
            "{count} of {total} members run in the zone {zone}, so its failure stops the cluster. If there are three zones, \
             require them in spec.scheduling.topologySpreadConstraints"
        );
        (Reason::SameZone, message)
    } else if are_zones_known {
        (
            Reason::Spread,
            "the members run on several nodes and in several zones".to_owned(),
        )
    } else {
        (
            Reason::Spread,
            "the members run on several nodes, whose zones are not known".to_owned(),
        )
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
    fn a_node_or_zone_that_the_quorum_needs_is_reported() {
        for (places, expected) in [
            ("a", None),
            ("a a -", None),
            ("a a", Some(Reason::SameNode)),
            ("a a a", Some(Reason::SameNode)),
            ("a/x a/x b/y", Some(Reason::SameNode)),
            ("a/x b/x c/x", Some(Reason::SameZone)),
            ("a b", Some(Reason::Spread)),
            ("a a b b c", Some(Reason::Spread)),
            ("a/x b/x c/y", Some(Reason::SameZone)),
            ("a/x b c", Some(Reason::Spread)),
            ("a/x b/x c/y d/y e/z", Some(Reason::Spread)),
        ] {
            assert_eq!(reason(places), expected, "{places}");
        }
    }
}
