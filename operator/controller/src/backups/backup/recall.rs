//! A backup that was deleted and applied again, without its status, still means the same file.
//!
//! Tools such as Velero keep annotations, so the operator copies the result of a backup into one. A manifest from Git has no
//! such annotation. Then a job looks for the file in the destination.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use mainstay_operator_agent::FileName;
use mainstay_operator_api::backup::{BackupPhase, MainstayBackupStatus};
use mainstay_operator_api::{MainstayBackup, MainstayCluster};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{BackupReconciler, RETRY_INTERVAL, Requeue};
use crate::backups::error::Error;
use crate::backups::labels::SCHEDULE;
use crate::backups::pod::Access;
use crate::backups::progress::{self, Failure, Progress};
use crate::backups::{file, job, verifier};

/// The annotation with a [`Memory`] as JSON.
const RESULT: &str = "mainstay.dev/result";
/// A job that could not read the destination is repeated this long after its start.
const REPEAT_AFTER: SignedDuration = SignedDuration::from_mins(2);

#[derive(Serialize, Deserialize)]
struct Memory {
    /// People copy a resource, with its annotations, to create one with another name.
    name: String,
    status: MainstayBackupStatus,
}

/// The state of the search for the file of an earlier backup with the same name.
pub enum Search {
    /// There is no such file.
    Over,
    /// The search has just ended, and its result is in the status.
    Recorded,
    /// Says what the search waits for.
    Waiting(String),
}

impl BackupReconciler<'_> {
    /// The status that the annotation contains.
    pub fn remembered(&self) -> Option<MainstayBackupStatus> {
        let memory: Memory = serde_json::from_str(self.backup.annotations().get(RESULT)?).ok()?;
        // The right to change annotations must not give access to other files.
        let is_own =
            |path: &String| FileName::parse(path).is_some_and(|file| file.backup == memory.name);
        let is_valid = match memory.status.phase? {
            BackupPhase::Complete => memory.status.path.as_ref().is_some_and(is_own),
            BackupPhase::Failed => memory.status.path.is_none(),
            _ => false,
        };
        (is_valid && memory.name == self.backup.name_any()).then_some(memory.status)
    }

    /// Copies the status of a finished backup into the annotation. If a person applies a failed backup again, it is tried
    /// again. But a failed backup of a schedule stays failed, because its time has passed.
    pub async fn remember(&self, status: &MainstayBackupStatus) -> Result<(), Error> {
        let is_final = status.phase == Some(BackupPhase::Complete)
            || self.backup.labels().contains_key(SCHEDULE);
        let text = serde_json::to_string(&Memory {
            name: self.backup.name_any(),
            status: MainstayBackupStatus {
                observed_generation: None,
                searched_at: None,
                conditions: Vec::new(),
                message: status
                    .message
                    .clone()
                    .filter(|_| status.phase == Some(BackupPhase::Failed)),
                ..status.clone()
            },
        })?;
        let is_written = self.backup.annotations().get(RESULT) == Some(&text);
        if !is_final || is_written || self.remembered().is_some() {
            return Ok(());
        }
        let patch = json!({"metadata": {"uid": self.backup.uid(), "annotations": {RESULT: text}}});
        let (api, name) = (self.api::<MainstayBackup>(), self.backup.name_any());
        let patched = api
            .patch(&name, &PatchParams::default(), &Patch::Merge(&patch))
            .await;
        patched.map(drop).map_err(Error::api(
            "the result cannot be written into an annotation",
        ))
    }

    /// The file that the annotation names can have been deleted since. The backup counts as complete during this check, so that
    /// a restore does not wait for it.
    pub async fn check_inherited_file(&self) -> Requeue {
        let mut status = self.status();
        if file::inherited(self.backup).is_none() || status.searched_at.is_some() {
            // The message of a complete backup is an obstacle that no longer exists.
            if status.phase == Some(BackupPhase::Complete) && status.message.take().is_some() {
                self.write_status(status).await?;
            }
            return Ok(None);
        }
        let cluster = self.cluster().await?;
        let wanted = job::on_file(
            &self.pod_without_key(cluster.as_ref()).await?,
            self.backup,
            job::CHECK,
        )?;
        let Some(job) = self.job(job::CHECK).await? else {
            progress::create(&self.api(), &wanted).await?;
            return Ok(Some(RETRY_INTERVAL));
        };
        status.message = match progress::follow_agent(self.context, self.namespace, &job).await? {
            Progress::Complete(()) => None,
            Progress::Failed(failure) if failure.lacks_file => {
                // Without a path, nothing erases the file if it appears later.
                let path = status.path.take().unwrap_or_default();
                status.phase = Some(BackupPhase::Failed);
                Some(format!(
                    "the backup was applied again, but its file {path} no longer exists"
                ))
            }
            Progress::Running(None) => return Ok(Some(RETRY_INTERVAL)),
            Progress::Running(Some(reason)) => {
                progress::delete_if_outdated(&self.api(), &job, &wanted).await?;
                return self
                    .report(format!("the check of the file waits: {reason}"))
                    .await;
            }
            Progress::Failed(Failure { reason, .. }) => {
                self.repeat_later(&job).await?;
                return self
                    .report(format!("the check of the file has failed: {reason}"))
                    .await;
            }
        };
        status.searched_at = Some(Time(Timestamp::now()));
        self.write_status(status).await?;
        self.delete_job(&job).await.map(|()| None)
    }

    /// Looks for the file while the cluster is not available. Otherwise the job that takes the backup does that.
    pub async fn search(&self, cluster: Option<&MainstayCluster>) -> Result<Search, Error> {
        let mut status = self.status();
        if !file::may_exist(self.backup) || status.searched_at.is_some() {
            return Ok(Search::Over);
        }
        let verifier = verifier::choose(self.context, self.backup, cluster).await;
        let wanted = job::find(
            &self.pod(cluster, Access::ReadOrDelete).await?,
            self.backup,
            verifier,
        )?;
        let searching = || {
            Search::Waiting(
                "a job looks for the file of an earlier backup with this name".to_owned(),
            )
        };
        let Some(job) = self.job(job::FIND).await? else {
            progress::create(&self.api(), &wanted).await?;
            return Ok(searching());
        };
        match progress::follow(self.context, self.namespace, &job).await? {
            Progress::Complete(found) => {
                self.complete(status, found).await.map(|_| Search::Recorded)
            }
            Progress::Failed(failure) if failure.lacks_file => {
                status.searched_at = Some(Time(Timestamp::now()));
                self.write_status(status).await?;
                self.delete_job(&job).await.map(|()| Search::Recorded)
            }
            Progress::Running(None) => Ok(searching()),
            Progress::Running(Some(reason)) => {
                progress::delete_if_outdated(&self.api(), &job, &wanted).await?;
                Ok(Search::Waiting(format!(
                    "the search for an earlier file waits: {reason}"
                )))
            }
            Progress::Failed(Failure { reason, .. }) => {
                self.repeat_later(&job).await?;
                Ok(Search::Waiting(format!(
                    "the search for an earlier file has failed: {reason}"
                )))
            }
        }
    }

    /// Deletes a failed job after a pause. The next reconcile creates it again.
    async fn repeat_later(&self, job: &Job) -> Result<(), Error> {
        let age = job
            .creation_timestamp()
            .map(|time| Timestamp::now().duration_since(time.0));
        match age.is_some_and(|age| age >= REPEAT_AFTER) {
            true => self.delete_job(job).await,
            false => Ok(()),
        }
    }
}
