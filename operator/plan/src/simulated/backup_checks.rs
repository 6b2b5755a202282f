//! What the controller of backups does for `status.backupCheck`.

use mainstay_operator_api::annotation::BACKUP_CHECK;

use crate::backup_check::{Answer, Outcome};
use crate::simulated::world::World;

impl World {
    /// Runs until the backup is verified, and the operator has recorded that it replaces the data.
    pub fn begin_replacement(&mut self) {
        for _ in 0..10 {
            self.answer_backup_check();
            self.reconcile();
            if self.record().is_some_and(|it| it.old_data.is_some()) {
                return;
            }
        }
        panic!("{}", self.message("Reconciling"));
    }

    /// A search that still stands begins again, with a Job for the new destination.
    pub fn add_destination(&mut self) {
        let Some(text) = self.cluster.annotations.get(BACKUP_CHECK) else {
            return;
        };
        let answer = Answer {
            jobs: vec!["newest".to_owned()],
            outcome: Outcome::Running,
            ..serde_json::from_str(text).unwrap()
        };
        self.annotate(BACKUP_CHECK, &serde_json::to_string(&answer).unwrap());
    }

    pub fn answer_backup_check(&mut self) {
        let Some(check) = self.status.as_ref().and_then(|it| it.backup_check.clone()) else {
            self.cluster.annotations.remove(BACKUP_CHECK);
            return;
        };
        let earlier = Answer::to(&check, self.cluster.annotations.get(BACKUP_CHECK));
        if !earlier.as_ref().is_none_or(|it| it.outcome.is_open()) {
            return;
        }
        let outcome = match (&check.backup, &self.own_backups) {
            _ if earlier.is_none() => Outcome::Running,
            (Some(backup), _) if self.missing_backups.contains(backup) => {
                Outcome::Failed("there is no such file".to_owned())
            }
            (Some(_), _) => self
                .site
                .backup_obstacle()
                .map_or(Outcome::Done, Outcome::Hindered),
            (None, Ok(_)) => Outcome::Done,
            (None, Err(why)) => Outcome::Hindered(why.clone()),
        };
        let has_searched = check.backup.is_none() && outcome == Outcome::Done;
        let found = self.own_backups.clone().ok().filter(|_| has_searched);
        let answer = Answer {
            check,
            found: found.unwrap_or_default(),
            since: earlier.as_ref().map_or(self.now, |earlier| earlier.since),
            jobs: earlier.map_or_else(Vec::new, |earlier| earlier.jobs),
            outcome,
        };
        self.annotate(BACKUP_CHECK, &serde_json::to_string(&answer).unwrap());
    }
}
