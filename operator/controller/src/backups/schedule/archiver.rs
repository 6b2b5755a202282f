//! Runs the archiver of a schedule with `spec.continuous`, and reports its progress.
//!
//! The archiver runs only while its cluster does. So the volume of the archive is free for a restore.

mod deployment;
mod report;

use std::time::Duration;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams};
use kube::{Api, ResourceExt};
use mainstay_archive::Key;
use mainstay_archive::archiver::{Progress, Task};
use mainstay_operator_act::apply::DesiredObject;
use mainstay_operator_api::archive::{self, ArchiveStatus, ContinuousSpec};
use mainstay_operator_api::owner::owns;
use mainstay_operator_api::{MainstayBackupSchedule, MainstayCluster};
use mainstay_operator_member::probe_port;
use mainstay_operator_observe::archive::read_key;
use mainstay_operator_observe::placement;

use super::super::error::Error;
use super::super::job;
use super::super::pod::{Access, AgentPod};
use crate::reconciler::context::Context;
use crate::reconciler::watches::list_readable;
pub use report::{Report, State};

/// The time between two questions to a running archiver, and to one that has a problem.
const INTERVAL: Duration = Duration::from_secs(30);
const PROBLEM_INTERVAL: Duration = Duration::from_secs(5);

struct Archiver<'a> {
    context: &'a Context,
    schedule: &'a MainstayBackupSchedule,
    namespace: String,
    api: Api<Deployment>,
}

/// `None` if the schedule has no archive. A problem of the archiver never stops the other backups.
pub async fn reconcile(context: &Context, schedule: &MainstayBackupSchedule) -> Option<Report> {
    let namespace = schedule.namespace().unwrap_or_default();
    let api = context.api(Some(&namespace));
    let archiver = Archiver {
        context,
        schedule,
        namespace,
        api,
    };
    let old = schedule
        .status
        .as_ref()
        .and_then(|status| status.archive.clone());
    let mut status = ArchiveStatus {
        path: archive::path(&archiver.namespace, &schedule.spec.cluster),
        ..old.unwrap_or_default()
    };
    let state = archiver.reconcile(&mut status).await;
    let state = state.unwrap_or_else(|error| Some(State::Waiting(error.to_string())))?;
    let requeue_after = match state {
        State::Running | State::Replaced(_) | State::Suspended | State::Hibernated => INTERVAL,
        _ => PROBLEM_INTERVAL,
    };
    Some(Report {
        state,
        status,
        requeue_after,
    })
}

impl Archiver<'_> {
    async fn reconcile(&self, status: &mut ArchiveStatus) -> Result<Option<State>, Error> {
        let (spec, name) = (
            &self.schedule.spec,
            job::name(self.schedule, deployment::TASK),
        );
        let found = self.api.get_opt(&name).await;
        let found = found.map_err(Error::api("the archiver cannot be read"))?;
        let uid = self.schedule.uid().unwrap_or_default();
        if found
            .as_ref()
            .is_some_and(|found| !owns(&uid, &found.metadata))
        {
            let message = format!(
                "the Deployment {name} belongs to something else: delete it, or choose another name"
            );
            return Ok(spec.continuous.as_ref().map(|_| State::Waiting(message)));
        }
        let pod = self.pod(found.as_ref()).await?;
        let lost_node = match &pod {
            Some(pod) => placement::lost_node(&self.context.client, pod).await,
            None => None,
        };
        let progress = match (&found, &lost_node) {
            (_, Some(reason)) => Err(State::Unknown(reason.clone())),
            (Some(found), None) => self.progress(found, pod.as_ref()).await,
            (None, None) => Err(State::Starting("the archiver starts".to_owned())),
        };
        status.holds_last_writes = match &progress {
            Ok(progress) => {
                progress.has_unsaved_writes() && progress.errors.contains_key(&Task::Read)
            }
            Err(State::Unknown(_)) => {
                status.holds_last_writes && !report::is_long_unknown(self.schedule)
            }
            Err(_) => false,
        };
        if let Ok(progress) = &progress {
            report::update(status, progress);
        }
        let Some(continuous) = &spec.continuous else {
            return self.stop(found.as_ref()).await.map(|()| None);
        };
        let clusters = self.context.api::<MainstayCluster>(Some(&self.namespace));
        let cluster = clusters.get_opt(&spec.cluster).await;
        let cluster = cluster.map_err(Error::api("the cluster cannot be read"))?;
        let has_unsaved_writes = progress.as_ref().is_ok_and(Progress::has_unsaved_writes);
        let state = progress.as_ref().map_or_else(State::clone, State::of);
        // The archiver may have the last copy of the writes of a cluster that is gone.
        let must_stay = has_unsaved_writes
            || (matches!(state, State::Unknown(_)) && !report::is_long_unknown(self.schedule));
        let archived = found.as_ref().and_then(deployment::cluster_uid);
        let wanted = match self.why_unprotected().await? {
            Some(why) => Err(State::Waiting(why)),
            None => report::cluster_to_archive(spec, cluster.as_ref(), archived),
        };
        match wanted {
            // A new pod has neither the memory nor the scratch space of this one.
            Ok(_) if status.holds_last_writes => Ok(Some(state)),
            Ok(cluster) if must_stay && archived != cluster.uid().as_deref() => Ok(Some(state)),
            Ok(cluster) => {
                if let Some(pod) = pod.as_ref().filter(|_| lost_node.is_some()) {
                    self.replace(pod).await?;
                }
                let missing = self.start(continuous, cluster, progress.as_ref().ok());
                Ok(Some(missing.await?.unwrap_or(state)))
            }
            Err(_) if must_stay && !spec.suspend => Ok(Some(state)),
            Err(reason) => self.stop(found.as_ref()).await.map(|()| Some(reason)),
        }
    }

    /// An archive must not lie unencrypted in a destination that has a key. It cannot borrow the key, as a backup does,
    /// because it outlives the schedule that names it.
    async fn why_unprotected(&self) -> Result<Option<String>, Error> {
        let (own, all) = (&self.schedule.spec, ListParams::default());
        if own.destination_with_key().encryption_key_secret.is_some() {
            return Ok(None);
        }
        let api = self
            .context
            .api::<MainstayBackupSchedule>(Some(&self.namespace));
        let schedules = list_readable(&api, &all).await;
        let schedules = schedules.map_err(Error::api("the schedules cannot be read"))?;
        let with_key = schedules.iter().find(|other| {
            let destination = &other.spec.destination;
            other.spec.cluster == own.cluster
                && destination.encryption_key_secret.is_some()
                && destination.shares_storage_with(&own.destination)
        });
        Ok(with_key.map(|other| {
            format!(
                "MainstayBackupSchedule {} encrypts this volume or bucket: set destination.encryptionKeySecret here too",
                other.name_any()
            )
        }))
    }

    /// Creates or changes the Deployment. Returns a state if something is missing.
    async fn start(
        &self,
        continuous: &ContinuousSpec,
        cluster: &MainstayCluster,
        progress: Option<&Progress>,
    ) -> Result<Option<State>, Error> {
        let (client, namespace) = (&self.context.client, &self.namespace);
        let spec = &self.schedule.spec;
        let destination = (spec.destination_with_key(), Access::Store);
        let overrides = spec.pod_template.as_ref();
        let pod = AgentPod::new(
            self.context,
            namespace,
            destination,
            overrides,
            Some(&cluster.spec),
        )
        .await?;
        let key = read_key(
            client,
            namespace,
            pod.destination.encryption_key_secret.as_ref(),
        )
        .await;
        let key = key.map_err(Error::Missing)?.map(|key| Key::new(&key));
        let key = key
            .transpose()
            .map_err(|error| Error::Missing(format!("the encryption key is invalid: {error}")))?;
        let key_id = key.as_ref().map(Key::id);
        let desired = deployment::render(
            self.context,
            self.schedule,
            continuous,
            cluster,
            (&pod, key_id.as_deref()),
        )
        .await?;
        let applied = DesiredObject::of(&desired)?.apply(client).await;
        applied.map_err(Error::api("the archiver cannot be written"))?;
        let has_other_key = progress.is_some_and(|progress| progress.key_id != key_id);
        Ok(has_other_key.then(|| State::Starting("the archiver restarts with the new key. Keep the old one for the earlier timelines".to_owned())))
    }

    async fn stop(&self, found: Option<&Deployment>) -> Result<(), Error> {
        let Some(found) = found else {
            return Ok(());
        };
        match self
            .api
            .delete(&found.name_any(), &DeleteParams::background())
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            other => other
                .map(drop)
                .map_err(Error::api("the archiver cannot be deleted")),
        }
    }

    /// Kubernetes would wait five minutes before it replaces a pod on a lost node.
    async fn replace(&self, pod: &Pod) -> Result<(), Error> {
        if pod.metadata.deletion_timestamp.is_some() {
            return Ok(());
        }
        let pods = self.context.api::<Pod>(Some(&self.namespace));
        let deleted = pods.delete(&pod.name_any(), &DeleteParams::default()).await;
        deleted
            .map(drop)
            .map_err(Error::api("the archiver's pod cannot be deleted"))
    }

    /// The newest pod. One that is being deleted counts only if there is no other, because the next one may wait for it.
    async fn pod(&self, found: Option<&Deployment>) -> Result<Option<Pod>, Error> {
        let Some(found) = found else {
            return Ok(None);
        };
        let pods = self.context.api::<Pod>(Some(&self.namespace));
        let params = ListParams::default().labels(&deployment::selector(found));
        let pods = pods.list(&params).await;
        let pods = pods.map_err(Error::api("the archiver's pod cannot be read"))?;
        Ok(pods.into_iter().max_by_key(|pod| {
            (
                pod.metadata.deletion_timestamp.is_none(),
                pod.creation_timestamp(),
            )
        }))
    }

    /// Asks the archiver. If it does not answer, returns why.
    async fn progress(&self, found: &Deployment, pod: Option<&Pod>) -> Result<Progress, State> {
        let pod = pod.filter(|pod| pod.metadata.deletion_timestamp.is_none());
        if let Some(pod) = pod
            && let Some(obstacle) = placement::volume_obstacle(&self.context.client, pod).await
        {
            return Err(State::Failing(obstacle));
        }
        let address = (report::address(found, pod)?, deployment::PORT).into();
        let answer = probe_port::get(address, "/").await;
        let (_, body) = answer.map_err(|error| State::Unknown(error.to_string()))?;
        serde_json::from_slice(&body).map_err(|error| State::Unknown(error.to_string()))
    }
}

#[cfg(test)]
mod tests;
