//! Answers `status.backupCheck` of a cluster with Jobs (`plan/src/backup_check.rs`).
//!
//! The answer is written before the first Job is created, and removed after the last one is deleted. So a cluster without a
//! check and without an answer has no such Job.

mod task;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use mainstay_intent::newest::NewestBackup;
use mainstay_operator_act::labels::INSTANCE;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::annotation::BACKUP_CHECK;
use mainstay_operator_api::owner::owns;
use mainstay_operator_plan::backup_check::{Answer, Outcome};
use serde_json::json;

use super::error::Error;
use super::job;
use super::progress::{self, Progress};
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use task::Task;

/// A schedule in the same manifest as a new cluster can be created a moment after it.
const SETTLING_TIME: SignedDuration = SignedDuration::from_millis(1500);
/// A search that has failed is repeated at this age.
const RETRY_AGE: SignedDuration = SignedDuration::from_secs(30);
const POLL_WITHOUT_JOBS: Duration = Duration::from_millis(500);
const POLL_JOBS: Duration = Duration::from_secs(2);
/// While a result stands, the destinations of the cluster can still change.
const POLL_RESULT: Duration = Duration::from_secs(10);

struct Checker<'a> {
    context: &'a Context,
    namespace: &'a str,
    cluster: MainstayCluster,
    /// The Jobs that belong to the cluster.
    jobs: Vec<Job>,
}

/// Returns the time until the next reconcile.
pub async fn reconcile(context: &Context, name: &ObjectName) -> Result<Option<Duration>, Error> {
    let Some(checker) = Checker::read(context, name).await? else {
        return Ok(None);
    };
    let cluster = &checker.cluster;
    let Some(check) = cluster.status.clone().and_then(|it| it.backup_check) else {
        checker.delete_jobs().await?;
        return checker.write(None).await.map(|()| None);
    };
    let tasks = task::list(context, cluster, &check).await?;
    let jobs = Vec::from_iter(tasks.iter().map(|task| task.job_name(cluster)));
    let earlier = Answer::to(&check, cluster.annotations().get(BACKUP_CHECK));
    let found = earlier.clone().map(|earlier| earlier.found);
    let Some(earlier) = earlier.filter(|earlier| earlier.jobs == jobs) else {
        checker.delete_jobs().await?;
        let answer = Answer {
            check,
            since: Timestamp::now(),
            jobs,
            outcome: Outcome::Running,
            found: found.unwrap_or_default(),
        };
        checker.write(Some(&answer)).await?;
        return Ok(Some(POLL_WITHOUT_JOBS));
    };
    if !earlier.outcome.is_open() {
        checker.delete_jobs().await?;
        return Ok(Some(POLL_RESULT));
    }
    let answer = match tasks.as_slice() {
        [task] if check.backup.is_some() => Answer {
            outcome: checker.verify(task).await?,
            ..earlier
        },
        _ => checker.search(&tasks, earlier).await?,
    };
    checker.write(Some(&answer)).await?;
    Ok(Some(match tasks.is_empty() {
        true => POLL_WITHOUT_JOBS,
        false => POLL_JOBS,
    }))
}

impl<'a> Checker<'a> {
    async fn read(context: &'a Context, name: &'a ObjectName) -> Result<Option<Self>, Error> {
        let namespace = name.namespace.as_str();
        let clusters = context.api::<MainstayCluster>(Some(namespace));
        let cluster = clusters.get_opt(&name.name).await;
        let Some(cluster) = cluster.map_err(Error::api("the cluster cannot be read"))? else {
            return Ok(None);
        };
        let selector = format!(
            "{},{INSTANCE}={}",
            job::selector(),
            job::short_name(&cluster)
        );
        let api = context.api::<Job>(Some(namespace));
        let listed = api.list(&ListParams::default().labels(&selector)).await;
        let listed = listed.map_err(Error::api("the jobs cannot be read"))?;
        let uid = cluster.uid().unwrap_or_default();
        let jobs = listed.into_iter().filter(|job| owns(&uid, &job.metadata));
        Ok(Some(Checker {
            context,
            namespace,
            jobs: jobs.collect(),
            cluster,
        }))
    }

    fn job_api(&self) -> Api<Job> {
        self.context.api(Some(self.namespace))
    }

    async fn delete_jobs(&self) -> Result<(), Error> {
        for job in &self.jobs {
            progress::delete(&self.job_api(), job, DeleteParams::background()).await?;
        }
        Ok(())
    }

    async fn write(&self, answer: Option<&Answer>) -> Result<(), Error> {
        let text = answer.map(serde_json::to_string).transpose()?;
        if text.as_ref() == self.cluster.annotations().get(BACKUP_CHECK) {
            return Ok(());
        }
        let patch = Patch::Merge(json!({"metadata": {"annotations": {BACKUP_CHECK: text}}}));
        let api = self.context.api::<MainstayCluster>(Some(self.namespace));
        let (name, params) = (self.cluster.name_any(), PatchParams::default());
        let patched = api.patch_metadata(&name, &params, &patch).await;
        let patched = patched.map_err(Error::api("the result of the check cannot be written"));
        patched.map(drop)
    }

    fn job_of(&self, task: &Task) -> Option<&Job> {
        let name = task.job_name(&self.cluster);
        self.jobs.iter().find(|job| job.name_any() == name)
    }

    /// Creates the Job of the task, or replaces one that is stuck with outdated settings. `stuck` says why it is.
    async fn start(&self, task: &Task, stuck: Option<String>) -> Result<Outcome, Error> {
        let started = async {
            let wanted = task.render(self.context, &self.cluster).await?;
            match self.job_of(task) {
                Some(job) => progress::delete_if_outdated(&self.job_api(), job, &wanted).await,
                None => progress::create(&self.job_api(), &wanted).await,
            }
        };
        match started.await {
            Ok(()) => Ok(stuck.map_or(Outcome::Running, Outcome::Hindered)),
            Err(error) if error.is_obstacle() => Ok(Outcome::Hindered(error.to_string())),
            Err(error) => Err(error),
        }
    }

    async fn verify(&self, task: &Task) -> Result<Outcome, Error> {
        let Some(job) = self.job_of(task) else {
            return self.start(task, None).await;
        };
        match progress::follow_agent(self.context, self.namespace, job).await? {
            Progress::Running(None) => Ok(Outcome::Running),
            Progress::Running(stuck) => self.start(task, stuck).await,
            Progress::Complete(()) => Ok(Outcome::Done),
            Progress::Failed(failure) => Ok(Outcome::Failed(failure.reason)),
        }
    }

    /// Adds what it finds to `all`.
    async fn search_destination(
        &self,
        task: &Task,
        all: &mut Vec<NewestBackup>,
    ) -> Result<Outcome, Error> {
        let Some(job) = self.job_of(task) else {
            return self.start(task, None).await;
        };
        match progress::follow_report(self.context, self.namespace, job).await? {
            Progress::Running(None) => Ok(Outcome::Running),
            Progress::Running(stuck) => self.start(task, stuck).await,
            Progress::Complete((found, _)) => {
                task.record(found, all);
                Ok(Outcome::Done)
            }
            Progress::Failed(failure) => {
                let created = job.creation_timestamp();
                if created.is_some_and(|it| Timestamp::now().duration_since(it.0) > RETRY_AGE) {
                    progress::delete(&self.job_api(), job, DeleteParams::background()).await?;
                }
                Ok(Outcome::Hindered(failure.reason))
            }
        }
    }

    async fn search(&self, tasks: &[Task], mut answer: Answer) -> Result<Answer, Error> {
        let mut is_running = Timestamp::now().duration_since(answer.since) < SETTLING_TIME;
        let mut obstacle = None;
        for task in tasks {
            match self.search_destination(task, &mut answer.found).await? {
                Outcome::Done => {}
                Outcome::Running => is_running = true,
                Outcome::Hindered(why) | Outcome::Failed(why) => _ = obstacle.get_or_insert(why),
            }
        }
        let outcome = match obstacle {
            Some(why) => Outcome::Hindered(why),
            // An obstacle stays in the status while the search is repeated.
            None if is_running => answer.outcome,
            None => Outcome::Done,
        };
        Ok(Answer { outcome, ..answer })
    }
}

#[cfg(test)]
mod tests;
