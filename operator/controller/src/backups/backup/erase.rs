//! Deletes the file of a backup that is being deleted, if the backup has `whenDeleted: Delete`.

use std::time::Duration;

use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt;
use kube::api::DeleteParams;

use super::{BackupReconciler, FINALIZER, RETRY_INTERVAL};
use crate::backups::Error;
use crate::backups::job::{self, JobContext};
use crate::backups::progress::{self, Progress};

impl BackupReconciler<'_> {
    /// Reconciles a backup that is being deleted: a job deletes its file, and then this function removes the finalizer.
    pub async fn delete(&self) -> Result<Option<Duration>, Error> {
        let mut finalizers = self.backup.finalizers().iter();
        if !finalizers.any(|finalizer| finalizer == FINALIZER) {
            return Ok(None);
        }
        // Every backup that has started can have a file, even a failed one.
        let status = self.backup.status.as_ref();
        let has_started = status.is_some_and(|status| status.started_at.is_some());
        let image = self.context.settings.operator_image.as_ref();
        let Some(image) = image.filter(|_| has_started) else {
            self.set_finalizer(false).await?;
            return Ok(None);
        };
        if self.stop_take_job().await? {
            return Ok(Some(RETRY_INTERVAL));
        }
        match self.job("erase").await {
            Ok(None) => return self.begin_erase(image).await,
            Ok(Some(job)) if progress::has_condition(&job, "Complete") => {
                self.set_finalizer(false).await?;
                return Ok(None);
            }
            Ok(Some(job)) => self.follow_erase(&job).await?,
            Err(foreign @ Error::Foreign(_)) => {
                self.report_remaining_file(&foreign.to_string()).await?
            }
            Err(error) => return Err(error),
        }
        Ok(Some(RETRY_INTERVAL))
    }

    /// Stops the job that takes the backup. Otherwise the job could store the file again after the file was deleted. Returns
    /// whether the job still runs.
    async fn stop_take_job(&self) -> Result<bool, Error> {
        let job = match self.job("take").await {
            Err(Error::Foreign(_)) => None,
            other => other?,
        };
        let has_ended = |job: &Job| {
            ["Complete", "Failed"]
                .iter()
                .any(|kind| progress::has_condition(job, kind))
        };
        let Some(job) = job.filter(|job| !has_ended(job)) else {
            return Ok(false);
        };
        // With foreground deletion, the job exists until its pods have ended.
        progress::delete(&self.api(), &job, DeleteParams::foreground()).await?;
        let reason = "the job that takes the backup is being stopped";
        self.report_remaining_file(reason).await?;
        Ok(true)
    }

    async fn begin_erase(&self, image: &str) -> Result<Option<Duration>, Error> {
        let cluster = self.cluster().await?;
        let job_context = JobContext {
            backup: self.backup,
            cluster: cluster.as_ref().map(|cluster| &cluster.spec),
            settings: &self.context.settings,
            operator_image: image,
        };
        let job = job::erase(&job_context)?;
        match progress::create(&self.api(), &job).await {
            // No job can be created in this namespace any more, so keep the file.
            Err(error) if error.is_namespace_terminating() => {
                tracing::warn!(
                    backup = self.backup.name_any(),
                    namespace = self.namespace,
                    "the namespace is being deleted: the backup file is not deleted"
                );
                self.set_finalizer(false).await?;
                Ok(None)
            }
            other => other.map(|()| Some(RETRY_INTERVAL)),
        }
    }

    /// Reports why the job that deletes the file cannot run or has failed. Deletes a failed job, so that the next reconcile
    /// creates another one.
    async fn follow_erase(&self, job: &Job) -> Result<(), Error> {
        match progress::follow(self.context, self.namespace, job).await? {
            Progress::Failed(reason) => {
                tracing::warn!(
                    backup = self.backup.name_any(),
                    namespace = self.namespace,
                    reason,
                    "cannot delete the backup file; trying again"
                );
                self.report_remaining_file(&reason).await?;
                progress::delete(&self.api(), job, DeleteParams::background()).await
            }
            Progress::Running(Some(reason)) => self.report_remaining_file(&reason).await,
            Progress::Running(None) | Progress::Complete(_) => Ok(()),
        }
    }

    /// Writes into the status why the file still exists.
    async fn report_remaining_file(&self, reason: &str) -> Result<(), Error> {
        let mut status = self.backup.status.clone().unwrap_or_default();
        status.message = Some(format!(
            "the file is not deleted yet: {reason}. The operator tries again. To keep the file, remove the finalizer {FINALIZER}"
        ));
        self.write_status(status).await
    }
}

#[cfg(test)]
mod tests;
