//! The Jobs that a check needs: one that verifies a backup, or one for each destination of the cluster.

use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt;
use kube::api::ListParams;
use mainstay_intent::newest::NewestBackup;
use mainstay_operator_act::render;
use mainstay_operator_api::backup::{BackupPhase, BackupPodTemplate, Destination};
use mainstay_operator_api::bootstrap::SnapshotRef;
use mainstay_operator_api::status::BackupCheck;
use mainstay_operator_api::storage::BackupSize;
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};
use sha2::{Digest, Sha256};

use crate::backups::error::Error;
use crate::backups::labels::SCHEDULE;
use crate::backups::pod::{Access, AgentPod};
use crate::backups::{job, scratch, verifier};
use crate::reconciler::context::Context;
use crate::reconciler::watches::list_readable;

/// So many bytes of a hash fit into the name of a Job.
const HASH_BYTES: usize = 3;

pub struct Task {
    check: BackupCheck,
    destination: Destination,
    /// `podTemplate` of a schedule or backup that uses the destination.
    overrides: Option<BackupPodTemplate>,
    /// The flags of the agent.
    args: Vec<String>,
    /// The bytes that a restore of the backup can need.
    space: u64,
}

/// A schedule or a backup.
struct User {
    cluster: String,
    destination: Destination,
    overrides: Option<BackupPodTemplate>,
    /// The flag that tells the agent of its files whose names have no scope.
    flag: Option<String>,
    file: Option<String>,
    space: Option<u64>,
}

impl User {
    fn of_schedule(schedule: MainstayBackupSchedule) -> User {
        User {
            flag: Some(format!("--schedule={}", schedule.name_any())),
            destination: schedule.spec.destination_with_key(),
            cluster: schedule.spec.cluster,
            overrides: schedule.spec.pod_template,
            file: None,
            space: None,
        }
    }

    /// `None` if the backup has failed: its destination may never have worked.
    fn of_backup(backup: MainstayBackup) -> Option<User> {
        let status = backup.status.clone().unwrap_or_default();
        let is_scheduled = backup.labels().contains_key(SCHEDULE);
        (status.phase != Some(BackupPhase::Failed)).then(|| User {
            flag: (!is_scheduled).then(|| format!("--backup={}", backup.name_any())),
            destination: backup.destination_with_key(),
            cluster: backup.spec.cluster,
            overrides: backup.spec.pod_template,
            space: status.size().map(BackupSize::space),
            file: status.path,
        })
    }
}

/// Schedules come first, so their settings count.
async fn users(context: &Context, namespace: Option<&str>) -> Result<Vec<User>, Error> {
    let all = ListParams::default();
    let schedules = list_readable(&context.api(namespace), &all).await;
    let schedules = schedules.map_err(Error::api("the schedules cannot be read"))?;
    let backups = list_readable(&context.api(namespace), &all).await;
    let backups = backups.map_err(Error::api("the backups cannot be read"))?;
    let schedules = schedules.into_iter().map(User::of_schedule);
    let backups = backups.into_iter().filter_map(User::of_backup);
    Ok(schedules.chain(backups).collect())
}

pub async fn list(
    context: &Context,
    cluster: &MainstayCluster,
    check: &BackupCheck,
) -> Result<Vec<Task>, Error> {
    let users = users(context, cluster.namespace().as_deref()).await?;
    Ok(match &check.backup {
        Some(text) => vec![verification(
            cluster,
            check,
            serde_json::from_str(text)?,
            users,
        )],
        None => searches(cluster, check, users),
    })
}

fn verification(
    cluster: &MainstayCluster,
    check: &BackupCheck,
    snapshot: SnapshotRef,
    mut users: Vec<User>,
) -> Task {
    users.retain(|user| user.destination.shares_storage_with(&snapshot.at));
    let path = Some(&snapshot.path);
    let backup = users.iter().find(|user| user.file.as_ref() == path);
    let archive = snapshot.archive.as_ref();
    let mut args = vec![format!("--name={}", snapshot.path)];
    args.extend(archive.into_iter().flat_map(render::archive::flags));
    let key = archive.and_then(|archive| archive.encryption_key_secret.as_ref());
    Task {
        check: check.clone(),
        destination: snapshot.at.or_key(key),
        overrides: backup.or(users.first()).and_then(|it| it.overrides.clone()),
        args,
        space: (backup.and_then(|backup| backup.space)).unwrap_or(cluster.spec.restore_space()),
    }
}

fn searches(cluster: &MainstayCluster, check: &BackupCheck, users: Vec<User>) -> Vec<Task> {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let mut tasks = Vec::<Task>::new();
    for user in users.into_iter().filter(|user| user.cluster == name) {
        let mut known = tasks.iter_mut();
        match known.find(|task| task.destination.address("") == user.destination.address("")) {
            Some(task) => {
                // Earlier credentials may be gone. But a backup can have a key that its schedule does not name.
                let key = user.destination.encryption_key_secret.as_ref();
                task.destination = task.destination.or_key(key);
                task.args.extend(user.flag);
                task.space = task.space.max(user.space.unwrap_or(0));
            }
            None => {
                let archive = mainstay_operator_api::archive::path(&namespace, &name);
                let args = [
                    format!("--name={archive}"),
                    format!("--namespace={namespace}"),
                    format!("--cluster={name}"),
                ];
                tasks.push(Task {
                    check: check.clone(),
                    destination: user.destination,
                    overrides: user.overrides,
                    args: args.into_iter().chain(user.flag).collect(),
                    space: user.space.unwrap_or(0).max(cluster.spec.restore_space()),
                });
            }
        }
    }
    tasks
}

impl Task {
    /// It changes with the question, so no Job ever answers another one.
    fn name(&self) -> String {
        let question = serde_json::json!([self.check, self.destination, self.args]);
        let hash = Sha256::digest(question.to_string());
        let kind = match self.check.backup {
            Some(_) => job::VERIFY,
            None => job::NEWEST,
        };
        format!("{kind}-{}", hex::encode(&hash[..HASH_BYTES]))
    }

    /// Adds the report of the Job to `all`, with whole addresses. It replaces what was known under these addresses.
    pub fn record(&self, mut report: Vec<NewestBackup>, all: &mut Vec<NewestBackup>) {
        for backup in &mut report {
            backup.name = self.destination.address(&backup.name);
        }
        all.retain(|known| report.iter().all(|backup| backup.name != known.name));
        all.extend(report);
        all.sort_by(|one, other| one.name.cmp(&other.name));
    }

    pub fn job_name(&self, cluster: &MainstayCluster) -> String {
        job::name(cluster, &self.name())
    }

    pub async fn render(&self, context: &Context, cluster: &MainstayCluster) -> Result<Job, Error> {
        let namespace = cluster.namespace().unwrap_or_default();
        let access = (self.destination.clone(), Access::ReadOrDelete);
        let overrides = self.overrides.as_ref();
        let pod =
            AgentPod::new(context, &namespace, access, overrides, Some(&cluster.spec)).await?;
        let (name, mut spec) = (cluster.name_any(), cluster.spec.clone());
        let scratch = scratch::volume(&context.client, &namespace, &name, &spec, self.space).await;
        let (task, args) = (self.name(), self.args.clone());
        if self.check.backup.is_none() {
            return Ok(job::newest(&pod, cluster, &task, args, scratch)?);
        }
        if let Some(version) = &self.check.version {
            (spec.version, spec.image.digest) = (version.clone(), self.check.digest.clone());
        }
        let verifier = job::Verifier {
            server_image: verifier::image(context, &spec),
            scratch,
            space: self.space,
        };
        Ok(job::verify(&pod, cluster, &task, args, verifier)?)
    }
}
