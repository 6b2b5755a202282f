//! Writes the status of resources, if it has changed.

use std::time::{Duration, Instant};

use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use mainstay_operator_api::{MainstayCluster, MainstayClusterStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::context::Context;
use super::metrics::ObjectName;

/// The status has its own field manager: server-side apply removes every field that the same manager wrote before and that
/// the new request omits.
const MANAGER: &str = "mainstay-operator-status";
/// If only sizes and lags have changed, the status is written at most this often. Under load these numbers change all the
/// time, and each write triggers another reconcile.
const NUMBERS_INTERVAL: Duration = Duration::from_secs(15);

pub async fn write(
    context: &Context,
    object_name: &ObjectName,
    cluster: &MainstayCluster,
    status: &MainstayClusterStatus,
) -> kube::Result<()> {
    let status = &mainstay_operator_api::legacy::with_old_conditions(status);
    let old_status = cluster.status.clone().unwrap_or_default();
    if cluster.status.is_some() && old_status == *status {
        return Ok(());
    }
    let written_at = context.status_written.lock().get(object_name).copied();
    let is_recent =
        written_at.is_some_and(|written_at: Instant| written_at.elapsed() < NUMBERS_INTERVAL);
    if is_recent && without_sizes_and_lags(&old_status) == without_sizes_and_lags(status) {
        return Ok(());
    }
    let api = context.api::<MainstayCluster>(Some(&object_name.namespace));
    match apply(&api, cluster, status).await {
        // The cluster was deleted meanwhile.
        Err(kube::Error::Api(response)) if matches!(response.code, 404 | 409) => Ok(()),
        other => {
            other?;
            context
                .status_written
                .lock()
                .insert(object_name.clone(), Instant::now());
            Ok(())
        }
    }
}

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

fn without_sizes_and_lags(status: &MainstayClusterStatus) -> MainstayClusterStatus {
    let mut status = status.clone();
    status.db_size = None;
    for member in &mut status.members {
        member.lag = None;
        member.db_size = None;
    }
    status
}
