//! What the planner must know about backups before it gives up data. Only a Job can read a destination. So the planner
//! names a check in the status, and the controller of backups answers in the annotation `BACKUP_CHECK`.

use jiff::Timestamp;
use mainstay_intent::newest::NewestBackup;
use mainstay_operator_api::annotation::BACKUP_CHECK;
use mainstay_operator_api::status::BackupCheck;
use serde::{Deserialize, Serialize};

use crate::progress::SCHEDULING_TIME;
use crate::view::ClusterView;
use crate::{deletion, own_backups, restore_request};

/// The content of the annotation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Answer {
    pub check: BackupCheck,
    /// When the check began.
    pub since: Timestamp,
    /// The names of its Jobs. They change with the destinations, and then the check begins again.
    pub jobs: Vec<String>,
    pub outcome: Outcome,
    /// What a search has found so far. It stays when the resources that named its destination go.
    pub found: Vec<NewestBackup>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    Running,
    /// Says what keeps the check from its result. The controller keeps trying.
    Hindered(String),
    /// A restore of the backup has succeeded, or all destinations were searched.
    Done,
    /// A restore of the backup has failed. It is not tried again: data must not be replaced at an unexpected time.
    Failed(String),
}

impl Outcome {
    /// Whether the check goes on.
    pub fn is_open(&self) -> bool {
        matches!(self, Outcome::Running | Outcome::Hindered(_))
    }
}

impl Answer {
    /// `None` if the annotation is missing, or answers another check.
    pub fn to(check: &BackupCheck, annotation: Option<&String>) -> Option<Answer> {
        let answer: Answer = serde_json::from_str(annotation?).ok()?;
        (answer.check == *check).then_some(answer)
    }
}

/// The value of `status.backupCheck`.
pub(crate) fn wanted(view: &ClusterView<'_>) -> Option<BackupCheck> {
    if view.observed.spec.paused || deletion::is_in_progress(view) {
        return None;
    }
    restore_request::check_of_backup(view)
        .or_else(|| own_backups::search(view))
        .or_else(|| own_backups::late_search(view))
}

pub(crate) fn answer(view: &ClusterView<'_>, check: &BackupCheck) -> Option<Answer> {
    Answer::to(check, view.observed.cluster.annotations.get(BACKUP_CHECK))
}

/// A pod often waits for a moment, and Git applies objects one after the other. So an early obstacle does not count.
pub(crate) fn outcome(view: &ClusterView<'_>, check: &BackupCheck) -> Outcome {
    let Some(answer) = answer(view, check) else {
        return Outcome::Running;
    };
    match answer.outcome {
        Outcome::Hindered(_) if view.time_since(answer.since) < SCHEDULING_TIME => Outcome::Running,
        outcome => outcome,
    }
}

pub(crate) fn found(view: &ClusterView<'_>, check: &BackupCheck) -> Vec<NewestBackup> {
    answer(view, check).map_or_else(Vec::new, |answer| answer.found)
}
