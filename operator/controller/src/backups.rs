//! The controllers of `MainstayBackup` and `MainstayBackupSchedule`, and the one that checks backups for a cluster.

mod backup;
mod check;
mod error;
mod file;
mod job;
mod labels;
mod limit_ranges;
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
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};

use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::{begin, error_policy, finish, watches};
use error::Error;
use labels::SCHEDULE;

const KIND: &str = "MainstayBackup";
const SCHEDULE_KIND: &str = "MainstayBackupSchedule";
const CHECK_KIND: &str = "MainstayClusterBackupCheck";

/// Runs the controllers until `stop` resolves.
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
        .graceful_shutdown_on(stop.clone())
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
    let checks = watches::controller::<MainstayCluster>(context.api(scope))
        .with_config(settings())
        .owns(context.api::<PartialObjectMeta<Job>>(scope), job_filter())
        .graceful_shutdown_on(stop)
        .run(
            reconcile_check,
            |object, error, context| error_policy(CHECK_KIND, &object, error, &context),
            context.clone(),
        )
        .for_each(|_| async {});
    tokio::join!(backups, schedules, checks);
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

async fn reconcile_check(
    object: Arc<DeserializeGuard<MainstayCluster>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let status = object.0.as_ref().ok().and_then(|it| it.status.as_ref());
    let has_check = status.is_some_and(|status| status.backup_check.is_some());
    let Some(object_name) = begin(&object, &context).filter(|_| has_check) else {
        return Ok(Action::await_change());
    };
    let started = Instant::now();
    let outcome = check::reconcile(&context, &object_name).await;
    finish(&context, CHECK_KIND, object_name, started, outcome)
}
