//! Waits for the cluster of a backup, starts the job that takes it, and writes the result into the status.

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use mainstay_operator_act::render::SecretNames;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::backup::{BackupPhase, BackupSource, MainstayBackupStatus};
use mainstay_operator_plan::is_unsupported;

use super::recall::Search;
use super::{BackupReconciler, RETRY_INTERVAL, Requeue};
use crate::backups::error::Error;
use crate::backups::job::{self, Source};
use crate::backups::pod::Access;
use crate::backups::progress::{self, Failure, Progress, RestoredSnapshot};
use crate::backups::verifier;

impl BackupReconciler<'_> {
    pub async fn take(&self) -> Requeue {
        if let Some(job) = self.job(job::TAKE).await? {
            return self.follow(&job).await;
        }
        let (name, cluster) = (&self.backup.spec.cluster, self.cluster().await?);
        let reason = match &cluster {
            Some(cluster) if is_available(cluster) => return self.begin(cluster).await,
            Some(_) => format!("MainstayCluster {name} is not available"),
            None => format!("there is no MainstayCluster {name}: create it"),
        };
        // The cluster itself may be waiting for this backup, to restore it.
        let reason = match self.search(cluster.as_ref()).await {
            Ok(Search::Over) => reason,
            Ok(Search::Recorded) => return Ok(Some(RETRY_INTERVAL)),
            Ok(Search::Waiting(news)) => format!("{reason}; {news}"),
            Err(error) if error.is_obstacle() => format!("{reason}; {error}"),
            Err(error) => return Err(error),
        };
        self.report(reason).await
    }

    async fn begin(&self, cluster: &MainstayCluster) -> Requeue {
        if let Some(old) = source(cluster).version.filter(|it| is_unsupported(it)) {
            let advice = "Update the cluster. Until then, use etcdctl snapshot save";
            return self
                .report(format!(
                    "members of {old} are too old for this backup. {advice}"
                ))
                .await;
        }
        let job = self.render(cluster).await?;
        // The new job searches too.
        if let Some(search) = self.own_job(job::FIND).await? {
            self.delete_job(&search).await?;
        }
        progress::create(&self.api(), &job).await?;
        self.write_status(MainstayBackupStatus {
            phase: Some(BackupPhase::Running),
            started_at: Some(Time(Timestamp::now())),
            source: Some(source(cluster)),
            encryption_key_secret: self.status().encryption_key_secret,
            ..MainstayBackupStatus::default()
        })
        .await?;
        Ok(Some(RETRY_INTERVAL))
    }

    async fn render(&self, cluster: &MainstayCluster) -> Result<Job, Error> {
        let name = cluster.name_any();
        let pod = self.pod(Some(cluster), Access::Store).await?;
        let source = Source {
            credentials: &SecretNames::of(&name).operator,
            host: &format!("{name}-client.{}.svc", self.namespace),
        };
        let verifier = verifier::choose(self.context, self.backup, Some(cluster)).await;
        Ok(job::take(&pod, self.backup, &source, verifier)?)
    }

    async fn follow(&self, job: &Job) -> Requeue {
        let mut status = self.status();
        // The operator may have stopped after creating the job and before writing the status.
        status.started_at = status.started_at.or_else(|| job.creation_timestamp());
        if status.source.is_none() && job.annotations().contains_key(job::HASH) {
            status.source = Some(
                self.cluster()
                    .await?
                    .as_ref()
                    .map(source)
                    .unwrap_or_default(),
            );
        }
        match progress::follow(self.context, self.namespace, job).await? {
            Progress::Running(reason) => {
                let is_stuck = reason.is_some();
                (status.phase, status.message) = (Some(BackupPhase::Running), reason);
                if is_stuck && let Some(cluster) = self.cluster().await? {
                    progress::delete_if_outdated(&self.api(), job, &self.render(&cluster).await?)
                        .await?;
                }
                self.write_status(status).await?;
                Ok(Some(RETRY_INTERVAL))
            }
            Progress::Complete(found) => self.complete(status, found).await,
            Progress::Failed(Failure { reason, .. }) => {
                (status.phase, status.message) = (Some(BackupPhase::Failed), Some(reason));
                self.finish(status).await
            }
        }
    }

    /// Writes the result of a job that has verified a file.
    pub async fn complete(
        &self,
        mut status: MainstayBackupStatus,
        found: RestoredSnapshot,
    ) -> Requeue {
        let outcome = found.outcome;
        status.phase = Some(BackupPhase::Complete);
        status.path = Some(outcome.path);
        status.bytes = Some(outcome.stored.bytes);
        status.restored_bytes = found.restored.map(|restored| restored.bytes);
        status.sha256 = Some(outcome.stored.sha256);
        status.revision = found.restored.map(|restored| restored.revision);
        status.keys = found.restored.map(|restored| restored.keys);
        status.stores = found
            .restored
            .map(|restored| restored.stores)
            .filter(|count| *count > 0);
        status.message = None;
        if let Some(seconds) = outcome.found_from {
            // The file is older than this resource, and may be of another cluster than the one that runs now.
            let stored_at = Timestamp::from_second(seconds).ok().map(Time);
            (status.started_at, status.finished_at) = (stored_at.clone(), stored_at);
            (status.source, status.searched_at) = (None, Some(Time(Timestamp::now())));
        } else if let Some(id) = outcome.cluster_id {
            // The cluster can have been replaced while the pod waited.
            status.source.get_or_insert_default().cluster_id = Some(id);
        }
        self.finish(status).await
    }

    async fn finish(&self, mut status: MainstayBackupStatus) -> Requeue {
        status
            .finished_at
            .get_or_insert_with(|| Time(Timestamp::now()));
        // If this fails, the next reconcile tries again and reports the error.
        if let Err(error) = self.remember(&status).await {
            tracing::debug!(%error, "the result is only in the status");
        }
        self.write_status(status).await?;
        Ok(None)
    }
}

fn is_available(cluster: &MainstayCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.type_ == "Available" && condition.status == "True")
}

fn source(cluster: &MainstayCluster) -> BackupSource {
    let (spec, status) = (&cluster.spec, cluster.status.clone().unwrap_or_default());
    BackupSource {
        cluster_id: status.cluster_id,
        version: status.version,
        replicas: Some(spec.replicas),
        quota_bytes: i64::try_from(spec.quota_bytes()).ok(),
        storage_size: Some(spec.storage.size.clone()),
    }
}
