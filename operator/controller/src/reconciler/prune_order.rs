//! A protected cluster keeps serving its clients, also after a commit that removes it together with its users.
//!
//! The operator never learns of a deletion that the API server refuses, so it cannot tell such a commit from one that removes
//! only a user. But Argo CD deletes in waves, and stops at a refusal. So the cluster goes first, and its users, roles and stores last.
//! Argo CD reads these annotations from the live object only when it deletes that object.

use std::fmt::Debug;

use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

/// Argo CD deletes the highest wave first.
pub const FIRST: (&str, &str) = ("argocd.argoproj.io/sync-wave", "1000");
/// Also holds if the manifests have waves of their own.
pub const LAST: (&str, &str) = ("argocd.argoproj.io/sync-options", "PruneLast=true");

/// Adds the annotation, unless the manifest has its own value. It stays when the protection ends, because the order then does no harm.
pub async fn set<K>(api: &Api<K>, object: &K, (key, value): (&str, &str)) -> kube::Result<()>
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
