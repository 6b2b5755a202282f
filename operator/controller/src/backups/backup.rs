//! Reconciles a backup: waits for its cluster, starts the job, and writes the result into the status.

mod erase;

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Api, ResourceExt};
use mainstay_operator_act::finalizer;
use mainstay_operator_act::render::ClusterInfo;
use mainstay_operator_api::backup::{BackupPhase, MainstayBackupStatus};
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::{MainstayBackup, MainstayCluster};
use mainstay_operator_observe::restore;

use super::job::{self, JobContext, Source};
use super::progress::{self, Progress};
use super::{Error, scratch};
use crate::context::Context;
use crate::metrics::ObjectName;
use crate::reconcile_common::condition;
use crate::status;

/// The finalizer of backups whose file must be deleted when the resource is deleted.
const FINALIZER: &str = "mainstay.dev/backup-file";
/// The time between two attempts while something is missing.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub async fn reconcile(
    context: &Context,
    object_name: &ObjectName,
) -> Result<Option<Duration>, Error> {
    let api = context.api::<MainstayBackup>(Some(&object_name.namespace));
    let found = api.get_opt(&object_name.name).await;
    let Some(backup) = found.map_err(Error::api("the backup cannot be read"))? else {
        return Ok(None);
    };
    let reconciler = BackupReconciler {
        context,
        namespace: &object_name.namespace,
        backup: &backup,
    };
    if backup.metadata.deletion_timestamp.is_some() {
        return reconciler.delete().await;
    }
    let phase = backup.status.as_ref().and_then(|status| status.phase);
    if matches!(phase, Some(BackupPhase::Complete | BackupPhase::Failed)) {
        return Ok(None);
    }
    if backup.spec.when_deleted == Retention::Delete {
        reconciler.set_finalizer(true).await?;
    }
    let job = match reconciler.job("take").await {
        Err(foreign @ Error::Foreign(_)) => {
            return reconciler.report_waiting(foreign.to_string()).await;
        }
        other => other?,
    };
    match job {
        None => reconciler.begin().await,
        Some(job) => reconciler.follow(&job).await,
    }
}

struct BackupReconciler<'a> {
    context: &'a Context,
    namespace: &'a str,
    backup: &'a MainstayBackup,
}

impl BackupReconciler<'_> {
    fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    {
        self.context.api(Some(self.namespace))
    }

    async fn job(&self, task: &str) -> Result<Option<Job>, Error> {
        let uid = self.backup.metadata.uid.as_deref();
        progress::find(&self.api(), &job::name(self.backup, task), uid).await
    }

    async fn begin(&self) -> Result<Option<Duration>, Error> {
        let name = &self.backup.spec.cluster;
        let cluster = self.cluster().await?;
        let Some(cluster) = cluster else {
            let message = format!("there is no MainstayCluster {name}: create it");
            return self.report_waiting(message).await;
        };
        let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        let available = conditions
            .into_iter()
            .any(|condition| condition.type_ == "Available" && condition.status == "True");
        if !available {
            let message = format!("MainstayCluster {name} is not available");
            return self.report_waiting(message).await;
        }
        let Some(image) = &self.context.settings.operator_image else {
            let message = "the operator was started without --operator-image".to_owned();
            return self.report_waiting(message).await;
        };
        let destination = &self.backup.spec.destination;
        let client = &self.context.client;
        if let Err(message) = restore::check_destination(client, self.namespace, destination).await
        {
            return self.report_waiting(message).await;
        }
        let job = self.render_job(&cluster, image).await?;
        progress::create(&self.api(), &job).await?;
        let status = MainstayBackupStatus {
            phase: Some(BackupPhase::Running),
            started_at: Some(Time(Timestamp::now())),
            ..MainstayBackupStatus::default()
        };
        self.write_status(status).await?;
        Ok(None)
    }

    async fn follow(&self, job: &Job) -> Result<Option<Duration>, Error> {
        let mut status = self.backup.status.clone().unwrap_or_default();
        match progress::follow(self.context, self.namespace, job).await? {
            Progress::Running(reason) => {
                // The operator may have stopped after creating the job and before writing the status.
                status.phase = Some(BackupPhase::Running);
                status.started_at = status.started_at.or_else(|| job.creation_timestamp());
                status.message = reason;
                self.write_status(status).await?;
                return Ok(Some(RETRY_INTERVAL));
            }
            Progress::Complete(found) => {
                status.phase = Some(BackupPhase::Complete);
                status.path = Some(job::file(self.backup));
                status.bytes = Some(found.stored.bytes);
                status.sha256 = Some(found.stored.sha256);
                status.revision = found.restored.map(|restored| restored.revision);
                status.keys = found.restored.map(|restored| restored.keys);
                status.message = None;
            }
            Progress::Failed(reason) => {
                status.phase = Some(BackupPhase::Failed);
                status.message = Some(reason);
            }
        }
        status.finished_at = Some(Time(Timestamp::now()));
        self.write_status(status).await?;
        Ok(None)
    }

    async fn cluster(&self) -> Result<Option<MainstayCluster>, Error> {
        let api = self.api::<MainstayCluster>();
        let found = api.get_opt(&self.backup.spec.cluster).await;
        found.map_err(Error::api("the cluster cannot be read"))
    }

    /// The job that takes the backup.
    async fn render_job(&self, cluster: &MainstayCluster, image: &str) -> Result<Job, Error> {
        let name = cluster.name_any();
        let info = ClusterInfo {
            name: &name,
            namespace: self.namespace,
            uid: "",
            annotations: cluster.annotations(),
            spec: &cluster.spec,
            settings: &self.context.settings,
        };
        let job_context = JobContext {
            backup: self.backup,
            cluster: Some(&cluster.spec),
            settings: &self.context.settings,
            operator_image: image,
        };
        let source = Source {
            credentials: &info.secrets().operator,
            host: &format!("{name}-client.{}.svc", self.namespace),
        };
        let (client, spec) = (&self.context.client, &cluster.spec);
        let snapshot_bytes = spec.quota_bytes();
        let scratch = scratch::volume(client, self.namespace, &name, spec, snapshot_bytes).await;
        let image = info.image();
        Ok(job::take(&job_context, &source, &image, scratch)?)
    }

    /// Writes into the status what the backup is waiting for.
    async fn report_waiting(&self, message: String) -> Result<Option<Duration>, Error> {
        let status = MainstayBackupStatus {
            phase: Some(BackupPhase::Pending),
            message: Some(message),
            ..MainstayBackupStatus::default()
        };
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
    let message = status.message.clone().unwrap_or_default();
    let before = backup.status.iter().flat_map(|status| &status.conditions);
    condition(
        before,
        backup,
        "Complete",
        (condition_status, reason),
        message,
    )
}
