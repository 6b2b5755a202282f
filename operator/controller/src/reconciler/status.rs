//! Writes the status of a resource.

use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

/// The status has its own field manager: server-side apply removes every field that the same manager wrote before and that
/// the new request omits.
const MANAGER: &str = "mainstay-operator-status";

/// Writes the status of any Mainstay resource.
pub async fn apply<K, S>(api: &Api<K>, object: &K, status: &S) -> kube::Result<()>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
    S: Serialize,
{
    let patch = json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        // The uid prevents a write to a newer resource of the same name.
        "metadata": {"uid": object.meta().uid},
        "status": status,
    });
    let params = PatchParams::apply(MANAGER).force();
    let name = object.name_any();
    let result = api
        .patch_status(&name, &params, &Patch::Apply(&patch))
        .await;
    result.map(drop)
}
