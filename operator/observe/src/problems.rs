//! Finds problems in the environment of a cluster. Each message says what to do.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod as ApiPod, Secret};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_api::owner;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_plan::SCHEDULING_TIME;
use mainstay_operator_plan::observed::{NO_SPACE, Pod, Problem};

use crate::objects::Objects;
use crate::observation::Source;
use crate::{certificates, pods, refusals};

/// The kubelet's reasons if it cannot pull an image.
const IMAGE_REASONS: &[&str] = &[
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "ImageInspectError",
];

/// A volume that is pending for longer than this is reported as a problem.
const PENDING_LIMIT: SignedDuration = SignedDuration::from_secs(20);

pub async fn find(
    source: &Source<'_>,
    objects: &Objects,
    pods: &BTreeMap<u32, Pod>,
) -> Vec<Problem> {
    let foreign_secrets = certificates::foreign_secrets(source, objects).into_keys();
    let cluster = source.cluster.name_any();
    let ownership_problems = foreign_secrets.filter_map(|name| {
        let (what, secret) = (format!("Secret {name}"), objects.secrets.get(name)?);
        Some(Problem {
            reason: Reason::ObjectForeign,
            message: owner::foreign_object_message(&cluster, &what, &secret.metadata),
        })
    });
    let mut problems: Vec<Problem> = ownership_problems.collect();
    problems.extend(secret_problems(source, objects));
    problems.extend(volume_problems(source, objects).await);
    for (ordinal, pod) in pods {
        problems.extend(waiting_problem(source, *ordinal, pod, objects));
    }
    problems.extend(objects.pods.values().find_map(restore_failure));
    problems.extend(rejected_pods(source, objects).await);
    problems
}

fn secret_problems(source: &Source<'_>, objects: &Objects) -> Vec<Problem> {
    let auth = source.cluster.spec.auth.iter().filter(|auth| auth.enabled);
    let missing_password = auth.filter_map(|auth| {
        let secret = &auth.root_secret;
        missing_in(objects, &secret.name, &[&secret.key])
    });
    let messages = missing_certificates(source, objects)
        .into_iter()
        .chain(missing_password);
    messages
        .map(|message| Problem {
            reason: Reason::SecretMissing,
            message,
        })
        .collect()
}

/// What is missing in Secrets that cert-manager or the user must fill.
pub fn missing_certificates(source: &Source<'_>, objects: &Objects) -> Vec<String> {
    let message = |name: &String| {
        let missing = missing_in(objects, name, &["tls.crt", "tls.key", "ca.crt"])?;
        Some(match source.cluster.spec.tls.source {
            // The Certificate has the same name as its Secret.
            TlsSource::CertManager => format!(
                "cert-manager has not issued Secret {name} yet; see kubectl describe certificate {name}"
            ),
            TlsSource::Operator | TlsSource::Secrets => missing,
        })
    };
    let incomplete = source.issued.values().filter_map(message);
    incomplete.chain(missing_names(source, objects)).collect()
}

/// Messages about DNS names that certificates lack. Without these names, members would not accept each other, or the operator
/// could not connect to them.
fn missing_names(source: &Source<'_>, objects: &Objects) -> Vec<String> {
    let issued_secrets = source.issued.iter();
    let messages = issued_secrets.filter_map(|(leaf, name)| {
        let (secret, names) = (objects.secrets.get(name)?, source.names.get(leaf)?);
        let missing = certificates::missing_names(source.cluster, secret, names);
        (!missing.is_empty()).then(|| {
            let missing = missing.join(", ");
            format!(
                "the certificate in Secret {name} lacks required DNS names: issue it again with {missing}"
            )
        })
    });
    messages.collect()
}

fn missing_in(objects: &Objects, name: &str, keys: &[&str]) -> Option<String> {
    missing_keys(objects.secrets.get(name), name, keys)
}

/// The message for a Secret that is missing or incomplete; `None` if it has all keys.
pub fn missing_keys(found: Option<&Secret>, name: &str, keys: &[&str]) -> Option<String> {
    let missing = keys.iter().filter(|key| !has_key(found, key));
    let missing: Vec<&str> = missing.copied().collect();
    let missing = (!missing.is_empty()).then(|| missing.join(", "))?;
    Some(match found {
        None => format!("Secret {name} does not exist: create it with {missing}"),
        Some(_) => format!("Secret {name} has no {missing}: add it"),
    })
}

fn has_key(secret: Option<&Secret>, key: &str) -> bool {
    let data = secret.and_then(|secret| secret.data.as_ref());
    let bytes = data.and_then(|data| data.get(key));
    bytes.is_some_and(|bytes| !bytes.0.is_empty())
}

async fn volume_problems(source: &Source<'_>, objects: &Objects) -> Vec<Problem> {
    let pending: Vec<_> = objects
        .volumes
        .values()
        .filter(|claim| is_pending(claim))
        .collect();
    let Some(first) = pending.first() else {
        return Vec::new();
    };
    let class = first
        .spec
        .as_ref()
        .and_then(|spec| spec.storage_class_name.clone());
    let name = first.name_any();
    let Some(class) = class.filter(|class| !class.is_empty()) else {
        let message = format!(
            "volume {name} is pending because there is no default storage class: set spec.storage.storageClassName, or define a default class"
        );
        return vec![Problem {
            reason: Reason::StorageClassUnknown,
            message,
        }];
    };
    // If the operator is not allowed to read storage classes, it only reports that the volume is pending.
    let class_lookup = Api::<StorageClass>::all(source.client.clone())
        .get_opt(&class)
        .await;
    let (reason, message) = match class_lookup {
        Ok(None) => (
            Reason::StorageClassUnknown,
            format!(
                "storage class {class} does not exist: create it, or set another one in \
                 spec.storage.storageClassName before the cluster has formed"
            ),
        ),
        _ => (
            Reason::VolumePending,
            format!(
                "volume {name} of the storage class {class} is not bound: its events contain the reason"
            ),
        ),
    };
    vec![Problem { reason, message }]
}

fn is_pending(claim: &PersistentVolumeClaim) -> bool {
    let phase = claim
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    let created = claim.creation_timestamp().map(|time| time.0);
    // It is normal that a new volume is pending for a short time.
    let is_old = created.is_some_and(|time| Timestamp::now().duration_since(time) > PENDING_LIMIT);
    claim.metadata.deletion_timestamp.is_none() && is_old && matches!(phase, None | Some("Pending"))
}

fn waiting_problem(
    source: &Source<'_>,
    ordinal: u32,
    pod: &Pod,
    objects: &Objects,
) -> Option<Problem> {
    let reason = pod.waiting.as_deref()?;
    let name = format!("{}-{ordinal}", source.cluster.name_any());
    let found = objects.pods.get(&ordinal);
    let status = found.and_then(|pod| pod.status.as_ref());
    let statuses = status.into_iter().flat_map(|status| {
        let containers = [&status.init_container_statuses, &status.container_statuses];
        containers.into_iter().flatten().flatten()
    });
    let waiting = statuses.filter_map(|it| Some((it, it.state.as_ref()?.waiting.as_ref()?)));
    let (image, said) = waiting
        .filter(|(_, waiting)| waiting.reason.as_deref() == Some(reason))
        .map(|(it, waiting)| {
            (
                it.image.as_str(),
                waiting.message.as_deref().unwrap_or(reason),
            )
        })
        .next()
        .unwrap_or(("", reason));
    let (reason, message) = match reason {
        _ if IMAGE_REASONS.contains(&reason) => (
            Reason::ImageUnavailable,
            format!(
                "pod {name} cannot pull its image {image} ({said}): correct spec.image or spec.version, or make the image available"
            ),
        ),
        "Unschedulable" => {
            let settled = pod.created?.checked_add(SCHEDULING_TIME).ok()?;
            let mut conditions = status?.conditions.iter().flatten();
            let scheduled = conditions.find(|it| it.type_ == "PodScheduled");
            let said = scheduled
                .filter(|_| settled < Timestamp::now())?
                .message
                .as_deref();
            let message = format!("pod {name} cannot be scheduled: {}", said.unwrap_or(reason));
            (Reason::Unschedulable, message)
        }
        "CreateContainerConfigError" | "CreateContainerError" => {
            // The kubelet has one reason for a missing Secret and for a forbidden setting.
            let is_missing = said.contains("not found") || said.contains("couldn't find key");
            let reason = match is_missing {
                true => Reason::SecretMissing,
                false => Reason::PodsRefused,
            };
            (reason, format!("pod {name} cannot start: {said}"))
        }
        _ => return None,
    };
    Some(Problem { reason, message })
}

/// The failure of the init container that fetches the snapshot for the first member. A lack of space is not reported here,
/// because the planner can enlarge the volume.
fn restore_failure(pod: &ApiPod) -> Option<Problem> {
    let message = pods::fetch_error(pod).filter(|message| !message.contains(NO_SPACE))?;
    Some(Problem {
        reason: Reason::RestoreFailed,
        message: format!(
            "pod {} cannot fetch its snapshot: {message}. Kubernetes retries within five minutes. If the \
             backup is unusable, restore another one",
            pod.name_any()
        ),
    })
}

/// If a StatefulSet cannot create its pods, its status does not contain the reason.
async fn rejected_pods(source: &Source<'_>, objects: &Objects) -> Option<Problem> {
    let set = objects.workload.as_ref()?;
    let replicas = u32::try_from(set.spec.as_ref()?.replicas.unwrap_or(1)).ok()?;
    let missing = (0..replicas).find(|ordinal| !objects.pods.contains_key(ordinal))?;
    let error = match refusals::of_member(source.client, set, missing).await {
        Some(error) => error,
        // A policy can refuse only the requests of the StatefulSet's controller.
        None => recent_creation_error(source, set).await?,
    };
    Some(Problem {
        reason: Reason::PodsRefused,
        message: format!("the API server rejects the pods: {error}"),
    })
}

async fn recent_creation_error(source: &Source<'_>, set: &StatefulSet) -> Option<String> {
    let namespace = source.cluster.namespace().unwrap_or_default();
    // Events stay for an hour. One from before the last change of the StatefulSet, or of readiness, is about an earlier attempt.
    let writes = set
        .managed_fields()
        .iter()
        .filter(|it| it.subresource.is_none());
    let conditions = source.cluster.status.iter().flat_map(|it| &it.conditions);
    let ready = conditions.filter(|it| it.type_ == ConditionType::Ready.to_string());
    let since = writes
        .filter_map(|write| write.time.as_ref())
        .chain(ready.map(|it| &it.last_transition_time))
        .max();
    pod_creation_error(source.client, &namespace, &set.uid()?, since).await
}

/// Why the API server last refused to create a pod for the StatefulSet or Job with this UID, if that was not before `since`.
pub async fn pod_creation_error(
    client: &Client,
    namespace: &str,
    uid: &str,
    since: Option<&Time>,
) -> Option<String> {
    let api: Api<Event> = Api::namespaced(client.clone(), namespace);
    let fields = format!("involvedObject.uid={uid},reason=FailedCreate");
    let events = api
        .list(&ListParams::default().fields(&fields))
        .await
        .ok()?;
    let time = |event: &Event| event.last_timestamp.clone().or(event.creation_timestamp());
    let last = events.items.into_iter().max_by_key(time)?;
    (time(&last).as_ref() >= since).then_some(last.message?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(state: serde_json::Value, last_state: serde_json::Value) -> ApiPod {
        serde_json::from_value(json!({
            "metadata": {"name": "db-0"},
            "status": {"initContainerStatuses": [{
                "name": "restore", "image": "i", "imageID": "", "ready": false, "restartCount": 1,
                "state": state, "lastState": last_state,
            }]},
        }))
        .unwrap()
    }

    #[test]
    fn a_failed_restore_is_reported_with_its_reason() {
        let failed = json!({"terminated": {"exitCode": 1, "message": "no such file\n"}});
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        for pod in [pod(failed.clone(), json!({})), pod(waiting, failed)] {
            let problem = restore_failure(&pod).unwrap();
            assert_eq!(problem.reason, Reason::RestoreFailed);
            let start = "pod db-0 cannot fetch its snapshot: no such file. ";
            assert!(problem.message.starts_with(start), "{}", problem.message);
        }
        let message = "restore.part: No space left on device (os error 28)";
        let full = pod(
            json!({"terminated": {"exitCode": 1, "message": message}}),
            json!({}),
        );
        assert_eq!(restore_failure(&full), None);
        assert!(pods::fetch_error(&full).is_some_and(|error| error.contains(NO_SPACE)));
        let running = pod(json!({"running": {}}), json!({}));
        assert_eq!(restore_failure(&running), None);
    }
}
