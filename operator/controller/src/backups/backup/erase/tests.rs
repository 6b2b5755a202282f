//! Tests the deletion of a backup whose file must be deleted too.

use http::Method;
use serde_json::{Value, json};

use crate::backups::backup::reconcile;
use crate::reconciler::context::Context;
use crate::reconciler::fake_api;
use crate::reconciler::metrics::ObjectName;

fn backup() -> Value {
    json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayBackup",
        "metadata": {
            "name": "nightly", "namespace": "n", "uid": "u", "resourceVersion": "1",
            "finalizers": ["mainstay.dev/backup-file"], "deletionTimestamp": "2026-01-02T03:04:05Z",
        },
        "spec": {
            "cluster": "db", "destination": {"volume": {"claimName": "files"}}, "whenDeleted": "Delete",
        },
        "status": {"phase": "Complete", "startedAt": "2026-01-01T03:04:05Z"},
    })
}

/// For each job, the type of its only condition. `None` if the job does not exist. The tests use `Suspended` for a job that has
/// not ended.
#[derive(Default)]
struct Jobs {
    take: Option<&'static str>,
    erase: Option<&'static str>,
}

/// Reconciles the backup once, and returns the requests that change something. Each job has one pod, which has the given status.
async fn reconcile_once(jobs: Jobs, pod_status: Value) -> Vec<String> {
    let job = |name: &str, condition: Option<&str>| match condition {
        None => fake_api::failure(404, "NotFound", ""),
        Some(condition) => {
            let owner = json!({"apiVersion": "v1", "kind": "x", "name": "nightly", "uid": "u"});
            let metadata = json!({"name": name, "uid": "j", "ownerReferences": [owner]});
            let conditions = json!([{"type": condition, "status": "True"}]);
            let job = json!({"metadata": metadata, "status": {"conditions": conditions}});
            (200, job)
        }
    };
    let (client, requests) = fake_api::client(move |method, uri| {
        let path = uri.path();
        match path.rsplit('/').next() {
            Some("files") => (200, json!({"metadata": {}})),
            Some("jobs") if *method == Method::POST => (201, json!({"metadata": {}})),
            Some(name @ "nightly-take") => job(name, jobs.take),
            Some(name @ "nightly-erase") => job(name, jobs.erase),
            Some("pods") => fake_api::list(vec![
                json!({"metadata": {"name": "p"}, "status": pod_status}),
            ]),
            _ if path.contains("/mainstayclusters/") => fake_api::failure(404, "NotFound", ""),
            _ => (200, backup()),
        }
    });
    let mut context = Context::with_client(client);
    context.settings.operator_image = Some("operator:1".to_owned());
    let object_name = ObjectName {
        namespace: "n".to_owned(),
        name: "nightly".to_owned(),
    };
    let requeue_after = reconcile(&context, &object_name).await.unwrap();
    assert!(requeue_after.is_some());
    // The dry run that tests whether the definition of backups is being deleted changes nothing.
    let mut changes = requests.changes();
    changes.retain(|change| !change.contains("/mainstaybackups "));
    changes
}

#[tokio::test]
async fn the_status_says_why_the_file_still_exists() {
    let unscheduled = json!({"type": "PodScheduled", "status": "False", "message": "taint"});
    let pod_status = json!({"conditions": [unscheduled]});
    let jobs = Jobs {
        take: Some("Complete"),
        erase: Some("Suspended"),
    };
    let changes = reconcile_once(jobs, pod_status).await;
    // The job of this test differs from the one that the operator would create now, so the operator replaces it.
    let [deletion, status] = &changes[..] else {
        panic!("{changes:?}");
    };
    assert!(deletion.contains("/jobs/nightly-erase"), "{deletion}");
    assert!(
        status.contains("pod p cannot be scheduled: taint"),
        "{status}"
    );
    assert!(
        status.contains("remove the finalizer mainstay.dev/backup-file"),
        "{status}"
    );
}

#[tokio::test]
async fn a_failed_job_is_reported_and_repeated() {
    let exit_state = json!({"terminated": {"exitCode": 1, "message": "access denied"}});
    let agent = json!({
        "name": "agent", "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": exit_state,
    });
    let jobs = Jobs {
        take: None,
        erase: Some("Failed"),
    };
    let changes = reconcile_once(jobs, json!({"containerStatuses": [agent]})).await;
    let [status, deletion] = &changes[..] else {
        panic!("{changes:?}");
    };
    assert!(
        status.contains("agent ended with exit code 1: access denied"),
        "{status}"
    );
    assert!(deletion.starts_with("DELETE "), "{deletion}");
    assert!(deletion.contains("/jobs/nightly-erase"), "{deletion}");
}

/// The running job could store the file again after the file was deleted.
#[tokio::test]
async fn a_running_backup_is_stopped_before_its_file_is_deleted() {
    let jobs = Jobs {
        take: Some("Suspended"),
        erase: None,
    };
    let changes = reconcile_once(jobs, json!({})).await;
    let deletion = &changes[0];
    assert!(
        deletion.contains("/jobs/nightly-take") && deletion.contains("Foreground"),
        "{deletion}"
    );
    assert!(deletion.contains(r#""uid":"j""#), "{deletion}");
    assert!(
        !changes.iter().any(|change| change.starts_with("POST ")),
        "{changes:?}"
    );
    // When the job that takes the backup is gone, the operator creates the job that deletes the file.
    let changes = reconcile_once(Jobs::default(), json!({})).await;
    assert!(changes[0].starts_with("POST "), "{changes:?}");
}
