//! PersistentVolumes: what the operator sees of them, their reclaim policies, and the guarantees about stranded members.

use std::collections::BTreeSet;

use mainstay_operator_api::annotation::REPLACE_MEMBER;
use mainstay_operator_api::storage::Retention;

use crate::Step;
use crate::observed::{self, Availability, Observed, PersistentVolume, Reclaim, RetainedVolume};
use crate::record::{MemberPhase, Record};
use crate::simulated::nodes::{Rights, SimNode};
use crate::simulated::placement::{Place, SimDisk};
use crate::simulated::world::World;

fn availability(node: &SimNode) -> Availability {
    match node {
        _ if node.is_deleted => Availability::Missing,
        _ if node.is_silent || node.is_out_of_service => Availability::Down,
        _ if node.is_cordoned => Availability::Closed,
        _ => Availability::Open,
    }
}

impl World {
    pub fn backing(&self, disk: &SimDisk) -> Option<PersistentVolume> {
        let nodes = self.site.nodes.iter();
        let nodes = nodes.filter(|(name, _)| disk.place.matches(name));
        let (name, is_local) = match disk.place {
            Place::Node { node, .. } => (node.to_owned(), true),
            Place::Zone(zone) => (zone.to_owned(), false),
        };
        let nodes = nodes.map(|(_, node)| availability(node)).max()?;
        let reclaim = match self.site.rights {
            Rights::Namespace => return None,
            _ if disk.is_retained => Reclaim::Retained,
            Rights::All => Reclaim::Deleted,
            Rights::Reads => Reclaim::AlwaysDeleted,
        };
        Some(PersistentVolume {
            name: disk.name.clone(),
            version: disk.is_retained.to_string(),
            reclaim,
            has_successor: !self.site.has_no_spare_disk,
            place: Some(observed::Place {
                name,
                is_local,
                nodes,
            }),
        })
    }

    pub fn open_nodes(&self) -> BTreeSet<String> {
        let nodes = self.site.nodes.iter();
        let open =
            nodes.filter(|(_, node)| node.is_open() && self.site.rights != Rights::Namespace);
        open.map(|(name, _)| (*name).to_owned()).collect()
    }

    pub fn retained_volumes(&self) -> Vec<RetainedVolume> {
        let bound = self.volumes.iter();
        let bound = bound.filter_map(|(ordinal, volume)| Some((ordinal, volume.disk.as_ref()?)));
        let released = self
            .site
            .released
            .iter()
            .map(|(ordinal, disk)| (ordinal, disk));
        let retained = bound.chain(released).filter(|(_, disk)| disk.is_retained);
        let retained = retained.map(|(ordinal, disk)| RetainedVolume {
            name: disk.name.clone(),
            version: disk.is_retained.to_string(),
            ordinal: *ordinal,
        });
        retained.collect()
    }

    /// Kubernetes deletes a volume without a claim as soon as its policy is `Delete`.
    pub fn set_retained(&mut self, name: &str, is_retained: bool) {
        let bound = self.volumes.values_mut().filter_map(|it| it.disk.as_mut());
        for disk in bound.filter(|disk| disk.name == name) {
            disk.is_retained = is_retained;
        }
        let released = &mut self.site.released;
        released.retain(|(_, disk)| is_retained || disk.name != name);
    }

    /// Records a violation if the step gives up an intact volume too early, or lets two servers use one volume or member id.
    pub fn check_stranded(&mut self, step: &Step, observed: &Observed) {
        let violation = match step {
            Step::WriteRecord(record) => self.unretained_volume(record),
            Step::ReleaseVolume { name, .. } => self.early_release(name),
            Step::DeletePod {
                ordinal,
                uid,
                force: true,
            } => self.unsafe_force(*ordinal, uid, observed),
            _ => None,
        };
        self.violations.extend(violation);
    }

    fn unretained_volume(&self, written: &Record) -> Option<String> {
        let (ordinal, member) = written.in_flight()?;
        let before = self.record()?.members.get(&ordinal)?;
        let volume = self.volumes.get(&ordinal)?;
        let disk = volume.disk.as_ref()?;
        let is_replaced = member.phase == MemberPhase::Replacing && before.is_voter();
        let is_intact = volume.data.is_some() && !volume.deleting;
        let is_exempt = self.cluster.annotations.contains_key(REPLACE_MEMBER)
            || volume.node_gone && self.site.rights != Rights::All;
        (is_replaced && is_intact && !is_exempt && !disk.is_retained)
            .then(|| format!("the member at {ordinal} is replaced, and its old volume is not kept"))
    }

    fn early_release(&self, name: &str) -> Option<String> {
        let (ordinal, _) = self
            .site
            .released
            .iter()
            .find(|(_, disk)| disk.name == name)?;
        let mut list = self.raft.iter().flat_map(|raft| &raft.list);
        let has_voter = list.any(|it| !it.learner && self.ordinal(it) == Some(*ordinal));
        let is_deleted =
            self.cluster.deleting && self.spec.storage.when_deleted == Retention::Delete;
        let is_needed = self.record()?.members.contains_key(ordinal) && !is_deleted;
        (is_needed && !has_voter)
            .then(|| format!("the old volume at {ordinal} is deleted before its successor votes"))
    }

    fn unsafe_force(&self, ordinal: u32, uid: &str, observed: &Observed) -> Option<String> {
        self.pods.get(&ordinal).filter(|pod| pod.uid == uid)?;
        let volume = self.volumes.get(&ordinal)?;
        let mut list = self.raft.iter().flat_map(|raft| &raft.list);
        let is_member = list.any(|it| volume.data.as_ref().is_some_and(|data| data.id == it.id));
        let is_known_off = observed.pods.get(&ordinal)?.node_gone;
        (!is_known_off && (is_member || !volume.deleting))
            .then(|| format!("the pod at {ordinal} may still run, and is deleted by force"))
    }
}
