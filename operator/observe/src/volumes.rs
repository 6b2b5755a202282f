//! Reads PersistentVolumeClaims and their sizes.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use mainstay_operator_api::{MainstayCluster, quantity};
use mainstay_operator_plan::observed::{StoredRecord, Volume};

use crate::Error;
use crate::objects::{self, ObjectSelector, Objects};
use crate::observation::Source;

/// The condition of a claim whose disk has grown, while its file system still has the old size.
const RESIZE_PENDING: &str = "FileSystemResizePending";
/// The label that Velero adds to all objects that it restores.
const VELERO_RESTORE: &str = "velero.io/restore-name";

/// `persistent_volumes.rs` adds what only the PersistentVolumes show.
pub fn read(claims: &BTreeMap<u32, PersistentVolumeClaim>) -> BTreeMap<u32, Volume> {
    let claims = claims.iter();
    claims
        .map(|(ordinal, claim)| (*ordinal, volume(claim)))
        .collect()
}

/// Claims that new members would use, but that lack the labels of the cluster. [`objects::read`] does not find them.
#[derive(Debug, Default)]
pub struct UnlabelledClaims {
    /// The uids of claims that the cluster must adopt, by ordinal.
    pub adoptable: BTreeMap<u32, String>,
    /// The ordinals of claims that do not belong to the cluster.
    pub foreign: BTreeSet<u32>,
}

/// Finds the claims that have the name of a member's claim but lack the labels of the operator. If all members exist, this
/// function sends no request to the API server.
pub async fn find_unlabelled(
    source: &Source<'_>,
    selector: &ObjectSelector<'_>,
    record: Option<&StoredRecord>,
    objects: &Objects,
) -> Result<UnlabelledClaims, Error> {
    let mut unlabelled = UnlabelledClaims::default();
    let future_ordinals = future_members(source.cluster, record);
    if source.cluster.spec.adopts_volumes() && record.is_none() && !future_ordinals.is_empty() {
        // The former cluster may have had more members than the spec has, so list all claims in the namespace.
        let any_labels = ObjectSelector {
            labels: "",
            ..*selector
        };
        let claims = objects::list::<PersistentVolumeClaim>(source.client, &any_labels).await?;
        let mut claims = objects::by_ordinal(claims, &format!("data-{}-", selector.name));
        claims.retain(|ordinal, _| !objects.volumes.contains_key(ordinal));
        for (ordinal, claim) in &claims {
            if is_foreign(claim) {
                unlabelled.foreign.insert(*ordinal);
            } else {
                let uid = claim.uid().unwrap_or_default();
                unlabelled.adoptable.insert(*ordinal, uid);
            }
        }
        return Ok(unlabelled);
    }
    let ordinals_without_claim = future_ordinals
        .into_iter()
        .filter(|ordinal| !objects.volumes.contains_key(ordinal));
    let lookups = ordinals_without_claim.map(async |ordinal| {
        let name = format!("data-{}-{ordinal}", selector.name);
        let claim = objects::get::<PersistentVolumeClaim>(source.client, selector, &name).await?;
        Ok::<_, Error>(claim.map(|_| ordinal))
    });
    let found = try_join_all(lookups).await?;
    unlabelled.foreign = found.into_iter().flatten().collect();
    Ok(unlabelled)
}

/// Whether a claim without the labels of the operator belongs to something else: it has an owner, or it has a label with the
/// name of another application. If a person creates a claim to move a volume, that claim has no owner and no such label.
fn is_foreign(claim: &PersistentVolumeClaim) -> bool {
    let labels = claim.labels();
    let has_other_application = match labels.get("app.kubernetes.io/name") {
        Some(name) => name != "mainstay",
        None => labels.contains_key("app") || labels.contains_key("k8s-app"),
    };
    has_other_application || !claim.owner_references().is_empty()
}

/// The ordinals in the spec that have no member yet. Empty if the record of a formed cluster was lost, because its members
/// are not known then.
fn future_members(cluster: &MainstayCluster, record: Option<&StoredRecord>) -> Vec<u32> {
    let status = cluster.status.as_ref();
    let is_formed = status.is_some_and(|status| status.cluster_id.is_some());
    let ordinals = 0..cluster.spec.replicas;
    match record {
        None if is_formed => Vec::new(),
        None => ordinals.collect(),
        Some(stored) => {
            let members = &stored.record.members;
            ordinals
                .filter(|ordinal| !members.contains_key(ordinal))
                .collect()
        }
    }
}

fn volume(claim: &PersistentVolumeClaim) -> Volume {
    let status = claim.status.clone().unwrap_or_default();
    let requests = claim
        .spec
        .as_ref()
        .and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    let storage = |quantities: Option<&BTreeMap<String, Quantity>>| {
        quantities.and_then(|quantities| quantity::bytes(&quantities.get("storage")?.0))
    };
    let mut conditions = status.conditions.iter().flatten();
    Volume {
        uid: claim.uid().unwrap_or_default(),
        bound: status.phase.as_deref() == Some("Bound"),
        lost: status.phase.as_deref() == Some("Lost"),
        request: storage(requests).unwrap_or(0),
        capacity: storage(status.capacity.as_ref()).unwrap_or(0),
        awaits_pod: conditions
            .any(|condition| condition.type_ == RESIZE_PENDING && condition.status == "True"),
        deleting: claim.metadata.deletion_timestamp.is_some(),
        node_gone: false,
        backing: None,
        copied: is_copy(claim),
        created: claim.creation_timestamp().map(|time| time.0),
        owners: claim
            .owner_references()
            .iter()
            .map(|owner| owner.uid.clone())
            .collect(),
        labels: claim.labels().clone(),
    }
}

/// Whether the claim is a copy: Velero has restored it, or its volume was created from a snapshot or from another volume.
fn is_copy(claim: &PersistentVolumeClaim) -> bool {
    let has_source = claim
        .spec
        .as_ref()
        .is_some_and(|spec| spec.data_source.is_some() || spec.data_source_ref.is_some());
    has_source || claim.labels().contains_key(VELERO_RESTORE)
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use mainstay_operator_api::{MainstayClusterSpec, MainstayClusterStatus};
    use mainstay_operator_plan::record::{MemberPhase, MemberRecord, Origin, Record};
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_are_only_looked_up_for_members_that_do_not_exist_yet() {
        let mut cluster = MainstayCluster::new("db", MainstayClusterSpec::default());
        assert_eq!(future_members(&cluster, None), [0, 1, 2]);
        let member = MemberRecord {
            incarnation: 1,
            origin: Origin::Bootstrap,
            is_replacement: false,
            phase: MemberPhase::Voter,
            since: Timestamp::UNIX_EPOCH,
            former_pod: None,
            member_id: None,
            volume_uid: None,
        };
        let stored = StoredRecord {
            record: Record {
                members: BTreeMap::from([(0, member)]),
                ..Record::default()
            },
            version: "1".to_owned(),
            orphaned: false,
        };
        assert_eq!(future_members(&cluster, Some(&stored)), [1, 2]);
        cluster.status = Some(MainstayClusterStatus {
            cluster_id: Some("1f".to_owned()),
            ..MainstayClusterStatus::default()
        });
        assert!(future_members(&cluster, None).is_empty());
    }

    #[test]
    fn claims_of_other_applications_are_not_adopted() {
        let is_foreign = |metadata: serde_json::Value| {
            let claim = serde_json::from_value(json!({ "metadata": metadata }));
            is_foreign(&claim.unwrap())
        };
        assert!(!is_foreign(json!({})));
        // Argo CD and Helm set these labels on the claims that people create with them.
        let tools =
            json!({"app.kubernetes.io/instance": "a", "app.kubernetes.io/managed-by": "Helm"});
        assert!(!is_foreign(json!({ "labels": tools })));
        // The StatefulSet controller copies the labels of the selector to claims.
        assert!(is_foreign(json!({"labels": {"app": "postgres"}})));
        let with_app_name =
            |name: &str| json!({"labels": {"app": "db", "app.kubernetes.io/name": name}});
        assert!(is_foreign(with_app_name("etcd")) && !is_foreign(with_app_name("mainstay")));
        let owner = json!({"apiVersion": "v1", "kind": "A", "name": "a", "uid": "u"});
        assert!(is_foreign(json!({ "ownerReferences": [owner] })));
    }

    #[test]
    fn a_claim_with_a_pending_file_system_resize_awaits_a_pod() {
        let claim = |pending: &str| -> PersistentVolumeClaim {
            let condition = json!({"type": "FileSystemResizePending", "status": pending});
            let owner =
                json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "s"});
            serde_json::from_value(json!({
                "metadata": {"name": "data-db-0", "ownerReferences": [owner]},
                "spec": {"resources": {"requests": {"storage": "16Gi"}}},
                "status": {"phase": "Bound", "capacity": {"storage": "8Gi"}, "conditions": [condition]},
            }))
            .unwrap()
        };
        let grown = volume(&claim("True"));
        assert_eq!((grown.request, grown.capacity), (16 << 30, 8 << 30));
        assert!(grown.awaits_pod && grown.owners.contains("s"));
        assert!(!volume(&claim("False")).awaits_pod);
    }

    #[test]
    fn restored_volumes_are_copies() {
        let is_copy = |claim: serde_json::Value| {
            let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
            volume(&claim).copied
        };
        assert!(!is_copy(
            json!({"metadata": {}, "spec": {"volumeName": "pv-1"}})
        ));
        let labels = json!({"velero.io/restore-name": "monday"});
        assert!(is_copy(json!({"metadata": {"labels": labels}})));
        let snapshot =
            json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "a"});
        assert!(is_copy(
            json!({"metadata": {}, "spec": {"dataSource": snapshot}})
        ));
        assert!(is_copy(
            json!({"metadata": {}, "spec": {"dataSourceRef": snapshot}})
        ));
    }

    #[test]
    fn the_creation_time_of_a_claim_is_read() {
        let time = "2026-01-02T03:04:05Z";
        let claim = json!({"metadata": {"creationTimestamp": time}});
        let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
        assert_eq!(volume(&claim).created, time.parse().ok());
    }
}
