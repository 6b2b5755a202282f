//! The backup that the first member restores. `restore_request.rs` makes room for it if the cluster has data.

use std::collections::BTreeMap;
use std::time::Duration;

use mainstay_operator_api::annotation::REPLACE_DATA;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;
use serde_json::Value;

use crate::decision::{Activity, Decision, activity};
use crate::observed::{Backup, Probe, RestoreView};
use crate::record::{Bootstrap, Record};
use crate::step::Step;
use crate::view::{ClusterView, STALL_TIMEOUT};
use crate::{own_backups, standby, version, volume_copies};

/// How long the scheduler may look for a node that has both the first member's volume and the backup.
const PLACEMENT_TIME: Duration = Duration::from_secs(60);

pub(crate) fn restoring(message: impl Into<String>) -> Activity {
    activity(Phase::Restoring, Reason::Restoring, message)
}

/// Whether the planner needs [`Observed::restore`](crate::Observed::restore). `annotations` are those of the cluster.
pub fn needs_backup(record: Option<&Record>, annotations: &BTreeMap<String, String>) -> bool {
    record.is_none_or(|record| {
        let request = annotations.get(REPLACE_DATA);
        record.cluster_id.is_none()
            || request.is_some() && request != record.handled.get(REPLACE_DATA)
    })
}

/// `restoreFrom` of the spec. The record has it as plain JSON, so that it stays readable if the spec gets other fields.
fn source(view: &ClusterView<'_>) -> Option<Value> {
    let source = view
        .observed
        .spec
        .bootstrap
        .as_ref()?
        .restore_from
        .as_ref()?;
    serde_json::to_value(source).ok()
}

/// How a cluster is formed from this backup.
pub(crate) fn bootstrap(view: &ClusterView<'_>, backup: &Backup) -> Bootstrap {
    Bootstrap {
        replicas: 1,
        at: view.now(),
        restore: Some(backup.location.clone()),
        standby: standby::is_requested(view),
        empty: false,
        source: source(view),
    }
}

/// Keeps a new cluster from forming if its members are too old to restore a backup.
pub(crate) fn refuse_old_release(view: &ClusterView<'_>) -> Option<Decision> {
    let refusal = restoring(version::why_no_restore(view)?);
    refusal.stalled(Reason::RestoreRefused).wait()
}

/// Whether the first member cannot reach, fetch or restore its backup. Then it has no data.
fn has_failed(view: &ClusterView<'_>) -> bool {
    let mut problems = view.observed.problems.iter();
    problems.any(|problem| {
        matches!(
            problem.reason,
            Reason::RestoreFailed | Reason::Unschedulable
        )
    }) || view.observed.probes.values().any(Probe::cannot_restore)
}

/// The backup that the spec names now, if another one has failed. A backup that replaces data needs a new request instead.
pub(crate) fn corrected_source<'a>(view: &ClusterView<'a>) -> Option<&'a Backup> {
    let record = view.record().filter(|record| record.cluster_id.is_none())?;
    let RestoreView::Ready(backup) = &view.observed.restore else {
        return None;
    };
    let replaces_data = record
        .old_data
        .as_ref()
        .is_some_and(|old| !old.volumes.is_empty());
    let is_same = record.restoring()? == backup.location
        && record.bootstrap.standby == standby::is_requested(view);
    (!is_same && !replaces_data && has_failed(view)).then_some(backup)
}

pub(crate) fn correct_source(view: &ClusterView<'_>) -> Option<Decision> {
    let backup = corrected_source(view)?;
    if let Some(refusal) = own_backups::guard_first_data(view) {
        return Some(refusal);
    }
    let step = view.update_record(|record| {
        record.bootstrap = bootstrap(view, backup);
        record.closed = !record.bootstrap.standby;
    });
    restoring("continuing with the backup that the spec names now").with(step)
}

/// Replaces a pod that has fetched a useless file, if the template has changed since then.
pub(crate) fn replace_failed_pod(view: &ClusterView<'_>) -> Option<Decision> {
    view.record()?.restoring()?;
    let (ordinal, probe) = view
        .observed
        .probes
        .iter()
        .find(|(_, probe)| probe.cannot_restore())?;
    let pod = view
        .pod(*ordinal)
        .filter(|pod| view.is_outdated(pod) && !pod.deleting)?;
    restoring("replacing the pod that could not restore its backup").with(Step::DeletePod {
        ordinal: *ordinal,
        uid: probe.pod_uid.clone(),
        force: pod.node_gone,
    })
}

/// The first pod may need the volume with the backup besides its own. A new volume is created where the pod can run. But a
/// volume that exists already can be elsewhere: it was adopted, or the spec named another backup first. It has no data yet.
pub(crate) fn replace_misplaced_volume(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    record.restoring()?;
    let is_on_volume = matches!(&view.observed.restore, RestoreView::Ready(it) if it.on_volume);
    let pod = view
        .pod(0)
        .filter(|pod| is_on_volume && pod.is_unschedulable())?;
    let volume = view
        .volume(0)
        .filter(|volume| volume.bound && !volume.deleting && !volume.node_gone)?;
    let has_waited =
        |since: Option<_>| since.is_some_and(|it| view.time_since(it) > PLACEMENT_TIME);
    // A storage class that binds at once may never choose the right place.
    let keeps_trying = view.time_since(record.bootstrap.at) < STALL_TIMEOUT;
    let is_due = has_waited(pod.created) && has_waited(volume.created) && keeps_trying;
    (is_due && !volume_copies::may_be_copy(volume))
        .then(|| restoring("no node has both the backup and the first member's empty volume; replacing that volume"))?
        .with(Step::DeleteVolume {
            ordinal: 0,
            uid: volume.uid.clone(),
        })
}

/// A note for the status if the spec names a backup that the running cluster has not restored.
pub(crate) fn notice(view: &ClusterView<'_>) -> Option<String> {
    let (used, wanted) = (&view.record()?.bootstrap, source(view)?);
    // Records of older operators have no source.
    let is_used = used
        .source
        .as_ref()
        .map_or(used.restore.is_some(), |source| *source == wanted);
    (!is_used).then(|| {
        "spec.bootstrap.restoreFrom has no effect, because the cluster has data. To replace the data, run kubectl \
         mainstay restore with --replace-data"
            .to_owned()
    })
}
