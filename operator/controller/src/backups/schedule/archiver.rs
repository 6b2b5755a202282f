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
use mainstay_operator_observe::restore;

use super::super::error::Error;
use super::super::job;
use crate::reconciler::context::Context;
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
        let progress = match &found {
            Some(found) => self.progress(found).await?,
            None => Err(State::Starting("the archiver starts".to_owned())),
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
        match report::cluster_to_archive(spec, cluster.as_ref(), archived) {
            // A new pod has neither the memory nor the scratch space of this one.
            Ok(_) if status.holds_last_writes => Ok(Some(state)),
            Ok(cluster) if must_stay && archived != cluster.uid().as_deref() => Ok(Some(state)),
            Ok(cluster) => {
                let missing = self.start(continuous, cluster, progress.as_ref().ok());
                Ok(Some(missing.await?.unwrap_or(state)))
            }
            Err(_) if must_stay && !spec.suspend => Ok(Some(state)),
            Err(reason) => self.stop(found.as_ref()).await.map(|()| Some(reason)),
        }
    }

    /// Creates or changes the Deployment. Returns a state if something is missing.
    async fn start(
        &self,
        continuous: &ContinuousSpec,
        cluster: &MainstayCluster,
        progress: Option<&Progress>,
    ) -> Result<Option<State>, Error> {
        let (client, namespace) = (&self.context.client, &self.namespace);
        let Some(image) = &self.context.settings.operator_image else {
            return Ok(Some(State::Waiting(
                "the operator was started without --operator-image".to_owned(),
            )));
        };
        let key = continuous.encryption_key_secret.as_ref();
        let destination =
            restore::check_destination(client, namespace, &self.schedule.spec.destination).await;
        let key_id = destination
            .and(read_key(client, namespace, key).await)
            .and_then(|key| {
                let id = key
                    .map(|key| Key::new(&key).map(|key| key.id()))
                    .transpose();
                id.map_err(|error| format!("the key of the archive is invalid: {error}"))
            });
        let key_id = match key_id {
            Ok(key_id) => key_id,
            Err(message) => return Ok(Some(State::Waiting(message))),
        };
        let desired = deployment::render(
            self.context,
            self.schedule,
            continuous,
            cluster,
            (image, key_id.as_deref()),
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

    /// Asks the archiver. If it does not answer, returns why.
    async fn progress(&self, found: &Deployment) -> Result<Result<Progress, State>, Error> {
        let pods = self.context.api::<Pod>(Some(&self.namespace));
        let pods = pods
            .list(&ListParams::default().labels(&deployment::selector(found)))
            .await;
        let pods = pods
            .map_err(Error::api("the archiver's pod cannot be read"))?
            .items;
        let pods = pods
            .iter()
            .filter(|pod| pod.metadata.deletion_timestamp.is_none());
        let address = match report::address(found, pods.max_by_key(|pod| pod.creation_timestamp()))
        {
            Ok(address) => (address, deployment::PORT).into(),
            Err(state) => return Ok(Err(state)),
        };
        Ok(match probe_port::get(address, "/").await {
            Ok((_, body)) => {
                serde_json::from_slice(&body).map_err(|error| State::Unknown(error.to_string()))
            }
            Err(error) => Err(State::Unknown(error.to_string())),
        })
    }
}
