//! Deletes the file of a backup that is being deleted, if the backup has `whenDeleted: Delete`.

use kube::ResourceExt;
use kube::api::{DeleteParams, PostParams};
use mainstay_operator_api::MainstayBackup;
use mainstay_operator_api::backup::BackupPhase;

use super::{BackupReconciler, FINALIZER, RETRY_INTERVAL, Requeue};
use crate::backups::error::Error;
use crate::backups::progress::{self, Failure, Progress};
use crate::backups::{file, job};

const NAMESPACE_ENDS: &str = "the namespace is being deleted";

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
            // The job could store the file again. With foreground deletion, it exists until its pods have ended. On a lost
            // node they never end.
            let params = match progress::is_on_lost_node(self.context, self.namespace, &job).await?
            {
                true => DeleteParams::background(),
                false => DeleteParams::foreground(),
            };
            progress::delete(&self.api(), &job, params).await?;
            return self
                .report("the job that takes the backup is being stopped".to_owned())
                .await;
        }
        match self.erase().await {
            // No job can be created in this namespace any more.
            Err(error) if error.is_namespace_terminating() => self.keep_file(NAMESPACE_ENDS).await,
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
        if job.is_none()
            && let Some(reason) = self.why_no_job_may_run().await?
        {
            return self.keep_file(reason).await;
        }
        let wanted = async || {
            let cluster = self.cluster().await?;
            let pod = self.pod_without_key(cluster.as_ref()).await?;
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

    /// Kubernetes deletes all backups with their definition, but nobody has asked to delete their files. In a namespace that is
    /// being deleted, nobody can create what a job lacks. The operator may read neither, so it asks whether a backup could be created.
    async fn why_no_job_may_run(&self) -> Result<Option<&'static str>, Error> {
        let params = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let probe = MainstayBackup::new(&self.backup.name_any(), self.backup.spec.clone());
        let created = self.api::<MainstayBackup>().create(&params, &probe).await;
        let Err(error) = created.map_err(Error::api("the API server does not answer")) else {
            return Ok(None);
        };
        match &error {
            _ if error.is_namespace_terminating() => Ok(Some(NAMESPACE_ENDS)),
            Error::Api { source, .. } if let kube::Error::Api(status) = &**source => {
                let is_ending = status.message.contains("definition is terminating");
                Ok(is_ending.then_some("the CustomResourceDefinition is being deleted"))
            }
            _ => Err(error),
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
