//! Reconciles a schedule: starts the next backup when it is due, and deletes old backups.

mod drill;
mod health;
mod next_action;
mod retention;

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta, Time};
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, ResourceExt};
use mainstay_operator_api::backup::{
    BackupPhase, MainstayBackupScheduleStatus, MainstayBackupSpec,
};
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};

use super::{Error, SCHEDULE};
use crate::context::Context;
use crate::metrics::ObjectName;
use crate::reconcile_common::condition;
use crate::status;
use drill::Drills;
use health::health;
use mainstay_operator_plan::Calendar;
use next_action::{ScheduleAction, next_action};
use retention::{is_finished, phase, surplus};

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
    let backup_api = context.api::<MainstayBackup>(Some(&object_name.namespace));
    let existing = list_backups(&backup_api, &object_name.name).await?;
    let now = Timestamp::now();
    let mut status = new_status(&schedule, &existing);
    let calendar = Calendar::parse(&schedule.spec.schedule);
    let suspension = suspension(context, &schedule).await?;
    let requeue_after = match &calendar {
        Ok(_) if suspension == Some(Suspension::Suspended) => None,
        Ok(_) if suspension == Some(Suspension::Hibernated) => Some(HIBERNATED_INTERVAL),
        Ok(calendar) => {
            back_up(
                &backup_api,
                &schedule,
                &existing,
                calendar,
                &mut status,
                now,
            )
            .await?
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
    };
    let drill = drills.reconcile(&mut status, now).await?;
    for name in surplus(&existing, schedule.spec.keep) {
        if drill.backup_in_use.as_ref() != Some(&name) {
            delete_backup(&backup_api, &name).await?;
        }
    }
    let last = existing.iter().find(|backup| is_finished(backup));
    let last_failed = last.is_some_and(|last| phase(last) == Some(BackupPhase::Failed));
    status.conditions = vec![ready_condition(
        &schedule,
        suspension,
        status.message.as_ref(),
    )];
    status
        .conditions
        .extend(drills.condition(drill.result.as_ref()));
    // A problem of the drill goes into `status.message`, but does not change the condition `Ready`, which is only about backups.
    let problem = drill.result.and_then(Result::err).or(drill.waiting_reason);
    status.message = status.message.or(problem);
    let is_hibernated = suspension == Some(Suspension::Hibernated);
    let calendar = calendar.as_ref().ok();
    let health = health(&schedule, &status, calendar, last_failed, is_hibernated);
    context.metrics.set_backups(object_name, health);
    write_status(&api, &schedule, status).await?;
    if let Some(job) = &drill.finished_job {
        drills.delete_job(job).await?;
    }
    Ok([requeue_after, drill.requeue_after]
        .into_iter()
        .flatten()
        .min())
}

async fn suspension(
    context: &Context,
    schedule: &MainstayBackupSchedule,
) -> Result<Option<Suspension>, Error> {
    if schedule.spec.suspend {
        return Ok(Some(Suspension::Suspended));
    }
    let api = context.api::<MainstayCluster>(schedule.namespace().as_deref());
    let cluster = api.get_opt(&schedule.spec.cluster).await;
    let cluster = cluster.map_err(Error::api("the cluster cannot be read"))?;
    let is_hibernated = cluster.is_some_and(|cluster| cluster.spec.hibernated);
    Ok(is_hibernated.then_some(Suspension::Hibernated))
}

/// Starts a backup if it is due. Returns the time until the next reconcile.
async fn back_up(
    api: &Api<MainstayBackup>,
    schedule: &MainstayBackupSchedule,
    existing: &[MainstayBackup],
    calendar: &Calendar,
    status: &mut MainstayBackupScheduleStatus,
    now: Timestamp,
) -> Result<Option<Duration>, Error> {
    let since = status.last_at.as_ref().map(|time| time.0);
    let since = since.or_else(|| schedule.creation_timestamp().map(|time| time.0));
    let running = existing.iter().find(|backup| !is_finished(backup));
    match next_action(calendar, since.unwrap_or(now), now, running.is_some()) {
        ScheduleAction::Wait(next) => status.next_at = next.map(Time),
        ScheduleAction::Start(due) => {
            create_backup(api, schedule, due).await?;
            status.last_at = Some(Time(now));
            status.next_at = calendar.after(now).map(Time);
        }
        ScheduleAction::Blocked(due) => {
            status.message = running.map(|backup| blocked_message(backup, due));
            return Ok(Some(RETRY_INTERVAL));
        }
    }
    Ok(status.next_at.as_ref().map(|next| time_until(next.0)))
}

/// The backups of the schedule that are not being deleted, newest first.
async fn list_backups(api: &Api<MainstayBackup>, name: &str) -> Result<Vec<MainstayBackup>, Error> {
    let selector = format!("{SCHEDULE}={name}");
    let existing =
        crate::watches::list_readable(api, &ListParams::default().labels(&selector)).await;
    let mut existing = existing
        .map_err(Error::api("the backups cannot be read"))?
        .items;
    existing.retain(|backup| backup.metadata.deletion_timestamp.is_none());
    existing
        .sort_by_key(|backup| std::cmp::Reverse(backup.creation_timestamp().map(|time| time.0)));
    Ok(existing)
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

/// Creates a backup. Its name contains the time when it was due, so a repeated call creates no second backup.
async fn create_backup(
    api: &Api<MainstayBackup>,
    schedule: &MainstayBackupSchedule,
    due: Timestamp,
) -> Result<(), Error> {
    let name = format!("{}-{}", schedule.name_any(), due.strftime("%Y%m%d%H%M"));
    let backup = MainstayBackup {
        metadata: ObjectMeta {
            name: Some(name),
            namespace: schedule.namespace(),
            labels: Some([(SCHEDULE.to_owned(), schedule.name_any())].into()),
            ..ObjectMeta::default()
        },
        spec: MainstayBackupSpec {
            cluster: schedule.spec.cluster.clone(),
            destination: schedule.spec.destination.clone(),
            when_deleted: Retention::Delete,
        },
        status: None,
    };
    match api.create(&PostParams::default(), &backup).await {
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        other => other
            .map(drop)
            .map_err(Error::api("the backup cannot be created")),
    }
}

async fn delete_backup(api: &Api<MainstayBackup>, name: &str) -> Result<(), Error> {
    match api.delete(name, &DeleteParams::default()).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        other => other
            .map(drop)
            .map_err(Error::api("an old backup cannot be deleted")),
    }
}

/// Computes the new status of the schedule from its backups.
fn new_status(
    schedule: &MainstayBackupSchedule,
    existing: &[MainstayBackup],
) -> MainstayBackupScheduleStatus {
    let complete = existing
        .iter()
        .filter(|backup| phase(backup) == Some(BackupPhase::Complete));
    let last = existing.iter().find(|backup| is_finished(backup));
    let failed = last.filter(|backup| phase(backup) == Some(BackupPhase::Failed));
    let old_status = schedule.status.clone().unwrap_or_default();
    let finished_at = |backup: &MainstayBackup| backup.status.as_ref()?.finished_at.clone();
    MainstayBackupScheduleStatus {
        observed_generation: schedule.metadata.generation,
        last_at: old_status.last_at,
        last_success_at: complete
            .clone()
            .next()
            .and_then(finished_at)
            .or(old_status.last_success_at),
        next_at: None,
        backups: complete.map(ResourceExt::name_any).collect(),
        message: failed.map(|backup| {
            let status = backup.status.clone().unwrap_or_default();
            let reason = status.message.unwrap_or_default();
            format!("{} failed: {reason}", backup.name_any())
        }),
        last_drill_at: old_status.last_drill_at,
        next_drill_at: None,
        conditions: Vec::new(),
    }
}

fn ready_condition(
    schedule: &MainstayBackupSchedule,
    suspension: Option<Suspension>,
    message: Option<&String>,
) -> Condition {
    let (condition_status, reason) = match (message, suspension) {
        (Some(_), _) => ("False", "NotOnTime"),
        (None, Some(Suspension::Suspended)) => ("True", "Suspended"),
        (None, Some(Suspension::Hibernated)) => ("True", "ClusterHibernated"),
        (None, None) => ("True", "OnTime"),
    };
    let message = message.cloned().unwrap_or_default();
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
