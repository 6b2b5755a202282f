//! Reconciles a schedule: starts the next backup when it is due, and deletes old backups.

mod archiver;
mod backups;
mod drill;
mod health;
mod next_action;
mod retention;
mod unfinished;

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Api, ResourceExt};
use mainstay_operator_api::backup::{BackupPhase, MainstayBackupScheduleStatus};
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};

use super::error::Error;
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::{condition, status};
use drill::{DrillOutcome, Drills};
use health::health;
use mainstay_operator_plan::Calendar;
use next_action::{ScheduleAction, next_action};
use retention::{Lineage, in_phase, surplus};
use unfinished::Unfinished;

/// The time between two checks of a running backup or drill. Usually a watch reports the end before the next check.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The time between two checks of a hibernated cluster. If a backup was due during the hibernation, it starts at most
/// this long after the cluster wakes.
const HIBERNATED_INTERVAL: Duration = Duration::from_secs(300);

/// Why a schedule starts no backups now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Suspension {
    /// `spec.suspend` is set.
    Suspended,
    /// The cluster is hibernated, so no member can send a backup.
    Hibernated,
}

pub async fn reconcile(
    context: &Context,
    object_name: &ObjectName,
) -> Result<Option<Duration>, Error> {
    let api = context.api::<MainstayBackupSchedule>(Some(&object_name.namespace));
    let found = api.get_opt(&object_name.name).await;
    let Some(schedule) = found.map_err(Error::api("the schedule cannot be read"))? else {
        context.metrics.remove_backups(object_name);
        return Ok(None);
    };
    if schedule.metadata.deletion_timestamp.is_some() {
        return Ok(None);
    }
    let existing = backups::list(context, &schedule).await?;
    let now = Timestamp::now();
    let unfinished = Unfinished {
        schedule: &schedule,
        existing: &existing,
        now,
    };
    // From here on, an error goes into the status. It must stop neither the other tasks nor the metrics.
    let clusters = context.api::<MainstayCluster>(Some(&object_name.namespace));
    let cluster = clusters.get_opt(&schedule.spec.cluster).await;
    let cluster_error = cluster
        .as_ref()
        .err()
        .map(|error| format!("the cluster cannot be read: {error}"));
    let cluster = cluster.ok().flatten();
    let lineage = Lineage::of(&existing, cluster.as_ref());
    let mut status = new_status(&schedule, &existing, &lineage);
    status.message = cluster_error.or_else(|| unfinished.problem());
    let calendar = Calendar::parse(&schedule.spec.schedule);
    let suspension = suspension(&schedule, cluster.as_ref());
    let requeue_after = match &calendar {
        Ok(_) if suspension == Some(Suspension::Suspended) => None,
        Ok(_) if suspension == Some(Suspension::Hibernated) => Some(HIBERNATED_INTERVAL),
        Ok(calendar) => {
            if let Err(error) = back_up(context, &unfinished, calendar, &mut status).await {
                status.message = Some(error.to_string());
            }
            status.next_at.as_ref().map(|next| time_until(next.0))
        }
        Err(reason) => {
            status.message = Some(format!("spec.schedule cannot be parsed: {reason}"));
            None
        }
    };
    let drills = Drills {
        context,
        namespace: &object_name.namespace,
        schedule: &schedule,
        existing: &existing,
        cluster: cluster.as_ref(),
    };
    let drill = drills.reconcile(&mut status, now).await;
    let drill = drill.unwrap_or_else(|error| DrillOutcome::waiting(Some(error.to_string())));
    let mut surplus = surplus(&existing, &lineage, schedule.spec.keep);
    surplus.retain(|name| drill.backup_in_use.as_ref() != Some(name));
    let old = existing
        .iter()
        .filter(|backup| surplus.contains(&backup.name_any()));
    let old = old.chain(unfinished.replaced()).collect();
    if let Err(error) = backups::delete(context, old).await {
        status.message.get_or_insert(error.to_string());
    }
    let needs_check = status.message.is_some() || unfinished.blocking().is_some();
    status.conditions = vec![ready_condition(
        &schedule,
        suspension,
        &lineage,
        status.message.as_ref(),
    )];
    status
        .conditions
        .extend(drills.condition(drill.result.as_ref()));
    // A problem of the drill goes into `status.message`, but does not change the condition `Ready`, which is only about backups.
    let problem = drill.result.and_then(Result::err).or(drill.waiting_reason);
    status.message = status.message.or(problem);
    let is_hibernated = suspension == Some(Suspension::Hibernated);
    let (calendar, last_failed) = (calendar.as_ref().ok(), unfinished.last_failed().is_some());
    let mut health = health(&schedule, &status, calendar, last_failed, is_hibernated);
    let archive = archiver::reconcile(context, &schedule).await;
    if let Some(archive) = &archive {
        status.conditions.push(archive.condition(&schedule));
        status.archive = Some(archive.status.clone());
        health.archived = archive.restorable_until();
        health.archive_problem = health
            .archived
            .and(Some(i64::from(archive.state != archiver::State::Running)));
        health.archive_gap = archive.status.gap_at.as_ref().map(|time| time.0);
        health.unrestorable_stores = health
            .archived
            .and(Some(archive.status.unrestorable_stores.unwrap_or(0)));
        health.damaged_files = health
            .archived
            .and(Some(archive.status.damaged_files.unwrap_or(0)));
    }
    context.metrics.set_backups(object_name, health);
    write_status(&api, &schedule, status).await?;
    if let Some(job) = &drill.finished_job {
        drills.delete_job(job).await?;
    }
    let delays = [
        requeue_after,
        drill.requeue_after,
        archive.map(|archive| archive.requeue_after),
        needs_check.then_some(RETRY_INTERVAL),
    ];
    Ok(delays.into_iter().flatten().min())
}

fn suspension(
    schedule: &MainstayBackupSchedule,
    cluster: Option<&MainstayCluster>,
) -> Option<Suspension> {
    if schedule.spec.suspend {
        return Some(Suspension::Suspended);
    }
    let is_hibernated = cluster.is_some_and(|cluster| cluster.spec.hibernated);
    is_hibernated.then_some(Suspension::Hibernated)
}

/// Starts a backup if it is due.
async fn back_up(
    context: &Context,
    unfinished: &Unfinished<'_>,
    calendar: &Calendar,
    status: &mut MainstayBackupScheduleStatus,
) -> Result<(), Error> {
    let (schedule, now) = (unfinished.schedule, unfinished.now);
    // No backup is due before the schedule was created. Its name could be that of a backup that Velero is about to restore.
    let since = status.last_at.clone().max(schedule.creation_timestamp());
    let since = since.map_or(now, |time| time.0);
    let blocking = unfinished.blocking();
    let name = match next_action(calendar, since, now, blocking.is_some()) {
        ScheduleAction::Start(due) => backups::due_name(schedule, due),
        ScheduleAction::Wait(_) if blocking.is_none() && unfinished.is_corrected() => {
            backups::extra_name(schedule, now)
        }
        ScheduleAction::Wait(next) => {
            status.next_at = next.map(Time);
            return Ok(());
        }
        ScheduleAction::Blocked(due) => {
            status.message = blocking.map(|backup| blocked_message(backup, due));
            return Ok(());
        }
    };
    backups::create(context, schedule, name).await?;
    status.last_at = Some(Time(now));
    status.next_at = calendar.after(now).map(Time);
    Ok(())
}

fn time_until(next: Timestamp) -> Duration {
    let left = next.duration_since(Timestamp::now());
    let left = Duration::try_from(left).unwrap_or_default();
    left.max(Duration::from_secs(1))
}

fn blocked_message(backup: &MainstayBackup, due: Timestamp) -> String {
    let name = backup.name_any();
    let status = backup.status.clone().unwrap_or_default();
    let reason = status.message.unwrap_or_default();
    let reason = match reason.is_empty() {
        true => "it is still running".to_owned(),
        false => reason,
    };
    format!("a backup has been due since {due}, but waits for {name}: {reason}")
}

/// Computes the new status of the schedule from its backups. So a schedule that was applied again gets it back.
fn new_status(
    schedule: &MainstayBackupSchedule,
    existing: &[MainstayBackup],
    lineage: &Lineage<'_>,
) -> MainstayBackupScheduleStatus {
    let complete = in_phase(existing, BackupPhase::Complete);
    let old_status = schedule.status.clone().unwrap_or_default();
    let finished_at = |backup: &MainstayBackup| backup.status.as_ref()?.finished_at.clone();
    let started_at = |backup: &MainstayBackup| backup.status.as_ref()?.started_at.clone();
    MainstayBackupScheduleStatus {
        observed_generation: schedule.metadata.generation,
        last_at: old_status
            .last_at
            .or_else(|| existing.iter().find_map(started_at)),
        last_success_at: complete
            .clone()
            .find_map(finished_at)
            .or(old_status.last_success_at),
        backups: complete.map(ResourceExt::name_any).collect(),
        former_backups: lineage
            .former
            .iter()
            .map(|backup| backup.name_any())
            .collect(),
        last_drill_at: old_status.last_drill_at,
        ..MainstayBackupScheduleStatus::default()
    }
}

fn ready_condition(
    schedule: &MainstayBackupSchedule,
    suspension: Option<Suspension>,
    lineage: &Lineage<'_>,
    problem: Option<&String>,
) -> Condition {
    let warning = lineage.not_continued().map(|backup| {
        let (backup, cluster) = (backup.name_any(), &schedule.spec.cluster);
        format!(
            "{backup} is of a former cluster {cluster}, and the cluster of today was not restored from it. The schedule keeps \
             the backups in status.formerBackups. Restore one of them, or delete them if you do not need their data"
        )
    });
    let (condition_status, reason) = match (problem, suspension) {
        (Some(_), _) => ("False", "NotOnTime"),
        (None, Some(Suspension::Suspended)) => ("True", "Suspended"),
        (None, Some(Suspension::Hibernated)) => ("True", "ClusterHibernated"),
        (None, None) if warning.is_some() => ("True", "ClusterReplaced"),
        (None, None) => ("True", "OnTime"),
    };
    let message = problem.cloned().or(warning).unwrap_or_default();
    let before = schedule.status.iter().flat_map(|status| &status.conditions);
    let before = before.filter(|known| known.type_ == "Ready");
    condition(
        before,
        schedule,
        "Ready",
        (condition_status, reason),
        message,
    )
}

async fn write_status(
    api: &Api<MainstayBackupSchedule>,
    schedule: &MainstayBackupSchedule,
    status: MainstayBackupScheduleStatus,
) -> Result<(), Error> {
    if schedule.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let written = status::apply(api, schedule, &status).await;
    written.map_err(Error::api("the status cannot be written"))
}
