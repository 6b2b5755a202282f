//! Deletes the keys of a deleted key set from the cluster, unless `whenDeleted` is `Retain`.
//!
//! If the cluster is unavailable, the deletion of the set waits. In two cases the operator removes the finalizer without
//! deleting the keys:
//! - The cluster no longer exists or is being deleted.
//! - One minute after the set was deleted, its `MainstayUser` is missing. A warning event reports this case.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use kube::ResourceExt;
use mainstay_operator_act::finalizer;
use mainstay_operator_api::keyset::{KeySetReason, MainstayKeySetStatus};
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::{MainstayCluster, MainstayUser};

use super::ready_state::ReadyState;
use super::{RETRY_INTERVAL, Reconciler};
use crate::keysets::compare::{self, Comparison};
use crate::keysets::error::Error;
use crate::keysets::ownership::claims::Claims;
use crate::keysets::set_state::Memory;
use crate::keysets::store;

/// Delays the deletion of a set until its keys are deleted.
const FINALIZER: &str = "mainstay.dev/keyset";
/// If the `MainstayUser` of a deleted set is missing, the operator waits this many seconds for it to appear.
const USER_WAIT_SECONDS: i64 = 60;

pub async fn run(
    reconciler: &Reconciler<'_>,
    memory: &mut Memory,
) -> Result<Option<Duration>, Error> {
    let set = reconciler.set;
    if !set.finalizers().iter().any(|known| known == FINALIZER) {
        return Ok(None);
    }
    let retained = set.spec.when_deleted == Retention::Retain;
    if retained || memory.status.managed.is_empty() || is_cluster_deleted(reconciler).await? {
        return remove_finalizer(reconciler).await;
    }
    if is_user_missing(reconciler).await? {
        let deleted_at = set.metadata.deletion_timestamp.as_ref();
        let waited = deleted_at.map_or(0, |deleted_at| {
            Timestamp::now().as_second() - deleted_at.0.as_second()
        });
        if waited >= USER_WAIT_SECONDS {
            let note = format!(
                "MainstayUser {} does not exist: {} keys stay in the cluster",
                set.spec.user.as_deref().unwrap_or_default(),
                memory.status.managed.len()
            );
            reconciler.publish_event(true, "KeysLeft", note).await;
            return remove_finalizer(reconciler).await;
        }
    }
    let outcome = match reconciler.open_session().await {
        Ok(session) => {
            let client = session.client.namespaced(&set.spec.prefix);
            delete_keys(reconciler, memory, &client).await
        }
        Err(ready_state) => Err(ready_state),
    };
    match outcome {
        Ok(true) => remove_finalizer(reconciler).await,
        // Some keys remain, for example because another client has changed them at the same time.
        Ok(false) => Ok(Some(Duration::from_millis(100))),
        Err(ready_state) => {
            let message = format!(
                "the keys cannot be deleted: {}: {}. To keep them in the cluster, set whenDeleted to Retain",
                ready_state.reason, ready_state.message
            );
            let status = MainstayKeySetStatus {
                in_sync: 0,
                ..memory.status.clone()
            };
            let ready_state = ReadyState::not_ready(KeySetReason::Deleting, message);
            reconciler.report(memory, status, &ready_state).await?;
            Ok(Some(RETRY_INTERVAL))
        }
    }
}

impl Reconciler<'_> {
    /// Adds or removes the finalizer. Every set has it, so that the operator always notices a deletion.
    pub async fn set_finalizer(&self, present: bool) -> Result<(), Error> {
        match finalizer::set(&self.api(), self.set, FINALIZER, present).await {
            // The set has changed or was deleted in the meantime. A change triggers another reconcile.
            Err(kube::Error::Api(response)) if matches!(response.code, 404 | 409) => Ok(()),
            other => other.map_err(Error::api("the finalizer cannot be written")),
        }
    }
}

async fn remove_finalizer(reconciler: &Reconciler<'_>) -> Result<Option<Duration>, Error> {
    reconciler.set_finalizer(false).await?;
    Ok(None)
}

/// Deletes the keys that the set has written. Returns whether all of them are deleted.
async fn delete_keys(
    reconciler: &Reconciler<'_>,
    memory: &Memory,
    client: &mainstay_client::Client,
) -> Result<bool, ReadyState> {
    let set = reconciler.set;
    let error_state = |error: &mainstay_client::Error| ReadyState::of_error(error, set);
    let managed: BTreeSet<String> = memory.status.managed.iter().cloned().collect();
    let keys = managed
        .iter()
        .map(|key| (Bytes::copy_from_slice(key.as_bytes()), 0));
    let read = store::read(client, &keys.collect(), false).await;
    let read = read.map_err(|error| error_state(&error))?;
    let others = reconciler.states.sets_in_namespace(set);
    let difference = compare::compare(&Comparison {
        prefix: &set.spec.prefix,
        desired: &BTreeMap::new(),
        complete: true,
        managed: &managed,
        unwritten: &BTreeSet::new(),
        prune: false,
        claims: &Claims::of(set, others.iter().map(|set| &**set)),
        contested: &BTreeSet::new(),
        refused: &BTreeSet::new(),
        store: &read.store,
    });
    if !reconciler.context.leadership.holds() {
        return Ok(false);
    }
    let written = store::write(client, &difference.changes, 1).await;
    match (
        written.failed,
        ReadyState::of_refused(&written.refused, set),
    ) {
        (Some(error), _) => Err(error_state(&error)),
        (None, Some(ready_state)) => Err(ready_state),
        (None, None) => Ok(written.outdated == 0 && written.not_tried.is_empty()),
    }
}

/// Whether the cluster does not exist or is being deleted.
async fn is_cluster_deleted(reconciler: &Reconciler<'_>) -> Result<bool, Error> {
    let api = reconciler
        .context
        .api::<MainstayCluster>(Some(&reconciler.object_name.namespace));
    let found = api.get_opt(&reconciler.set.spec.cluster).await;
    let found = found.map_err(Error::api("the cluster cannot be read"))?;
    Ok(found.is_none_or(|cluster| cluster.metadata.deletion_timestamp.is_some()))
}

async fn is_user_missing(reconciler: &Reconciler<'_>) -> Result<bool, Error> {
    let Some(user) = &reconciler.set.spec.user else {
        return Ok(false);
    };
    let api = reconciler
        .context
        .api::<MainstayUser>(Some(&reconciler.object_name.namespace));
    let found = api.get_opt(user).await;
    Ok(found
        .map_err(Error::api("the user cannot be read"))?
        .is_none())
}
