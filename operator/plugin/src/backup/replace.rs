//! `kubectl mainstay restore --replace-data`: asks the user, and sets the annotation that lets the operator replace the data.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use kube::runtime::wait::await_condition;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::annotation::{BACKUP_CHECK, REPLACE_DATA, replace_data_of};
use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_api::status::Phase;
use serde_json::{Value, json};

use super::restore::Source;
use crate::{Target, condition, recover};

/// How long the command waits until the operator has begun.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(60);

pub fn confirm(name: &str, source: &Source) -> Result<()> {
    println!(
        "The operator verifies {}, and then stops {name} and deletes its volumes.\nAll data that the backup does not \
         contain is lost. If you have migrated a store to another cluster since the backup, its old copy will serve clients here again. \
         If the backup was taken from a standby, the restored cluster is a standby.",
        source.description
    );
    if !recover::ask_for_confirmation(name)? {
        bail!("nothing was changed");
    }
    Ok(())
}

/// A merge patch keeps the fields of an earlier source, unless they are null.
fn drop_earlier(patch: &mut Value, earlier: &Value) {
    if let (Some(patch), Some(earlier)) = (patch.as_object_mut(), earlier.as_object()) {
        for (key, value) in earlier {
            drop_earlier(patch.entry(key).or_insert(Value::Null), value);
        }
    }
}

/// Returns when the restore has begun. From then on, the condition `Ready` no longer describes the old data.
pub async fn request(target: &Target, name: &str, source: &Source) -> Result<()> {
    let api = target.clusters();
    let mut restore_from = serde_json::to_value(&source.restore_from)?;
    let current = target.cluster(name).await?;
    if current.status.is_some_and(|status| status.is_standby()) {
        bail!(
            "{name} is a standby, so another copy may serve. Restore into a new cluster, or first run kubectl mainstay \
             migrate open"
        );
    }
    let current = serde_json::to_value(current.spec)?;
    drop_earlier(&mut restore_from, &current["bootstrap"]["restoreFrom"]);
    let spec =
        json!({"paused": false, "hibernated": false, "bootstrap": {"restoreFrom": restore_from}});
    // Flux removes the fields that kubectl has set, but not those of other managers.
    let params = PatchParams {
        field_manager: Some("mainstay-plugin".to_owned()),
        ..PatchParams::default()
    };
    let patch = async |change: Value| {
        let patched = api.patch(name, &params, &Patch::Merge(change)).await;
        patched.context("cannot change the cluster")
    };
    // The annotation contains the generation of the new spec.
    let cluster = patch(json!({"spec": spec})).await?;
    let generation = cluster.metadata.generation.unwrap_or_default();
    let old_id = cluster
        .status
        .as_ref()
        .and_then(|status| status.cluster_id.clone());
    let text = replace_data_of(
        &cluster.uid().unwrap_or_default(),
        generation,
        old_id.as_deref(),
    );
    // A backup that has failed its check before is checked again.
    patch(json!({"metadata": {"annotations": {REPLACE_DATA: text, BACKUP_CHECK: null}}})).await?;
    println!(
        "requested: replace the data of {name} by {}",
        source.description
    );

    let has_begun = |cluster: Option<&MainstayCluster>| {
        let status = cluster.and_then(|cluster| cluster.status.as_ref());
        status.is_some_and(|status| {
            status.phase == Some(Phase::Restoring) && status.observed_generation >= Some(generation)
        })
    };
    let begun = tokio::time::timeout(BEGIN_TIMEOUT, await_condition(api.clone(), name, has_begun));
    if let Ok(watched) = begun.await {
        return watched.map(drop).context("cannot watch the cluster");
    }
    let status = target.cluster(name).await?.status.unwrap_or_default();
    let degraded = condition(&status, ConditionType::Degraded)
        .filter(|degraded| degraded.reason != Reason::Reconciled.to_string());
    bail!(
        "the restore has not begun: {}\nThe request stays. To withdraw it: kubectl -n {} annotate msc {name} {REPLACE_DATA}-",
        degraded.map_or("check whether the operator runs", |degraded| &degraded
            .message),
        target.namespace
    )
}
