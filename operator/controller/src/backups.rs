//! The controllers of `MainstayBackup` and `MainstayBackupSchedule`.

mod backup;
mod file;
mod job;
mod outcome;
mod pod;
mod progress;
mod schedule;
mod scratch;
mod verifier;

use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt;
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt as _;
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::runtime::controller::{self, Action, Config};
use kube::runtime::reflector::{self, ObjectRef, reflector};
use kube::runtime::{Controller, WatchStreamExt};
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule};

use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::{begin, error_policy, finish, watches};

const KIND: &str = "MainstayBackup";
const SCHEDULE_KIND: &str = "MainstayBackupSchedule";
/// The label of backups that a schedule has created. Its value is the name of the schedule.
pub const SCHEDULE: &str = "mainstay.dev/schedule";
/// An annotation of backups that a schedule has created: the generation of the schedule at that time.
const SCHEDULE_GENERATION: &str = "mainstay.dev/schedule-generation";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {}", describe(source))]
    Api {
        what: &'static str,
        source: Box<kube::Error>,
    },
    #[error("cannot serialize an object: {0}")]
    Json(#[from] serde_json::Error),
    #[error("the Job {0} exists but belongs to something else: delete it, or choose another name")]
    Foreign(String),
    /// Says what is missing and what to do.
    #[error("{0}")]
    Missing(String),
}

/// The message of the API server, without the dump of its response.
fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => other.to_string(),
    }
}

impl Error {
    fn no_image() -> Error {
        Error::Missing("the operator was started without --operator-image".to_owned())
    }

    /// Whether the error belongs into the status. A conflict does not, and neither does an API server that is out of reach.
    fn is_obstacle(&self) -> bool {
        let Error::Api { source, .. } = self else {
            return true;
        };
        !matches!(&**source, kube::Error::Api(status) if matches!(status.code, 404 | 409 | 429))
            && matches!(&**source, kube::Error::Api(_) | kube::Error::SerdeError(_))
    }

    /// Whether the API server has refused an object because its namespace is being deleted.
    fn is_namespace_terminating(&self) -> bool {
        let Error::Api { source, .. } = self else {
            return false;
        };
        matches!(&**source, kube::Error::Api(status)
            if status.code == 403 && status.message.contains("being terminated"))
    }

    fn api(what: &'static str) -> impl FnOnce(kube::Error) -> Error {
        move |source| Error::Api {
            what,
            source: Box::new(source),
        }
    }
}

/// Runs both controllers until `stop` resolves.
pub async fn run(
    context: Arc<Context>,
    namespace: Option<String>,
    concurrency: u16,
    stop: impl Future<Output = ()> + Clone + Send + Sync + 'static,
) {
    let scope = namespace.as_deref();
    let settings = || Config::default().concurrency(concurrency);
    let job_filter = || watches::metadata_config().labels(&job::selector());
    // A deleted resource also triggers a reconcile, which removes its metrics.
    let (cache, writer) = reflector::store();
    let api = context.api::<DeserializeGuard<MainstayBackup>>(scope);
    let stream = reflector(writer, watches::cached(api)).touched_objects();
    let backups = Controller::for_stream(stream, cache)
        .with_config(settings())
        .owns(context.api::<PartialObjectMeta<Job>>(scope), job_filter())
        .graceful_shutdown_on(stop.clone())
        .run(
            reconcile_backup,
            |object, error, context| error_policy(KIND, &object, error, &context),
            context.clone(),
        )
        .for_each(|result| {
            if let Err(controller::Error::ObjectNotFound(deleted)) = result {
                let deleted = ObjectName {
                    namespace: deleted.namespace.unwrap_or_default(),
                    name: deleted.name,
                };
                context.metrics.set_backup_stuck(&deleted, false);
            }
            async {}
        });
    let api = context.api::<DeserializeGuard<MainstayBackupSchedule>>(scope);
    let schedule_of = |backup: PartialObjectMeta<MainstayBackup>| {
        let name = backup.labels().get(SCHEDULE)?;
        Some(ObjectRef::new(name).within(&backup.namespace()?))
    };
    let (cache, writer) = reflector::store();
    let stream = reflector(writer, watches::cached(api)).touched_objects();
    let schedules = Controller::for_stream(stream, cache)
        .with_config(settings())
        .watches(
            context.api(scope),
            watches::metadata_config().labels(SCHEDULE),
            schedule_of,
        )
        .owns(context.api::<PartialObjectMeta<Job>>(scope), job_filter())
        .graceful_shutdown_on(stop)
        .run(
            reconcile_schedule,
            |object, error, context| error_policy(SCHEDULE_KIND, &object, error, &context),
            context.clone(),
        )
        .for_each(|result| {
            if let Err(controller::Error::ObjectNotFound(deleted)) = result {
                context.metrics.remove_backups(&ObjectName {
                    namespace: deleted.namespace.unwrap_or_default(),
                    name: deleted.name,
                });
            }
            async {}
        });
    tokio::join!(backups, schedules);
}

async fn reconcile_backup(
    object: Arc<DeserializeGuard<MainstayBackup>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let Some(object_name) = begin(&object, &context) else {
        return Ok(Action::await_change());
    };
    let started = Instant::now();
    let outcome = backup::reconcile(&context, &object_name).await;
    finish(&context, KIND, object_name, started, outcome)
}

async fn reconcile_schedule(
    object: Arc<DeserializeGuard<MainstayBackupSchedule>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let Some(object_name) = begin(&object, &context) else {
        return Ok(Action::await_change());
    };
    let started = Instant::now();
    let outcome = schedule::reconcile(&context, &object_name).await;
    finish(&context, SCHEDULE_KIND, object_name, started, outcome)
}
