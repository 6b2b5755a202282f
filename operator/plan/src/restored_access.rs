//! Restored data gets today's access rules before it serves.
//!
//! A backup has the users, roles and passwords of its time, or no authentication at all. The pod that restores it admits only
//! root. That pod stays until authentication matches the spec, and the controllers of users, roles and stores have done their work.

use std::time::Duration;

use mainstay_operator_api::annotation::ACCESS_APPLIED;
use mainstay_operator_api::condition::{ConditionType, Reason};

use crate::auth;
use crate::decision::Decision;
use crate::restore::restoring;
use crate::view::ClusterView;

/// The controllers need less than a minute, unless something fails.
const WAIT_MAX: Duration = Duration::from_secs(120);

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record().filter(|record| record.closed)?;
    if !auth::is_applied(view) {
        let waiting = restoring("the restored cluster admits only root until spec.auth is applied");
        let mut problems = view.observed.problems.iter();
        return match problems.any(|problem| problem.reason == Reason::SecretMissing) {
            true => waiting.stalled(Reason::SecretMissing).wait(),
            false => waiting.wait(),
        };
    }
    let applied = view.observed.cluster.annotations.get(ACCESS_APPLIED);
    if applied.and_then(|time| time.parse().ok()) != record.restored_at() {
        let message = "the restored cluster admits only root until its users, roles and stores match their resources";
        let mut conditions = view.observed.status.iter().flat_map(|it| &it.conditions);
        let available = conditions.find(|it| it.type_ == ConditionType::Available.to_string());
        let is_late = available.is_some_and(|it| {
            it.status == "True" && view.time_since(it.last_transition_time.0) > WAIT_MAX
        });
        let advice = "the events of the cluster, and the conditions of its roles, say what fails";
        return match is_late {
            true => restoring(format!("{message}; {advice}"))
                .stalled(Reason::RestoreFailed)
                .wait(),
            false => restoring(message).wait(),
        };
    }
    restoring("the restored cluster opens for its clients")
        .with(view.update_record(|record| record.closed = false))
}
