//! Restore drills: they regularly check that the newest backup can still be restored from its destination.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt;
use kube::api::DeleteParams;
use mainstay_operator_act::render::ClusterInfo;
use mainstay_operator_api::backup::{
    BackupPhase, MainstayBackupScheduleStatus, MainstayBackupStatus,
};
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};
use mainstay_operator_observe::restore;

use super::retention::phase;
use super::{RETRY_INTERVAL, time_until};
use crate::backups::job::{self, JobContext};
use crate::backups::progress::{self, Progress, RestoredSnapshot};
use crate::backups::{Error, scratch};
use crate::context::Context;
use crate::reconcile_common::condition;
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
        let name = job::name(self.schedule, "drill");
        let uid = self.schedule.metadata.uid.as_deref();
        match progress::find(&api, &name, uid).await {
            Ok(Some(job)) => return self.follow(&job, status, now).await,
            Ok(None) => {}
            Err(foreign @ Error::Foreign(_)) => {
                return Ok(DrillOutcome::failed(foreign.to_string()));
            }
            Err(error) => return Err(error),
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
        let mut existing = self.existing.iter();
        existing.find(|backup| phase(backup) == Some(BackupPhase::Complete))
    }

    async fn begin(
        &self,
        backup: &MainstayBackup,
        status: &mut MainstayBackupScheduleStatus,
        now: Timestamp,
    ) -> Result<DrillOutcome, Error> {
        let Some(image) = &self.context.settings.operator_image else {
            return Ok(DrillOutcome::default());
        };
        let client = &self.context.client;
        let destination = &backup.spec.destination;
        if let Err(missing) = restore::check_destination(client, self.namespace, destination).await
        {
            status.last_drill_at = Some(Time(now));
            return Ok(DrillOutcome {
                requeue_after: Some(time_until(now + RETRY_FAILED_AFTER)),
                ..DrillOutcome::failed(missing)
            });
        }
        let clusters = self.context.api::<MainstayCluster>(Some(self.namespace));
        let cluster = clusters.get_opt(&backup.spec.cluster).await;
        let cluster = cluster.map_err(Error::api("the cluster cannot be read"))?;
        let cluster = cluster.map(|cluster| cluster.spec);
        // Backups of a deleted cluster are still checked, with default settings.
        let spec = cluster.clone().unwrap_or_default();
        let info = ClusterInfo {
            name: &backup.spec.cluster,
            namespace: self.namespace,
            uid: "",
            annotations: &BTreeMap::new(),
            spec: &spec,
            settings: &self.context.settings,
        };
        let job_context = JobContext {
            backup,
            cluster: cluster.as_ref(),
            settings: &self.context.settings,
            operator_image: image,
        };
        let snapshot_bytes = size(backup).unwrap_or_else(|| spec.quota_bytes());
        let scratch =
            scratch::volume(client, self.namespace, info.name, &spec, snapshot_bytes).await;
        let mut job = job::drill(&job_context, self.schedule, &info.image(), scratch)?;
        let name = backup.name_any();
        job.annotations_mut()
            .insert(BACKUP_ANNOTATION.to_owned(), name.clone());
        progress::create(&self.context.api(Some(self.namespace)), &job).await?;
        Ok(DrillOutcome {
            requeue_after: Some(RETRY_INTERVAL),
            backup_in_use: Some(name),
            ..DrillOutcome::default()
        })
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
                return Ok(DrillOutcome {
                    requeue_after: Some(RETRY_INTERVAL),
                    waiting_reason: reason
                        .map(|reason| format!("the restore drill waits: {reason}")),
                    backup_in_use: Some(name),
                    ..DrillOutcome::default()
                });
            }
            Progress::Complete(found) => Ok(found),
            Progress::Failed(reason) => Err(reason),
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

/// The size of the stored file.
fn size(backup: &MainstayBackup) -> Option<u64> {
    u64::try_from(backup.status.as_ref()?.bytes?).ok()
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
            Some(found.stored.sha256.clone()),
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
