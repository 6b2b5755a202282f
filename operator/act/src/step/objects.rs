//! Steps that write the rendered objects or the operator's record.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{DeleteParams, Patch, PostParams, Preconditions, PropagationPolicy};
use mainstay_operator_api::owner::foreign_object_message;
use mainstay_operator_plan::record::Record;
use mainstay_operator_plan::step::Part;
use serde_json::json;

use super::Executor;
use super::pods::{delete_params, patch_params};
use crate::apply::DesiredObject;
use crate::error::Error;
use crate::parts;
use crate::render::{budget, workload};

/// Key of the operator's record in the ConfigMap `<cluster>-members`. The other keys are the membership intents.
pub const RECORD: &str = "record.json";

impl Executor<'_> {
    /// Writes all parts at the same time, even if the API server refuses one of them. Returns the first error.
    pub(super) async fn apply(&self, desired: &[Part]) -> Result<(), Error> {
        let parts = desired.iter().map(|part| self.apply_part(*part));
        join_all(parts).await.into_iter().collect()
    }

    async fn apply_part(&self, part: Part) -> Result<(), Error> {
        match part {
            Part::Workload => self.apply_workload(None).await?,
            Part::DisruptionBudget => self.apply_budget().await?,
            other => {
                for object in parts::static_objects(&self.info, other)? {
                    self.apply_object(&object).await?;
                }
            }
        }
        Ok(())
    }

    async fn apply_object(&self, desired: &DesiredObject) -> Result<(), Error> {
        let what = format!("{} {}", desired.resource.kind, desired.name);
        let found = desired
            .api(self.client)
            .get_metadata_opt(&desired.name)
            .await;
        let found = found.map_err(Error::api(what.as_str()))?;
        let uid = self.check_ownership(found.as_ref().map(|found| &found.metadata), &what)?;
        let guarded = desired.clone().with_preconditions(uid.as_deref(), None);
        let applied = guarded.apply(self.client).await.map_err(Error::api(what))?;
        let key = desired.key();
        self.applied_objects
            .remember(self.info.uid, &key, &desired.object, &applied.metadata);
        Ok(())
    }

    async fn apply_budget(&self) -> Result<(), Error> {
        if let Some(budget) = budget::desired(&self.info, self.observed) {
            return self.apply_object(&DesiredObject::of(&budget)?).await;
        }
        let (api, name) = (self.api::<PodDisruptionBudget>(), self.info.name);
        let what = format!("PodDisruptionBudget {name}");
        let found = api.get_metadata_opt(name).await;
        let found = found.map_err(Error::api(what.as_str()))?;
        let Some(uid) = self.check_ownership(found.as_ref().map(|found| &found.metadata), &what)?
        else {
            return Ok(());
        };
        ignore_missing(
            api.delete(name, &delete_params(&uid)).await.map(drop),
            &what,
        )
    }

    /// Applies the StatefulSet. `None` keeps the current number of replicas.
    async fn apply_workload(&self, replicas: Option<u32>) -> Result<(), Error> {
        let api = self.api::<StatefulSet>();
        let name = self.info.name;
        let live = api.get_opt(name).await;
        let live = live.map_err(Error::api(format!("StatefulSet {name}")))?;
        let mut state = parts::workload_state(&self.info, self.observed, live.as_ref());
        if let Some(replicas) = replicas {
            state.replicas = replicas;
        }
        let desired = DesiredObject::of(&workload::render(&self.info, &state))?;
        let what = format!("StatefulSet {name}");
        let meta = live.as_ref().map(|live| &live.metadata);
        self.check_ownership(meta, &what)?;
        // Fail if the StatefulSet has changed since `state` was read from it.
        let guarded = desired.clone().with_preconditions(
            meta.and_then(|meta| meta.uid.as_deref()),
            meta.and_then(|meta| meta.resource_version.as_deref()),
        );
        let applied = guarded.apply(self.client).await.map_err(Error::api(what))?;
        let object = parts::without_replicas(&desired.object);
        self.applied_objects
            .remember(self.info.uid, &desired.key(), &object, &applied.metadata);
        Ok(())
    }

    /// Fails if the object exists and does not belong to the cluster. Returns the UID of the object, if the object exists.
    pub(super) fn check_ownership(
        &self,
        found: Option<&ObjectMeta>,
        what: &str,
    ) -> Result<Option<String>, Error> {
        match found {
            Some(found) if !self.info.may_change(found) => {
                let message = foreign_object_message(self.info.name, what, found);
                Err(Error::Foreign(message))
            }
            found => Ok(found.and_then(|found| found.uid.clone())),
        }
    }

    /// Changes the number of pods. Applies the whole StatefulSet, so that the operator stays the field manager of `replicas`.
    /// If the API server refuses the pod template, this function patches only `replicas`, because the operator must still be
    /// able to stop and start pods.
    pub(super) async fn scale(&self, replicas: u32) -> Result<(), Error> {
        let applied = self.apply_workload(Some(replicas)).await;
        let Some(workload) = &self.observed.workload else {
            return applied;
        };
        match applied {
            Err(Error::Api { what, .. }) => {
                let patch =
                    json!({"metadata": {"uid": workload.uid}, "spec": {"replicas": replicas}});
                let (api, patch) = (self.api::<StatefulSet>(), Patch::Merge(&patch));
                let patched = api.patch(self.info.name, &patch_params(), &patch).await;
                patched.map(drop).map_err(Error::api(what))
            }
            other => other,
        }
    }

    /// Stops all pods. Also makes Kubernetes keep the volumes, because older versions of the operator set the retention policy
    /// of the StatefulSet to `Delete`.
    pub(super) async fn stop_workload(&self, uid: &str) -> Result<(), Error> {
        let patch = json!({
            "metadata": {"uid": uid},
            "spec": {"replicas": 0, "persistentVolumeClaimRetentionPolicy": workload::retention_policy()},
        });
        let api = self.api::<StatefulSet>();
        let patch = Patch::Merge(&patch);
        let patched = api.patch(self.info.name, &patch_params(), &patch).await;
        ignore_missing(patched.map(drop), "StatefulSet")
    }

    /// Deletes the StatefulSet but neither its pods nor its volumes. Older versions of the operator let Kubernetes add an
    /// owner reference to each volume, with the StatefulSet as the owner. The propagation policy `Orphan` removes these
    /// references. Without this policy, Kubernetes would delete such volumes.
    pub(super) async fn delete_workload(&self, uid: &str) -> Result<(), Error> {
        let params = DeleteParams {
            propagation_policy: Some(PropagationPolicy::Orphan),
            preconditions: Some(Preconditions {
                uid: Some(uid.to_owned()),
                resource_version: None,
            }),
            ..DeleteParams::default()
        };
        let api = self.api::<StatefulSet>();
        let deleted = api.delete(self.info.name, &params).await;
        ignore_missing(deleted.map(drop), "StatefulSet")
    }

    /// Writes the record and the intents into one ConfigMap, so that they are always consistent.
    pub(super) async fn write_record(&self, record: &Record) -> Result<(), Error> {
        let mut data = BTreeMap::new();
        data.insert(RECORD.to_owned(), serde_json::to_string_pretty(record)?);
        for (ordinal, intent) in record.intents(&self.observed.cluster) {
            let file = format!("{}.json", self.observed.cluster.member(ordinal));
            data.insert(file, serde_json::to_string(&intent)?);
        }
        let name = format!("{}-members", self.info.name);
        let mut map = ConfigMap {
            metadata: self.info.owned_metadata(&name),
            data: Some(data),
            ..ConfigMap::default()
        };
        let (api, params) = (self.api::<ConfigMap>(), PostParams::default());
        let what = format!("ConfigMap {name}");
        let written = match &self.observed.record {
            None => {
                let found = api.get_metadata_opt(&name).await;
                let found = found.map_err(Error::api(what.as_str()))?;
                self.check_ownership(found.as_ref().map(|found| &found.metadata), &what)?;
                match found {
                    None => api.create(&params, &map).await,
                    // Somebody has removed the record from the ConfigMap.
                    Some(found) => {
                        map.metadata.resource_version = found.metadata.resource_version;
                        api.replace(&name, &params, &map).await
                    }
                }
            }
            Some(stored) => {
                map.metadata.resource_version = Some(stored.version.clone());
                api.replace(&name, &params, &map).await
            }
        };
        written.map(drop).map_err(Error::api(what))
    }
}

/// Treats a missing object as success.
pub(super) fn ignore_missing(outcome: kube::Result<()>, what: &str) -> Result<(), Error> {
    match outcome {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        other => other.map_err(Error::api(what)),
    }
}
