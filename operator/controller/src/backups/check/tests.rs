use http::Method;
use serde_json::Value;

use super::*;
use crate::reconciler::fake_api::{self, Requests};

/// The objects of one namespace. [`Namespace::reconcile`] applies the operator's changes to them.
#[derive(Clone, Default)]
struct Namespace {
    check: Value,
    answer: Option<String>,
    schedules: Vec<Value>,
    backups: Vec<Value>,
    jobs: Vec<Value>,
    pods: Vec<Value>,
}

fn volume(claim: &str, folder: &str) -> Value {
    json!({"volume": {"claimName": claim, "path": folder}})
}

fn user(name: &str, cluster: &str, destination: Value, phase: Option<&str>) -> Value {
    let spec = json!({"cluster": cluster, "schedule": "@daily", "destination": destination});
    json!({"metadata": {"name": name}, "spec": spec, "status": {"phase": phase}})
}

fn serve(namespace: Namespace) -> (Context, Requests) {
    let (client, requests) = fake_api::client(move |method, uri| {
        let it = namespace.clone();
        let annotations = it.answer.map(|text| json!({BACKUP_CHECK: text}));
        let metadata =
            json!({"name": "db", "namespace": "n", "uid": "u", "annotations": annotations});
        match uri.path().rsplit('/').next().unwrap() {
            "db" => (
                200,
                json!({"metadata": metadata, "spec": {"resources": {"requests": {"cpu": "12"}}}, "status": {"backupCheck": it.check}}),
            ),
            "mainstaybackupschedules" => fake_api::list(it.schedules),
            "mainstaybackups" => fake_api::list(it.backups),
            "jobs" if method == Method::GET => fake_api::list(it.jobs),
            "pods" => fake_api::list(it.pods),
            "limitranges" | "events" => fake_api::list(Vec::new()),
            "absent" => fake_api::failure(404, "NotFound", "not found"),
            _ => (200, json!({"metadata": {}})),
        }
    });
    let mut context = Context::with_client(client);
    context.settings.operator_image = Some("operator".to_owned());
    (context, requests)
}

impl Namespace {
    async fn reconcile(&mut self) -> Option<Outcome> {
        let (context, requests) = serve(self.clone());
        let name = ObjectName {
            namespace: "n".to_owned(),
            name: "db".to_owned(),
        };
        reconcile(&context, &name).await.unwrap();
        for change in requests.changes() {
            let [method, path, body] = Vec::from_iter(change.splitn(3, ' '))[..] else {
                panic!("{change}");
            };
            let body: Value = serde_json::from_str(body).unwrap();
            let is_named = |job: &Value| path.ends_with(job["metadata"]["name"].as_str().unwrap());
            match method {
                "POST" => self.jobs.push(body),
                "DELETE" => self.jobs.retain(|job| !is_named(job)),
                _ => {
                    let text = body["metadata"]["annotations"][BACKUP_CHECK].as_str();
                    self.answer = text.map(str::to_owned);
                }
            }
        }
        let mut answer: Answer = serde_json::from_str(self.answer.as_ref()?).unwrap();
        answer.since -= SETTLING_TIME;
        self.answer = Some(json!(answer).to_string());
        Some(answer.outcome)
    }

    async fn start(&mut self) -> Option<Outcome> {
        assert_eq!(self.reconcile().await, Some(Outcome::Running));
        assert_eq!(self.jobs, [Value::Null; 0]);
        self.reconcile().await
    }

    fn found(&self) -> Vec<String> {
        let answer: Answer = serde_json::from_str(self.answer.as_ref().unwrap()).unwrap();
        answer.found.into_iter().map(|it| it.name).collect()
    }

    fn end_jobs(&mut self, exit_code: i32, message: &str) {
        let state = json!({"terminated": {"exitCode": exit_code, "message": message}});
        let agent = json!({"name": "agent", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state});
        self.pods = vec![json!({"status": {"containerStatuses": [agent]}})];
        let kind = if exit_code == 0 { "Complete" } else { "Failed" };
        for job in &mut self.jobs {
            job["metadata"]["creationTimestamp"] = json!("2020-01-01T00:00:00Z");
            job["status"] = json!({"conditions": [{"type": kind, "status": "True"}]});
        }
    }
}

fn searching(schedules: Vec<Value>, backups: Vec<Value>) -> Namespace {
    Namespace {
        check: json!({"id": "u"}),
        schedules,
        backups,
        ..Namespace::default()
    }
}

#[tokio::test]
async fn each_folder_of_the_cluster_is_searched_once() {
    let schedules = vec![
        user("hourly", "db", volume("a", "x"), None),
        user("foreign", "other", volume("b", "x"), None),
    ];
    let backups = vec![
        user("beside", "db", volume("a", "x/"), Some("Complete")),
        user("elsewhere", "db", volume("a", "y"), None),
        user("mistyped", "db", volume("c", "x"), Some("Failed")),
    ];
    let mut namespace = searching(schedules, backups);
    assert_eq!(namespace.start().await, Some(Outcome::Running));
    assert_eq!(namespace.jobs.len(), 2);
    let first = namespace.jobs[0].to_string();
    assert!(
        first.contains(r#""--schedule=hourly","--backup=beside""#),
        "{first}"
    );
    namespace.end_jobs(0, r#"[{"name": "a.db", "state": {"Err": "damaged"}}]"#);
    for _ in 0..2 {
        assert_eq!(namespace.reconcile().await, Some(Outcome::Done));
    }
    assert_eq!(namespace.jobs.len(), 0);
    assert_eq!(namespace.found(), ["pvc://a/x/a.db", "pvc://a/y/a.db"]);
    // What was found stays known when its schedule goes, and beside a destination that cannot be read.
    (namespace.schedules, namespace.backups) = Default::default();
    assert_eq!(namespace.start().await, Some(Outcome::Done));
    namespace.backups = vec![user("old", "db", volume("absent", "x"), None)];
    namespace.start().await;
    assert_eq!(namespace.found(), ["pvc://a/x/a.db", "pvc://a/y/a.db"]);
    namespace.check = Value::Null;
    assert_eq!(namespace.reconcile().await, None);
}

#[tokio::test]
async fn a_destination_that_cannot_be_read_is_never_taken_for_empty() {
    let schedule = |claim| vec![user("hourly", "db", volume(claim, "x"), None)];
    let mut namespace = searching(schedule("absent"), Vec::new());
    let outcome = namespace.start().await;
    assert!(matches!(&outcome, Some(Outcome::Hindered(why)) if why.contains("absent")));
    namespace.schedules = schedule("a");
    namespace.start().await;
    for (exit_code, message) in [(1, "access denied"), (0, "no report")] {
        namespace.end_jobs(exit_code, message);
        for jobs in [0, 1] {
            let outcome = namespace.reconcile().await;
            assert!(matches!(outcome, Some(Outcome::Hindered(_))), "{outcome:?}");
            assert_eq!(namespace.jobs.len(), jobs);
        }
    }
    namespace.end_jobs(0, "[]");
    assert_eq!(namespace.reconcile().await, Some(Outcome::Done));
}

#[tokio::test]
async fn a_backup_is_verified_once_with_the_release_that_will_restore_it() {
    let archive = json!({"revision": 7, "encryptionKeySecret": null});
    let backup = json!({"at": volume("a", "x"), "path": "archives/n/db", "archive": archive});
    let failed = Outcome::Failed("agent ended with exit code 1: damaged".to_owned());
    for (exit_code, expected) in [(0, Outcome::Done), (1, failed)] {
        let mut namespace = Namespace {
            check: json!({"id": "u/1", "backup": backup.to_string(), "version": "7.8.9"}),
            ..Namespace::default()
        };
        namespace.start().await;
        let job = namespace.jobs[0].to_string();
        for part in [":7.8.9", r#""cpu":"12""#, r#""--archive","--revision=7""#] {
            assert!(job.contains(part), "{job}");
        }
        namespace.end_jobs(exit_code, "damaged");
        for _ in 0..3 {
            assert_eq!(namespace.reconcile().await.as_ref(), Some(&expected));
        }
        assert_eq!(namespace.jobs.len(), 0);
    }
}

#[tokio::test]
async fn a_withdrawn_check_leaves_no_job() {
    let schedules = vec![user("hourly", "db", volume("a", "x"), None)];
    let mut namespace = searching(schedules, Vec::new());
    namespace.start().await;
    namespace.check = Value::Null;
    assert_eq!(namespace.reconcile().await, None);
    assert_eq!(namespace.jobs.len(), 0);
}
