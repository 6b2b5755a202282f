//! The newest backups of a cluster, and whether they have writes that a member lacks.
//!
//! Revisions cannot tell: they cover neither users nor other stores, and a forced start raises them. Positions in the log can.

use mainstay_ids::{ClusterId, MemberId};
use serde::{Deserialize, Serialize};

/// The last entry of a log, or the last one that a backup contains. Ordered as in Raft: by term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}

/// The newest backup file in a destination, or the end of an archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewestBackup {
    /// The name of the file, or the folder of the archive.
    pub name: String,
    /// The error says why it cannot be read.
    pub state: Result<BackupState, String>,
}

impl NewestBackup {
    /// Orders backups by their age, also those of a cluster and its successor. `None` if it cannot be read.
    pub fn reach(&self) -> Option<(i64, Option<LogEnd>)> {
        let state = self.state.as_ref().ok()?;
        Some((state.revision, state.log))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupState {
    pub source: BackupSource,
    /// Of the default store.
    pub revision: i64,
    /// `None` in an archive whose cluster has not told its position.
    pub log: Option<LogEnd>,
}

/// Which cluster has made a backup. A restored cluster has another id, other members, and a log that begins again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupSource {
    /// A file lists the members, but not the id of their cluster.
    Members(Vec<MemberId>),
    Cluster(ClusterId),
}

/// The member from whose data a recovery would continue.
#[derive(Clone, Copy, Debug)]
pub struct Survivor<'a> {
    pub name: &'a str,
    pub id: MemberId,
    pub cluster: ClusterId,
    pub log: Option<LogEnd>,
}

impl Survivor<'_> {
    /// Names the backup that reaches furthest, of those that may have writes that this member lacks.
    pub fn why_older(&self, backups: &[NewestBackup]) -> Option<String> {
        let refusals = backups.iter();
        let refusals = refusals.filter_map(|it| Some((it.reach(), self.compare(it)?)));
        refusals.max().map(|(_, why)| why)
    }

    fn compare(&self, NewestBackup { name, state }: &NewestBackup) -> Option<String> {
        let member = self.name;
        let state = match state {
            Ok(state) => state,
            Err(why) => {
                return Some(format!(
                    "the backup {name} may be newer than {member}, but cannot be read: {why}"
                ));
            }
        };
        let is_same_cluster = match &state.source {
            BackupSource::Members(ids) => ids.contains(&self.id),
            BackupSource::Cluster(id) => *id == self.cluster,
        };
        match state.log.zip(self.log) {
            _ if !is_same_cluster => None,
            Some((saved, own)) => (saved > own).then(|| {
                format!(
                    "the backup {name} (index {} of term {}) is newer than {member} (index {} of term {})",
                    saved.index, saved.term, own.index, own.term
                )
            }),
            None => Some(format!(
                "the backup {name} may be newer than {member}: one of them does not tell its position in the log"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(term: u64, index: u64) -> Option<LogEnd> {
        Some(LogEnd { term, index })
    }

    fn is_older(source: BackupSource, saved: Option<LogEnd>, log: Option<LogEnd>) -> bool {
        let state = BackupState {
            source,
            revision: 1,
            log: saved,
        };
        let backup = NewestBackup {
            name: "a.db".to_owned(),
            state: Ok(state),
        };
        survivor(log).why_older(&[backup]).is_some()
    }

    #[test]
    fn a_damaged_backup_does_not_hide_a_newer_one() {
        let backup = |name: &str, state| NewestBackup {
            name: name.to_owned(),
            state,
        };
        let state = BackupState {
            source: BackupSource::Members(vec![survivor(None).id]),
            revision: 1,
            log: end(9, 9),
        };
        let damaged = backup("damaged.db", Err("checksum".to_owned()));
        let backups = [damaged.clone(), backup("good.db", Ok(state)), damaged];
        let why = survivor(end(1, 1)).why_older(&backups).unwrap();
        assert!(why.contains("good.db"), "{why}");
    }

    fn survivor(log: Option<LogEnd>) -> Survivor<'static> {
        Survivor {
            name: "db-2",
            id: MemberId(2),
            cluster: ClusterId(7),
            log,
        }
    }

    #[test]
    fn only_a_backup_of_the_same_cluster_can_be_newer() {
        for (saved, own, expected) in [
            (end(2, 51), end(2, 5), true),
            (end(3, 90), end(2, 100), true),
            (None, end(2, 5), true),
            (end(2, 5), None, true),
            (end(2, 5), end(2, 5), false),
            (end(2, 100), end(3, 90), false),
        ] {
            for source in [
                BackupSource::Members(vec![MemberId(1), MemberId(2)]),
                BackupSource::Cluster(ClusterId(7)),
            ] {
                assert_eq!(is_older(source, saved, own), expected, "{saved:?} {own:?}");
            }
            for source in [
                BackupSource::Members(vec![MemberId(1), MemberId(3)]),
                BackupSource::Cluster(ClusterId(8)),
            ] {
                assert!(!is_older(source, saved, own), "{saved:?} {own:?}");
            }
        }
    }

    #[test]
    fn a_backup_that_cannot_be_read_may_be_newer() {
        let backup = NewestBackup {
            name: "a.db".to_owned(),
            state: Err("its checksum is wrong".to_owned()),
        };
        let why = survivor(end(9, 9)).why_older(&[backup]).unwrap();
        assert!(why.ends_with("its checksum is wrong"), "{why}");
        assert_eq!(survivor(None).why_older(&[]), None);
    }
}
