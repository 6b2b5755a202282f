//! Empty or older data never takes the place of a cluster's own backups, unless a person agrees.
//!
//! Its own backups are those that a cluster with this name and namespace has stored in the destinations of its
//! MainstayBackups and schedules. They are searched before the cluster gets its first data, and before a recovery.

use std::time::Duration;

use mainstay_ids::ClusterId;
use mainstay_intent::newest::{BackupSource, NewestBackup, Survivor};
use mainstay_operator_api::annotation::{
    ALWAYS, BACKUP_CHECK, IGNORE_BACKUPS, ignore_backups_at_start, ignore_backups_in_recovery,
};
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::{BackupCheck, Phase};

use crate::backup_check::{self, Outcome};
use crate::decision::{Decision, activity};
use crate::observed::{Backup, Probe, RestoreView};
use crate::record::{Record, RecoveryPhase, parse_id};
use crate::view::ClusterView;
use crate::{adoption, bootstrap, restore, restore_request};

/// Argo CD and Flux can apply a schedule only after its cluster is ready. They get this much time.
const LATE_DESTINATION_TIME: Duration = Duration::from_secs(60 * 60);

/// The search that the planner needs now.
pub(crate) fn search(view: &ClusterView<'_>) -> Option<BackupCheck> {
    let cluster = &view.observed.cluster;
    let id = match recovery_number(view) {
        Some(_) => consent(view),
        None => awaits_first_data(view).then(|| cluster.uid.clone())?,
    };
    search_unless_consent(view, id)
}

fn search_unless_consent(view: &ClusterView<'_>, id: String) -> Option<BackupCheck> {
    let given = view.observed.cluster.annotations.get(IGNORE_BACKUPS);
    let has_consent = given.is_some_and(|text| *text == consent(view) || text == ALWAYS);
    (!has_consent).then(|| BackupCheck {
        id,
        ..BackupCheck::default()
    })
}

/// The first search of a cluster that has started empty. It goes on until it has had a destination, and stays while it
/// shows a backup of a former cluster.
pub(crate) fn late_search(view: &ClusterView<'_>) -> Option<BackupCheck> {
    let record = view.record()?;
    let is_young = view.time_since(record.started_empty_at()?) < LATE_DESTINATION_TIME;
    let check = search_unless_consent(view, view.observed.cluster.uid.clone())?;
    let answer = backup_check::answer(view, &check)?;
    let has_searched = !answer.jobs.is_empty() && !answer.outcome.is_open();
    let goes_on = is_young && !has_searched;
    (goes_on || of_former_cluster(record, &answer.found).is_some()).then_some(check)
}

fn of_former_cluster<'a>(record: &Record, found: &'a [NewestBackup]) -> Option<&'a NewestBackup> {
    let cluster = ClusterId(parse_id(record.cluster_id.as_deref())?);
    let members = Vec::from_iter(record.members.values().filter_map(|member| member.id()));
    let is_former = |backup: &&NewestBackup| {
        backup.state.as_ref().is_ok_and(|it| match &it.source {
            BackupSource::Cluster(id) => *id != cluster,
            BackupSource::Members(ids) => !ids.iter().any(|id| members.contains(id)),
        })
    };
    found.iter().filter(is_former).max_by_key(|it| it.reach())
}

/// The members go on serving: their clients may have written since the start.
pub(crate) fn found_late(view: &ClusterView<'_>) -> Option<String> {
    let found = backup_check::found(view, &late_search(view)?);
    let backup = of_former_cluster(view.record()?, &found)?;
    Some(format!(
        "{} has started empty before its backup {} was known. To get that data back, {}. {}",
        view.observed.cluster.name,
        backup.name,
        restore_advice(view),
        consent_advice(view)
    ))
}

fn consent_advice(view: &ClusterView<'_>) -> String {
    let cluster = &view.observed.cluster;
    format!(
        "To continue without the backups' data: kubectl -n {} annotate msc {} --overwrite {IGNORE_BACKUPS}={}",
        cluster.namespace,
        cluster.name,
        consent(view)
    )
}

/// The value of [`IGNORE_BACKUPS`] with which a person agrees to what the cluster is about to do.
fn consent(view: &ClusterView<'_>) -> String {
    let cluster = &view.observed.cluster;
    match recovery_number(view) {
        Some(number) => ignore_backups_in_recovery(&cluster.uid, number),
        None => ignore_backups_at_start(&cluster.uid, cluster.generation),
    }
}

/// `None` unless a recovery is choosing its survivor.
fn recovery_number(view: &ClusterView<'_>) -> Option<u32> {
    let record = view.record()?;
    (record.recovery.as_ref()?.phase == RecoveryPhase::Fencing).then_some(record.recoveries)
}

fn awaits_first_data(view: &ClusterView<'_>) -> bool {
    let is_new = view.observed.record.is_none()
        && !view.observed.spec.hibernated
        && !adoption::is_requested(view)
        && bootstrap::obstacle(view).is_none();
    is_new || adoption::has_only_empty_volumes(view) || restore::corrected_source(view).is_some()
}

/// `None` if the cluster may start empty, or with the backup in its spec.
pub(crate) fn guard_first_data(view: &ClusterView<'_>) -> Option<Decision> {
    let name = &view.observed.cluster.name;
    let why_refused = |found: &[NewestBackup]| {
        let (source, problem) = match &view.observed.restore {
            RestoreView::Ready(source) => (Some(source), "restores no older backup"),
            RestoreView::None | RestoreView::Missing(_) => (None, "does not start empty"),
        };
        let newest = newer_than(source, found)?;
        let why = match &newest.state {
            Ok(_) => format!("{name} {problem} beside its backup {}", newest.name),
            Err(error) => format!(
                "{name} {problem} beside its backup {}, which cannot be read: {error}",
                newest.name
            ),
        };
        Some(format!(
            "{why}. Name the newest backup in spec.bootstrap.restoreFrom, or {}",
            restore_advice(view)
        ))
    };
    guard(view, Phase::Pending, Reason::Bootstrapping, why_refused)
}

/// `restoreFrom` can stay in Git for years, and no person looks at it when Git applies it again. So it passes only if it names
/// one of the newest backups, and no other reaches further. Revisions rise also from one cluster to its successor.
fn newer_than<'a>(source: Option<&Backup>, found: &'a [NewestBackup]) -> Option<&'a NewestBackup> {
    let address = source.and_then(|source| source.address.as_ref());
    let (named, others): (Vec<_>, Vec<_>) = found.iter().partition(|it| Some(&it.name) == address);
    let reach = named.iter().filter_map(|it| it.reach()).max();
    let newer = others.into_iter();
    let newer = newer.filter(|other| other.state.is_err() || other.reach() > reach);
    newer.max_by_key(|other| other.reach())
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
        cluster: probe.data.map_or(ClusterId(0), |data| data.cluster),
        log: probe.log,
    };
    guard(view, Phase::Recovering, Reason::Recovering, |found| {
        Some(format!(
            "{}. Instead, {}",
            survivor.why_older(found)?,
            restore_advice(view)
        ))
    })
}

fn restore_advice(view: &ClusterView<'_>) -> String {
    let cluster = &view.observed.cluster;
    format!(
        "run kubectl mainstay -n {} restore {} --replace-data, with --backup NAME or --archive SCHEDULE",
        cluster.namespace, cluster.name
    )
}

/// `why_refused` gets the newest backups. `phase` and `reason` are shown while the search runs.
fn guard(
    view: &ClusterView<'_>,
    phase: Phase,
    reason: Reason,
    why_refused: impl FnOnce(&[NewestBackup]) -> Option<String>,
) -> Option<Decision> {
    let check = search(view)?;
    // The status has room for one check.
    if let Some(waiting) = restore_request::waiting(view) {
        return waiting.wait();
    }
    let found = why_refused(&backup_check::found(view, &check));
    let (refusal, why) = match (found, backup_check::outcome(view, &check)) {
        (Some(why), _) => (
            Reason::BackupsFound,
            format!("{why}. To search again, remove the annotation {BACKUP_CHECK}"),
        ),
        (None, Outcome::Done) => return None,
        (None, Outcome::Running) => {
            return activity(phase, reason, "looking for backups of this cluster").wait();
        }
        (None, Outcome::Hindered(why) | Outcome::Failed(why)) => (
            Reason::BackupsUnreadable,
            format!("the backups of this cluster may have newer data, but cannot be read: {why}"),
        ),
    };
    let message = format!("{why}. {}", consent_advice(view));
    activity(phase, refusal, message).stalled(refusal).wait()
}
