//! What the operator observes of the simulation: the current state of the members, and Kubernetes objects from a cache that may
//! be old. The real operator reads most objects without a cache, but the planner must not rely on that.

use std::collections::BTreeMap;

use mainstay_ids::MemberId;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::tls::TlsSource;

use crate::observed::{
    AuthView, DataIdentity, Disk, LogEnd, MemberStatus, MemberView, Members, Observed,
    PasswordView, Pod, PodPhase, Probe, Problem, RestoreView, TlsView, Volume,
};
use crate::record::Position;
use crate::simulated::kubernetes::FETCHING;
use crate::simulated::nodes::{Rights, zone_of};
use crate::simulated::world::{RESTORES, SimPod, SimVolume, World};
use crate::step::Part;

impl World {
    /// What the operator observes if its caches show the Kubernetes objects of `cached`.
    pub fn observe(&self, cached: &World) -> Observed {
        let unlabelled = cached.unlabelled_claims();
        let adopts = cached.spec.adopts_volumes() && self.readable_record().is_none();
        let mut foreign_volumes = cached.foreign_volumes.clone();
        foreign_volumes.extend(unlabelled.keys().filter(|_| !adopts));
        Observed {
            now: self.now,
            cluster: cached.cluster.clone(),
            spec: cached.spec.clone(),
            status: cached.status.clone(),
            record: self.readable_record().cloned(),
            drift: cached.drift(),
            postponed: Vec::new(),
            workload: cached.workload.clone(),
            pods: cached
                .pods
                .iter()
                .map(|(ordinal, pod)| (*ordinal, cached.pod(pod)))
                .collect(),
            foreign_volumes,
            adoptable_volumes: if adopts { unlabelled } else { BTreeMap::new() },
            volumes: cached
                .volumes
                .iter()
                .filter(|(_, volume)| !volume.unlabelled)
                .map(|(ordinal, volume)| (*ordinal, cached.claim(volume)))
                .collect(),
            retained_volumes: self.retained_volumes(),
            open_nodes: cached.open_nodes(),
            members: self.members(),
            probes: self.probes(),
            tls: TlsView {
                loaded: self
                    .pods
                    .iter()
                    .filter(|(_, pod)| pod.running && self.reachable)
                    .map(|(ordinal, pod)| (*ordinal, pod.loaded.clone()))
                    .collect(),
                // The operator ignores its own CAs if cert-manager or a user issues the certificates.
                cas: match cached.spec.tls.source {
                    TlsSource::Operator => cached.tls.cas.clone(),
                    TlsSource::CertManager | TlsSource::Secrets => BTreeMap::new(),
                },
                ..cached.tls.clone()
            },
            auth: self.auth,
            password: self.password(),
            restore: match crate::needs_backup(self.record(), &cached.cluster.annotations) {
                true => self.restore.clone(),
                false => RestoreView::None,
            },
            problems: cached.problems(),
            other_rollout: self.other_rollout.clone(),
        }
    }

    /// The result of a login as `root`. The operator tries this login in each reconcile, until the record has the
    /// current version of the password Secret.
    fn password(&self) -> Option<PasswordView> {
        let version = self.secret_password.to_string();
        let record = self.stored_record.as_ref().map(|stored| &stored.record)?;
        let is_known = record.handled.get(crate::auth::ROOT_SECRET) == Some(&version);
        let logs_in = self.auth == AuthView::Enabled && self.reachable && !is_known;
        logs_in.then_some(PasswordView {
            version,
            is_valid: self.secret_password == self.root_password,
        })
    }

    fn drift(&self) -> Vec<Part> {
        let parts = [
            Part::PeerService,
            Part::ClientService,
            Part::LeaderService,
            Part::DisruptionBudget,
        ];
        let mut drift: Vec<Part> = parts
            .into_iter()
            .filter(|part| !self.parts.contains(part) && !self.is_foreign(*part))
            .collect();
        if self.workload.is_none() || self.template != self.current_template() {
            drift.push(Part::Workload);
        }
        drift
    }

    fn pod(&self, pod: &SimPod) -> Pod {
        let reads_nodes = self.site.rights != Rights::Namespace;
        Pod {
            uid: pod.uid.clone(),
            revision: pod.revision.clone(),
            phase: if self.seems_to_run(pod) {
                PodPhase::Running
            } else {
                PodPhase::Pending
            },
            ready: pod.ready,
            deleting: pod.stopping.is_some(),
            stop_deadline: pod.stopping_since,
            mounting_since: pod.mounting_since,
            restarts: if pod.crashing { 9 } else { 0 },
            waiting: pod.waiting.clone(),
            has_failed: false,
            out_of_memory: false,
            out_of_disk: pod.out_of_disk,
            node_gone: pod.node_gone && reads_nodes,
            silent_node: (pod.silent && reads_nodes).then(|| pod.node.unwrap_or("far").to_owned()),
            node: pod.node.map(str::to_owned),
            zone: pod.node.map(|node| zone_of(node).to_owned()),
            created: Some(pod.created),
            unready_since: pod.unready_since,
            restores: pod.revision.ends_with(RESTORES),
            lacks_space_to_fetch: false,
            copied_from: None,
            annotations: pod.annotations.clone(),
        }
    }

    fn claim(&self, volume: &SimVolume) -> Volume {
        Volume {
            uid: volume.uid.clone(),
            bound: self.is_bound(volume),
            lost: false,
            request: volume.request,
            capacity: volume.capacity,
            awaits_pod: volume.awaits_pod,
            deleting: volume.deleting,
            node_gone: volume.node_gone && self.site.rights != Rights::Namespace,
            backing: volume.disk.as_ref().and_then(|disk| self.backing(disk)),
            copied: volume.copied,
            created: Some(volume.created),
            owners: volume.owners.clone(),
            labels: volume.labels.clone(),
        }
    }

    fn problems(&self) -> Vec<Problem> {
        let lacks_image = self
            .pods
            .values()
            .any(|pod| pod.waiting.as_deref() == Some("ImagePullBackOff"));
        let image_problem = Problem {
            reason: Reason::ImageUnavailable,
            message: format!("image mainstay:{} cannot be pulled", self.spec.version),
        };
        let growth_problem = Problem {
            reason: Reason::GrowthRefused,
            message: "the storage class refuses growth".to_owned(),
        };
        let cannot_fetch = self
            .pods
            .values()
            .any(|pod| pod.waiting.as_deref() == Some(FETCHING));
        let fetch_problem = Problem {
            reason: Reason::RestoreFailed,
            message: "the snapshot cannot be fetched".to_owned(),
        };
        let problems = [
            (cannot_fetch, fetch_problem),
            (lacks_image, image_problem),
            (self.growth_refused, growth_problem),
        ]
        .into_iter();
        let present = problems.filter(|(is_present, _)| *is_present);
        let present = present.map(|(_, problem)| problem);
        let mut pods = self.pods.values();
        let waits_for_backup = pods.any(|pod| !pod.running && self.site.backups_of(pod).is_some());
        let obstacle = self.site.backup_obstacle().filter(|_| waits_for_backup);
        let obstacle = obstacle.map(|message| Problem {
            reason: Reason::Unschedulable,
            message,
        });
        present
            .chain(obstacle)
            .chain(self.foreign_objects())
            .collect()
    }

    fn members(&self) -> MemberView {
        let mut active = self.active_members();
        active.retain(|_, ordinal| !self.silent_members.contains(ordinal));
        let Some(raft) = self
            .raft
            .as_ref()
            .filter(|_| self.reachable && !active.is_empty())
        else {
            return MemberView::Unknown("no member answers".to_owned());
        };
        let snapshots = self
            .behind
            .iter()
            .filter_map(|(ordinal, position)| match position {
                Position::RemainingBytes(bytes) => Some((self.active_member(*ordinal)?, *bytes)),
                Position::Applied(_) => None,
            });
        let status = active.iter().map(|(id, ordinal)| {
            let learner = raft
                .list
                .iter()
                .any(|member| member.id == *id && member.learner);
            let applied = self.volumes[ordinal]
                .data
                .as_ref()
                .map_or(0, |data| data.applied);
            let release = self.pods[ordinal].revision.split('/').next();
            let status = MemberStatus {
                version: "3.7.1".to_owned(),
                release: release.map(str::to_owned),
                format: Some(self.format),
                standby: self.standby,
                leader: raft.leader,
                term: raft.term,
                applied,
                revision: i64::try_from(applied).unwrap(),
                compacted: raft.compacted,
                db_size: 1 << 20,
                db_size_in_use: raft.bytes_in_use,
                learner,
                alarms: raft.alarms.iter().copied().collect(),
                is_index_full: raft.is_index_full,
                quota: raft.quota,
                snapshot_remaining_bytes: snapshots
                    .clone()
                    .filter(|_| *id == raft.leader)
                    .collect(),
                survey: Some(crate::observed::Survey {
                    remaining_bytes: raft.bytes_in_use / 2,
                    remaining_revisions: 1000,
                    erased_revisions: raft.old_revisions,
                }),
            };
            (*id, status)
        });
        MemberView::Known(Members {
            cluster_id: raft.cluster,
            linearizable: raft.leader != MemberId::NONE,
            list: raft.list.clone(),
            status: status.collect(),
        })
    }

    fn probes(&self) -> BTreeMap<u32, Probe> {
        let pods = self
            .pods
            .iter()
            .filter(|(_, pod)| pod.running && self.reachable);
        pods.map(|(ordinal, pod)| {
            let data = self
                .volumes
                .get(ordinal)
                .and_then(|volume| volume.data.as_ref());
            let reason = pod.reason.as_ref();
            let probe = Probe {
                pod_uid: pod.uid.clone(),
                id: data.map_or(MemberId::NONE, |data| data.id),
                role: "none".to_owned(),
                term: 0,
                ready: pod.ready,
                log: data.filter(|_| !self.hides_logs).map(|data| LogEnd {
                    term: 1,
                    index: data.applied,
                }),
                disk: self.volumes.get(ordinal).map(|volume| Disk {
                    size: volume.capacity,
                    free: volume.capacity.saturating_sub(volume.used_bytes),
                }),
                data: data.map(|data| DataIdentity {
                    cluster: data.cluster,
                    incarnation: data.incarnation,
                }),
                reason: reason.map(|reason| reason.text.clone()),
                code: reason.and_then(|reason| reason.cause),
            };
            (*ordinal, probe)
        })
        .collect()
    }
}
