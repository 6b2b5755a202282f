//! Steps that change pods and volumes. Each checks the UID, so that it never changes a new object with the same name.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::Executor;
use super::objects::ignore_missing;
use crate::apply::MANAGER;
use crate::error::Error;
use crate::reclaim_policy::Change;
use crate::render::meta::merge_labels;
use crate::render::workload::{CLAIM, claim_annotations};

/// The client repeats a refused eviction for minutes. After this time the step ends, and the planner decides again.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The API server evicts no pod that has several budgets, and answers with this text.
const SEVERAL_BUDGETS: &str = "more than one PodDisruptionBudget";

impl Executor<'_> {
    pub(super) async fn evict_pod(&self, ordinal: u32, uid: &str) -> Result<(), Error> {
        let (api, name) = (self.api::<Pod>(), self.pod_name(ordinal));
        // `Api::evict` of kube 5.0 does not send the preconditions.
        let eviction = json!({
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name},
            "deleteOptions": {"preconditions": {"uid": uid}},
        });
        let params = PostParams::default();
        let request = api.create_subresource::<_, Value>("eviction", &name, &params, &eviction);
        match timeout(EVICTION_TIMEOUT, request).await {
            Err(_) => Err(Error::Eviction(name)),
            Ok(Err(kube::Error::Api(status))) if status.code == 429 => Err(Error::Eviction(name)),
            // Nobody else can evict the members either.
            Ok(Err(kube::Error::Api(status))) if status.message.contains(SEVERAL_BUDGETS) => {
                self.delete_pod(ordinal, uid, false).await
            }
            Ok(evicted) => ignore_missing(evicted.map(drop), &format!("Pod {name}")),
        }
    }

    pub(super) async fn delete_pod(
        &self,
        ordinal: u32,
        uid: &str,
        force: bool,
    ) -> Result<(), Error> {
        let name = self.pod_name(ordinal);
        let mut params = delete_params(uid);
        params.grace_period_seconds = force.then_some(0);
        let deleted = self.api::<Pod>().delete(&name, &params).await;
        ignore_missing(deleted.map(drop), &format!("Pod {name}"))
    }

    pub(super) async fn delete_volume(&self, ordinal: u32, uid: &str) -> Result<(), Error> {
        let name = self.claim_name(ordinal);
        let api = self.api::<PersistentVolumeClaim>();
        let mut params = delete_params(uid);
        let observed = self.observed.volumes.get(&ordinal);
        if observed.is_some_and(|volume| volume.is_pending()) {
            let claim = api.get_opt(&name).await;
            let claim = claim.map_err(Error::api(name.as_str()))?;
            let Some(preconditions) = claim.and_then(|claim| preconditions_if_unbound(uid, &claim))
            else {
                return Ok(());
            };
            params.preconditions = Some(preconditions);
        }
        let deleted = api.delete(&name, &params).await;
        ignore_missing(deleted.map(drop), &format!("volume {name}"))
    }

    pub(super) async fn set_reclaim_policy(
        &self,
        volume: &str,
        version: &str,
        retained_for: Option<&str>,
    ) -> Result<(), Error> {
        let change = Change {
            volume,
            version,
            retained_for,
        };
        ignore_missing(
            change.apply(self.client).await,
            &format!("PersistentVolume {volume}"),
        )
    }

    pub(super) async fn grow_volume(
        &self,
        ordinal: u32,
        uid: &str,
        new_size: u64,
    ) -> Result<(), Error> {
        let name = self.claim_name(ordinal);
        let storage = &self.info.spec.storage;
        // Use the same notation as the spec, such as `8Gi`.
        let size = match storage.bytes() == new_size {
            true => storage.size.clone(),
            false => new_size.to_string(),
        };
        let patch = json!({
            "metadata": {"uid": uid},
            "spec": {"resources": {"requests": {"storage": size}}},
        });
        let api = self.api::<PersistentVolumeClaim>();
        let grown = api
            .patch(&name, &patch_params(), &Patch::Merge(&patch))
            .await;
        grown.map(drop).map_err(Error::growth(&name))
    }

    pub(super) async fn label_volume(
        &self,
        ordinal: u32,
        uid: &str,
        labels: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let name = self.claim_name(ordinal);
        let patch = json!({"metadata": {
            "uid": uid,
            "labels": merge_labels(labels, crate::labels::of(self.info.name)),
            // With these labels, Argo CD could treat the claim as its own and delete it. These annotations prevent that.
            "annotations": claim_annotations(),
        }});
        let api = self.api::<PersistentVolumeClaim>();
        let patched = api
            .patch(&name, &patch_params(), &Patch::Merge(&patch))
            .await;
        ignore_missing(patched.map(drop), &format!("volume {name}"))
    }

    pub(super) async fn annotate_pods(
        &self,
        ordinals: &[u32],
        key: &str,
        value: &str,
    ) -> Result<(), Error> {
        let annotations: Map<String, Value> =
            [(key.to_owned(), value.into())].into_iter().collect();
        for ordinal in ordinals {
            let Some(pod) = self.observed.pods.get(ordinal) else {
                continue;
            };
            let name = self.pod_name(*ordinal);
            let patch = json!({"metadata": {"uid": pod.uid, "annotations": annotations}});
            let api = self.api::<Pod>();
            let patched = api
                .patch(&name, &patch_params(), &Patch::Merge(&patch))
                .await;
            ignore_missing(patched.map(drop), &format!("Pod {name}"))?;
        }
        Ok(())
    }

    fn pod_name(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.info.name)
    }

    fn claim_name(&self, ordinal: u32) -> String {
        format!("{CLAIM}-{}", self.pod_name(ordinal))
    }
}

/// The preconditions for deleting a claim that was observed unbound. `None` if Kubernetes has bound the claim since
/// then: it may contain data now. If Kubernetes binds it after this check, its resource version differs and the API
/// server rejects the deletion.
fn preconditions_if_unbound(uid: &str, claim: &PersistentVolumeClaim) -> Option<Preconditions> {
    let spec = claim.spec.as_ref();
    let is_bound = spec.is_some_and(|spec| spec.volume_name.is_some());
    (!is_bound).then(|| Preconditions {
        uid: Some(uid.to_owned()),
        resource_version: claim.resource_version(),
    })
}

/// Parameters for a deletion that succeeds only if the object has this UID.
pub(super) fn delete_params(uid: &str) -> DeleteParams {
    DeleteParams {
        preconditions: Some(Preconditions {
            uid: Some(uid.to_owned()),
            resource_version: None,
        }),
        ..DeleteParams::default()
    }
}

pub(super) fn patch_params() -> PatchParams {
    PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_that_was_bound_since_it_was_observed_is_not_deleted() {
        let claim = |spec: Value| -> PersistentVolumeClaim {
            let metadata = json!({"name": "data-db-0", "uid": "a", "resourceVersion": "7"});
            serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
        };
        let unbound = preconditions_if_unbound("a", &claim(json!({}))).unwrap();
        assert_eq!(unbound.uid.as_deref(), Some("a"));
        assert_eq!(unbound.resource_version.as_deref(), Some("7"));
        let bound = preconditions_if_unbound("a", &claim(json!({"volumeName": "pv-1"})));
        assert!(bound.is_none());
    }
}
