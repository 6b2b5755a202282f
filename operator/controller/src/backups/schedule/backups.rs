//! Lists, creates and deletes the backups of a schedule.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{DeleteParams, ListParams, PostParams, Preconditions};
use kube::{Api, ResourceExt};
use mainstay_operator_api::backup::MainstayBackupSpec;
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};

use super::retention::is_needed_by;
use crate::backups::error::Error;
use crate::backups::labels::{SCHEDULE, SCHEDULE_GENERATION};
use crate::reconciler::context::Context;
use crate::reconciler::watches::list_readable;

/// The backups of the schedule that are not being deleted, newest first. A backup that cannot be parsed is left out, so that it
/// does not stop the schedule.
pub async fn list(
    context: &Context,
    schedule: &MainstayBackupSchedule,
) -> Result<Vec<MainstayBackup>, Error> {
    let api = context.api::<MainstayBackup>(schedule.namespace().as_deref());
    let selector = format!("{SCHEDULE}={}", schedule.name_any());
    let listed = list_readable(&api, &ListParams::default().labels(&selector)).await;
    let mut existing = listed
        .map_err(Error::api("the backups cannot be read"))?
        .items;
    existing.retain(|backup| {
        backup.metadata.deletion_timestamp.is_none() && backup.spec.cluster == schedule.spec.cluster
    });
    existing.sort_by_cached_key(|backup| std::cmp::Reverse((backup.time(), backup.name_any())));
    Ok(existing)
}

/// The name of the backup that is due at this time. So a repeated attempt creates no second backup.
pub fn due_name(schedule: &MainstayBackupSchedule, due: Timestamp) -> String {
    format!("{}-{}", schedule.name_any(), due.strftime("%Y%m%d%H%M"))
}

/// The name of a backup that is taken now, between the times of the schedule.
pub fn extra_name(schedule: &MainstayBackupSchedule, now: Timestamp) -> String {
    format!("{}{}", due_name(schedule, now), now.strftime("%S"))
}

pub async fn create(
    context: &Context,
    schedule: &MainstayBackupSchedule,
    name: String,
) -> Result<(), Error> {
    let generation = schedule.metadata.generation.unwrap_or_default();
    let spec = &schedule.spec;
    let backup = MainstayBackup {
        metadata: ObjectMeta {
            name: Some(name),
            namespace: schedule.namespace(),
            labels: Some([(SCHEDULE.to_owned(), schedule.name_any())].into()),
            annotations: Some([(SCHEDULE_GENERATION.to_owned(), generation.to_string())].into()),
            ..ObjectMeta::default()
        },
        spec: MainstayBackupSpec {
            cluster: spec.cluster.clone(),
            destination: spec.destination_with_key(),
            when_deleted: Retention::Delete,
            pod_template: spec.pod_template.clone(),
        },
        status: None,
    };
    let api = context.api::<MainstayBackup>(schedule.namespace().as_deref());
    match api.create(&PostParams::default(), &backup).await {
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        other => other
            .map(drop)
            .map_err(Error::api("the backup cannot be created")),
    }
}

/// Deletes backups of one namespace, except those that a new cluster is about to restore.
pub async fn delete(context: &Context, backups: Vec<&MainstayBackup>) -> Result<(), Error> {
    let Some(namespace) = backups.first().and_then(|backup| backup.namespace()) else {
        return Ok(());
    };
    let clusters = context.api::<MainstayCluster>(Some(&namespace));
    let clusters = list_readable(&clusters, &ListParams::default()).await;
    let clusters = clusters.map_err(Error::api("the clusters cannot be read"))?;
    let api: Api<MainstayBackup> = context.api(Some(&namespace));
    for backup in backups {
        if clusters.iter().any(|cluster| is_needed_by(backup, cluster)) {
            continue;
        }
        // A backup that was stuck can have completed since it was read.
        let params = DeleteParams::default().preconditions(Preconditions {
            uid: backup.uid(),
            resource_version: backup.resource_version(),
        });
        match api.delete(&backup.name_any(), &params).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            other => drop(other.map_err(Error::api("an old backup cannot be deleted"))?),
        }
    }
    Ok(())
}
