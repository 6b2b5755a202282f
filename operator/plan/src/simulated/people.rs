//! What people and their tools do to a cluster whose machines work: changes, typing errors, deletions and drains.

use mainstay_operator_api::{MainstayClusterSpec, annotation};
use proptest::prelude::*;

use super::patch_version;
use crate::simulated::world::World;
use crate::step::Part;

/// The location of a backup that cannot be fetched.
pub const MISSING_BACKUP: &str = "nihgtly";

#[derive(Clone, Debug)]
pub enum Action {
    /// The operator reconciles this often. The second value is `step_mask` of `SimEvent::Reconcile`.
    Reconcile(u8, u8),
    /// More time passes than the operator needs to finish its work or to report why it cannot.
    Wait,
    Change(Change),
    Typo(Typo),
    /// The spec is set back to the last one without typing errors.
    Revert,
    /// A drain begins to evict this pod.
    Drain(u32),
    Delete(Object),
    /// `kubectl mainstay restore --replace-data`. The flag says whether the backup can be fetched.
    ReplaceData(bool),
    /// The operator is upgraded, and the rollout of another tenant's cluster does not end.
    StuckNeighbour,
}

/// An intended change.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    Replicas(u32),
    Version(u8),
    /// The volumes get one more GiB.
    Grow,
    Restart(u8),
    ReplaceMember(u32),
    RotateCa(u8),
}

#[derive(Clone, Copy, Debug)]
pub enum Typo {
    /// No volume can have the size.
    Size,
    /// Like `Size`, with a quota for that size.
    SizeAndQuota,
    MissingImage,
    RefusedVersion,
    /// The server exits at its start.
    Crash,
}

/// An object that somebody deletes.
#[derive(Clone, Copy, Debug)]
pub enum Object {
    /// The MainstayCluster. Git applies it again with all its annotations, but without its status.
    Cluster,
    Record,
    /// Its pods keep running.
    StatefulSet,
    Services,
    /// The certificates, but not their CAs.
    Certificates,
}

pub fn action() -> impl Strategy<Value = Action> {
    use prop::sample::select;
    let change = prop_oneof![
        (1..6_u32).prop_map(Change::Replicas),
        (0..3_u8).prop_map(Change::Version),
        Just(Change::Grow),
        any::<u8>().prop_map(Change::Restart),
        (0..5_u32).prop_map(Change::ReplaceMember),
        any::<u8>().prop_map(Change::RotateCa),
    ];
    let typos = vec![
        Typo::Size,
        Typo::SizeAndQuota,
        Typo::MissingImage,
        Typo::RefusedVersion,
        Typo::Crash,
    ];
    let objects = vec![
        Object::Cluster,
        Object::Record,
        Object::StatefulSet,
        Object::Services,
        Object::Certificates,
    ];
    prop_oneof![
        12 => (1..12_u8, prop_oneof![Just(u8::MAX), any::<u8>()]).prop_map(|(times, mask)| Action::Reconcile(times, mask)),
        2 => Just(Action::Wait),
        6 => change.prop_map(Action::Change),
        3 => select(typos).prop_map(Action::Typo),
        3 => Just(Action::Revert),
        6 => (0..5_u32).prop_map(Action::Drain),
        2 => select(objects).prop_map(Action::Delete),
        1 => any::<bool>().prop_map(Action::ReplaceData),
        1 => Just(Action::StuckNeighbour),
    ]
}

impl Change {
    pub fn edit(self, spec: &mut MainstayClusterSpec) {
        match self {
            Change::Replicas(replicas) => spec.replicas = replicas,
            Change::Version(patch) => spec.version = patch_version(patch),
            Change::Grow => spec.storage.size = format!("{}Gi", (spec.storage.bytes() >> 30) + 1),
            Change::Restart(_) | Change::ReplaceMember(_) | Change::RotateCa(_) => {}
        }
    }

    pub fn annotate(self, world: &mut World) {
        match self {
            Change::Restart(text) => world.annotate(annotation::RESTART, &text.to_string()),
            Change::RotateCa(text) => world.annotate(annotation::ROTATE_CA, &text.to_string()),
            Change::ReplaceMember(ordinal) => {
                let member = world
                    .record()
                    .and_then(|record| record.members.get(&ordinal));
                let text = format!(
                    "{ordinal}:{}",
                    member.map_or(1, |member| member.incarnation)
                );
                world.annotate(annotation::REPLACE_MEMBER, &text);
            }
            Change::Replicas(_) | Change::Version(_) | Change::Grow => {}
        }
    }
}

impl Typo {
    pub fn edit(self, spec: &mut MainstayClusterSpec) {
        match self {
            Typo::Size => spec.storage.size = "2Ti".to_owned(),
            Typo::SizeAndQuota => {
                (spec.storage.size, spec.quota) = ("4Ti".to_owned(), Some("1Ti".to_owned()))
            }
            Typo::MissingImage => spec.version = patch_version(77),
            Typo::RefusedVersion => spec.version = "9.1.0".to_owned(),
            Typo::Crash => spec.version = patch_version(88),
        }
    }
}

impl World {
    /// A new cluster in an environment in which each [`Typo`] is an error. The default quota depends on the size of its volumes.
    pub fn for_people(replicas: u32) -> World {
        let mut world = World::new(MainstayClusterSpec {
            replicas,
            ..MainstayClusterSpec::default()
        });
        world.spec.storage.size = "1Gi".to_owned();
        world.largest_volume = 1 << 40;
        world
            .missing_images
            .extend([patch_version(77), "9.1.0".to_owned()]);
        world.crashing_versions.insert(patch_version(88));
        world.missing_backups.insert(MISSING_BACKUP.to_owned());
        world
    }

    /// Changes the spec. Records a violation if the API server would refuse the change.
    pub fn edit(&mut self, change: impl FnOnce(&mut MainstayClusterSpec)) {
        let old = self.spec.clone();
        change(&mut self.spec);
        let reached = self
            .status
            .as_ref()
            .and_then(|status| status.storage_size.as_deref());
        let reached = reached.and_then(mainstay_operator_api::quantity::bytes);
        if self.spec.storage.bytes() < reached.unwrap_or(0).min(old.storage.bytes()) {
            self.violations
                .push("storage.size cannot be taken back".to_owned());
        }
        if self.spec != old {
            self.cluster.generation += 1;
            self.growth_refused = false;
        }
    }

    pub fn delete(&mut self, object: Object) {
        match object {
            Object::Cluster => {
                let annotations = self.cluster.annotations.clone();
                self.create_again();
                self.cluster.annotations = annotations;
            }
            Object::Record => self.stored_record = None,
            Object::StatefulSet => self.workload = None,
            Object::Services => self
                .parts
                .retain(|part| matches!(part, Part::Workload | Part::DisruptionBudget)),
            Object::Certificates => self.tls.leaves.clear(),
        }
    }

    /// Does what `kubectl mainstay restore --replace-data` does.
    pub fn replace_data(&mut self, location: &str) {
        self.restore_from(location);
        let id = self
            .status
            .as_ref()
            .and_then(|status| status.cluster_id.as_deref());
        let text = annotation::replace_data_of(&self.cluster.uid, self.cluster.generation, id);
        self.annotate(annotation::REPLACE_DATA, &text);
        self.may_replace_data = true;
    }
}
