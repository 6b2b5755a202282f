//! One reconcile of a cluster: observe it, plan, write the status, and carry out one step.

use std::time::Duration;

use jiff::Timestamp;
use kube::{Resource, ResourceExt};
use mainstay_operator_act::render::ClusterInfo;
use mainstay_operator_act::{Executor, step};
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_observe::fetch_notes;
use mainstay_operator_observe::{Observation, Reader, Route, observe_cluster};
use mainstay_operator_plan::observed::{MemberView, Observed, Problem};
use mainstay_operator_plan::step::{ObjectGroup, Part, Plan, Step};
use mainstay_operator_plan::{
    StepResults, is_operator_upgrade, is_rolling_out, pod_to_replace_after,
};

use super::context::ClusterContext;
use super::marks::protection;
use super::{status, unobserved};
use crate::reconciler::metrics::{ObjectName, StepLabel};
use crate::reconciler::{events, labels};

/// The delay after a step that was carried out for the second time in a row.
const REPETITION_DELAY: Duration = Duration::from_millis(40);
/// The delay until the next reconcile if an object has changed since the step was planned, if an eviction was refused, if
/// another cluster holds the upgrade lock, or if this process has lost the Lease.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The longest delay until the next reconcile while the cluster has problems and no step is planned.
const MAX_DELAY_WITH_PROBLEMS: Duration = Duration::from_secs(5);
/// The StatefulSet, which contains the template of the pods.
const TEMPLATE: ObjectGroup = ObjectGroup::Part(Part::Workload);
/// The operator reaches the members at the addresses of their pods.
const ROUTE: Route<'static> = Route::Direct {
    client_port: mainstay_operator_act::labels::CLIENT_PORT,
    probe_port: labels::METRICS_PORT,
};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Observe(#[from] mainstay_operator_observe::Error),
    #[error("{step}: {source}")]
    Step {
        step: &'static str,
        source: mainstay_operator_act::Error,
    },
    #[error("cannot read the cluster: {0}")]
    Read(Box<kube::Error>),
    #[error("the reconcile took longer than {} s", .0.as_secs())]
    Slow(Duration),
    #[error("cannot write the status: {0}")]
    Status(Box<kube::Error>),
}

/// Returns the time until the next reconcile, or `None` if the cluster no longer exists. After a successful step, the time is
/// zero: the next reconcile reads no cache, so it sees the result of the step at once. The exception is a step that was carried
/// out twice or more in a row (see `delay_after_step`).
pub async fn run(
    context: &ClusterContext,
    object_name: &ObjectName,
) -> Result<Option<Duration>, Error> {
    let Some(cluster) = read_cluster(context, object_name).await? else {
        context.forget(object_name);
        return Ok(None);
    };
    let info = ClusterInfo {
        name: &object_name.name,
        namespace: &object_name.namespace,
        uid: cluster.metadata.uid.as_deref().unwrap_or_default(),
        annotations: cluster.annotations(),
        spec: &cluster.spec,
        settings: &context.shared.settings,
    };
    let reader = Reader {
        client: &context.shared.client,
        applied_objects: &context.applied_objects,
        route: ROUTE,
    };
    let result = observe_cluster(&reader, &cluster, &info).await;
    if let Err(error) = &result {
        unobserved::report(context, object_name, &cluster, &error.to_string()).await;
    }
    let (mut observation, spec) = result?;
    if has_deletion_begun(context, object_name, &cluster).await? {
        return Ok(Some(Duration::ZERO));
    }
    let info = ClusterInfo {
        spec: &spec,
        ..info
    };
    context.with_step_results(object_name, |results| {
        results.add_to(&mut observation.observed)
    });
    let status = cluster.status.as_ref();
    let held_lock = status.is_some_and(|status| status.operator_upgrade);
    // If the new template is not written yet, the cluster takes the lock in the normal way.
    if held_lock && !is_operator_upgrade(&observation.observed) {
        context.upgrade_lock.resume(object_name);
    }
    protection::release_unused(&context.shared, &cluster, &observation.observed).await;
    let lock_holder = context.upgrade_lock.blocked_by(object_name);
    observation.observed.other_rollout =
        lock_holder.map(|holder| format!("{}/{}", holder.namespace, holder.name));
    let mut plan = mainstay_operator_plan::plan(&observation.observed);
    if !is_rolling_out(&observation.observed) {
        context.upgrade_lock.release(object_name);
    }
    let starts_upgrade = plan.step == Some(Step::Apply(vec![Part::Workload]))
        && is_operator_upgrade(&observation.observed);
    if starts_upgrade && !context.upgrade_lock.acquire(object_name) {
        return Ok(Some(RETRY_DELAY));
    }
    // The status records that this cluster holds the lock. It is written before the step, so the operator finds the holder
    // again after a crash.
    plan.status.operator_upgrade = context.upgrade_lock.is_held_by(object_name);
    update_metrics(context, object_name, &observation.observed, &plan);
    status::write(context, object_name, &cluster, &plan.status)
        .await
        .map_err(|error| Error::Status(Box::new(error)))?;
    events::publish(
        &context.shared.recorder,
        &cluster.object_ref(&()),
        &plan.events,
    )
    .await;
    if let Some(notes) = observation.objects.pods.values().find_map(fetch_notes) {
        events::publish_one(
            &context.shared.recorder,
            &cluster.object_ref(&()),
            true,
            "RestoreDiffers",
            notes,
        )
        .await;
    }
    let delay = match &plan.step {
        None => delay_without_step(context, object_name, &observation.observed, &plan),
        Some(step) => act(context, object_name, &info, &cluster, &observation, step).await?,
    };
    if matches!(plan.step, Some(Step::RemoveFinalizer)) {
        // There is no further reconcile for a deleted resource.
        context.applied_objects.forget(info.uid);
        context.forget(object_name);
        return Ok(None);
    }
    let now = Timestamp::now().as_second() as f64;
    let last_success = &context.shared.metrics.last_success;
    last_success.get_or_create(object_name).set(now);
    Ok(Some(delay))
}

async fn read_cluster(
    context: &ClusterContext,
    object_name: &ObjectName,
) -> Result<Option<MainstayCluster>, Error> {
    let api = context
        .shared
        .api::<MainstayCluster>(Some(&object_name.namespace));
    let found = api.get_opt(&object_name.name).await;
    found.map_err(|error| Error::Read(Box::new(error)))
}

/// Whether somebody has deleted the cluster after `cluster` was read. Kubernetes may then have deleted or orphaned objects
/// before the operator read them. The planner would take that for damage and would repair it.
async fn has_deletion_begun(
    context: &ClusterContext,
    object_name: &ObjectName,
    cluster: &MainstayCluster,
) -> Result<bool, Error> {
    let current = read_cluster(context, object_name).await?;
    let deleted_at = &cluster.metadata.deletion_timestamp;
    Ok(current.is_none_or(|current| current.metadata.deletion_timestamp != *deleted_at))
}

async fn act(
    context: &ClusterContext,
    object_name: &ObjectName,
    info: &ClusterInfo<'_>,
    cluster: &MainstayCluster,
    observation: &Observation,
    step: &Step,
) -> Result<Duration, Error> {
    let (kind, observed) = (step::name(step), &observation.observed);
    // The Lease may have been lost since this reconcile began.
    if !context.shared.leadership.holds() {
        return Ok(RETRY_DELAY);
    }
    if let Some(pod) = pod_to_replace_after(observed, step) {
        context.roles.freeze_label(&pod.uid);
    }
    let executor = Executor {
        client: &context.shared.client,
        applied_objects: &context.applied_objects,
        info: *info,
        cluster,
        observed,
        members: &observation.connections,
        leader: observation.leader,
    };
    let outcome = executor.execute(step).await;
    context
        .shared
        .metrics
        .steps
        .get_or_create(&StepLabel { step: kind })
        .inc();
    let is_refused = outcome
        .as_ref()
        .is_err_and(|error| !error.is_concurrent_change());
    let is_upgrade = *step == Step::Apply(vec![Part::Workload]) && is_operator_upgrade(observed);
    if is_upgrade && (is_refused || observed.postponed.contains(&TEMPLATE)) {
        // The pods probably keep their old template, so other clusters do not need to wait.
        context.upgrade_lock.release(object_name);
    }
    match outcome {
        Ok(()) => {
            tracing::info!(cluster = object_name.name, namespace = object_name.namespace,
                generation = observed.cluster.generation, step = ?LoggedStep(step), "carried out");
            let count =
                context.with_step_results(object_name, |results| results.record(step, Ok(())));
            Ok(delay_after_step(count))
        }
        Err(error) if error.is_concurrent_change() => {
            tracing::debug!(cluster = object_name.name, step = kind, %error, "an object has changed; retrying");
            Ok(RETRY_DELAY)
        }
        Err(source) => {
            let problem = Problem {
                reason: source.reason(),
                message: format!("{kind}: {source}"),
            };
            context.with_step_results(object_name, |results| results.record(step, Err(problem)));
            match source.reason() {
                // This is normal during a drain.
                Reason::EvictionRefused => Ok(RETRY_DELAY),
                _ => Err(Error::Step { step: kind, source }),
            }
        }
    }
}

/// The time until the next reconcile if the planner wants no step.
fn delay_without_step(
    context: &ClusterContext,
    object_name: &ObjectName,
    observed: &Observed,
    plan: &Plan,
) -> Duration {
    context.with_step_results(object_name, StepResults::record_idle);
    // Some problems end without a watch event that starts a reconcile, for example when a StorageClass is created.
    match observed.problems.is_empty() {
        true => plan.requeue,
        false => plan.requeue.min(MAX_DELAY_WITH_PROBLEMS),
    }
}

/// If the same step is planned again after it succeeded, it had no effect. The delay then doubles each time, so that the
/// operator does not repeat the step in a tight loop. `count` says how often the step was carried out in a row.
fn delay_after_step(count: u32) -> Duration {
    match count.checked_sub(2) {
        Some(doublings) => REPETITION_DELAY.saturating_mul(2_u32.saturating_pow(doublings.min(9))),
        None => Duration::ZERO,
    }
}

/// Formats a step for the log. Shortens the record, which can be read in its ConfigMap.
struct LoggedStep<'a>(&'a Step);

impl std::fmt::Debug for LoggedStep<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Step::WriteRecord(record) => {
                let phases = record.members.iter();
                let phases = phases.map(|(ordinal, member)| (ordinal, member.phase));
                f.write_str("WriteRecord ")?;
                f.debug_map().entries(phases).finish()
            }
            other => other.fmt(f),
        }
    }
}

/// The number of members. 0 for a hibernated cluster.
fn member_count(observed: &Observed, plan: &Plan) -> i64 {
    let record = observed.record.as_ref().map(|stored| &stored.record);
    match &observed.members {
        MemberView::Known(members) => i64::try_from(members.list.len()).unwrap_or(i64::MAX),
        MemberView::Unknown(_) if record.is_some_and(|record| record.hibernated) => 0,
        MemberView::Unknown(_) => i64::from(plan.status.replicas),
    }
}

/// False if a quorum is needed and the operator finds none. True if none is needed, for example while a backup is restored.
fn has_expected_quorum(plan: &Plan) -> bool {
    has_condition(plan, ConditionType::QuorumLost, "False")
}

fn has_condition(plan: &Plan, kind: ConditionType, status: &str) -> bool {
    let kind = kind.to_string();
    let mut conditions = plan.status.conditions.iter();
    conditions.any(|condition| condition.type_ == kind && condition.status == status)
}

fn update_metrics(
    context: &ClusterContext,
    object_name: &ObjectName,
    observed: &Observed,
    plan: &Plan,
) {
    let metrics = &context.shared.metrics;
    let set = |family: &prometheus_client::metrics::family::Family<ObjectName, _>, value: i64| {
        let gauge: &prometheus_client::metrics::gauge::Gauge = &family.get_or_create(object_name);
        gauge.set(value);
    };
    set(&metrics.members, member_count(observed, plan));
    set(&metrics.ready, plan.status.ready_replicas.into());
    set(&metrics.quorum, has_expected_quorum(plan).into());
    set(&metrics.paused, observed.spec.paused.into());
    let is_degraded = has_condition(plan, ConditionType::Degraded, "True");
    set(&metrics.degraded, is_degraded.into());
    let leaves = observed.tls.leaves.values();
    if let Some(earliest) = leaves.map(|leaf| leaf.not_after).min() {
        metrics
            .expiry
            .get_or_create(object_name)
            .set(earliest.as_second());
    }
}

#[cfg(test)]
mod tests;
