//! Carries out steps in the simulation, in the same way as `operator/act` and with the same preconditions.

use std::collections::BTreeSet;

use crate::Step;
use crate::observed::{
    AuthView, Authority, CaCertificate, Certificate, Leaf, Member, Observed, Plane, Problem,
    StoredRecord, Workload,
};
use crate::record::Record;
use crate::step::{ObjectGroup, Part, TlsStep};
use mainstay_ids::MemberId;
use mainstay_operator_api::annotation::{POD_REFRESH, RESTART};
use mainstay_operator_api::condition::Reason;

use crate::simulated::world::{Raft, SimVolume, World};

const DAY: i64 = 24 * 3600;

impl World {
    /// Carries out a step. If a precondition fails, nothing changes. Returns an error if the API server refuses the step.
    pub fn act(&mut self, step: &Step, observed: &Observed) -> Result<(), Problem> {
        if let Step::EvictPod { ordinal, .. } = step
            && !self.budget_allows(*ordinal)
        {
            let message = "the budget refuses the eviction".to_owned();
            return Err(Problem {
                reason: Reason::EvictionRefused,
                message,
            });
        }
        self.check_step(step, observed);
        self.growth_refused = false;
        let outcome = self.outcome(step);
        match step.clone() {
            Step::AddFinalizer => self.cluster.finalizer = true,
            Step::Apply(parts) => parts.into_iter().for_each(|part| self.apply(part)),
            Step::WriteRecord(record) => self.write_record(*record, observed),
            Step::ScaleWorkload { replicas } if self.workload.is_some() => {
                // Scaling applies the whole StatefulSet, if the API server accepts it.
                self.apply(Part::Workload);
                let own_workload = self.workload.as_mut().filter(|workload| !workload.foreign);
                if let Some(workload) = own_workload {
                    workload.replicas = replicas;
                }
            }
            Step::ScaleWorkload { .. } => {}
            Step::RecreateWorkload { uid } | Step::DeleteWorkload { uid } => {
                if self.workload_of(&uid).is_some() {
                    self.workload = None;
                    for volume in self.volumes.values_mut() {
                        volume.owners.remove(&uid);
                    }
                }
            }
            Step::StopWorkload { uid } => {
                if let Some(workload) = self.workload_of(&uid) {
                    workload.replicas = 0;
                }
            }
            Step::AddLearner { peer_url, .. } => self.add_learner(peer_url),
            Step::Promote { id } => self.promote(id),
            Step::RemoveMember { id } => self.remove(id),
            Step::MoveLeader { from, to } => self.move_leader(from, to),
            Step::EvictPod { ordinal, uid } => self.delete_pod(ordinal, &uid, false),
            Step::DeletePod {
                ordinal,
                uid,
                force,
            } => self.delete_pod(ordinal, &uid, force),
            Step::DeleteVolume { ordinal, uid } => {
                if let Some(volume) = self.volume_of(ordinal, &uid) {
                    volume.deleting = true;
                }
            }
            Step::RetainVolume { name, .. } => self.set_retained(&name, true),
            Step::ReleaseVolume { name, .. } => self.set_retained(&name, false),
            Step::GrowVolume { .. } if self.no_expansion => self.growth_refused = true,
            Step::GrowVolume { ordinal, uid, to } => {
                let grows_now = !self.grows_offline && to <= self.largest_volume;
                if let Some(volume) = self.volume_of(ordinal, &uid) {
                    volume.request = to;
                    if grows_now {
                        volume.capacity = to;
                    }
                }
            }
            Step::LabelVolume {
                ordinal,
                uid,
                labels,
            } => {
                if let Some(volume) = self.volume_of(ordinal, &uid) {
                    volume.labels.extend(labels);
                    volume.unlabelled = false;
                }
            }
            Step::AnnotatePods {
                ordinals,
                key,
                value,
            } => self.annotate_pods(&ordinals, &key, &value),
            Step::CreateCertificates => self.create_certificates(),
            Step::ChangeTls(step) if self.can_change(ObjectGroup::Secrets(step.plane())) => {
                self.change_tls(step);
            }
            Step::ChangeTls(_) => {}
            Step::Compact { revision } => {
                // Members refuse a compaction while an alarm CORRUPT is active.
                if let Some(raft) = self.raft_with_leader().filter(|raft| !raft.is_corrupt()) {
                    raft.compacted = raft.compacted.max(revision);
                    raft.bytes_in_use /= 2;
                    raft.is_index_full &= std::mem::take(&mut raft.old_revisions) == 0;
                }
            }
            Step::Disarm(alarm) => {
                if let Some(raft) = self.raft_with_leader() {
                    raft.alarms.remove(&alarm);
                }
            }
            Step::EnableAuth => {
                self.auth = AuthView::Enabled;
                self.root_password = self.secret_password;
            }
            Step::DisableAuth => self.auth = AuthView::Disabled,
            Step::SetRootPassword => self.root_password = self.secret_password,
            Step::RemoveFinalizer => {
                self.cluster.finalizer = false;
                self.is_deleted = true;
            }
        }
        outcome
    }

    fn workload_of(&mut self, uid: &str) -> Option<&mut Workload> {
        let workload = self.workload.as_mut();
        workload.filter(|workload| workload.uid == uid)
    }

    fn volume_of(&mut self, ordinal: u32, uid: &str) -> Option<&mut SimVolume> {
        let volume = self.volumes.get_mut(&ordinal);
        volume.filter(|volume| volume.uid == uid)
    }

    /// The raft state, if there is a leader that accepts commands.
    fn raft_with_leader(&mut self) -> Option<&mut Raft> {
        self.raft
            .as_mut()
            .filter(|raft| raft.leader != MemberId::NONE)
    }

    fn annotate_pods(&mut self, ordinals: &[u32], key: &str, value: &str) {
        for ordinal in ordinals {
            if let Some(pod) = self.pods.get_mut(ordinal) {
                pod.annotations.insert(key.to_owned(), value.to_owned());
            }
            if key == POD_REFRESH {
                self.update_files(*ordinal);
                // Kubelets update files at different times, so the other members may still have the old files.
                self.check_trust();
            }
        }
    }

    fn apply(&mut self, part: Part) {
        if !self.can_change(ObjectGroup::Part(part)) {
            return;
        }
        self.parts.insert(part);
        if part != Part::Workload {
            return;
        }
        let (template, quota) = (self.current_template(), self.current_quota());
        let number = self.next_number();
        let replicas = self
            .stored_record
            .as_ref()
            .map_or(0, |stored| stored.record.pod_count());
        let record = self.stored_record.as_ref().map(|stored| &stored.record);
        let storage_request = crate::effective_spec(&self.spec, record).storage.bytes();
        let storage_class = self.spec.storage.storage_class_name.clone();
        let workload = self.workload.get_or_insert_with(|| Workload {
            uid: format!("workload-{number}"),
            replicas,
            storage_request,
            storage_class,
            ..Workload::default()
        });
        workload.update_revision.clone_from(&template);
        workload.restart = self.cluster.annotations.get(RESTART).cloned();
        workload.quota = Some(quota);
        self.template = template;
    }

    fn write_record(&mut self, record: Record, observed: &Observed) {
        let version = |stored: Option<&StoredRecord>| stored.map(|stored| stored.version.clone());
        let cannot_create = self.is_terminating && self.stored_record.is_none();
        if version(observed.record.as_ref()) != version(self.readable_record()) || cannot_create {
            return;
        }
        let version = self.next_number().to_string();
        self.stored_record = Some(StoredRecord {
            record,
            version,
            orphaned: false,
        });
    }

    fn add_learner(&mut self, peer_url: String) {
        let id = 0x100 + self.next_number();
        let Some(raft) = self
            .raft
            .as_mut()
            .filter(|raft| raft.leader != MemberId::NONE)
        else {
            return;
        };
        let is_listed = raft
            .list
            .iter()
            .any(|member| member.peer_urls.contains(&peer_url));
        let has_learner = raft.list.iter().any(|member| member.learner);
        if is_listed || has_learner {
            return;
        }
        raft.list.push(Member {
            id: MemberId(id),
            peer_urls: vec![peer_url],
            learner: true,
            ..Member::default()
        });
    }

    fn promote(&mut self, id: MemberId) {
        let active = self.active_members();
        let applied = active
            .get(&id)
            .and_then(|ordinal| self.volumes[ordinal].data.as_ref())
            .map(|data| data.applied);
        let Some(raft) = self
            .raft
            .as_mut()
            .filter(|raft| raft.leader != MemberId::NONE)
        else {
            return;
        };
        let in_sync = applied.is_some_and(|applied| applied * 10 >= raft.applied * 9);
        for member in raft
            .list
            .iter_mut()
            .filter(|member| member.id == id && in_sync)
        {
            member.learner = false;
        }
    }

    fn remove(&mut self, id: MemberId) {
        // A removed member no longer counts as a stopped voter.
        let member = self
            .raft
            .iter()
            .flat_map(|raft| &raft.list)
            .find(|member| member.id == id);
        if let Some(ordinal) = member.and_then(|member| self.ordinal(member)) {
            self.stopped_by_operator.remove(&ordinal);
        }
        if let Some(raft) = self
            .raft
            .as_mut()
            .filter(|raft| raft.leader != MemberId::NONE)
        {
            raft.list.retain(|member| member.id != id);
            if raft.leader == id {
                raft.leader = MemberId::NONE;
            }
        }
        self.run_servers();
        self.elect();
    }

    fn move_leader(&mut self, from: MemberId, to: MemberId) {
        let is_active = self.active_members().contains_key(&to);
        if let Some(raft) = self
            .raft
            .as_mut()
            .filter(|raft| raft.leader == from && is_active)
        {
            raft.leader = to;
            raft.term += 1;
        }
    }

    pub fn delete_pod(&mut self, ordinal: u32, uid: &str, force: bool) {
        if self.pods.get(&ordinal).is_none_or(|pod| pod.uid != uid) {
            return;
        }
        if force {
            self.pods.remove(&ordinal);
        } else if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.stopping.get_or_insert(1);
            pod.ready = false;
        }
    }

    fn new_certificate(&mut self, leaf: Leaf) -> Certificate {
        let number = self.next_number();
        let authority = self.tls.cas[&leaf.plane()].clone();
        let fingerprint = format!("leaf-{number}");
        let signer = authority.signing.fingerprint.clone();
        self.signers.insert(fingerprint.clone(), signer);
        Certificate {
            fingerprint,
            issuer: authority.signing.fingerprint,
            not_after: self.later(i64::from(self.spec.tls.certificate_days) * DAY),
            bundle: authority.bundle,
            missing_names: false,
            missing_extra_names: false,
        }
    }

    fn cas_in_issued_bundles(&self, plane: Plane) -> BTreeSet<String> {
        let issued = self.tls.issued.iter();
        let issued = issued.filter(|(leaf, _)| leaf.plane() == plane);
        issued.flat_map(|(_, leaf)| leaf.bundle.clone()).collect()
    }

    /// Replaces all externally issued certificates by new ones from this CA.
    pub fn issue_by(&mut self, ca: &str) {
        for leaf in Leaf::ALL {
            let number = self.next_number();
            let certificate = Certificate {
                fingerprint: format!("issued-{number}"),
                issuer: ca.to_owned(),
                not_after: self.later(i64::from(self.spec.tls.certificate_days) * DAY),
                bundle: [ca.to_owned()].into(),
                missing_names: false,
                missing_extra_names: false,
            };
            self.signers
                .insert(certificate.fingerprint.clone(), ca.to_owned());
            self.tls.issued.insert(leaf, certificate);
        }
    }

    fn new_ca(&mut self) -> CaCertificate {
        let number = self.next_number();
        CaCertificate {
            fingerprint: format!("ca-{number}"),
            not_after: self.later(i64::from(self.spec.tls.ca_days) * DAY),
        }
    }

    fn create_certificates(&mut self) {
        for plane in Plane::ALL {
            if self.can_change(ObjectGroup::Secrets(plane)) {
                self.change_tls(TlsStep::CreateCa(plane));
            }
        }
        for leaf in Leaf::ALL {
            let is_missing = !self.tls.leaves.contains_key(&leaf);
            if is_missing && self.can_change(ObjectGroup::Secrets(leaf.plane())) {
                self.change_tls(TlsStep::IssueLeaf(leaf));
            }
        }
    }

    fn change_tls(&mut self, step: TlsStep) {
        match step {
            TlsStep::CreateCa(plane) => {
                let signing = self.new_ca();
                let leaves = self
                    .tls
                    .leaves
                    .iter()
                    .filter(|(leaf, _)| leaf.plane() == plane);
                let mut bundle: BTreeSet<String> =
                    leaves.flat_map(|(_, leaf)| leaf.bundle.clone()).collect();
                bundle.insert(signing.fingerprint.clone());
                self.tls.cas.entry(plane).or_insert(Authority {
                    signing,
                    next: None,
                    bundle,
                });
            }
            TlsStep::IssueLeaf(leaf) => {
                let certificate = self.new_certificate(leaf);
                self.tls.leaves.insert(leaf, certificate);
            }
            TlsStep::Distribute(leaf) => {
                let bundle = self.tls.cas[&leaf.plane()].bundle.clone();
                if let Some(certificate) = self.tls.leaves.get_mut(&leaf) {
                    certificate.bundle = bundle;
                }
            }
            TlsStep::StageCa(plane) => {
                let next = self.new_ca();
                let authority = self.tls.cas.get_mut(&plane).expect("the CA exists");
                if authority.next.is_none() {
                    authority.bundle.insert(next.fingerprint.clone());
                    authority.next = Some(next);
                }
            }
            TlsStep::SwitchCa(plane) => {
                let authority = self.tls.cas.get_mut(&plane).expect("the CA exists");
                if let Some(next) = authority.next.take() {
                    authority.signing = next;
                }
            }
            TlsStep::TrustCasInUse(plane) => {
                let leaves = self.tls.leaves.iter();
                let leaves = leaves.filter(|(leaf, _)| leaf.plane() == plane);
                let cas: Vec<String> = leaves.flat_map(|(_, leaf)| leaf.bundle.clone()).collect();
                let authority = self.tls.cas.get_mut(&plane).expect("the CA exists");
                authority.bundle.extend(cas);
            }
            TlsStep::CopyLeaf(leaf) => {
                let mut trusted_cas = self.cas_in_issued_bundles(leaf.plane());
                let Some(mut copy) = self.tls.issued.get(&leaf).cloned() else {
                    return;
                };
                if let Some(current) = self.tls.leaves.get(&leaf) {
                    if !trusted_cas.is_subset(&current.bundle) {
                        return;
                    }
                    trusted_cas.clone_from(&current.bundle);
                }
                copy.bundle = trusted_cas;
                self.tls.leaves.insert(leaf, copy);
            }
            TlsStep::AddTrust(leaf) => {
                let trusted_cas = self.cas_in_issued_bundles(leaf.plane());
                if let Some(current) = self.tls.leaves.get_mut(&leaf) {
                    current.bundle.extend(trusted_cas);
                }
            }
            TlsStep::DropTrust(leaf) => {
                let trusted_cas = self.cas_in_issued_bundles(leaf.plane());
                let issued = self.tls.issued.get(&leaf).map(|issued| &issued.fingerprint);
                let current = self
                    .tls
                    .leaves
                    .get_mut(&leaf)
                    .expect("the certificate exists");
                if issued == Some(&current.fingerprint) {
                    current.bundle = trusted_cas;
                }
            }
            TlsStep::DropCa(plane) => {
                let authority = self.tls.cas.get_mut(&plane).expect("the CA exists");
                authority.bundle = [authority.signing.fingerprint.clone()].into();
            }
        }
    }

    /// Makes a CA expire in one day.
    pub fn expire_ca(&mut self, plane: Plane) {
        let soon = self.later(DAY);
        if let Some(authority) = self.tls.cas.get_mut(&plane) {
            authority.signing.not_after = soon;
        }
    }
}
