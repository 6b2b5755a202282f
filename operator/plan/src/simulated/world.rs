//! The state of the simulation. `observe.rs` says what the operator sees of it.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_intent::Intent;
use mainstay_intent::newest::NewestBackup;
use mainstay_intent::reason::Reason;
use mainstay_operator_api::{MainstayClusterSpec, MainstayClusterStatus, annotation};

use crate::StepResults;
use crate::observed::{
    Alarm, AlarmKind, AuthView, Backup, Cluster, LoadedCertificate, Member, Plane, RestoreView,
    Standby, StoredRecord, TlsView, Workload,
};
use crate::record::{Position, Record};
use crate::simulated::drain::Drain;
use crate::simulated::interference::Interference;
use crate::simulated::nodes::{NodeName, Site};
use crate::simulated::placement::SimDisk;
use crate::step::Part;

/// The length of a tick in seconds.
pub const TICK: i64 = 2;
/// The suffix of a template revision whose pods restore a snapshot.
pub const RESTORES: &str = "restores";

#[derive(Clone, Debug, Default)]
pub struct SimPod {
    pub uid: String,
    pub revision: String,
    pub created: Timestamp,
    /// `None` until it is scheduled, and in a world without nodes.
    pub node: Option<NodeName>,
    pub running: bool,
    /// Whether its kubelet last reported that it runs.
    pub was_running: bool,
    /// Ticks until the pod has stopped. `None` if it is not being deleted.
    pub stopping: Option<u32>,
    /// Only set in a world with nodes, like `mounting_since`.
    pub stopping_since: Option<Timestamp>,
    pub mounting_since: Option<Timestamp>,
    pub node_gone: bool,
    /// Whether its node does not report to Kubernetes.
    pub silent: bool,
    pub crashing: bool,
    /// The time at which its server exited because its disk was full.
    pub out_of_disk: Option<Timestamp>,
    /// Why the pod does not run, for example `CrashLoopBackOff` or `Unschedulable`.
    pub waiting: Option<String>,
    pub ready: bool,
    pub unready_since: Option<Timestamp>,
    pub annotations: BTreeMap<String, String>,
    /// The mounted intent.
    pub intent: Option<Intent>,
    pub files_updated: Timestamp,
    /// Why the server has not joined the cluster.
    pub reason: Option<Reason>,
    /// The certificates that its server has loaded.
    pub loaded: BTreeMap<Plane, LoadedCertificate>,
}

#[derive(Clone, Debug, Default)]
pub struct SimVolume {
    pub uid: String,
    pub request: u64,
    /// The size of its file system in bytes.
    pub capacity: u64,
    /// Whether its disk has grown, while its file system still has the old size.
    pub awaits_pod: bool,
    pub deleting: bool,
    /// The uids of its owners.
    pub owners: BTreeSet<String>,
    pub class: Option<String>,
    pub labels: BTreeMap<String, String>,
    /// Whether it lacks the labels of the operator, because a person has created it.
    pub unlabelled: bool,
    /// Whether a backup tool has restored it.
    pub copied: bool,
    pub created: Timestamp,
    /// Whether it is on a node that no longer exists.
    pub node_gone: bool,
    /// Used bytes. The server exits when the volume is full.
    pub used_bytes: u64,
    pub data: Option<Data>,
    /// Its PersistentVolume. `None` until its pod is scheduled, and in a world without nodes.
    pub disk: Option<SimDisk>,
}

/// The data directory of a member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Data {
    pub id: MemberId,
    pub cluster: ClusterId,
    pub incarnation: u64,
    /// Whether the member has learned that it was removed.
    pub removed: bool,
    pub applied: u64,
}

/// The replicated state of the members.
#[derive(Clone, Debug, Default)]
pub struct Raft {
    pub cluster: ClusterId,
    pub list: Vec<Member>,
    /// The ids of members that have started at least once.
    pub started: BTreeSet<MemberId>,
    pub term: u64,
    /// The id of the leader. 0 without a quorum.
    pub leader: MemberId,
    pub applied: u64,
    pub alarms: BTreeSet<Alarm>,
    pub compacted: i64,
    pub bytes_in_use: u64,
    pub is_index_full: bool,
    /// The revisions that a compaction erases, beside 1000 keys.
    pub old_revisions: u64,
    /// The quota with which the members run, if it is not that of the spec.
    pub quota: Option<u64>,
}

impl Raft {
    /// Whether any member has an active CORRUPT alarm.
    pub fn is_corrupt(&self) -> bool {
        let mut alarms = self.alarms.iter();
        alarms.any(|alarm| alarm.kind == AlarmKind::Corrupt)
    }
}

#[derive(Clone, Debug)]
pub struct World {
    pub now: Timestamp,
    pub spec: MainstayClusterSpec,
    pub cluster: Cluster,
    pub status: Option<MainstayClusterStatus>,
    /// The ConfigMap with the record.
    pub stored_record: Option<StoredRecord>,
    pub workload: Option<Workload>,
    /// The values from which the template of the StatefulSet was rendered.
    pub template: String,
    /// The rendered objects that exist.
    pub parts: BTreeSet<Part>,
    pub site: Site,
    pub pods: BTreeMap<u32, SimPod>,
    pub volumes: BTreeMap<u32, SimVolume>,
    /// Ordinals with a claim that does not belong to the cluster.
    pub foreign_volumes: BTreeSet<u32>,
    pub interference: Interference,
    /// What the operator remembers about its steps.
    pub results: StepResults,
    pub raft: Option<Raft>,
    pub tls: TlsView,
    /// The CA that signed each certificate, by fingerprint.
    pub signers: BTreeMap<String, String>,
    pub auth: AuthView,
    /// The password in the Secret. Different numbers stand for different passwords.
    pub secret_password: u32,
    /// The password that `root` has in the cluster.
    pub root_password: u32,
    /// True if the storage class does not allow volume expansion.
    pub no_expansion: bool,
    /// Whether the last step failed because of `no_expansion`.
    pub growth_refused: bool,
    /// Whether volumes grow only while no pod uses them.
    pub grows_offline: bool,
    pub restore: RestoreView,
    /// The size that a volume must have, so that the backup can be restored on it.
    pub restore_bytes: u64,
    /// The alarms in the backup.
    pub restore_alarms: BTreeSet<Alarm>,
    /// Versions whose image cannot be pulled.
    pub missing_images: BTreeSet<String>,
    /// Versions that crash at their start.
    pub crashing_versions: BTreeSet<String>,
    /// Versions whose members cannot work with those of other versions.
    pub too_old_versions: BTreeSet<String>,
    /// The format that the data of the members has.
    pub format: u32,
    /// What the members report. Scenarios set it in place of `migrate`.
    pub standby: Option<Standby>,
    /// Storage classes that do not exist.
    pub absent_classes: BTreeSet<String>,
    /// Ordinals whose pods are unschedulable.
    pub unschedulable: BTreeSet<u32>,
    /// Whether the operator can reach the members.
    pub reachable: bool,
    /// Ordinals of members that run but do not answer the operator in time.
    pub silent_members: BTreeSet<u32>,
    /// The last result of `next_number`.
    pub counter: u64,
    /// How many clusters the members have formed.
    pub clusters_formed: u32,
    /// Voters that are down because the operator has stopped them.
    pub stopped_by_operator: BTreeSet<u32>,
    pub violations: Vec<String>,
    pub is_deleted: bool,
    /// Whether members with the intent `hold` do not report the end of their logs.
    pub hides_logs: bool,
    /// Whether learners cannot catch up with the leader.
    pub slow_learners: bool,
    /// The members that are far behind the leader, by ordinal. They do not serve, and only a scenario moves them.
    pub behind: BTreeMap<u32, Position>,
    /// The version of the operator. Each version renders a different pod template.
    pub operator_version: u32,
    /// No volume can be created with more bytes than this, or grow beyond it.
    pub largest_volume: u64,
    /// Locations of backups that cannot be fetched.
    pub missing_backups: BTreeSet<String>,
    /// The newest backups of this cluster in its destinations, or why these cannot be read.
    pub own_backups: Result<Vec<NewestBackup>, String>,
    /// Whether a person has asked to replace the data of the cluster.
    pub may_replace_data: bool,
    pub drain: Drain,
    /// Whether the namespace is being deleted. Then no object can be created in it.
    pub is_terminating: bool,
    /// Another cluster that must finish its rollout before this cluster starts its own.
    pub other_rollout: Option<String>,
}

impl World {
    pub fn new(spec: MainstayClusterSpec) -> World {
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        World {
            now,
            spec,
            cluster: Cluster {
                name: "db".to_owned(),
                namespace: "default".to_owned(),
                uid: "cluster-1".to_owned(),
                generation: 1,
                ..Cluster::default()
            },
            status: None,
            stored_record: None,
            workload: None,
            template: String::new(),
            parts: BTreeSet::new(),
            site: Site::default(),
            pods: BTreeMap::new(),
            volumes: BTreeMap::new(),
            foreign_volumes: BTreeSet::new(),
            interference: Interference::default(),
            results: StepResults::default(),
            raft: None,
            tls: TlsView::default(),
            signers: BTreeMap::new(),
            auth: AuthView::Disabled,
            secret_password: 1,
            root_password: 0,
            no_expansion: false,
            growth_refused: false,
            grows_offline: false,
            restore: RestoreView::None,
            restore_bytes: 0,
            restore_alarms: BTreeSet::new(),
            missing_images: BTreeSet::new(),
            crashing_versions: BTreeSet::new(),
            too_old_versions: BTreeSet::new(),
            format: 1,
            standby: None,
            absent_classes: BTreeSet::new(),
            unschedulable: BTreeSet::new(),
            reachable: true,
            silent_members: BTreeSet::new(),
            counter: 0,
            clusters_formed: 0,
            stopped_by_operator: BTreeSet::new(),
            violations: Vec::new(),
            is_deleted: false,
            hides_logs: false,
            slow_learners: false,
            behind: BTreeMap::new(),
            operator_version: 1,
            largest_volume: u64::MAX,
            missing_backups: BTreeSet::new(),
            own_backups: Ok(Vec::new()),
            may_replace_data: false,
            drain: Drain::default(),
            is_terminating: false,
            other_rollout: None,
        }
    }

    pub fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// The time this many seconds from now.
    pub fn later(&self, seconds: i64) -> Timestamp {
        self.now
            .checked_add(SignedDuration::from_secs(seconds))
            .unwrap()
    }

    /// The values from which the operator would render the template now. The field `template` has the last applied values.
    pub fn current_template(&self) -> String {
        let record = self.stored_record.as_ref().map(|stored| &stored.record);
        let spec = crate::effective_spec(&self.spec, record);
        let (version, annotations) = (&spec.version, &spec.pod_template.annotations);
        let restore = record.and_then(Record::backup_in_template);
        let restore = restore
            .map(|location| format!("{location}{RESTORES}"))
            .unwrap_or_default();
        let restart = self.cluster.annotations.get(annotation::RESTART);
        let (operator, quota) = (self.operator_version, self.current_quota());
        format!("{version}/{annotations:?}/{operator}/{restart:?}/{quota}/{restore}")
    }

    /// The quota with which the operator would render the template now.
    pub fn current_quota(&self) -> u64 {
        let volumes = self.volumes.values().filter(|volume| self.is_bound(volume));
        let capacity = volumes.map(|volume| volume.capacity).min();
        let substitute = capacity
            .or(self.workload.as_ref().map(|it| it.storage_request))
            .and_then(|bytes| crate::quota::substitute(&self.spec, self.workload.as_ref(), bytes));
        substitute.unwrap_or_else(|| self.spec.quota_bytes())
    }

    pub fn is_bound(&self, volume: &SimVolume) -> bool {
        self.can_provision(volume) && (self.site.nodes.is_empty() || volume.disk.is_some())
    }

    /// Whether the pod has the phase `Running`. The phase is outdated while its node does not report.
    pub fn seems_to_run(&self, pod: &SimPod) -> bool {
        pod.running || pod.was_running && self.site.is_unattended(pod.node)
    }

    pub fn can_provision(&self, volume: &SimVolume) -> bool {
        let class = volume.class.as_ref();
        !class.is_some_and(|class| self.absent_classes.contains(class))
            && volume.capacity <= self.largest_volume
    }

    pub fn record(&self) -> Option<&Record> {
        self.readable_record().map(|stored| &stored.record)
    }

    /// Lets the spec name the backup at this location.
    pub fn restore_from(&mut self, location: &str) {
        let source = serde_json::json!({"backup": location});
        self.spec.bootstrap.get_or_insert_default().restore_from =
            serde_json::from_value(source).unwrap();
        self.restore = RestoreView::Ready(Backup {
            location: location.to_owned(),
            address: Some(location.to_owned()),
            bytes: None,
            on_volume: self.site.backups.is_some(),
        });
        self.cluster.generation += 1;
    }

    pub fn ordinal(&self, member: &Member) -> Option<u32> {
        (0..16).find(|ordinal| member.peer_urls.contains(&self.cluster.peer_url(*ordinal)))
    }

    /// The member id of the server at `ordinal`, if it runs as a member of the cluster.
    pub fn active_member(&self, ordinal: u32) -> Option<MemberId> {
        let (pod, volume) = (self.pods.get(&ordinal)?, self.volumes.get(&ordinal)?);
        let (raft, data) = (self.raft.as_ref()?, volume.data.as_ref()?);
        let is_listed = raft.list.iter().any(|member| member.id == data.id);
        let is_active =
            pod.running && pod.reason.is_none() && data.cluster == raft.cluster && is_listed;
        is_active.then_some(data.id)
    }

    pub fn active_members(&self) -> BTreeMap<MemberId, u32> {
        let ordinals = self.pods.keys();
        ordinals
            .filter_map(|ordinal| Some((self.active_member(*ordinal)?, *ordinal)))
            .collect()
    }

    pub fn has_quorum(&self) -> bool {
        self.raft
            .as_ref()
            .is_some_and(|raft| raft.leader != MemberId::NONE)
    }

    /// Whether a majority of voters still has its data.
    pub fn majority_has_data(&self) -> bool {
        let Some(raft) = &self.raft else {
            return !self.volumes.values().any(|volume| volume.node_gone);
        };
        let voters = raft.list.iter().filter(|member| !member.learner);
        let ids: Vec<MemberId> = voters.map(|member| member.id).collect();
        let has_data = |id: &&MemberId| {
            let mut directories = self
                .volumes
                .values()
                .filter(|volume| !volume.node_gone)
                .filter_map(|volume| volume.data.as_ref());
            directories.any(|data| data.id == **id && data.cluster == raft.cluster && !data.removed)
        };
        ids.iter().filter(has_data).count() > ids.len() / 2
    }
}
