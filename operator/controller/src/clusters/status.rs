//! Writes the status of a cluster, if it has changed.

use std::time::{Duration, Instant};

use mainstay_operator_api::condition::ConditionType;
use mainstay_operator_api::{MainstayCluster, MainstayClusterStatus};

use super::context::ClusterContext;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::status::apply;

/// If only sizes and lags have changed, the status is written at most this often. Under load these numbers change all the
/// time, and each write triggers another reconcile.
const NUMBERS_INTERVAL: Duration = Duration::from_secs(15);

pub async fn write(
    context: &ClusterContext,
    object_name: &ObjectName,
    cluster: &MainstayCluster,
    status: &MainstayClusterStatus,
) -> kube::Result<()> {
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
    let api = context
        .shared
        .api::<MainstayCluster>(Some(&object_name.namespace));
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

fn without_sizes_and_lags(status: &MainstayClusterStatus) -> MainstayClusterStatus {
    let mut status = status.clone();
    status.db_size = None;
    for member in &mut status.members {
        member.lag = None;
        member.db_size = None;
    }
    for condition in &mut status.conditions {
        if condition.type_ == ConditionType::Standby.to_string() {
            condition.message.clear();
        }
    }
    status
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_lag_of_a_standby_can_wait_but_its_opening_cannot() {
        let urgent = |status: &str, message: &str| {
            let condition = json!({"type": "Standby", "status": status, "message": message,
                "reason": "Standby", "lastTransitionTime": "2026-01-02T03:04:05Z"});
            without_sizes_and_lags(&from_value(json!({"conditions": [condition]})).unwrap())
        };
        assert_eq!(urgent("True", "lag 1 s"), urgent("True", "lag 2 s"));
        assert_ne!(urgent("True", ""), urgent("False", ""));
    }
}
