//! Restore drills: they regularly check that the newest backup can still be restored from its destination.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt;
use kube::api::DeleteParams;
use mainstay_operator_api::backup::{
    BackupPhase, MainstayBackupScheduleStatus, MainstayBackupStatus,
};
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};
use mainstay_operator_observe::restore;

use super::retention::in_phase;
use super::{RETRY_INTERVAL, time_until};
use crate::backups::error::Error;
use crate::backups::pod::{Access, AgentPod};
use crate::backups::progress::{self, Failure, Progress, RestoredSnapshot};
use crate::backups::{job, verifier};
use crate::reconciler::condition;
use crate::reconciler::context::Context;
use mainstay_operator_plan::Calendar;

/// The type of the condition in which a schedule reports the result of its last drill.
pub const RESTORABLE: &str = "Restorable";
/// An annotation on the job of a drill. It contains the name of the backup that the job restores.
const BACKUP_ANNOTATION: &str = "mainstay.dev/backup";
/// A failed drill is repeated after this time.
const RETRY_FAILED_AFTER: SignedDuration = SignedDuration::from_hours(6);

/// The drills of one schedule.
pub struct Drills<'a> {
    pub context: &'a Context,
    pub namespace: &'a str,
    pub schedule: &'a MainstayBackupSchedule,
    /// The backups of the schedule, newest first.
    pub existing: &'a [MainstayBackup],
    pub cluster: Option<&'a MainstayCluster>,
}

/// The result of reconciling the drills.
#[derive(Default)]
pub struct DrillOutcome {
    /// The result of a finished drill. If it is `None`, the condition `Restorable` does not change.
    pub result: Option<Result<String, String>>,
    /// The time until the next reconcile.
    pub requeue_after: Option<Duration>,
    /// Why the pod of the drill cannot start. `None` if it can.
    pub waiting_reason: Option<String>,
    /// The backup that the running drill reads. This backup must not be deleted.
    pub backup_in_use: Option<String>,
    /// The job of the finished drill. It is deleted after its result was written to the status.
    pub finished_job: Option<Job>,
}

impl DrillOutcome {
    /// A drill that runs, or that cannot start for this reason.
    pub fn waiting(reason: Option<String>) -> DrillOutcome {
        DrillOutcome {
            requeue_after: Some(RETRY_INTERVAL),
            waiting_reason: reason.map(|reason| format!("the restore drill waits: {reason}")),
            ..DrillOutcome::default()
        }
    }

    fn failed(reason: String) -> DrillOutcome {
        DrillOutcome {
            result: Some(Err(reason)),
            ..DrillOutcome::default()
        }
    }
}

impl Drills<'_> {
    /// Tracks the running drill, or starts the next one if it is due.
    pub async fn reconcile(
        &self,
        status: &mut MainstayBackupScheduleStatus,
        now: Timestamp,
    ) -> Result<DrillOutcome, Error> {
        let api = self.context.api::<Job>(Some(self.namespace));
        let name = job::name(self.schedule, job::DRILL);
        let uid = self.schedule.metadata.uid.as_deref();
        if let Some(job) = progress::find(&api, &name, uid).await? {
            return self.follow(&job, status, now).await;
        }
        let Some(drill_spec) = &self.schedule.spec.restore_drill else {
            return Ok(DrillOutcome::default());
        };
        if self.schedule.spec.suspend {
            return Ok(DrillOutcome::default());
        }
        let calendar = match Calendar::parse(&drill_spec.schedule) {
            Ok(calendar) => calendar,
            Err(reason) => {
                let reason = format!("spec.restoreDrill.schedule cannot be parsed: {reason}");
                return Ok(DrillOutcome::failed(reason));
            }
        };
        let due = due(&calendar, self.schedule);
        status.next_drill_at = due.map(Time);
        match (due, self.newest_complete_backup()) {
            (Some(due), Some(backup)) if due <= now => self.begin(backup, status, now).await,
            (Some(due), _) if due > now => Ok(DrillOutcome {
                requeue_after: Some(time_until(due)),
                ..DrillOutcome::default()
            }),
            // If a drill is due but there is no backup yet, the first backup triggers another reconcile.
            _ => Ok(DrillOutcome::default()),
        }
    }

    fn newest_complete_backup(&self) -> Option<&MainstayBackup> {
        in_phase(self.existing, BackupPhase::Complete).next()
    }

    async fn begin(
        &self,
        backup: &MainstayBackup,
        status: &mut MainstayBackupScheduleStatus,
        now: Timestamp,
    ) -> Result<DrillOutcome, Error> {
        let client = &self.context.client;
        let destination = backup.destination_with_key();
        if let Err(missing) = restore::check_destination(client, self.namespace, &destination).await
        {
            status.last_drill_at = Some(Time(now));
            return Ok(DrillOutcome {
                requeue_after: Some(time_until(now + RETRY_FAILED_AFTER)),
                ..DrillOutcome::failed(missing)
            });
        }
        let job = self.render(backup).await?;
        progress::create(&self.context.api(Some(self.namespace)), &job).await?;
        Ok(DrillOutcome {
            backup_in_use: Some(backup.name_any()),
            ..DrillOutcome::waiting(None)
        })
    }

    async fn render(&self, backup: &MainstayBackup) -> Result<Job, Error> {
        let pod = AgentPod::new(
            self.context,
            self.namespace,
            (backup.destination_with_key(), Access::ReadOrDelete),
            self.schedule.spec.pod_template.as_ref(),
            self.cluster.map(|cluster| &cluster.spec),
        )
        .await?;
        let verifier = verifier::choose(self.context, backup, self.cluster).await;
        let mut job = job::drill(&pod, backup, self.schedule, verifier)?;
        job.annotations_mut()
            .insert(BACKUP_ANNOTATION.to_owned(), backup.name_any());
        Ok(job)
    }

    async fn follow(
        &self,
        job: &Job,
        status: &mut MainstayBackupScheduleStatus,
        now: Timestamp,
    ) -> Result<DrillOutcome, Error> {
        let name = job
            .annotations()
            .get(BACKUP_ANNOTATION)
            .cloned()
            .unwrap_or_default();
        let progress = progress::follow(self.context, self.namespace, job).await?;
        let found = match progress {
            Progress::Running(reason) => {
                if let Some(newest) = self.newest_complete_backup().filter(|_| reason.is_some()) {
                    let api = self.context.api(Some(self.namespace));
                    progress::delete_if_outdated(&api, job, &self.render(newest).await?).await?;
                }
                return Ok(DrillOutcome {
                    backup_in_use: Some(name),
                    ..DrillOutcome::waiting(reason)
                });
            }
            Progress::Complete(found) => Ok(found),
            Progress::Failed(Failure { reason, .. }) => Err(reason),
        };
        let Some(backup) = self
            .existing
            .iter()
            .find(|backup| backup.name_any() == name)
        else {
            // Somebody has deleted the backup during the drill. This does not count as a failed drill.
            return Ok(DrillOutcome {
                requeue_after: Some(RETRY_INTERVAL),
                finished_job: Some(job.clone()),
                ..DrillOutcome::default()
            });
        };
        let backup_status = backup.status.clone().unwrap_or_default();
        let result = found.and_then(|found| compare(&backup_status, &found));
        status.last_drill_at = Some(Time(now));
        Ok(DrillOutcome {
            result: Some(match result {
                Ok(()) => Ok(format!("{name} was restored")),
                Err(reason) => Err(format!("{name} cannot be restored: {reason}")),
            }),
            requeue_after: Some(RETRY_INTERVAL),
            finished_job: Some(job.clone()),
            ..DrillOutcome::default()
        })
    }

    /// Deletes the job of a finished drill.
    pub async fn delete_job(&self, job: &Job) -> Result<(), Error> {
        let api = self.context.api::<Job>(Some(self.namespace));
        progress::delete(&api, job, DeleteParams::background()).await
    }

    /// The condition `Restorable`. `None` if the schedule has no drills.
    pub fn condition(&self, result: Option<&Result<String, String>>) -> Option<Condition> {
        self.schedule.spec.restore_drill.as_ref()?;
        let previous = restorable(self.schedule);
        let (condition_status, message) = match result {
            None => return previous.cloned(),
            Some(Ok(message)) => (("True", "Restored"), message),
            Some(Err(message)) => (("False", "NotRestored"), message),
        };
        let message = message.clone();
        Some(condition(
            previous,
            self.schedule,
            RESTORABLE,
            condition_status,
            message,
        ))
    }
}

/// The condition `Restorable` in the status of the schedule.
fn restorable(schedule: &MainstayBackupSchedule) -> Option<&Condition> {
    let mut conditions = schedule.status.iter().flat_map(|status| &status.conditions);
    conditions.find(|condition| condition.type_ == RESTORABLE)
}

/// When the next drill is due.
fn due(calendar: &Calendar, schedule: &MainstayBackupSchedule) -> Option<Timestamp> {
    let status = schedule.status.as_ref();
    let last = status.and_then(|status| Some(status.last_drill_at.as_ref()?.0));
    let since = last.or_else(|| Some(schedule.creation_timestamp()?.0))?;
    let failed = restorable(schedule).is_some_and(|condition| condition.status == "False");
    let retry_at = failed.then(|| since + RETRY_FAILED_AFTER);
    [calendar.after(since), retry_at]
        .into_iter()
        .flatten()
        .min()
}

/// Checks that the drill has found the same checksum, revision and number of keys as the status of the backup reports.
fn compare(expected: &MainstayBackupStatus, found: &RestoredSnapshot) -> Result<(), String> {
    let restored = found.restored;
    let number = |number: i64| number.to_string();
    let pairs = [
        (
            "SHA-256",
            expected.sha256.clone(),
            Some(found.outcome.stored.sha256.clone()),
        ),
        (
            "revision",
            expected.revision.map(number),
            restored.map(|restored| number(restored.revision)),
        ),
        (
            "number of keys",
            expected.keys.map(number),
            restored.map(|restored| number(restored.keys)),
        ),
    ];
    for (what, expected, found) in pairs {
        if let (Some(expected), Some(found)) = (expected, found)
            && expected != found
        {
            return Err(format!("its {what} was {expected} and is now {found}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
