//! Deletes the file of a backup that is being deleted, if the backup has `whenDeleted: Delete`.

use kube::ResourceExt;
use kube::api::{DeleteParams, PostParams};
use mainstay_operator_api::MainstayBackup;
use mainstay_operator_api::backup::BackupPhase;

use super::{BackupReconciler, FINALIZER, RETRY_INTERVAL, Requeue};
use crate::backups::error::Error;
use crate::backups::progress::{self, Failure, Progress};
use crate::backups::{file, job};

impl BackupReconciler<'_> {
    /// Reconciles a backup that is being deleted: a job deletes its file, and then this function removes the finalizer.
    pub async fn delete(&self) -> Requeue {
        let mut finalizers = self.backup.finalizers().iter();
        if !finalizers.any(|finalizer| finalizer == FINALIZER) {
            return Ok(None);
        }
        // Every backup that has started can have a file, even a failed one.
        if self.status().started_at.is_none() || self.context.settings.operator_image.is_none() {
            return self.release().await;
        }
        if !file::may_erase(self.backup) {
            return self
                .keep_file("it may belong to a backup in another namespace")
                .await;
        }
        let take = self.own_job(job::TAKE).await?;
        if let Some(job) = take.filter(|job| !progress::has_ended(job)) {
            if !self.backup.is_finished()
                && !progress::has_run(self.context, self.namespace, &job).await?
            {
                self.delete_job(&job).await?;
                return self.release().await;
            }
            // The job could store the file again. With foreground deletion, it exists until its pods have ended.
            progress::delete(&self.api(), &job, DeleteParams::foreground()).await?;
            return self
                .report("the job that takes the backup is being stopped".to_owned())
                .await;
        }
        match self.erase().await {
            // No job can be created in this namespace any more.
            Err(error) if error.is_namespace_terminating() => {
                self.keep_file("the namespace is being deleted").await
            }
            Err(Error::Missing(reason)) if !self.has_file() => self.keep_file(&reason).await,
            other => other,
        }
    }

    /// Whether the backup is known to have a file. If not, its destination may be a mistake that no job can ever reach.
    fn has_file(&self) -> bool {
        self.status().phase == Some(BackupPhase::Complete)
    }

    async fn erase(&self) -> Requeue {
        let job = self.job(job::ERASE).await?;
        if job.is_none() && self.is_kind_being_deleted().await? {
            return self
                .keep_file("the CustomResourceDefinition is being deleted")
                .await;
        }
        let wanted = async || {
            let cluster = self.cluster().await?;
            let pod = self.pod(cluster.as_ref()).await?;
            Ok::<_, Error>(job::on_file(&pod, self.backup, job::ERASE)?)
        };
        let Some(job) = job else {
            progress::create(&self.api(), &wanted().await?).await?;
            return Ok(Some(RETRY_INTERVAL));
        };
        match progress::follow_agent(self.context, self.namespace, &job).await? {
            Progress::Complete(()) => self.release().await,
            Progress::Running(None) => Ok(Some(RETRY_INTERVAL)),
            Progress::Running(Some(reason)) => {
                progress::delete_if_outdated(&self.api(), &job, &wanted().await?).await?;
                self.report(reason).await
            }
            Progress::Failed(Failure { reason, .. }) if !self.has_file() => {
                self.keep_file(&reason).await
            }
            Progress::Failed(Failure { reason, .. }) => {
                let requeue_after = self.report(reason).await?;
                // The next reconcile creates another job.
                self.delete_job(&job).await.map(|()| requeue_after)
            }
        }
    }

    /// Kubernetes deletes all backups with their definition, but nobody has asked to delete their files. The operator may not
    /// read the definition, so it asks whether a backup could be created.
    async fn is_kind_being_deleted(&self) -> Result<bool, Error> {
        let params = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let probe = MainstayBackup::new(&self.backup.name_any(), self.backup.spec.clone());
        match self.api::<MainstayBackup>().create(&params, &probe).await {
            Err(kube::Error::Api(status)) => {
                Ok(status.message.contains("definition is terminating"))
            }
            other => other
                .map(|_| false)
                .map_err(Error::api("the API server does not answer")),
        }
    }

    async fn keep_file(&self, reason: &str) -> Requeue {
        let (backup, file) = (self.backup.name_any(), file::stored(self.backup));
        tracing::warn!(
            backup,
            namespace = self.namespace,
            file,
            reason,
            "the backup file is not deleted"
        );
        self.release().await
    }

    async fn release(&self) -> Requeue {
        self.set_finalizer(false).await.map(|()| None)
    }
}

#[cfg(test)]
mod tests;
