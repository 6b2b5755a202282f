//! Reconciles a backup. `take.rs` runs the job that takes it, `recall.rs` handles a backup that was deleted and applied again,
//! and `erase.rs` deletes its file.

mod erase;
mod key;
mod recall;
mod take;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::DeleteParams;
use kube::{Api, ResourceExt};
use mainstay_operator_act::finalizer;
use mainstay_operator_api::backup::{BackupPhase, Destination, MainstayBackupStatus};
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::{MainstayBackup, MainstayCluster};

use super::error::Error;
use super::pod::{Access, AgentPod};
use super::{file, job, progress};
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::{condition, status};

/// The finalizer of backups whose file must be deleted when the resource is deleted.
const FINALIZER: &str = "mainstay.dev/backup-file";
/// The time between two attempts while something is missing.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// A job stays this long after its backup has finished, so that log collectors can read the logs of its pods.
const KEEP_JOB: SignedDuration = SignedDuration::from_secs(20);

/// The time until the next reconcile.
type Requeue = Result<Option<Duration>, Error>;

pub async fn reconcile(context: &Context, object_name: &ObjectName) -> Requeue {
    let api = context.api::<MainstayBackup>(Some(&object_name.namespace));
    let found = api.get_opt(&object_name.name).await;
    let backup = found.map_err(Error::api("the backup cannot be read"))?;
    // Each change of the status causes another reconcile, so the metric follows it.
    let obstacle = backup
        .as_ref()
        .and_then(|backup| backup.obstacle(Timestamp::now()));
    context
        .metrics
        .set_backup_stuck(object_name, obstacle.is_some());
    let Some(backup) = backup else {
        return Ok(None);
    };
    let reconciler = BackupReconciler {
        context,
        namespace: &object_name.namespace,
        backup: &backup,
    };
    let outcome = match backup.metadata.deletion_timestamp {
        Some(_) => reconciler.delete().await,
        None => reconciler.advance().await,
    };
    match outcome {
        Err(error) if error.is_obstacle() => reconciler.report(error.to_string()).await,
        outcome => outcome,
    }
}

struct BackupReconciler<'a> {
    context: &'a Context,
    namespace: &'a str,
    backup: &'a MainstayBackup,
}

impl BackupReconciler<'_> {
    async fn advance(&self) -> Requeue {
        if self.backup.is_finished() {
            let requeue_after = self.remove_jobs().await?;
            self.remember(&self.status()).await?;
            return Ok(self.check_inherited_file().await?.or(requeue_after));
        }
        if self.backup.spec.when_deleted == Retention::Delete {
            self.set_finalizer(true).await?;
        }
        match self
            .remembered()
            .filter(|_| self.status().started_at.is_none())
        {
            Some(status) => self.write_status(status).await.map(|()| None),
            None if self.adopt_key().await? => Ok(Some(RETRY_INTERVAL)),
            None => self.take().await,
        }
    }

    /// Deletes the jobs of a finished backup. Their pods would keep the claim of the destination from being deleted, and
    /// would count for resource quotas.
    async fn remove_jobs(&self) -> Requeue {
        let finished_at = self.status().finished_at.map(|time| time.0);
        let left = finished_at.map(|time| KEEP_JOB - Timestamp::now().duration_since(time));
        for task in [job::TAKE, job::FIND] {
            let Some(job) = self.own_job(task).await? else {
                continue;
            };
            match left.filter(|left| left.is_positive() && *left <= KEEP_JOB) {
                Some(left) => return Ok(Some(left.unsigned_abs())),
                None => self.delete_job(&job).await?,
            }
        }
        Ok(None)
    }

    fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    {
        self.context.api(Some(self.namespace))
    }

    fn status(&self) -> MainstayBackupStatus {
        self.backup.status.clone().unwrap_or_default()
    }

    async fn job(&self, task: &str) -> Result<Option<Job>, Error> {
        let uid = self.backup.metadata.uid.as_deref();
        progress::find(&self.api(), &job::name(self.backup, task), uid).await
    }

    /// Like `job`, but ignores a job that belongs to something else.
    async fn own_job(&self, task: &str) -> Result<Option<Job>, Error> {
        match self.job(task).await {
            Err(Error::Foreign(_)) => Ok(None),
            other => other,
        }
    }

    async fn delete_job(&self, job: &Job) -> Result<(), Error> {
        progress::delete(&self.api(), job, DeleteParams::background()).await
    }

    async fn cluster(&self) -> Result<Option<MainstayCluster>, Error> {
        let api = self.api::<MainstayCluster>();
        let found = api.get_opt(&self.backup.spec.cluster).await;
        found.map_err(Error::api("the cluster cannot be read"))
    }

    /// The pod for a job that stores or reads the snapshot. Returns an error if it could not start.
    async fn pod<'a>(
        &'a self,
        cluster: Option<&'a MainstayCluster>,
        access: Access,
    ) -> Result<AgentPod<'a>, Error> {
        let destination = self.backup.destination_with_key();
        self.pod_for(cluster, (destination, access)).await
    }

    /// The pod for a job that checks or deletes the file. It also starts if the key is lost.
    async fn pod_without_key<'a>(
        &'a self,
        cluster: Option<&'a MainstayCluster>,
    ) -> Result<AgentPod<'a>, Error> {
        let destination = Destination {
            encryption_key_secret: None,
            ..self.backup.spec.destination.clone()
        };
        self.pod_for(cluster, (destination, Access::ReadOrDelete))
            .await
    }

    async fn pod_for<'a>(
        &'a self,
        cluster: Option<&'a MainstayCluster>,
        destination: (Destination, Access),
    ) -> Result<AgentPod<'a>, Error> {
        let overrides = self.backup.spec.pod_template.as_ref();
        let cluster = cluster.map(|cluster| &cluster.spec);
        AgentPod::new(
            self.context,
            self.namespace,
            destination,
            overrides,
            cluster,
        )
        .await
    }

    /// Writes into the status what the backup is waiting for.
    async fn report(&self, reason: String) -> Requeue {
        let mut status = self.status();
        let is_deleted = self.backup.metadata.deletion_timestamp.is_some();
        status.message = Some(match status.phase {
            _ if is_deleted => format!(
                "the file is not deleted yet: {reason}. The operator tries again. To keep the file, remove the finalizer {FINALIZER}"
            ),
            Some(BackupPhase::Failed) => return Ok(Some(RETRY_INTERVAL)),
            _ => reason,
        });
        status.phase = status.phase.or(Some(BackupPhase::Pending));
        self.write_status(status).await?;
        Ok(Some(RETRY_INTERVAL))
    }

    async fn write_status(&self, mut status: MainstayBackupStatus) -> Result<(), Error> {
        status.observed_generation = self.backup.metadata.generation;
        status.conditions = vec![complete_condition(self.backup, &status)];
        if self.backup.status.as_ref() == Some(&status) {
            return Ok(());
        }
        let written = status::apply(&self.api(), self.backup, &status).await;
        written.map_err(Error::api("the status cannot be written"))
    }

    async fn set_finalizer(&self, present: bool) -> Result<(), Error> {
        let result = finalizer::set(&self.api(), self.backup, FINALIZER, present).await;
        result.map_err(Error::api("the finalizer cannot be written"))
    }
}

fn complete_condition(backup: &MainstayBackup, status: &MainstayBackupStatus) -> Condition {
    let (condition_status, reason) = match status.phase {
        Some(BackupPhase::Complete) => ("True", "Verified"),
        Some(BackupPhase::Failed) => ("False", "Failed"),
        Some(BackupPhase::Running) => ("False", "Running"),
        Some(BackupPhase::Pending) | None => ("False", "Pending"),
    };
    let with_status = MainstayBackup {
        status: Some(status.clone()),
        ..backup.clone()
    };
    let inherited = file::inherited(&with_status).map(|name| {
        let backup = backup.name_any();
        format!("{name} is from an earlier MainstayBackup {backup}. For a new snapshot, create a backup with another name")
    });
    let message = status.message.clone().or(inherited).unwrap_or_default();
    let before = backup.status.iter().flat_map(|status| &status.conditions);
    condition(
        before,
        backup,
        "Complete",
        (condition_status, reason),
        message,
    )
}
