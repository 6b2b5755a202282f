//! Reports resources that the other controllers cannot read.
//!
//! The other controllers skip a resource that they cannot read. Without this report, it would keep its last status and look
//! healthy. This controller reads resources without their types.

use std::sync::Arc;

use futures::StreamExt;
use jiff::Timestamp;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::runtime::controller::{Action, Config, Error as ControllerError};
use kube::runtime::reflector::{self, reflector};
use kube::runtime::{Controller, WatchStreamExt, watcher};
use kube::{Api, ResourceExt};
use mainstay_operator_api::readable::{Kind, UNREADABLE};
use serde_json::{Value, json};

use crate::reconciler::context::Context;
use crate::reconciler::metrics::{DeclaredLabels, ObjectName};
use crate::reconciler::watches;

/// The name of this controller in the log.
const NAME: &str = "stored resources";
/// The conditions of a resource that cannot be read, and their status.
const CONDITIONS: [(&str, &str); 2] = [("Ready", "False"), ("Stalled", "True")];

struct State {
    context: Arc<Context>,
    kind: Kind,
}

/// Runs until `stop` resolves.
pub async fn run(
    context: Arc<Context>,
    namespace: Option<String>,
    stop: impl Future<Output = ()> + Clone + Send + Sync + 'static,
) {
    let controllers = Kind::all().map(|kind| {
        let context = context.clone();
        let state = Arc::new(State { context, kind });
        run_for_kind(state, namespace.as_deref(), stop.clone())
    });
    futures::future::join_all(controllers).await;
}

async fn run_for_kind(
    state: Arc<State>,
    namespace: Option<&str>,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let (kind, resource) = (state.kind.clone(), state.kind.resource.clone());
    let writer = reflector::store::Writer::new(resource.clone());
    let cache = writer.as_reader();
    let events = watcher(state.api(namespace), watches::object_config());
    let events = events.modify(move |object| summarize(&kind, object));
    // A deleted resource also triggers a reconcile, which fails with `ObjectNotFound`.
    Controller::for_stream_with(reflector(writer, events).touched_objects(), cache, resource)
        .with_config(Config::default().concurrency(1))
        .graceful_shutdown_on(stop)
        .run(reconcile, retry, state.clone())
        .for_each(|outcome| {
            if let Err(ControllerError::ObjectNotFound(deleted)) = outcome {
                let name = ObjectName {
                    namespace: deleted.namespace.unwrap_or_default(),
                    name: deleted.name,
                };
                state.set_metric(&name, false);
            }
            async {}
        })
        .await;
}

/// Replaces the content of a resource by what [`reconcile`] needs, so that the cache stays small.
fn summarize(kind: &Kind, object: &mut DynamicObject) {
    let problem = kind.why_unreadable(object);
    object.data = json!({
        "conditions": new_conditions(object, problem.as_deref()),
        "problem": problem,
    });
    object.metadata.finalizers = None;
    watches::drop_unused_metadata(&mut object.metadata);
}

/// The conditions that report the problem, or that no longer report one. `None` if the resource has them already.
fn new_conditions(object: &DynamicObject, problem: Option<&str>) -> Option<Vec<Value>> {
    let old = object.data.pointer("/status/conditions");
    let old = old.and_then(Value::as_array).cloned().unwrap_or_default();
    let has = |condition: &Value, field: &str, text: &str| {
        condition.get(field).is_some_and(|value| value == text)
    };
    let mut new = old.clone();
    let Some(message) = problem else {
        new.retain(|one| !has(one, "reason", UNREADABLE));
        return (new != old).then_some(new);
    };
    for (kind, status) in CONDITIONS {
        if !new
            .iter()
            .any(|one| has(one, "type", kind) && has(one, "message", message))
        {
            new.retain(|one| !has(one, "type", kind));
            new.push(json!({
                "type": kind, "status": status, "reason": UNREADABLE, "message": message,
                "lastTransitionTime": Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            }));
        }
    }
    (new != old).then_some(new)
}

async fn reconcile(object: Arc<DynamicObject>, state: Arc<State>) -> kube::Result<Action> {
    let (context, name) = (&state.context, name_of(&object));
    if !context.leadership.holds() {
        return Ok(Action::await_change());
    }
    let field = |name: &str| object.data.get(name).filter(|value| !value.is_null());
    state.set_metric(&name, field("problem").is_some());
    if let Some(conditions) = field("conditions") {
        // The patch replaces the whole list, so it must fail if somebody else has changed the resource.
        let metadata = json!({"resourceVersion": object.resource_version()});
        let patch =
            Patch::Merge(json!({"metadata": metadata, "status": {"conditions": conditions}}));
        let api = state.api(Some(&name.namespace));
        match api
            .patch_status(&name.name, &PatchParams::default(), &patch)
            .await
        {
            // The watch reports this change or deletion too.
            Err(kube::Error::Api(response)) if matches!(response.code, 404 | 409) => {}
            other => drop(other?),
        }
    }
    context.backoff.record_success(&(NAME, name));
    Ok(Action::await_change())
}

fn retry(object: Arc<DynamicObject>, error: &kube::Error, state: Arc<State>) -> Action {
    let (kind, name) = (state.kind.name, name_of(&object));
    tracing::warn!(kind, object = name.name, namespace = name.namespace, %error, "cannot write the status");
    Action::requeue(state.context.backoff.record_failure((NAME, name)))
}

fn name_of(object: &DynamicObject) -> ObjectName {
    ObjectName {
        namespace: object.namespace().unwrap_or_default(),
        name: object.name_any(),
    }
}

impl State {
    fn api(&self, namespace: Option<&str>) -> Api<DynamicObject> {
        let (client, resource) = (self.context.client.clone(), &self.kind.resource);
        match namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, resource),
            None => Api::all_with(client, resource),
        }
    }

    fn set_metric(&self, object: &ObjectName, is_unreadable: bool) {
        let labels = DeclaredLabels {
            kind: self.kind.name,
            namespace: object.namespace.clone(),
            name: object.name.clone(),
        };
        let metric = &self.context.metrics.unreadable;
        if is_unreadable {
            metric.get_or_create(&labels).set(1);
        } else {
            metric.remove(&labels);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_reported_once_and_removed_when_it_ends() {
        let with = |conditions: Value| -> DynamicObject {
            serde_json::from_value(json!({"metadata": {}, "status": {"conditions": conditions}}))
                .unwrap()
        };
        let other = json!({"type": "Complete", "status": "True", "reason": "Verified"});
        let healthy = with(json!([{"type": "Ready", "status": "True", "reason": "OnTime"}, other]));
        assert_eq!(new_conditions(&healthy, None), None);
        let reported = new_conditions(&healthy, Some("why")).unwrap();
        let reasons = Vec::from_iter(reported.iter().map(|one| &one["reason"]));
        assert_eq!(reasons, ["Verified", UNREADABLE, UNREADABLE]);
        let reported = with(json!(reported));
        assert_eq!(new_conditions(&reported, Some("why")), None);
        assert_eq!(new_conditions(&reported, None), Some(vec![other]));
    }
}
