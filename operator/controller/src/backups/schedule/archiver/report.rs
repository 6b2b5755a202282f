//! Decides whether an archiver runs, and what the status and the metrics of its schedule say.

use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt;
use mainstay_archive::archiver::{Progress, Task};
use mainstay_operator_api::archive::{ARCHIVING, ArchiveStatus};
use mainstay_operator_api::backup::MainstayBackupScheduleSpec;
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::{MainstayBackupSchedule, MainstayCluster};

use crate::backups::outcome;
use crate::backups::pod::AGENT;
use crate::reconciler::condition;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Running,
    /// It runs, but for a cluster that has replaced the one with the data.
    Replaced(String),
    /// It stores all writes, but cannot delete or check files.
    Untidy(String),
    /// The newest state of some stores cannot be restored.
    Incomplete(String),
    Starting(String),
    /// Something that the archiver needs is missing.
    Waiting(String),
    Failing(String),
    /// The archiver does not answer the operator.
    Unknown(String),
    Suspended,
    Hibernated,
}

impl State {
    pub fn of(progress: &Progress) -> State {
        let errors = progress
            .errors
            .iter()
            .map(|(what, error)| format!("cannot {what}: {error}"));
        match Vec::from_iter(errors).join("; ") {
            errors if progress.errors.keys().any(|task| *task != Task::Upkeep) => State::Failing(errors),
            _ if progress.from.is_none() => {
                State::Starting("the archiver stores its first backup".to_owned())
            }
            _ if progress.unrestorable_stores > 0 => State::Incomplete(format!(
                "the newest state of {} stores cannot be restored until they have new bases; `archive verify` names them",
                progress.unrestorable_stores
            )),
            errors if !errors.is_empty() && progress.lost_timeline.is_none() => State::Untidy(errors),
            _ if progress.overlaps > 0 => State::Replaced(
                "another cluster has written this archive at the same time, so a restore needs a timeline. If that was a rehearsal, \
                 remove its timeline with `archive delete`".to_owned()
            ),
            _ => progress.lost_timeline.as_ref().map_or(State::Running, |timeline| {
                State::Replaced(format!(
                    "the cluster of today was not restored from the former ones in the archive: timeline {timeline}. \
                     `archive status` lists their stores. Restore one with --timeline, or remove them with `archive delete`"
                ))
            }),
        }
    }
}

pub struct Report {
    pub state: State,
    pub status: ArchiveStatus,
    pub requeue_after: Duration,
}

impl Report {
    pub fn condition(&self, schedule: &MainstayBackupSchedule) -> Condition {
        let (status, reason, message) = match self.state.clone() {
            State::Running => ("True", "Running", String::new()),
            State::Replaced(message) => ("True", "ClusterReplaced", message),
            State::Untidy(message) => ("True", "UpkeepFailing", message),
            State::Incomplete(message) => ("False", "Incomplete", message),
            State::Starting(message) => ("False", "Starting", message),
            State::Waiting(message) => ("False", "Waiting", message),
            State::Failing(message) => ("False", "Failing", message),
            State::Unknown(error) => (
                "Unknown",
                "Unreachable",
                format!("the archiver does not answer: {error}"),
            ),
            State::Suspended => ("False", "Suspended", String::new()),
            State::Hibernated => ("False", "ClusterHibernated", String::new()),
        };
        let before = schedule.status.iter().flat_map(|status| &status.conditions);
        let before = before.filter(|known| known.type_ == ARCHIVING);
        condition(before, schedule, ARCHIVING, (status, reason), message)
    }

    /// The last time that can be restored, for the alert. It is 0 while the timeline has no base, and
    /// `None` while no archiver should run.
    pub fn restorable_until(&self) -> Option<Timestamp> {
        let until = self
            .status
            .until
            .as_ref()
            .filter(|_| self.status.from.is_some());
        let is_stopped = matches!(self.state, State::Suspended | State::Hibernated);
        (!is_stopped).then(|| until.map_or(Timestamp::UNIX_EPOCH, |until| until.0))
    }
}

/// Whether the archiver has not answered for two minutes. A network policy may keep it from ever answering.
pub fn is_long_unknown(schedule: &MainstayBackupSchedule) -> bool {
    let mut conditions = schedule.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|known| {
        let age = Timestamp::now().duration_since(known.last_transition_time.0);
        known.type_ == ARCHIVING && known.status == "Unknown" && age.as_mins() >= 2
    })
}

/// Copies the progress into the status. After its start, an archiver knows only a part of it.
pub fn update(status: &mut ArchiveStatus, progress: &Progress) {
    if progress.timeline.is_empty() {
        return;
    }
    if progress.timeline != status.timeline {
        (status.until, status.revision) = (None, 0);
    }
    // Kubernetes stores whole seconds. Both ends are rounded to times that can be restored.
    let second = |time: Timestamp, more: i64| {
        Timestamp::from_second(time.as_second() + more)
            .ok()
            .map(Time)
    };
    let count = |count: u64| i64::try_from(count).ok().filter(|count| *count > 0);
    status.timeline.clone_from(&progress.timeline);
    status.reason.clone_from(&progress.reason);
    status.gap_at = progress.gap_at.map(Time).or(status.gap_at.take());
    status.unrestorable_stores = count(progress.unrestorable_stores);
    if let Some(time) = progress.verified_at {
        status.verified_at = second(time, 0);
        status.damaged_files = count(progress.damaged_files);
    }
    status.from = progress.from.and_then(|from| second(from, 1));
    if let Some(until) = progress.until {
        (status.until, status.revision) = (second(until, 0), progress.revision);
    }
}

/// The cluster, if an archiver should run. `archived` is the uid of the cluster that an existing archiver reads.
pub fn cluster_to_archive<'a>(
    spec: &MainstayBackupScheduleSpec,
    cluster: Option<&'a MainstayCluster>,
    archived: Option<&str>,
) -> Result<&'a MainstayCluster, State> {
    let name = &spec.cluster;
    let Some(cluster) = cluster.filter(|_| !spec.suspend) else {
        return Err(match spec.suspend {
            true => State::Suspended,
            false => State::Waiting(format!("there is no MainstayCluster {name}")),
        });
    };
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    if cluster
        .status
        .as_ref()
        // The members serve while the backup is verified.
        .is_some_and(|status| {
            status.phase == Some(Phase::Restoring) && status.backup_check.is_none()
        })
    {
        Err(State::Waiting(format!(
            "MainstayCluster {name} restores a backup"
        )))
    } else if conditions.any(|known| known.type_ == "Available" && known.status == "True") {
        Ok(cluster)
    } else if cluster.spec.hibernated {
        Err(State::Hibernated)
    } else if archived.is_some() && archived == cluster.uid().as_deref() {
        Ok(cluster)
    } else {
        Err(State::Waiting(format!(
            "MainstayCluster {name} is not available"
        )))
    }
}

/// The address of the archiver's pod, or why it does not run.
pub fn address(deployment: &Deployment, pod: Option<&Pod>) -> Result<IpAddr, State> {
    let starting = || State::Starting("the archiver starts".to_owned());
    let Some((pod, status)) = pod.and_then(|pod| Some((pod, pod.status.as_ref()?))) else {
        let conditions = deployment
            .status
            .iter()
            .flat_map(|status| status.conditions.iter().flatten());
        let mut refusals = conditions.filter(|known| known.type_ == "ReplicaFailure");
        return Err(refusals
            .find_map(|refusal| refusal.message.clone())
            .map_or_else(starting, State::Failing));
    };
    let mut containers = status.container_statuses.iter().flatten();
    let agent = containers.find(|container| container.name == AGENT);
    if agent.is_some_and(|agent| agent.ready) {
        return status
            .pod_ip
            .as_ref()
            .and_then(|ip| ip.parse().ok())
            .ok_or_else(starting);
    }
    let last_error = agent.and_then(|agent| {
        agent
            .last_state
            .as_ref()?
            .terminated
            .as_ref()?
            .message
            .clone()
    });
    let reason = outcome::failure_reason(pod)
        .or(last_error)
        .or_else(|| outcome::waiting_reason(pod));
    Err(reason.map_or_else(starting, State::Failing))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn decide(
        suspend: bool,
        cluster: Option<(&str, bool, &str)>,
        archived: Option<&str>,
    ) -> Result<(), State> {
        let spec =
            json!({"cluster": "db", "schedule": "@daily", "destination": {}, "suspend": suspend});
        let cluster: Option<MainstayCluster> = cluster.map(|(uid, hibernated, available)| {
            let available = json!({
                "type": "Available", "status": available, "reason": "", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            });
            let status = json!({"conditions": [available]});
            from_value(json!({"metadata": {"uid": uid}, "spec": {"hibernated": hibernated}, "status": status})).unwrap()
        });
        cluster_to_archive(&from_value(spec).unwrap(), cluster.as_ref(), archived).map(drop)
    }

    #[test]
    fn an_archiver_outlasts_an_outage_but_frees_the_volume_for_a_restore() {
        assert_eq!(decide(false, Some(("a", false, "True")), None), Ok(()));
        assert_eq!(
            decide(false, Some(("a", false, "False")), Some("a")),
            Ok(())
        );
        for (cluster, archived) in [
            (None, Some("a")),
            (Some(("b", false, "False")), Some("a")),
            (Some(("b", false, "False")), None),
        ] {
            assert!(
                matches!(decide(false, cluster, archived), Err(State::Waiting(_))),
                "{cluster:?}"
            );
        }
    }

    #[test]
    fn an_archiver_gets_the_last_writes_before_a_hibernation() {
        assert_eq!(decide(false, Some(("a", true, "True")), Some("a")), Ok(()));
        assert_eq!(
            decide(false, Some(("a", true, "False")), Some("a")),
            Err(State::Hibernated)
        );
        assert_eq!(
            decide(true, Some(("a", false, "True")), Some("a")),
            Err(State::Suspended)
        );
    }

    #[test]
    fn a_restart_keeps_the_last_time_but_a_new_timeline_does_not() {
        let mut report = Report {
            state: State::Running,
            status: ArchiveStatus::default(),
            requeue_after: Duration::ZERO,
        };
        let mut after = |progress: Value| {
            update(&mut report.status, &from_value(progress).unwrap());
            report.restorable_until().unwrap().as_second()
        };
        let (from, until) = ("1970-01-01T00:00:01.5Z", "1970-01-01T00:00:09.5Z");
        assert_eq!(after(json!({"timeline": "a", "until": until})), 0);
        assert_eq!(
            after(json!({"timeline": "a", "from": from, "until": until})),
            9
        );
        assert_eq!(after(json!({})), 9);
        assert_eq!(after(json!({"timeline": "a", "from": from})), 9);
        assert_eq!(after(json!({"timeline": "b", "from": from})), 0);
    }

    #[test]
    fn the_state_follows_the_numbers_of_the_archiver() {
        let state = |mut progress: Value| {
            progress["from"] = json!("1970-01-01T00:00:01Z");
            State::of(&from_value(progress).unwrap())
        };
        assert_eq!(state(json!({"endedTimelines": 1})), State::Running);
        assert!(matches!(
            state(json!({"unrestorableStores": 1})),
            State::Incomplete(_)
        ));
        assert!(matches!(
            state(json!({"errors": {"tidy the archive": "denied"}})),
            State::Untidy(_)
        ));
        assert!(matches!(
            state(json!({"lostTimeline": "1"})),
            State::Replaced(_)
        ));
        assert!(matches!(
            state(json!({"errors": {"store a segment": "full"}})),
            State::Failing(_)
        ));
    }

    #[test]
    fn the_error_of_a_crashing_archiver_is_reported() {
        let agent = json!({
            "name": "agent", "image": "i", "imageID": "", "ready": false, "restartCount": 1,
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"exitCode": 1, "message": "a key has 32 characters"}},
        });
        let pod = from_value(json!({"status": {"containerStatuses": [agent]}})).unwrap();
        let found = address(&Deployment::default(), Some(&pod));
        assert_eq!(
            found,
            Err(State::Failing("a key has 32 characters".to_owned()))
        );
    }
}
