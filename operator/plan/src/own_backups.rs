//! Empty or older data never takes the place of a cluster's own backups, unless a person agrees.
//!
//! Its own backups are those that a cluster with this name and namespace has stored in the destinations of its
//! MainstayBackups and schedules. They are searched before the cluster gets its first data, and before a recovery.

use mainstay_intent::newest::{NewestBackup, Survivor};
use mainstay_intent::revision_of_clock;
use mainstay_operator_api::annotation::{ALWAYS, IGNORE_BACKUPS, ignore_backups_of};
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::{BackupCheck, Phase};

use crate::backup_check::{self, Outcome};
use crate::decision::{Decision, activity};
use crate::observed::{Backup, Probe, RestoreView};
use crate::record::RecoveryPhase;
use crate::view::ClusterView;
use crate::{adoption, bootstrap};

/// The search that the planner needs now. Its id is also the value with which a person agrees.
pub(crate) fn search(view: &ClusterView<'_>) -> Option<BackupCheck> {
    let cluster = &view.observed.cluster;
    let recovery = view.record().and_then(|record| {
        let recovery = record.recovery.as_ref()?;
        (recovery.phase == RecoveryPhase::Fencing).then_some(record.recoveries)
    });
    let is_needed = recovery.is_some() || awaits_first_data(view);
    let id = ignore_backups_of(&cluster.uid, recovery);
    let consent = cluster.annotations.get(IGNORE_BACKUPS);
    let has_consent = consent.is_some_and(|text| *text == id || text == ALWAYS);
    (is_needed && !has_consent).then(|| BackupCheck {
        id,
        ..BackupCheck::default()
    })
}

fn awaits_first_data(view: &ClusterView<'_>) -> bool {
    let is_new = view.observed.record.is_none()
        && !view.observed.spec.hibernated
        && !adoption::is_requested(view)
        && bootstrap::obstacle(view).is_none();
    is_new || adoption::has_only_empty_volumes(view)
}

/// `None` if the cluster may start empty, or with the backup in its spec.
pub(crate) fn guard_first_data(view: &ClusterView<'_>) -> Option<Decision> {
    let name = &view.observed.cluster.name;
    let why_refused = |found: &[NewestBackup]| match &view.observed.restore {
        RestoreView::Ready(source) => {
            let later = found.iter().find(|own| supersedes(own, source))?;
            Some(format!(
                "the backup {} of {name} may be newer than the backup in spec.bootstrap.restoreFrom, so nothing is restored. \
                 Name the newest backup there",
                later.name
            ))
        }
        RestoreView::None | RestoreView::Missing(_) => Some(format!(
            "{name} has backups, such as {}, so it does not start empty. Name one in spec.bootstrap.restoreFrom",
            found.first()?.name
        )),
    };
    guard(view, Phase::Pending, Reason::Bootstrapping, why_refused)
}

/// `restoreFrom` can stay in Git long after its restore. A cluster that was restored after the time of `source` shows that by
/// its revision. Later backups of the cluster that made `source` do not count: a person can choose among these.
fn supersedes(own: &NewestBackup, source: &Backup) -> bool {
    match (&own.state, source.own_time) {
        (Ok(state), Some(time)) if state.revision < revision_of_clock(time.into()) => false,
        _ => source.file.as_ref() != Some(&own.name),
    }
}

/// `None` if the recovery may continue from the member at `ordinal`, which has answered with `probe`.
pub(crate) fn guard_survivor(
    view: &ClusterView<'_>,
    ordinal: u32,
    probe: &Probe,
) -> Option<Decision> {
    let cluster = &view.observed.cluster;
    let survivor = Survivor {
        name: &cluster.member(ordinal),
        id: probe.id,
        cluster: probe.data.map_or(0, |data| data.cluster),
        log: probe.log,
    };
    guard(view, Phase::Recovering, Reason::Recovering, |found| {
        Some(format!(
            "{}. Restore it with kubectl mainstay restore {} --replace-data",
            survivor.why_older(found)?,
            cluster.name
        ))
    })
}

/// `why_refused` gets the newest backups. `phase` and `reason` are shown while the search runs.
fn guard(
    view: &ClusterView<'_>,
    phase: Phase,
    reason: Reason,
    why_refused: impl FnOnce(&[NewestBackup]) -> Option<String>,
) -> Option<Decision> {
    let (check, cluster) = (search(view)?, &view.observed.cluster);
    let (refusal, why) = match backup_check::outcome(view, &check) {
        Outcome::Running | Outcome::Verified => {
            return activity(phase, reason, "looking for backups of this cluster").wait();
        }
        Outcome::Hindered(why) | Outcome::Failed(why) => (
            Reason::BackupsUnreadable,
            format!(
                "the backups of this cluster may have newer data, but cannot be read: {why}. Correct that"
            ),
        ),
        Outcome::Found(found) => (Reason::BackupsFound, why_refused(&found)?),
    };
    let message = format!(
        "{why}, or continue without the backups' data: kubectl -n {} annotate msc {} --overwrite {IGNORE_BACKUPS}={}",
        cluster.namespace, cluster.name, check.id
    );
    activity(phase, refusal, message).stalled(refusal).wait()
}
