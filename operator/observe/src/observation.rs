//! Combines everything that is known about one cluster.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod as ApiPod, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Client, ResourceExt};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_api::owner::{owns, takes_over};
use mainstay_operator_api::{FINALIZER, MainstayCluster, annotation, quantity};
use mainstay_operator_member::maintenance::Status;
use mainstay_operator_member::{Credentials, Member as Connection};
use mainstay_operator_plan::observed::{
    Alarm, AlarmKind, Cluster, DataIdentity, Disk, Leaf, LogEnd, Member, MemberStatus, MemberView,
    Members, Observed, Plane, Probe, Problem, RestoreView, Standby, Workload,
};
use mainstay_operator_plan::step::Part;

use crate::members::{self, MemberPod, MemberResponses};
use crate::objects::{self, ObjectSelector, Objects};
use crate::{
    Error, auth, certificates, persistent_volumes, placement, pods, problems, record, restore,
    survey, volumes,
};

/// The finalizer of Kubernetes for a foreground deletion.
const FOREGROUND: &str = "foregroundDeletion";
/// The finalizer of Kubernetes for a deletion that keeps the dependent objects.
const ORPHAN: &str = "orphan";

/// The cluster to observe, and the names of its Secrets.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub client: &'a Client,
    pub cluster: &'a MainstayCluster,
    /// Label selector of the cluster's objects.
    pub selector: &'a str,
    /// The Secrets with the certificates that are in use.
    pub leaves: &'a BTreeMap<Leaf, String>,
    /// The Secrets that cert-manager or the user fills. Empty if the operator issues the certificates.
    pub issued: &'a BTreeMap<Leaf, String>,
    /// The Secrets of the operator's CAs. Empty if somebody else issues the certificates.
    pub authorities: &'a BTreeMap<Plane, String>,
    /// The DNS names that each certificate must have.
    pub names: &'a BTreeMap<Leaf, Vec<String>>,
    pub route: Route<'a>,
}

impl Source<'_> {
    /// Whether the cluster takes over this object. It can take over objects that a backup tool has restored without an owner.
    pub(crate) fn takes_over(&self, object: &ObjectMeta) -> bool {
        takes_over(&self.cluster.spec, self.selector, object)
    }

    /// Removes a TLS Secret of the operator from `objects` if a backup tool seems to have restored it. Such a Secret has no
    /// owner, so anybody could have created it, and its CA must not be trusted. The operator then treats the Secret as missing
    /// and writes it again.
    fn drop_restored_secrets(&self, objects: &mut Objects) {
        for name in self.leaves.values().chain(self.authorities.values()) {
            let found = objects.secrets.get(name);
            if found.is_some_and(|found| self.takes_over(&found.metadata)) {
                objects.secrets.remove(name);
            }
        }
    }
}

/// How to reach the members.
#[derive(Clone, Copy, Debug)]
pub enum Route<'a> {
    /// At the IP addresses of their pods, on these ports.
    Direct { client_port: u16, probe_port: u16 },
    /// Through forwarded ports, by the ordinal of the pod. Pods without forwarded ports are skipped.
    Forwarded(&'a BTreeMap<u32, Ports>),
}

/// The addresses of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    /// The client port, with TLS.
    pub client: SocketAddr,
    /// The probe port, with plain HTTP.
    pub probes: SocketAddr,
}

impl Route<'_> {
    /// `None` if the pod does not run or is not reachable.
    fn ports(&self, ordinal: u32, pod: &ApiPod) -> Option<Ports> {
        let address = address(pod)?;
        match self {
            Route::Direct {
                client_port,
                probe_port,
            } => Some(Ports {
                client: SocketAddr::new(address, *client_port),
                probes: SocketAddr::new(address, *probe_port),
            }),
            Route::Forwarded(ports) => ports.get(&ordinal).copied(),
        }
    }
}

/// The input for the planner, and the objects and connections that steps need.
#[derive(Debug)]
pub struct Observation {
    pub observed: Observed,
    pub objects: Objects,
    /// Connections to the members that responded, by member ID.
    pub connections: BTreeMap<MemberId, Connection>,
    /// The member ID of the leader.
    pub leader: Option<MemberId>,
}

/// Reads the current state of the cluster. The caller must set the fields `drift`, `postponed` and `other_rollout` of
/// [`Observed`].
pub async fn observe(source: &Source<'_>) -> Result<Observation, Error> {
    let cluster = source.cluster;
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let selector = ObjectSelector {
        name: &name,
        namespace: &namespace,
        labels: source.selector,
        secrets: &secret_names(source),
    };
    let mut objects = objects::read(source.client, &selector).await?;
    source.drop_restored_secrets(&mut objects);
    let (record, record_problem) = match record::read(source, objects.record.as_ref()) {
        Ok(record) => (record, None),
        Err(problem) => (None, Some(problem)),
    };
    let credentials = credentials(source, &objects);
    let member_pods = member_pods(source, &objects, &name, &namespace);
    let responses = members::ask(&member_pods, credentials.as_ref().ok()).await;
    let mut members = member_view(&responses, is_quorum_lost(cluster)).await;
    if let (MemberView::Unknown(reason), Err(why)) = (&mut members, &credentials) {
        reason.clone_from(why);
    }
    survey::add(&cluster.spec, &mut members, &responses).await;
    let auth = cluster.spec.auth.as_ref();
    let (auth, password) = auth::read(auth, &objects, record.as_ref(), &members, &responses).await;
    let pods = pods::read(source.client, &objects.pods).await;
    let problems = problems::find(source, &objects, &pods).await;
    let backup_problem = unreachable_backup(source, &objects).await;
    let problems = record_problem
        .into_iter()
        .chain(backup_problem)
        .chain(problems)
        .collect();
    let leader = leader(&responses);
    let stored = record.as_ref().map(|stored| &stored.record);
    let restore = match mainstay_operator_plan::needs_backup(stored, cluster.annotations()) {
        true => restore::read(source.client, cluster).await,
        false => RestoreView::None,
    };
    let unlabelled = volumes::find_unlabelled(source, &selector, record.as_ref(), &objects).await?;
    let claims = &objects.volumes;
    let mut volumes = volumes::read(claims);
    let found =
        persistent_volumes::read(source.client, cluster, claims, &pods, &mut volumes).await?;
    let observed = Observed {
        now: Timestamp::now(),
        cluster: identity(cluster),
        spec: cluster.spec.clone(),
        status: cluster.status.clone(),
        record,
        drift: Vec::<Part>::new(),
        postponed: Vec::new(),
        workload: objects.workload.as_ref().map(|set| workload(set, source)),
        foreign_volumes: unlabelled.foreign,
        adoptable_volumes: unlabelled.adoptable,
        volumes,
        retained_volumes: found.retained_volumes,
        open_nodes: found.open_nodes,
        probes: probes(&responses, &objects),
        tls: certificates::read(source, &objects, &responses),
        auth,
        password,
        restore,
        members,
        pods,
        problems,
        other_rollout: None,
    };
    let connections = responses.into_values().filter_map(connection).collect();
    Ok(Observation {
        observed,
        objects,
        connections,
        leader,
    })
}

/// Only the first member restores a backup, and only then does its pod have a second claim.
async fn unreachable_backup(source: &Source<'_>, objects: &Objects) -> Option<Problem> {
    let message = placement::backup_obstacle(source.client, objects.pods.get(&0)?).await?;
    let reason = Reason::Unschedulable;
    Some(Problem { reason, message })
}

/// The Secrets with certificates and with the password of `root`.
fn secret_names(source: &Source<'_>) -> Vec<String> {
    let others = source.authorities.values().chain(source.issued.values());
    let certificates = source.leaves.values().chain(others).cloned();
    let auth = source.cluster.spec.auth.iter();
    let passwords = auth.map(|auth| auth.root_secret.name.clone());
    certificates.chain(passwords).collect()
}

/// Whether the last reconcile found no quorum.
fn is_quorum_lost(cluster: &MainstayCluster) -> bool {
    let kind = ConditionType::QuorumLost.to_string();
    let status = cluster.status.iter();
    let mut conditions = status.flat_map(|status| &status.conditions);
    // The status `Unknown` of the condition counts too: the pods are ready, but no quorum has answered.
    conditions.any(|condition| condition.type_ == kind && condition.status != "False")
}

fn identity(cluster: &MainstayCluster) -> Cluster {
    let meta = &cluster.metadata;
    let has_finalizer = |name: &str| cluster.finalizers().iter().any(|known| known == name);
    Cluster {
        name: cluster.name_any(),
        namespace: cluster.namespace().unwrap_or_default(),
        uid: meta.uid.clone().unwrap_or_default(),
        generation: meta.generation.unwrap_or_default(),
        deleting: meta.deletion_timestamp.is_some(),
        foreground: has_finalizer(FOREGROUND),
        orphaning: has_finalizer(ORPHAN),
        finalizer: has_finalizer(FINALIZER),
        annotations: cluster.annotations().clone(),
    }
}

fn workload(set: &StatefulSet, source: &Source<'_>) -> Workload {
    let meta = &set.metadata;
    let spec = set.spec.clone().unwrap_or_default();
    let status = set.status.clone().unwrap_or_default();
    let is_processed = status.observed_generation >= meta.generation;
    let claim = spec.volume_claim_templates.unwrap_or_default();
    let claim = claim.into_iter().next().and_then(|claim| claim.spec);
    let request = claim.as_ref().and_then(|claim| {
        let requests = claim.resources.as_ref()?.requests.as_ref()?;
        quantity::bytes(&requests.get("storage")?.0)
    });
    let uid = source.cluster.metadata.uid.as_deref().unwrap_or_default();
    let is_restored = source.takes_over(meta);
    Workload {
        uid: meta.uid.clone().unwrap_or_default(),
        replicas: spec
            .replicas
            .and_then(|count| u32::try_from(count).ok())
            .unwrap_or(1),
        update_revision: match is_processed {
            true => status.update_revision.unwrap_or_default(),
            false => String::new(),
        },
        storage_request: request.unwrap_or(0),
        storage_class: claim.and_then(|claim| claim.storage_class_name),
        restart: spec
            .template
            .metadata
            .and_then(|meta| meta.annotations?.remove(annotation::RESTART)),
        quota: spec.template.spec.as_ref().and_then(quota),
        deleting: meta.deletion_timestamp.is_some(),
        foreign: !owns(uid, meta) && !is_restored,
        restored: is_restored,
    }
}

fn quota(pod: &PodSpec) -> Option<u64> {
    let mut args = pod
        .containers
        .iter()
        .flat_map(|container| container.args.iter().flatten());
    args.find_map(|arg| arg.strip_prefix("--quota-backend-bytes=")?.parse().ok())
}

fn credentials(source: &Source<'_>, objects: &Objects) -> Result<Credentials, String> {
    let name = source
        .leaves
        .get(&Leaf::Operator)
        .cloned()
        .unwrap_or_default();
    let secret = objects.secrets.get(&name);
    let data = secret.and_then(|secret| secret.data.as_ref());
    let data = data.ok_or_else(|| format!("Secret {name} does not exist yet"))?;
    let entry = |key: &str| {
        let bytes = data.get(key).map(|bytes| bytes.0.as_slice());
        bytes.ok_or_else(|| format!("Secret {name} has no {key}"))
    };
    let (ca, certificate, key) = (entry("ca.crt")?, entry("tls.crt")?, entry("tls.key")?);
    Credentials::from_pem(ca, certificate, key)
        .map_err(|error| format!("Secret {name} is invalid: {error}"))
}

/// The pods that run and are reachable.
fn member_pods(
    source: &Source<'_>,
    objects: &Objects,
    name: &str,
    namespace: &str,
) -> Vec<MemberPod> {
    let with_address = objects.pods.iter().filter_map(|(ordinal, pod)| {
        let Ports { client, probes } = source.route.ports(*ordinal, pod)?;
        Some(MemberPod {
            ordinal: *ordinal,
            client_address: client,
            probe_address: probes,
            host: format!("{name}-{ordinal}.{name}-peer.{namespace}.svc"),
            is_stopping: pod.metadata.deletion_timestamp.is_some(),
        })
    });
    with_address.collect()
}

fn address(pod: &ApiPod) -> Option<IpAddr> {
    let status = pod.status.as_ref()?;
    let is_running = status.phase.as_deref() == Some("Running");
    is_running
        .then(|| status.pod_ip.as_ref()?.parse().ok())
        .flatten()
}

/// Combines the responses. If they contradict each other, the result is unknown.
async fn member_view(
    responses: &BTreeMap<u32, MemberResponses>,
    is_quorum_lost: bool,
) -> MemberView {
    let (list, linearizable) = match members::list(responses, is_quorum_lost).await {
        Ok(found) => found,
        Err(reason) => return MemberView::Unknown(reason),
    };
    let cluster_id = list.cluster_id;
    let mut statuses = BTreeMap::new();
    for response in responses.values() {
        let Ok(status) = &response.status else {
            continue;
        };
        if status.cluster_id != cluster_id {
            let (one, other) = (status.cluster_id, cluster_id);
            return MemberView::Unknown(format!(
                "the members belong to different clusters, {one:x} and {other:x}"
            ));
        }
        statuses.insert(MemberId(status.member_id), member_status(status, response));
    }
    MemberView::Known(Members {
        cluster_id: ClusterId(cluster_id),
        linearizable,
        list: list.members.into_iter().map(to_member).collect(),
        status: statuses,
    })
}

fn to_member(member: mainstay_operator_member::cluster::Member) -> Member {
    Member {
        id: MemberId(member.id),
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        learner: member.is_learner,
    }
}

fn member_status(status: &Status, response: &MemberResponses) -> MemberStatus {
    let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    let alarms = members::alarms(status)
        .into_iter()
        .filter_map(|(member, kind)| {
            let kind = match kind.as_str() {
                "NOSPACE" => AlarmKind::NoSpace,
                "CORRUPT" => AlarmKind::Corrupt,
                _ => return None,
            };
            Some(Alarm { member, kind })
        });
    let metrics = response.metrics.as_ref().ok();
    MemberStatus {
        version: status.version.clone(),
        release: metrics.and_then(|metrics| metrics.release.clone()),
        format: metrics.and_then(|metrics| metrics.format),
        standby: metrics.and_then(|metrics| {
            Some(Standby {
                revision: metrics.standby_revision?,
                lag_seconds: metrics.standby_lag_seconds,
            })
        }),
        leader: MemberId(status.leader),
        term: status.raft_term,
        applied: status.raft_applied_index,
        revision: status.revision,
        compacted: metrics.map_or(0, |metrics| metrics.compacted),
        db_size: size(status.db_size),
        db_size_in_use: size(status.db_size_in_use),
        learner: status.is_learner,
        alarms: alarms.collect(),
        is_index_full: metrics.is_some_and(|metrics| metrics.is_index_full),
        quota: Some(size(status.db_size_quota)).filter(|quota| *quota > 0),
        snapshot_remaining_bytes: metrics
            .map(|metrics| metrics.snapshot_remaining_bytes.clone())
            .unwrap_or_default(),
        survey: None,
    }
}

/// The leader that a member with the latest term reports. `None` if this member knows no leader.
fn leader(responses: &BTreeMap<u32, MemberResponses>) -> Option<MemberId> {
    let statuses = responses
        .values()
        .filter_map(|response| response.status.as_ref().ok());
    let latest = statuses.max_by_key(|status| status.raft_term)?;
    (latest.leader != 0).then_some(MemberId(latest.leader))
}

fn probes(responses: &BTreeMap<u32, MemberResponses>, objects: &Objects) -> BTreeMap<u32, Probe> {
    let mut probes = BTreeMap::new();
    for (ordinal, response) in responses {
        // Skip the pod if either request has failed. Without `info`, a member whose intent is `hold` would look like a member
        // with an empty volume.
        let (Ok(unready_reason), Ok(info)) = (&response.unready_reason, &response.info) else {
            continue;
        };
        let info = info.as_ref();
        let role = info.and_then(|info| info.role.label()).unwrap_or("none");
        let pod = objects.pods.get(ordinal);
        let probe = Probe {
            pod_uid: pod.and_then(ResourceExt::uid).unwrap_or_default(),
            id: info.map_or(MemberId::NONE, |info| info.id),
            role: role.to_owned(),
            term: info.map_or(0, |info| info.term),
            log: info.and_then(|info| info.log).map(|log| LogEnd {
                term: log.term,
                index: log.index,
            }),
            disk: disk(response),
            data: info.and_then(|info| {
                Some(DataIdentity {
                    cluster: info.cluster_id,
                    incarnation: info.incarnation?,
                })
            }),
            ..Probe::of_readiness(unready_reason.as_deref())
        };
        probes.insert(*ordinal, probe);
    }
    probes
}

fn disk(response: &MemberResponses) -> Option<Disk> {
    let disk = response.metrics.as_ref().ok()?.disk?;
    Some(Disk {
        size: disk.size,
        free: disk.free,
    })
}

fn connection(response: MemberResponses) -> Option<(MemberId, Connection)> {
    let id = response.status.ok()?.member_id;
    Some((MemberId(id), response.member.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_that_answers_only_some_requests_does_not_seem_to_have_an_empty_volume() {
        let has_probe = |info| {
            let response = MemberResponses {
                member: Err(String::new()),
                status: Err(String::new()),
                info,
                unready_reason: Ok(Some("held".to_owned())),
                metrics: Err(String::new()),
                is_stopping: false,
            };
            let responses = BTreeMap::from([(0, response)]);
            !probes(&responses, &Objects::default()).is_empty()
        };
        assert!(has_probe(Ok(None)));
        assert!(!has_probe(Err("timeout".to_owned())));
    }
}
