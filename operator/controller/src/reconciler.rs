//! All that the controllers share. The functions in this file begin and finish a reconcile, count it in the metrics, find the
//! resources that refer to an object, and create conditions.

mod backoff;
pub mod context;
pub mod events;
#[cfg(test)]
pub mod fake_api;
pub mod labels;
pub mod leadership;
pub mod metrics;
pub mod prune_order;
pub mod sessions;
pub mod status;
pub mod watches;

use std::fmt::Display;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Resource, ResourceExt};

use context::Context;
use metrics::ObjectName;

/// Begins a reconcile and returns the name of the object. `None` means that the reconcile must be skipped: the object is
/// invalid, or this process does not hold the Lease.
pub fn begin<K>(object: &DeserializeGuard<K>, context: &Context) -> Option<ObjectName>
where
    K: Resource<DynamicType = ()>,
{
    let object_name = object_name(object);
    if let Err(invalid) = &object.0 {
        tracing::warn!(
            object = object_name.name,
            error = invalid.error,
            "the resource is invalid and is ignored"
        );
        return None;
    }
    context.leadership.holds().then_some(object_name)
}

/// The cached resources that refer to `object` by name and are in the same namespace.
pub fn referencing<K, O>(
    cache: &Store<DeserializeGuard<K>>,
    object: &O,
    references: impl Fn(&K, &str) -> bool,
) -> Vec<ObjectRef<DeserializeGuard<K>>>
where
    K: Resource<DynamicType = ()> + Clone + 'static,
    O: ResourceExt,
{
    let (namespace, name) = (object.namespace(), object.name_any());
    let resources = cache.state();
    let referring = resources.iter().filter(|guarded| {
        let resource = guarded.0.as_ref().ok();
        resource.is_some_and(|resource| {
            resource.namespace() == namespace && references(resource, &name)
        })
    });
    referring
        .map(|guarded| ObjectRef::from_obj(&**guarded))
        .collect()
}

/// Counts a reconcile in the metrics. The returned action contains the delay until the next reconcile.
pub fn finish<E>(
    context: &Context,
    kind: &'static str,
    object_name: ObjectName,
    started: Instant,
    outcome: Result<Option<Duration>, E>,
) -> Result<Action, E> {
    context
        .metrics
        .record_reconcile(kind, started.elapsed(), outcome.is_err());
    let delay = outcome?;
    context.backoff.record_success(&(kind, object_name));
    Ok(delay.map_or_else(Action::await_change, Action::requeue))
}

/// Logs a failed reconcile and delays the next one.
pub fn error_policy<K>(
    kind: &'static str,
    object: &DeserializeGuard<K>,
    error: &impl Display,
    context: &Context,
) -> Action
where
    K: Resource<DynamicType = ()>,
{
    let object_name = object_name(object);
    tracing::warn!(kind, object = object_name.name, namespace = object_name.namespace, %error, "the reconcile failed");
    Action::requeue(context.backoff.record_failure((kind, object_name)))
}

pub fn object_name<K>(object: &DeserializeGuard<K>) -> ObjectName
where
    K: Resource<DynamicType = ()>,
{
    let meta = object.meta();
    ObjectName {
        namespace: meta.namespace.clone().unwrap_or_default(),
        name: meta.name.clone().unwrap_or_default(),
    }
}

/// Creates a condition. `old_condition` is the previous condition of this type, if there is one. The new condition keeps the
/// old `lastTransitionTime` unless the status has changed.
pub fn condition<'a>(
    old_condition: impl IntoIterator<Item = &'a Condition>,
    object: &impl Resource<DynamicType = ()>,
    condition_type: &str,
    (condition_status, reason): (&str, &str),
    message: String,
) -> Condition {
    let with_same_status = old_condition
        .into_iter()
        .find(|old| old.status == condition_status);
    Condition {
        type_: condition_type.to_owned(),
        status: condition_status.to_owned(),
        reason: reason.to_owned(),
        message,
        last_transition_time: match with_same_status {
            Some(old) => old.last_transition_time.clone(),
            None => Time(Timestamp::now()),
        },
        observed_generation: object.meta().generation,
    }
}
