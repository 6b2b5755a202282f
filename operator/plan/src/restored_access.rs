//! Restored data gets today's access rules before it serves.
//!
//! A backup has the users, roles and passwords of its time, or no authentication at all. The pod that restores it admits only
//! root. That pod stays until authentication matches the spec, and the controllers of users, roles and stores have done their work.

use mainstay_operator_api::annotation::ACCESS_APPLIED;
use mainstay_operator_api::condition::Reason;

use crate::auth;
use crate::decision::Decision;
use crate::restore::restoring;
use crate::view::ClusterView;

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
        return restoring(message).wait();
    }
    restoring("the restored cluster opens for its clients")
        .with(view.update_record(|record| record.closed = false))
}

/// The value of `status.awaitsAccessRules`. Passwords can only be compared while authentication is enabled.
pub(crate) fn awaits_controllers(view: &ClusterView<'_>) -> bool {
    let is_closed = view.record().is_some_and(|record| record.closed);
    is_closed && view.confirmed_members().is_some() && auth::is_applied(view)
}
