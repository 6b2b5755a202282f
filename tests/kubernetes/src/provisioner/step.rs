//! Decides which volumes to create, attach, expand and delete. `provisioner.rs` performs these steps.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{
    PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec,
};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;

use super::{CSI_DRIVER, PROVISIONER};

/// Kubernetes sets this annotation on a claim that an external provisioner must handle.
const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// This annotation tells Kubernetes which provisioner deletes a released volume.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Provision(Arc<PersistentVolumeClaim>),
    /// Has the name of the VolumeAttachment.
    Attach(String),
    Expand {
        volume: String,
        namespace: String,
        claim: String,
        size: String,
    },
    Delete(String),
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Provision(claim) => write!(out, "provision for {}", claim.name_any()),
            Self::Attach(attachment) => write!(out, "attach {attachment}"),
            Self::Expand { volume, size, .. } => write!(out, "expand {volume} to {size}"),
            Self::Delete(volume) => write!(out, "delete {volume}"),
        }
    }
}

/// Returns all necessary steps. The objects come from watches, which can lag. So a step that was
/// already performed may be returned again, until the watch delivers the changed object.
pub fn steps(
    claims: &[Arc<PersistentVolumeClaim>],
    volumes: &[Arc<PersistentVolume>],
    attachments: &[Arc<VolumeAttachment>],
) -> Vec<Step> {
    let mut steps = Vec::new();
    for claim in claims {
        let find = |name: &str| volumes.iter().find(|volume| volume.name_any() == name);
        match find(&volume_name(claim)) {
            None if is_waiting_for_volume(claim) => steps.push(Step::Provision(claim.clone())),
            Some(volume) if is_ours(volume) => steps.extend(expansion(claim, volume)),
            _ => {}
        }
    }
    let waiting = attachments
        .iter()
        .filter(|attachment| is_waiting(attachment));
    steps.extend(waiting.map(|attachment| Step::Attach(attachment.name_any())));
    let is_attached = |volume: &PersistentVolume| {
        let mut sources = attachments.iter().map(|attachment| &attachment.spec.source);
        sources.any(|source| source.persistent_volume_name == volume.metadata.name)
    };
    // Like a cloud, which refuses to delete an attached disk.
    let deletable = volumes
        .iter()
        .filter(|volume| must_be_deleted(volume) && !is_attached(volume));
    steps.extend(deletable.map(|volume| Step::Delete(volume.name_any())));
    steps
}

/// The name contains the uid of the claim, so a later claim with the same name gets another volume.
pub fn volume_name(claim: &PersistentVolumeClaim) -> String {
    format!("pvc-{}", claim.uid().unwrap_or_default())
}

/// The size that a claim requests.
pub fn requested_size(claim: &PersistentVolumeClaim) -> Option<String> {
    storage(&claim.spec.as_ref()?.resources.as_ref()?.requests)
}

/// The quantity of storage in a list of resources.
fn storage(resources: &Option<BTreeMap<String, Quantity>>) -> Option<String> {
    Some(resources.as_ref()?.get("storage")?.0.clone())
}

fn is_waiting_for_volume(claim: &PersistentVolumeClaim) -> bool {
    let needs_volume = |spec: &PersistentVolumeClaimSpec| {
        spec.volume_mode.as_deref() != Some("Block") && spec.volume_name.is_none()
    };
    annotation_names_our_provisioner(claim, STORAGE_PROVISIONER)
        && claim.spec.as_ref().is_none_or(needs_volume)
        && claim.metadata.deletion_timestamp.is_none()
}

fn is_waiting(attachment: &VolumeAttachment) -> bool {
    let is_attached = attachment
        .status
        .as_ref()
        .is_some_and(|status| status.attached);
    attachment.spec.attacher == CSI_DRIVER && !is_attached
}

fn is_ours(volume: &PersistentVolume) -> bool {
    annotation_names_our_provisioner(volume, PROVISIONED_BY)
}

/// True if the annotation `key` contains the name of our provisioner.
fn annotation_names_our_provisioner(object: &impl ResourceExt, key: &str) -> bool {
    let provisioner = object.annotations().get(key);
    provisioner.is_some_and(|name| name == PROVISIONER)
}

/// The step that expands the volume, if one is needed. The API server does not let a claim shrink, so a
/// different size is always a larger one.
fn expansion(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Option<Step> {
    let status = claim.status.as_ref()?;
    if status.phase.as_deref() != Some("Bound") {
        return None;
    }
    let size = requested_size(claim)?;
    let capacities = [&volume.spec.as_ref()?.capacity, &status.capacity];
    let is_expanded = capacities.map(storage) == [Some(size.clone()), Some(size.clone())];
    (!is_expanded).then(|| Step::Expand {
        volume: volume.name_any(),
        namespace: claim.namespace().unwrap_or_default(),
        claim: claim.name_any(),
        size,
    })
}

pub fn must_be_deleted(volume: &PersistentVolume) -> bool {
    let (spec, status) = (volume.spec.as_ref(), volume.status.as_ref());
    let policy = spec.and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref());
    let phase = status.and_then(|status| status.phase.as_deref());
    is_ours(volume)
        && policy == Some("Delete")
        && phase == Some("Released")
        && volume.metadata.deletion_timestamp.is_none()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn claim(phase: &str, size: &str, capacity: &str) -> Arc<PersistentVolumeClaim> {
        let volume = (phase == "Bound").then_some("pvc-1");
        let value = json!({
            "metadata": {"name": "data", "namespace": "default", "uid": "1",
                "annotations": {STORAGE_PROVISIONER: PROVISIONER}},
            "spec": {"resources": {"requests": {"storage": size}}, "volumeName": volume},
            "status": {"phase": phase, "capacity": {"storage": capacity}},
        });
        Arc::new(serde_json::from_value(value).unwrap())
    }

    fn volume(phase: &str, size: &str, policy: &str, annotations: Value) -> Arc<PersistentVolume> {
        let value = json!({
            "metadata": {"name": "pvc-1", "annotations": annotations},
            "spec": {"capacity": {"storage": size}, "persistentVolumeReclaimPolicy": policy},
            "status": {"phase": phase},
        });
        Arc::new(serde_json::from_value(value).unwrap())
    }

    fn our_annotations() -> Value {
        json!({PROVISIONED_BY: PROVISIONER})
    }

    #[test]
    fn a_pending_claim_gets_one_volume() {
        let waiting = [claim("Pending", "1Gi", "")];
        let provision = Step::Provision(waiting[0].clone());
        assert_eq!(steps(&waiting, &[], &[]), [provision]);
        let volume = volume("Available", "1Gi", "Delete", our_annotations());
        assert_eq!(steps(&waiting, &[volume], &[]), []);
        let mut foreign = (*waiting[0]).clone();
        foreign.metadata.annotations = None;
        assert_eq!(steps(&[Arc::new(foreign)], &[], &[]), []);
    }

    #[test]
    fn a_larger_request_expands_the_claim_and_its_volume() {
        for (claim_size, volume_size, expected) in [
            ("2Gi", "2Gi", 0),
            ("1Gi", "1Gi", 1),
            ("1Gi", "2Gi", 1),
            ("2Gi", "1Gi", 1),
        ] {
            let claim = claim("Bound", "2Gi", claim_size);
            let volume = volume("Bound", volume_size, "Delete", our_annotations());
            let steps = steps(&[claim], &[volume], &[]);
            let is_expansion = |step: &Step| matches!(step, Step::Expand { .. });
            assert!(
                steps.len() == expected && steps.iter().all(is_expansion),
                "the claim has {claim_size}, the volume has {volume_size}, the steps are {steps:?}"
            );
        }
    }

    fn attachment(attacher: &str, volume: &str, is_attached: bool) -> Arc<VolumeAttachment> {
        let value = json!({
            "metadata": {"name": "csi-1"},
            "spec": {"attacher": attacher, "nodeName": "a1", "source": {"persistentVolumeName": volume}},
            "status": {"attached": is_attached},
        });
        Arc::new(serde_json::from_value(value).unwrap())
    }

    #[test]
    fn only_our_waiting_attachments_are_attached() {
        let steps = |attachment| steps(&[], &[], &[attachment]);
        let attach = Step::Attach("csi-1".into());
        assert_eq!(steps(attachment(CSI_DRIVER, "pvc-1", false)), [attach]);
        assert_eq!(steps(attachment(CSI_DRIVER, "pvc-1", true)), []);
        assert_eq!(steps(attachment("other", "pvc-1", false)), []);
    }

    #[test]
    fn a_released_volume_stays_while_it_is_attached() {
        let released = [volume("Released", "1Gi", "Delete", our_annotations())];
        let steps = |volume| steps(&[], &released, &[attachment(CSI_DRIVER, volume, true)]);
        assert_eq!(steps("pvc-1"), []);
        assert_eq!(steps("pvc-2"), [Step::Delete("pvc-1".into())]);
    }

    #[test]
    fn only_our_released_volumes_with_the_policy_delete_are_deleted() {
        let deletion = [Step::Delete("pvc-1".into())];
        for (phase, policy, annotations, is_deleted) in [
            ("Released", "Delete", our_annotations(), true),
            ("Released", "Retain", our_annotations(), false),
            ("Bound", "Delete", our_annotations(), false),
            ("Released", "Delete", json!({}), false),
        ] {
            let row = format!("{phase} {policy} {annotations}");
            let steps = steps(&[], &[volume(phase, "1Gi", policy, annotations)], &[]);
            let expected: &[Step] = if is_deleted { &deletion } else { &[] };
            assert_eq!(steps, expected, "{row}");
        }
    }
}
