//! Tracks the job of a backup or a restore drill.

use k8s_openapi::api::batch::v1::{Job, JobCondition};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, LogParams, PostParams, Preconditions};
use kube::{Api, ResourceExt};
use mainstay_operator_api::owner::owns;
use mainstay_operator_observe::{placement, pod_creation_error};
use serde::de::DeserializeOwned;

use super::error::Error;
use super::job;
use super::outcome::{self, RestoreResult};
use crate::reconciler::context::Context;
use mainstay_operator_agent::Outcome;

/// The label that contains the uid of a pod's Job.
const JOB_UID: &str = "batch.kubernetes.io/controller-uid";

pub enum Progress<T> {
    /// Contains the reason if the pod cannot start.
    Running(Option<String>),
    Complete(T),
    Failed(Failure),
}

pub struct Failure {
    pub reason: String,
    /// See [`outcome::lacks_file`].
    pub lacks_file: bool,
}

/// The result of a successful job: the size and checksum of the stored file, and the result of restoring the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredSnapshot {
    pub outcome: Outcome,
    /// `None` if the log of the restore cannot be read, for example because of a firewall in front of the kubelet.
    pub restored: Option<RestoreResult>,
}

/// Finds the job. Returns an error if it does not belong to the resource whose uid is `owner`.
pub async fn find(api: &Api<Job>, name: &str, owner: Option<&str>) -> Result<Option<Job>, Error> {
    let found = api.get_opt(name).await;
    match found.map_err(Error::api("the job cannot be read"))? {
        Some(job) if !owns(owner.unwrap_or_default(), &job.metadata) => {
            Err(Error::Foreign(name.to_owned()))
        }
        found => Ok(found),
    }
}

/// Creates the job. Also succeeds if a job with this name exists: `find` checks whether it is the right one.
pub async fn create(api: &Api<Job>, job: &Job) -> Result<(), Error> {
    match api.create(&PostParams::default(), job).await {
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        other => other
            .map(drop)
            .map_err(Error::api("the job cannot be created")),
    }
}

/// Deletes the job and its pods. Also succeeds if the job does not exist, or if another job has its name now.
pub async fn delete(api: &Api<Job>, job: &Job, params: DeleteParams) -> Result<(), Error> {
    let params = DeleteParams {
        preconditions: Some(Preconditions {
            uid: job.uid(),
            resource_version: None,
        }),
        ..params
    };
    match api.delete(&job.name_any(), &params).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        other => other
            .map(drop)
            .map_err(Error::api("the job cannot be deleted")),
    }
}

/// Deletes a job that is stuck, if it would be rendered differently now: somebody may have corrected the cause. The next
/// reconcile creates the job again.
pub async fn delete_if_outdated(api: &Api<Job>, job: &Job, wanted: &Job) -> Result<(), Error> {
    match job.annotations().get(job::HASH) == wanted.annotations().get(job::HASH) {
        true => Ok(()),
        false => delete(api, job, DeleteParams::background()).await,
    }
}

pub fn has_ended(job: &Job) -> bool {
    condition(job, "Complete")
        .or(condition(job, "Failed"))
        .is_some()
}

/// Whether an agent of the job runs, or may have run.
pub async fn has_run(context: &Context, namespace: &str, job: &Job) -> Result<bool, Error> {
    let has_failed = job.status.as_ref().and_then(|status| status.failed) > Some(0);
    Ok(has_failed
        || pods(context, namespace, job)
            .await?
            .iter()
            .any(outcome::has_started))
}

pub async fn is_on_lost_node(context: &Context, namespace: &str, job: &Job) -> Result<bool, Error> {
    let pods = pods(context, namespace, job).await?;
    Ok(lost_node(context, &pods).await.is_some())
}

/// Kubernetes starts no other pod of a job until the last one has ended.
async fn lost_node(context: &Context, pods: &[Pod]) -> Option<String> {
    placement::lost_node(&context.client, pods.last()?).await
}

/// The condition of type `kind`, if its status is `True`.
fn condition<'a>(job: &'a Job, kind: &str) -> Option<&'a JobCondition> {
    let mut conditions = job.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|known| known.type_ == kind && known.status == "True")
}

/// The pods of a job, the newest last.
async fn pods(context: &Context, namespace: &str, job: &Job) -> Result<Vec<Pod>, Error> {
    let api = context.api::<Pod>(Some(namespace));
    let selector = format!("{JOB_UID}={}", job.uid().unwrap_or_default());
    let pods = api.list(&ListParams::default().labels(&selector)).await;
    let mut pods = pods
        .map_err(Error::api("the job's pods cannot be read"))?
        .items;
    pods.sort_by_key(|pod| pod.creation_timestamp().map(|time| time.0));
    Ok(pods)
}

/// The progress of a job, with the pod that has succeeded, if it still exists. The containers decide, because a job with a
/// sidecar never ends.
async fn follow_pods(
    context: &Context,
    namespace: &str,
    job: &Job,
) -> Result<Progress<Option<Pod>>, Error> {
    let pods = pods(context, namespace, job).await?;
    // If the job was retried, each of its pods may have stored a different snapshot under the same name. Only the last pod has
    // succeeded, and the file contains the snapshot of that pod.
    let successful_pod = pods.last().filter(|pod| outcome::has_succeeded(pod));
    if successful_pod.is_some() || condition(job, "Complete").is_some() {
        return Ok(Progress::Complete(successful_pod.cloned()));
    }
    if let Some(reason) = lost_node(context, &pods).await {
        let lacks_file = false;
        return Ok(Progress::Failed(Failure { reason, lacks_file }));
    }
    // A job gets the condition `Failed` only after its pods have ended.
    let failed = condition(job, "Failed").or(condition(job, "FailureTarget"));
    if failed.is_some() || pods.last().is_some_and(outcome::has_failed_beside_sidecar) {
        let failed_pod = pods
            .iter()
            .rfind(|pod| outcome::failure_reason(pod).is_some());
        let last_pod_error = failed_pod.and_then(outcome::failure_reason);
        // If the job took too long, Kubernetes has deleted its pods.
        let reason = last_pod_error.or_else(|| failed?.message.clone());
        let reason = reason.unwrap_or_else(|| "no reason is given".to_owned());
        let lacks_file = failed_pod.is_some_and(outcome::lacks_file);
        return Ok(Progress::Failed(Failure { reason, lacks_file }));
    }
    Ok(Progress::Running(match pods.last() {
        None => {
            pod_creation_error(
                &context.client,
                namespace,
                &job.uid().unwrap_or_default(),
                None,
            )
            .await
        }
        Some(pod) => placement::volume_obstacle(&context.client, pod)
            .await
            .or_else(|| outcome::waiting_reason(pod)),
    }))
}

/// The progress of a job that only checks or deletes a file.
pub async fn follow_agent(
    context: &Context,
    namespace: &str,
    job: &Job,
) -> Result<Progress<()>, Error> {
    Ok(match follow_pods(context, namespace, job).await? {
        Progress::Running(reason) => Progress::Running(reason),
        Progress::Complete(_) => Progress::Complete(()),
        Progress::Failed(failure) => Progress::Failed(failure),
    })
}

/// The progress of a job whose agent reports a result, with the pod of that agent.
pub async fn follow_report<T: DeserializeOwned>(
    context: &Context,
    namespace: &str,
    job: &Job,
) -> Result<Progress<(T, Pod)>, Error> {
    let pod = match follow_pods(context, namespace, job).await? {
        Progress::Running(reason) => return Ok(Progress::Running(reason)),
        Progress::Failed(failure) => return Ok(Progress::Failed(failure)),
        Progress::Complete(pod) => pod,
    };
    let report = pod.as_ref().and_then(outcome::agent_outcome).zip(pod);
    let gone = || Failure {
        reason: "the pod with the result of the job no longer exists".to_owned(),
        lacks_file: false,
    };
    Ok(report.map_or_else(|| Progress::Failed(gone()), Progress::Complete))
}

/// The progress of a job that restores a snapshot.
pub async fn follow(
    context: &Context,
    namespace: &str,
    job: &Job,
) -> Result<Progress<RestoredSnapshot>, Error> {
    let (outcome, pod) = match follow_report(context, namespace, job).await? {
        Progress::Running(reason) => return Ok(Progress::Running(reason)),
        Progress::Failed(failure) => return Ok(Progress::Failed(failure)),
        Progress::Complete(report) => report,
    };
    let params = LogParams {
        container: Some(job::VERIFY.to_owned()),
        ..LogParams::default()
    };
    let log = context
        .api::<Pod>(Some(namespace))
        .logs(&pod.name_any(), &params)
        .await;
    Ok(Progress::Complete(RestoredSnapshot {
        outcome,
        restored: outcome::restore_result(&log.unwrap_or_default()),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::reconciler::fake_api;

    /// A pod whose agent has stored a snapshot with this checksum. If `error` is not empty, the restore has failed.
    fn pod(name: &str, created: &str, sha256: &str, error: &str) -> Value {
        let container = |name: &str, exit_code: i32, message: &str| {
            json!({
                "name": name, "image": "i", "imageID": "", "ready": false, "restartCount": 0,
                "state": {"terminated": {"exitCode": exit_code, "message": message}},
            })
        };
        let stored = json!({"bytes": 9, "sha256": sha256, "path": "a.db"}).to_string();
        let has_failed = !error.is_empty();
        json!({
            "metadata": {"name": name, "creationTimestamp": created},
            "status": {
                "phase": if has_failed { "Failed" } else { "Succeeded" },
                "initContainerStatuses": [container(crate::backups::pod::AGENT, 0, &stored)],
                "containerStatuses": [container(job::VERIFY, i32::from(has_failed), error)],
            },
        })
    }

    /// The progress of a job with this condition.
    async fn progress(condition: &str, pods: Vec<Value>) -> Progress<RestoredSnapshot> {
        let (client, _) = fake_api::client(move |_, uri| match uri.path().ends_with("/pods") {
            true => fake_api::list(pods.clone()),
            false if uri.path().ends_with("/nodes/dead") => {
                let silent = json!({"type": "Ready", "status": "Unknown", "lastTransitionTime": "2020-01-01T00:00:00Z"});
                (200, json!({"status": {"conditions": [silent]}}))
            }
            false if uri.path().ends_with("/nodes/live") => (200, json!({})),
            false => (200, json!("")),
        });
        let job: Job = serde_json::from_value(json!({
            "metadata": {"name": "nightly-take", "uid": "j"},
            "status": {"conditions": [{"type": condition, "status": "True"}]},
        }))
        .unwrap();
        let progress = follow(&Context::with_client(client), "n", &job).await;
        progress.unwrap()
    }

    /// The restore has failed in the first pod. Then the second pod has replaced the snapshot file.
    #[tokio::test]
    async fn the_result_comes_from_the_pod_that_has_succeeded() {
        let pods = vec![
            pod("a", "2026-01-01T00:00:00Z", "old", "out of memory"),
            pod("b", "2026-01-01T00:01:00Z", "new", ""),
        ];
        let Progress::Complete(found) = progress("Complete", pods).await else {
            panic!("expected Progress::Complete");
        };
        assert_eq!(found.outcome.stored.sha256, "new");
    }

    #[tokio::test]
    async fn a_job_fails_although_its_pod_cannot_end() {
        for (condition, node, expected) in [
            (
                "None",
                "dead",
                Some("is on node dead, which does not answer"),
            ),
            ("FailureTarget", "dead", Some("is on node dead")),
            ("FailureTarget", "live", Some("no reason is given")),
            ("None", "live", None),
        ] {
            let pod = json!({"spec": {"nodeName": node, "containers": []}, "status": {"phase": "Running"}});
            match (progress(condition, vec![pod]).await, expected) {
                (Progress::Failed(Failure { reason, .. }), Some(expected)) => {
                    assert!(reason.contains(expected), "{reason}");
                }
                (Progress::Running(None), None) => {}
                _ => panic!("{condition} on {node}"),
            }
        }
    }

    #[tokio::test]
    async fn a_failed_job_has_the_error_of_its_newest_pod() {
        let pods = vec![
            pod("a", "2026-01-01T00:01:00Z", "new", "damaged"),
            pod("b", "2026-01-01T00:00:00Z", "old", "out of memory"),
        ];
        let Progress::Failed(Failure { reason, .. }) = progress("Failed", pods).await else {
            panic!("expected Progress::Failed");
        };
        assert_eq!(reason, "verify ended with exit code 1: damaged");
    }
}
