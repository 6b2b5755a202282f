//! Nodes in zones, their faults, and what Kubernetes concludes from a node that stops reporting.
//!
//! A world without nodes runs each pod anywhere, and scenarios set `SimPod::silent` and `SimPod::node_gone` themselves. In a
//! world with nodes, [`World::run_node_controller`] sets them. The operator and the API server are outside all zones.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use crate::simulated::placement::{BackupClaim, Place, SimDisk, Storage};
use crate::simulated::world::World;

/// Seconds without a report until Kubernetes marks a node and its pods as not ready.
pub const GRACE_SECONDS: i64 = 50;
/// Seconds for which a pod tolerates a node that is marked as unreachable.
pub const TOLERATION_SECONDS: i64 = 300;

/// The name of a node, such as `a1`. Its first letter is its zone.
pub type NodeName = &'static str;
pub type Zone = &'static str;

pub fn zone_of(node: NodeName) -> Zone {
    &node[..1]
}

#[derive(Clone, Debug, Default)]
pub struct SimNode {
    pub is_off: bool,
    pub is_kubelet_stopped: bool,
    pub is_cordoned: bool,
    /// Whether a drain evicts its pods.
    pub is_draining: bool,
    /// Whether its Node object was deleted.
    pub is_deleted: bool,
    /// Whether a person has set the taint `node.kubernetes.io/out-of-service`.
    pub is_out_of_service: bool,
    /// Whether Kubernetes has noticed that it does not report.
    pub is_silent: bool,
    /// Whether its pods wait for their image.
    pub pulls_slowly: bool,
    /// How often its disk was wiped.
    pub wipes: u32,
    last_report: Timestamp,
}

impl SimNode {
    /// Whether Kubernetes knows that nothing runs on the node.
    pub fn is_gone(&self) -> bool {
        self.is_deleted || self.is_out_of_service
    }

    /// Whether the scheduler puts pods on the node.
    pub fn is_open(&self) -> bool {
        !self.is_gone() && !self.is_silent && !self.is_cordoned
    }
}

/// The cluster-wide permissions of the operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rights {
    #[default]
    All,
    /// It may read nodes and PersistentVolumes.
    Reads,
    /// It has none.
    Namespace,
}

/// The machines and the storage of the Kubernetes cluster.
#[derive(Clone, Debug, Default)]
pub struct Site {
    pub nodes: BTreeMap<NodeName, SimNode>,
    /// Zones that no packet enters or leaves.
    pub cut_zones: BTreeSet<Zone>,
    /// The storage class of the members.
    pub storage: Storage,
    /// Whether the storage class has a fixed set of disks, and all are taken.
    pub has_no_spare_disk: bool,
    /// Whether the spec requires a separate node for each member. By default the members only prefer that.
    pub requires_own_node: bool,
    /// The volume with the backups. `None` if they are in a bucket.
    pub backups: Option<BackupClaim>,
    /// The volumes that have outlived their claims, with the ordinals of these claims.
    pub released: Vec<(u32, SimDisk)>,
    pub rights: Rights,
}

impl Site {
    /// Whether processes on the node run and can be reached.
    pub fn is_reachable(&self, node: NodeName) -> bool {
        !self.nodes[node].is_off && !self.cut_zones.contains(zone_of(node))
    }

    /// Whether the kubelet of the node starts and stops pods, and reports their state.
    pub fn reports(&self, name: NodeName) -> bool {
        let node = &self.nodes[name];
        self.is_reachable(name) && !node.is_kubelet_stopped && !node.is_deleted
    }

    /// Whether a pod has this node, and the status of the pod is no longer updated.
    pub fn is_unattended(&self, node: Option<NodeName>) -> bool {
        node.is_some_and(|node| !self.reports(node))
    }
}

impl World {
    pub fn node(&mut self, name: NodeName) -> &mut SimNode {
        self.site.nodes.get_mut(name).expect("the node exists")
    }

    /// The node of the pod at `ordinal`.
    pub fn node_of(&self, ordinal: u32) -> NodeName {
        self.pods[&ordinal].node.expect("the pod has a node")
    }

    /// Adds a node, or starts one again. A node whose Node object was deleted registers again, without its cordon.
    pub fn switch_on(&mut self, name: NodeName) {
        let node = self.site.nodes.entry(name).or_default();
        let keeps_object = !node.is_deleted;
        *node = SimNode {
            is_cordoned: node.is_cordoned && keeps_object,
            is_draining: node.is_draining && keeps_object,
            wipes: node.wipes,
            last_report: self.now,
            ..SimNode::default()
        };
    }

    /// The node loses its power. Kubernetes notices that after [`GRACE_SECONDS`].
    pub fn switch_off(&mut self, name: NodeName) {
        self.node(name).is_off = true;
        self.stop_unreachable_servers();
    }

    /// Switches the node off and erases its disk. Its local volumes can never be mounted again.
    pub fn wipe(&mut self, name: NodeName) {
        self.node(name).wipes += 1;
        for volume in self.volumes.values_mut() {
            let place = volume.disk.as_ref().map(|disk| disk.place);
            if matches!(place, Some(Place::Node { node, .. }) if node == name) {
                volume.data = None;
            }
        }
        self.switch_off(name);
    }

    /// `kubectl delete node`.
    pub fn delete_node(&mut self, name: NodeName) {
        self.node(name).is_deleted = true;
    }

    /// The servers on the node keep running. `switch_on` starts the kubelet again.
    pub fn stop_kubelet(&mut self, name: NodeName) {
        self.node(name).is_kubelet_stopped = true;
    }

    pub fn cut_zone(&mut self, zone: Zone) {
        self.site.cut_zones.insert(zone);
        self.stop_unreachable_servers();
    }

    pub fn heal_zone(&mut self, zone: Zone) {
        self.site.cut_zones.remove(zone);
    }

    /// `kubectl drain`: cordons the node, and evicts its pods as the budget allows.
    pub fn drain_node(&mut self, name: NodeName) {
        let node = self.node(name);
        (node.is_cordoned, node.is_draining) = (true, true);
    }

    pub fn is_drained(&self, name: NodeName) -> bool {
        self.pods.values().all(|pod| pod.node != Some(name))
    }

    /// Also ends a drain.
    pub fn uncordon(&mut self, name: NodeName) {
        let node = self.node(name);
        (node.is_cordoned, node.is_draining) = (false, false);
    }

    /// For the other members and the operator, a server in a cut zone is the same as one that does not run.
    fn stop_unreachable_servers(&mut self) {
        for pod in self.pods.values_mut() {
            pod.running &= pod.node.is_none_or(|node| self.site.is_reachable(node));
        }
        self.elect();
    }

    /// Marks the nodes that do not report, and their pods and volumes. Deletes the pods of such a node when their toleration
    /// ends. They stay `Terminating`, because no kubelet confirms that they have stopped.
    pub fn run_node_controller(&mut self) {
        let silent_before = self.later(-GRACE_SECONDS);
        let evicted_before = self.later(-GRACE_SECONDS - TOLERATION_SECONDS);
        for name in Vec::from_iter(self.site.nodes.keys().copied()) {
            let report = self.site.reports(name).then_some(self.now);
            let node = self.node(name);
            node.last_report = report.unwrap_or(node.last_report);
            node.is_silent = node.last_report <= silent_before;
        }
        for pod in self.pods.values_mut() {
            let Some(node) = pod.node.map(|name| &self.site.nodes[name]) else {
                continue;
            };
            pod.node_gone = node.is_gone();
            pod.silent = node.is_silent && !node.is_gone();
            pod.running &= !node.is_gone();
            if node.last_report <= evicted_before {
                pod.stopping.get_or_insert(1);
            }
            if pod.stopping.is_some() {
                pod.stopping_since.get_or_insert(self.now);
            }
        }
        for volume in self.volumes.values_mut() {
            if let Some(Place::Node { node, .. }) = volume.disk.as_ref().map(|disk| disk.place) {
                volume.node_gone = self.site.nodes[node].is_deleted;
            }
        }
    }
}
