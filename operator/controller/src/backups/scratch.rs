//! The temporary volume of a job that restores a snapshot to verify it.
//!
//! A small volume is on the disk of the node. A large one could fill this disk, and then Kubernetes would stop pods on the
//! node. So a large volume has a storage class, and Kubernetes creates and deletes it together with the pod.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    EmptyDirVolumeSource, EphemeralVolumeSource, PersistentVolumeClaim, PersistentVolumeClaimSpec,
    PersistentVolumeClaimTemplate, Volume, VolumeResourceRequirements,
};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::{Api, Client};
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::storage::NO_PROVISIONER;

/// The smallest volume, in bytes. An empty store also needs space.
const MIN_BYTES: u64 = 1 << 30;
/// The largest volume on the disk of a node, in bytes.
const ON_NODE_BYTES_MAX: u64 = 8 << 30;

/// Where the volume is.
enum Place {
    Node,
    /// `None` is the default class of the Kubernetes cluster.
    StorageClass(Option<String>),
}

/// A volume with at least this much space.
pub async fn volume(
    client: &Client,
    namespace: &str,
    cluster: &str,
    spec: &MainstayClusterSpec,
    space: u64,
) -> Volume {
    let bytes = space.max(MIN_BYTES);
    let place = match &spec.storage.scratch_storage_class_name {
        Some(class) => Place::StorageClass(Some(class.clone())),
        None if bytes <= ON_NODE_BYTES_MAX => Place::Node,
        None => place_of_large_volume(client, namespace, cluster, spec).await,
    };
    render(bytes, place)
}

/// Uses the storage class of the members. If this class cannot provide temporary volumes, uses the disk of the node.
async fn place_of_large_volume(
    client: &Client,
    namespace: &str,
    cluster: &str,
    spec: &MainstayClusterSpec,
) -> Place {
    // Look at a member's claim before the spec: if the spec names no class, Kubernetes writes the default class into the claim.
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let claim = claims.get_opt(&format!("data-{cluster}-0")).await;
    let claim_spec = claim.ok().flatten().and_then(|claim| claim.spec);
    let claim_class = claim_spec.and_then(|claim| claim.storage_class_name);
    let Some(name) = claim_class.or_else(|| spec.storage.storage_class_name.clone()) else {
        return Place::StorageClass(None);
    };
    if name.is_empty() {
        // A person has created the volumes of the members, for example to move the data from another Kubernetes cluster.
        return Place::Node;
    }
    let class = Api::<StorageClass>::all(client.clone())
        .get_opt(&name)
        .await;
    // The operator may lack the permission to read storage classes. Then use the class anyway: most classes are suitable.
    match class.ok().flatten() {
        Some(class) if !has_temporary_volumes(&class) => Place::Node,
        _ => Place::StorageClass(Some(name)),
    }
}

/// Whether Kubernetes creates the volumes of the class on request, and deletes them when they are no longer used.
fn has_temporary_volumes(class: &StorageClass) -> bool {
    class.provisioner != NO_PROVISIONER && class.reclaim_policy.as_deref() != Some("Retain")
}

fn render(bytes: u64, place: Place) -> Volume {
    let size = Quantity(bytes.to_string());
    let mut volume = Volume {
        name: "scratch".to_owned(),
        ..Volume::default()
    };
    match place {
        Place::Node => {
            volume.empty_dir = Some(EmptyDirVolumeSource {
                size_limit: Some(size),
                ..EmptyDirVolumeSource::default()
            });
        }
        Place::StorageClass(storage_class_name) => {
            let claim = PersistentVolumeClaimSpec {
                access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
                resources: Some(VolumeResourceRequirements {
                    requests: Some(BTreeMap::from([("storage".to_owned(), size)])),
                    ..VolumeResourceRequirements::default()
                }),
                storage_class_name,
                ..PersistentVolumeClaimSpec::default()
            };
            volume.ephemeral = Some(EphemeralVolumeSource {
                volume_claim_template: Some(PersistentVolumeClaimTemplate {
                    metadata: None,
                    spec: claim,
                }),
            });
        }
    }
    volume
}

#[cfg(test)]
mod tests {
    use mainstay_operator_api::quantity;
    use serde_json::{Value, json};

    use super::*;
    use crate::reconciler::fake_api;

    /// The volume for a backup of a cluster with this spec. `class` is the storage class of its members.
    async fn volume_for(spec: Value, class: Value) -> Volume {
        volume_for_claims(spec, "disks", class).await
    }

    /// Like `volume_for`. `class_name` is the name of the storage class in the claims of the members.
    async fn volume_for_claims(spec: Value, class_name: &'static str, class: Value) -> Volume {
        let (client, _) = fake_api::client(move |_, uri| {
            let claim = json!({"metadata": {}, "spec": {"storageClassName": class_name}});
            let is_class = uri.path().ends_with("/storageclasses/disks");
            (200, if is_class { class.clone() } else { claim })
        });
        let spec: MainstayClusterSpec = serde_json::from_value(spec).unwrap();
        volume(&client, "n", "db", &spec, spec.restore_space()).await
    }

    fn large_spec() -> Value {
        json!({"quota": "32Gi", "storage": {"size": "64Gi"}})
    }

    #[tokio::test]
    async fn a_quota_above_the_volume_does_not_enlarge_the_temporary_one() {
        let spec = json!({"quota": "1Ti", "storage": {"size": "2Gi"}});
        let volume = volume_for(spec, class("csi", "Delete")).await;
        let limit = volume.empty_dir.unwrap().size_limit.unwrap();
        assert_eq!(quantity::bytes(&limit.0), Some(6 << 30));
    }

    fn class(provisioner: &str, reclaim_policy: &str) -> Value {
        json!({"metadata": {}, "provisioner": provisioner, "reclaimPolicy": reclaim_policy})
    }

    fn claim(volume: &Volume) -> Option<PersistentVolumeClaimSpec> {
        let template = volume.ephemeral.as_ref()?.volume_claim_template.as_ref()?;
        Some(template.spec.clone())
    }

    #[tokio::test]
    async fn a_small_volume_on_the_node_has_space_for_three_snapshots() {
        for quota in ["16Mi", "512Mi", "680Mi", "2Gi"] {
            let small = volume_for(json!({"quota": quota}), class("csi", "Delete")).await;
            let limit = small.empty_dir.unwrap().size_limit.unwrap();
            let needed = quantity::bytes(quota).unwrap() * 3;
            assert!(
                quantity::bytes(&limit.0).unwrap() >= needed,
                "{quota}: {limit:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_large_volume_has_the_storage_class_of_the_members() {
        let large = volume_for(large_spec(), class("csi", "Delete")).await;
        assert_eq!(large.empty_dir, None);
        let claim = claim(&large).unwrap();
        assert_eq!(claim.storage_class_name.as_deref(), Some("disks"));
        let requests = claim.resources.unwrap().requests.unwrap();
        assert_eq!(quantity::bytes(&requests["storage"].0), Some(96 << 30));
    }

    /// With a class that has no temporary volumes, the volume would stay after the backup, or would never be created.
    #[tokio::test]
    async fn a_class_without_temporary_volumes_is_not_used() {
        // If the volumes were moved from another Kubernetes cluster, the name of the storage class in their claims is empty.
        let moved = volume_for_claims(large_spec(), "", class("csi", "Delete")).await;
        assert!(moved.ephemeral.is_none());
        for class in [class("csi", "Retain"), class(NO_PROVISIONER, "Delete")] {
            let spec = large_spec();
            assert!(volume_for(spec, class.clone()).await.ephemeral.is_none());
            let storage = json!({"scratchStorageClassName": "temporary", "size": "64Gi"});
            let spec = json!({"quota": "32Gi", "storage": storage});
            let chosen = claim(&volume_for(spec, class).await).unwrap();
            assert_eq!(chosen.storage_class_name.as_deref(), Some("temporary"));
        }
    }
}
