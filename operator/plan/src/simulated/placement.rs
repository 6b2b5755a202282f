//! Where pods and volumes are: the scheduler, volumes that bind at their first consumer, and attachments.

use crate::simulated::nodes::{NodeName, Site, Zone, zone_of};
use crate::simulated::world::{RESTORES, SimPod, World};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Storage {
    /// A volume is a directory on the disk of one node.
    #[default]
    Local,
    /// A volume is a network disk that one node of its zone can attach at a time.
    Zonal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// `wipes` is the value of `SimNode::wipes` when the volume was created.
    Node {
        node: NodeName,
        wipes: u32,
    },
    Zone(Zone),
}

impl Place {
    /// Whether the node affinity of the volume selects this node.
    pub fn matches(self, name: NodeName) -> bool {
        match self {
            Place::Node { node, .. } => node == name,
            Place::Zone(zone) => zone == zone_of(name),
        }
    }
}

/// A PersistentVolume with the access mode `ReadWriteOnce`.
#[derive(Clone, Debug)]
pub struct SimDisk {
    pub name: String,
    /// Whether the operator has changed its reclaim policy from `Delete` to `Retain`.
    pub is_retained: bool,
    pub place: Place,
    /// Only zonal volumes are attached.
    pub attached_to: Option<NodeName>,
}

/// The claim with the backups. A pod that restores a backup mounts it beside its own claim.
#[derive(Clone, Debug)]
pub struct BackupClaim {
    pub disk: SimDisk,
    /// The node of another pod that mounts the claim, such as the archiver.
    pub used_on: Option<NodeName>,
}

impl Site {
    /// Creates a volume for a first consumer on this node.
    pub fn provision(&self, storage: Storage, node: NodeName) -> SimDisk {
        let wipes = self.nodes[node].wipes;
        let place = match storage {
            Storage::Local => Place::Node { node, wipes },
            Storage::Zonal => Place::Zone(zone_of(node)),
        };
        SimDisk {
            name: String::new(),
            is_retained: false,
            place,
            attached_to: None,
        }
    }

    /// Whether the kubelet of this node can mount the volume now.
    pub fn can_mount(&self, disk: &SimDisk, name: NodeName) -> bool {
        match disk.place {
            Place::Node { node, wipes } => node == name && self.nodes[name].wipes == wipes,
            Place::Zone(_) => disk.attached_to == Some(name),
        }
    }

    /// A node on which a new pod can read the backups.
    pub fn reader_of(&self, disk: &SimDisk) -> Option<NodeName> {
        let can_read = |name: &NodeName| {
            let can_get_disk = match disk.place {
                Place::Node { .. } => self.can_mount(disk, name),
                Place::Zone(_) => self.next_attachment(disk, &[*name]) == Some(*name),
            };
            self.nodes[name].is_open()
                && self.reports(name)
                && disk.place.matches(name)
                && can_get_disk
        };
        self.nodes.keys().copied().find(can_read)
    }

    /// What the operator reports if a pod cannot get the volume with the backups.
    pub fn backup_obstacle(&self) -> Option<String> {
        let disk = &self.backups.as_ref()?.disk;
        let why = "no node can use the volume with the backups: bring the node back";
        self.reader_of(disk).is_none().then(|| why.to_owned())
    }

    /// The volume with the backups, if this pod mounts it.
    pub fn backups_of(&self, pod: &SimPod) -> Option<&SimDisk> {
        let claim = self.backups.as_ref();
        let claim = claim.filter(|_| pod.revision.ends_with(RESTORES));
        claim.map(|claim| &claim.disk)
    }

    /// The node to which a volume is attached next. `users` are the nodes of its pods. The old node must first confirm that
    /// it has unmounted the volume, or be known to be off. Until then, a pod on another node has a Multi-Attach error.
    fn next_attachment(&self, disk: &SimDisk, users: &[NodeName]) -> Option<NodeName> {
        let stays = |node: &NodeName| {
            !self.nodes[node].is_gone() && (users.contains(node) || !self.reports(node))
        };
        let mut waiting = users.iter().filter(|node| !self.nodes[*node].is_gone());
        let next = disk.attached_to.filter(stays).or(waiting.next().copied());
        next.filter(|_| matches!(disk.place, Place::Zone(_)))
    }
}

impl World {
    /// Puts the backups on a volume whose first consumer ran on `node`. With `has_archiver`, a pod there keeps it mounted.
    pub fn keep_backups_on(&mut self, storage: Storage, node: NodeName, has_archiver: bool) {
        self.site.backups = Some(BackupClaim {
            disk: self.site.provision(storage, node),
            used_on: has_archiver.then_some(node),
        });
        self.attach_volumes();
    }

    /// Gives each pod a node if one fits, and binds its claim there.
    pub fn run_scheduler(&mut self) {
        let pods = self.pods.iter();
        let pending = pods.filter(|(_, pod)| pod.node.is_none() && pod.stopping.is_none());
        for ordinal in Vec::from_iter(pending.map(|(ordinal, _)| *ordinal)) {
            let Some(node) = self.best_node(ordinal) else {
                continue;
            };
            let disk = SimDisk {
                name: format!("pv-of-{}", self.volumes[&ordinal].uid),
                ..self.site.provision(self.site.storage, node)
            };
            self.pods.entry(ordinal).and_modify(|pod| {
                (pod.node, pod.waiting) = (Some(node), Some("ContainerCreating".to_owned()));
            });
            let volume = self.volumes.entry(ordinal);
            volume.and_modify(|volume| _ = volume.disk.get_or_insert(disk));
        }
    }

    /// Prefers nodes with few members, then zones with few members. A pod that mounts the backups joins their other user.
    fn best_node(&self, ordinal: u32) -> Option<NodeName> {
        let volume = self.volumes.get(&ordinal).filter(|volume| {
            !volume.deleting && self.can_provision(volume) && !self.unschedulable.contains(&ordinal)
        })?;
        let disks = [
            volume.disk.as_ref(),
            self.site.backups_of(&self.pods[&ordinal]),
        ];
        let taken = || self.pods.values().filter_map(|pod| pod.node);
        let on_node = |name: NodeName| taken().filter(|other| *other == name).count();
        let in_zone = |name| {
            taken()
                .filter(|other| zone_of(other) == zone_of(name))
                .count()
        };
        let backups = self.site.backups.as_ref().filter(|_| disks[1].is_some());
        let neighbour = backups.and_then(|claim| claim.used_on);
        let open = self.site.nodes.iter().filter(|(_, node)| node.is_open());
        open.map(|(name, _)| *name)
            .filter(|name| disks.iter().flatten().all(|disk| disk.place.matches(name)))
            .filter(|name| neighbour.is_none_or(|node| node == *name))
            .filter(|name| !self.site.requires_own_node || on_node(name) == 0)
            .min_by_key(|name| (on_node(name), in_zone(name)))
    }

    /// What the attach/detach controller does.
    pub fn attach_volumes(&mut self) {
        for (ordinal, volume) in &mut self.volumes {
            if let Some(disk) = &mut volume.disk {
                let user = self.pods.get(ordinal).and_then(|pod| pod.node);
                disk.attached_to = self.site.next_attachment(disk, user.as_slice());
            }
        }
        let Some(mut claim) = self.site.backups.clone() else {
            return;
        };
        let pods = self.pods.values();
        let restoring = pods.filter(|pod| self.site.backups_of(pod).is_some());
        let users = claim.used_on.into_iter();
        let users = Vec::from_iter(users.chain(restoring.filter_map(|pod| pod.node)));
        claim.disk.attached_to = self.site.next_attachment(&claim.disk, &users);
        self.site.backups = Some(claim);
    }
}
