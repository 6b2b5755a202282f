//! A protected cluster keeps serving its clients, also after a commit that removes it together with its users.
//!
//! The operator never learns of a deletion that the API server refuses, so it cannot tell such a commit from one that removes
//! only a user. But Argo CD deletes the highest wave first, and stops at a refusal. It takes that order from the live objects.

use std::fmt::Debug;

use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use mainstay_operator_api::MainstayCluster;
use serde::de::DeserializeOwned;
use serde_json::json;

const WAVE: &str = "argocd.argoproj.io/sync-wave";
const CLUSTER_WAVE: i64 = 1000;

/// Gives a protected cluster the highest wave, unless its manifest has one.
pub async fn put_first(api: &Api<MainstayCluster>, cluster: &MainstayCluster) -> kube::Result<()> {
    match cluster.spec.deletion_protection {
        true => annotate(api, cluster, WAVE, &CLUSTER_WAVE.to_string()).await,
        false => Ok(()),
    }
}

/// For a resource that the waves of the manifests would prune before its protected cluster, or with it. Only such a resource
/// gets `PruneLast`, because Argo CD then prunes it only when all else is healthy.
pub async fn put_after<K>(api: &Api<K>, object: &K, cluster: &MainstayCluster) -> kube::Result<()>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    let is_early = wave(object).unwrap_or(0) >= wave(cluster).unwrap_or(CLUSTER_WAVE);
    match cluster.spec.deletion_protection && is_early {
        true => {
            annotate(
                api,
                object,
                "argocd.argoproj.io/sync-options",
                "PruneLast=true",
            )
            .await
        }
        false => Ok(()),
    }
}

fn wave(object: &impl Resource) -> Option<i64> {
    object.annotations().get(WAVE)?.parse().ok()
}

/// Another value comes from the manifest, and Argo CD would put it back.
async fn annotate<K>(api: &Api<K>, object: &K, key: &str, value: &str) -> kube::Result<()>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    if object.annotations().contains_key(key) {
        return Ok(());
    }
    let patch = Patch::Merge(json!({"metadata": {"annotations": {key: value}}}));
    let params = PatchParams::default();
    api.patch(&object.name_any(), &params, &patch)
        .await
        .map(drop)
}
