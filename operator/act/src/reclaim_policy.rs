//! Changes the reclaim policy of a PersistentVolume between `Delete` and `Retain`. The chart has an admission policy that allows
//! the operator no other change of a PersistentVolume.

use k8s_openapi::api::core::v1::PersistentVolume;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use mainstay_operator_api::annotation::RETAINED_LABEL;
use serde_json::json;

use crate::apply::MANAGER;

/// One change of a volume. It fails if the volume no longer has this resource version: a person may have decided to keep it.
pub struct Change<'a> {
    pub volume: &'a str,
    pub version: &'a str,
    /// The uid of the cluster that needs the volume. `None` restores the policy `Delete`.
    pub retained_for: Option<&'a str>,
}

impl Change<'_> {
    pub(crate) async fn apply(&self, client: &Client) -> kube::Result<()> {
        self.send(client, false).await
    }

    /// Whether a missing permission or an admission policy forbids the change. This changes nothing.
    pub async fn is_refused(&self, client: &Client) -> bool {
        let outcome = self.send(client, true).await;
        matches!(outcome, Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422))
    }

    async fn send(&self, client: &Client, dry_run: bool) -> kube::Result<()> {
        let policy = self.retained_for.map_or("Delete", |_| "Retain");
        let patch = json!({
            "metadata": {"resourceVersion": self.version, "labels": {RETAINED_LABEL: self.retained_for}},
            "spec": {"persistentVolumeReclaimPolicy": policy},
        });
        let params = PatchParams {
            dry_run,
            field_manager: Some(MANAGER.to_owned()),
            ..PatchParams::default()
        };
        let api = Api::<PersistentVolume>::all(client.clone());
        let patched = api.patch(self.volume, &params, &Patch::Merge(&patch)).await;
        patched.map(drop)
    }
}
