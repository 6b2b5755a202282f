//! What Kubernetes does in one tick: the StatefulSet controller (`Parallel`, `OnDelete`), the kubelet, and the
//! protection of claims that are in use.

use mainstay_ids::MemberId;
use mainstay_operator_api::annotation;

use crate::observed::{LoadedCertificate, Plane};

use crate::simulated::world::{RESTORES, SimPod, SimVolume, TICK, World};
use crate::step::Part;

/// Ticks until the kubelet updates mounted files by itself.
const FILE_UPDATE_TICKS: i64 = 30;
/// Ticks until Kubernetes deletes the pods of a deleted node.
const POD_COLLECTION_TICKS: i64 = 30;
/// Why a pod waits while its init container fails.
pub const FETCHING: &str = "PodInitializing";

impl World {
    pub fn tick(&mut self) {
        self.now = self.later(TICK);
        self.run_node_controller();
        self.run_stateful_set_controller();
        self.run_scheduler();
        self.attach_volumes();
        self.grow_volumes();
        self.run_kubelet();
        self.check_trust();
        self.delete_unused_claims();
        self.run_servers();
        self.elect();
        self.update_readiness();
        self.find_pods_to_drain();
        self.continue_drain();
        self.apply_access_rules();
        self.answer_backup_check();
    }

    /// What the controllers of users, roles and stores do after a restore.
    fn apply_access_rules(&mut self) {
        let status = self.status.as_ref().filter(|it| it.awaits_access_rules);
        if let Some(time) = status.and_then(|status| status.restored_at.clone()) {
            self.annotate(annotation::ACCESS_APPLIED, &time.0.to_string());
        }
    }

    fn run_stateful_set_controller(&mut self) {
        if self.is_foreign(Part::Workload) || self.is_terminating {
            return;
        }
        let replicas = self
            .workload
            .as_ref()
            .filter(|workload| !workload.deleting)
            .map(|workload| workload.replicas);
        if self
            .workload
            .as_ref()
            .is_some_and(|workload| workload.deleting)
        {
            self.pods
                .values_mut()
                .for_each(|pod| _ = pod.stopping.get_or_insert(1));
            if self.pods.is_empty()
                && let Some(deleted) = self.workload.take()
            {
                // The garbage collector also deletes what the StatefulSet owns.
                let volumes = self.volumes.values_mut();
                let owned = volumes.filter(|volume| volume.owners.contains(&deleted.uid));
                owned.for_each(|volume| volume.deleting = true);
            }
            return;
        }
        let Some(replicas) = replicas else {
            return;
        };
        for (ordinal, pod) in &mut self.pods {
            if *ordinal >= replicas {
                pod.stopping.get_or_insert(1);
            }
        }
        for ordinal in 0..replicas {
            // The controller also creates a missing claim of an existing pod.
            if !self.volumes.contains_key(&ordinal) {
                let number = self.next_number();
                let workload = self.workload.clone().unwrap_or_default();
                let volume = SimVolume {
                    uid: format!("volume-{number}"),
                    request: workload.storage_request,
                    capacity: workload.storage_request,
                    class: workload.storage_class,
                    created: self.now,
                    ..SimVolume::default()
                };
                self.volumes.insert(ordinal, volume);
            }
            if self.pods.contains_key(&ordinal) {
                // With the policy `Retain`, the controller removes the StatefulSet from the owners of the claim.
                if let Some(volume) = self.volumes.get_mut(&ordinal) {
                    volume.owners.clear();
                }
            } else {
                let number = self.next_number();
                let revision = self
                    .workload
                    .as_ref()
                    .map(|workload| workload.update_revision.clone());
                let pod = SimPod {
                    uid: format!("pod-{number}"),
                    revision: revision.unwrap_or_default(),
                    created: self.now,
                    unready_since: Some(self.now),
                    ..SimPod::default()
                };
                self.pods.insert(ordinal, pod);
            }
        }
    }

    /// Simulates offline expansion: a volume cannot grow while a pod uses it. The disk grows while there is no pod. The file
    /// system grows when the next pod exists.
    fn grow_volumes(&mut self) {
        let volumes = self.volumes.iter_mut();
        let growing = volumes.filter(|(_, volume)| {
            volume.capacity < volume.request && volume.request <= self.largest_volume
        });
        for (ordinal, volume) in growing {
            let has_pod = self.pods.contains_key(ordinal);
            if has_pod && volume.awaits_pod {
                volume.capacity = volume.request;
            }
            volume.awaits_pod = !has_pod;
        }
    }

    fn run_kubelet(&mut self) {
        let intents = self
            .stored_record
            .as_ref()
            .map(|stored| stored.record.intents(&self.cluster))
            .unwrap_or_default();
        let updated_before = self.later(-FILE_UPDATE_TICKS * TICK);
        let lost_before = self.later(-POD_COLLECTION_TICKS * TICK);
        let now = self.now;
        let bound = self
            .volumes
            .iter()
            .filter(|(_, volume)| self.is_bound(volume));
        let bound: Vec<u32> = bound.map(|(ordinal, _)| *ordinal).collect();
        let mut ended_pods = Vec::new();
        for (ordinal, pod) in &mut self.pods {
            if pod.node_gone && pod.unready_since.is_some_and(|since| since <= lost_before) {
                ended_pods.push(*ordinal);
                continue;
            }
            // A silent node neither stops its pods nor reports that they have stopped.
            if self.site.is_unattended(pod.node) {
                continue;
            }
            if pod.silent {
                pod.running = false;
                continue;
            }
            if let Some(ticks_left) = &mut pod.stopping {
                if pod.node_gone {
                    continue;
                }
                if *ticks_left == 0 {
                    ended_pods.push(*ordinal);
                } else {
                    *ticks_left -= 1;
                    pod.running = false;
                }
                continue;
            }
            if !self.site.nodes.is_empty() && !pod.running {
                let Some(node) = pod.node else {
                    pod.waiting = Some("Unschedulable".to_owned());
                    continue;
                };
                let own = self.volumes.get(ordinal).and_then(|it| it.disk.as_ref());
                let mut disks = own.into_iter().chain(self.site.backups_of(pod));
                let is_mounted = disks.all(|disk| self.site.can_mount(disk, node));
                pod.mounting_since = pod.mounting_since.or(Some(now)).filter(|_| !is_mounted);
                if !is_mounted || self.site.nodes[node].pulls_slowly {
                    pod.waiting = Some("ContainerCreating".to_owned());
                    continue;
                }
            }
            let version = pod.revision.split('/').next().unwrap_or_default();
            pod.crashing |= !pod.running && self.crashing_versions.contains(version);
            if pod.node_gone || pod.crashing {
                pod.running = false;
                pod.waiting = pod.crashing.then(|| "CrashLoopBackOff".to_owned());
                continue;
            }
            if self.missing_images.contains(version) && !pod.running {
                pod.waiting = Some("ImagePullBackOff".to_owned());
                continue;
            }
            let volume = self.volumes.get(ordinal);
            let volume = volume
                .filter(|volume| bound.contains(ordinal) && (!volume.deleting || pod.running));
            let starts = volume.is_some() && !pod.running;
            pod.waiting = volume.is_none().then(|| "Unschedulable".to_owned());
            let is_out_of_reach = volume.is_some_and(|volume| volume.node_gone);
            if (self.unschedulable.contains(ordinal) || is_out_of_reach) && !pod.running {
                pod.waiting = Some("Unschedulable".to_owned());
                continue;
            }
            if volume
                .is_none_or(|volume| volume.used_bytes > 0 && volume.used_bytes >= volume.capacity)
            {
                pod.running = false;
                // Only a pod that has a volume can run out of disk space.
                pod.out_of_disk = volume.map(|_| now);
                continue;
            }
            // A pod cannot start without the ConfigMap that it mounts. A running pod keeps its files.
            if starts && self.stored_record.is_none() {
                pod.waiting = Some("ContainerCreating".to_owned());
                continue;
            }
            let fetches = |backup: &String| pod.revision.ends_with(&format!("/{backup}{RESTORES}"));
            if starts && self.missing_backups.iter().any(fetches) {
                pod.waiting = Some(FETCHING.to_owned());
                continue;
            }
            pod.running = true;
            if starts || pod.files_updated <= updated_before {
                pod.files_updated = now;
                if self.stored_record.is_some() {
                    pod.intent = intents.get(ordinal).cloned();
                }
                pod.loaded = loaded_certificates(&self.tls);
            }
        }
        for ordinal in ended_pods {
            self.pods.remove(&ordinal);
        }
    }

    /// Updates the mounted files immediately, because an annotation has changed.
    pub fn update_files(&mut self, ordinal: u32) {
        let intents = self
            .stored_record
            .as_ref()
            .map(|stored| stored.record.intents(&self.cluster))
            .unwrap_or_default();
        let files = loaded_certificates(&self.tls);
        let pod = self.pods.get_mut(&ordinal);
        if let Some(pod) = pod.filter(|pod| pod.running && !self.site.is_unattended(pod.node)) {
            pod.files_updated = self.now;
            pod.intent = intents.get(&ordinal).cloned();
            pod.loaded = files;
        }
    }

    /// Removes claims that are marked for deletion, when no pod uses them any more.
    fn delete_unused_claims(&mut self) {
        let used: Vec<u32> = self
            .pods
            .iter()
            .filter(|(_, pod)| {
                pod.node.is_some() || pod.running || pod.crashing || pod.node_gone || pod.silent
            })
            .map(|(ordinal, _)| *ordinal)
            .collect();
        let is_unused =
            |ordinal: &u32, volume: &mut SimVolume| volume.deleting && !used.contains(ordinal);
        for (ordinal, volume) in self.volumes.extract_if(.., is_unused) {
            let disk = volume.disk.filter(|disk| disk.is_retained);
            self.site.released.extend(disk.map(|disk| (ordinal, disk)));
        }
    }

    pub fn update_readiness(&mut self) {
        let active = self.active_members();
        let raft = self.raft.clone().unwrap_or_default();
        let now = self.now;
        for (ordinal, pod) in &mut self.pods {
            let id = active
                .iter()
                .find(|(_, other)| *other == ordinal)
                .map(|(id, _)| *id);
            let is_voter = raft
                .list
                .iter()
                .any(|member| Some(member.id) == id && !member.learner);
            let serves =
                pod.running && is_voter && raft.leader != MemberId::NONE && pod.stopping.is_none();
            // `/readyz` of every member fails while an alarm CORRUPT is active.
            if self.site.is_unattended(pod.node) {
                pod.ready &= !pod.silent && !pod.node_gone;
            } else {
                let is_behind = self.behind.contains_key(ordinal);
                (pod.ready, pod.was_running) =
                    (serves && !is_behind && !raft.is_corrupt(), pod.running);
            }
            pod.unready_since = match (pod.ready, pod.unready_since) {
                (true, _) => None,
                (false, since) => since.or(Some(now)),
            };
            if serves {
                self.stopped_by_operator.remove(ordinal);
            }
        }
    }
}

fn loaded_certificates(
    tls: &crate::observed::TlsView,
) -> std::collections::BTreeMap<Plane, LoadedCertificate> {
    let leaves = tls
        .leaves
        .iter()
        .filter(|(leaf, _)| leaf.is_loaded_by_members());
    leaves
        .map(|(leaf, certificate)| {
            let loaded = LoadedCertificate {
                fingerprint: certificate.fingerprint.clone(),
                bundle: certificate.bundle.clone(),
            };
            (leaf.plane(), loaded)
        })
        .collect()
}
