//! A cluster that refuses its clients because of a live migration.
//!
//! This state is part of the data, and only `migrate` changes it. The operator asks for it once, in the restore of a new
//! cluster. After that it only reports what the leader says.

use mainstay_operator_api::condition::Reason;

use crate::observed::{MemberStatus, Standby};
use crate::view::ClusterView;

/// Whether the spec asks for a standby.
pub(crate) fn is_requested(view: &ClusterView<'_>) -> bool {
    let bootstrap = view.observed.spec.bootstrap.as_ref();
    let source = bootstrap.and_then(|bootstrap| bootstrap.restore_from.as_ref());
    source.is_some_and(|source| source.standby)
}

/// The status of a leader with a quorum, if its metrics could be read. A follower may be behind.
fn report<'a>(view: &ClusterView<'a>) -> Option<&'a MemberStatus> {
    let leader = view.confirmed_members().and(view.leader())?;
    view.status(leader)
        .filter(|status| status.release.is_some())
}

/// Without a report, the last known state counts.
pub(crate) fn is_standby(view: &ClusterView<'_>) -> bool {
    if let Some(report) = report(view) {
        return report.standby.is_some();
    }
    let old = view
        .observed
        .status
        .as_ref()
        .filter(|status| status.standby().is_some());
    match (old, view.record()) {
        (_, Some(record)) if record.restoring().is_some() => record.bootstrap.standby,
        (Some(old), _) => old.is_standby(),
        (None, record) => record.is_some_and(|record| record.bootstrap.standby),
    }
}

/// Status, reason and message of the condition `Standby`. `None` for a cluster that was never a standby.
pub(crate) fn condition(view: &ClusterView<'_>) -> Option<(&'static str, Reason, String)> {
    let old = view.observed.status.as_ref();
    let was_standby = old.is_some_and(|status| status.standby().is_some())
        || view.record().is_some_and(|record| record.bootstrap.standby);
    let (status, reason, message) = match report(view).map(|report| report.standby) {
        Some(Some(standby)) => return Some(("True", Reason::Standby, describe(standby))),
        None if is_standby(view) => (
            "Unknown",
            Reason::Standby,
            "the cluster counts as a standby until a leader reports that it is open",
        ),
        _ if !was_standby => return None,
        None => (
            "Unknown",
            Reason::StateUnknown,
            "no leader reports whether the cluster is open",
        ),
        Some(None) => ("False", Reason::Opened, "the cluster serves its clients"),
    };
    Some((status, reason, message.to_owned()))
}

fn describe(standby: Standby) -> String {
    let lag = match standby.lag_seconds {
        None => "unknown".to_owned(),
        Some(0) => "below 1 s".to_owned(),
        Some(seconds) => format!("{seconds} s"),
    };
    format!(
        "the cluster refuses its clients: revision {}, lag {lag}",
        standby.revision
    )
}

/// A restore in place must neither open a standby beside its source, nor close a cluster because of a forgotten field.
pub(crate) fn why_data_must_stay(view: &ClusterView<'_>) -> Option<&'static str> {
    if is_standby(view) {
        return Some(
            "the cluster is a standby, so another copy may serve. Restore into a new cluster, or first run kubectl mainstay \
             migrate open",
        );
    }
    is_requested(view).then_some(
        "only a new cluster can start as a standby. Remove spec.bootstrap.restoreFrom.standby, and request the restore again",
    )
}
