//! Decides which backups of a schedule are kept. A backup is deleted only in favour of newer backups that continue its data.

use kube::ResourceExt;
use mainstay_operator_api::backup::BackupPhase;
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::{MainstayBackup, MainstayCluster, MainstayClusterStatus};

const RAISED_BY_RESTORE: i64 = 1_000_000_000;

/// The complete backups of a schedule, newest first.
#[derive(Default)]
pub struct Lineage<'a> {
    /// Those of the cluster that runs now.
    current: Vec<&'a MainstayBackup>,
    /// Those of a former cluster with the same name.
    pub former: Vec<&'a MainstayBackup>,
    /// Of the cluster that runs now.
    status: Option<&'a MainstayClusterStatus>,
}

impl<'a> Lineage<'a> {
    /// `existing` is ordered, newest first. Both lists are empty until a cluster has formed.
    pub fn of(existing: &'a [MainstayBackup], cluster: Option<&'a MainstayCluster>) -> Lineage<'a> {
        let status = cluster.and_then(|cluster| cluster.status.as_ref());
        let id = status.and_then(|status| status.cluster_id.as_ref());
        let (Some(cluster), Some(status), Some(id)) = (cluster, status, id) else {
            return Lineage::default();
        };
        let is_current = |backup: &&MainstayBackup| {
            let status = backup.status.clone().unwrap_or_default();
            match status.source.and_then(|source| source.cluster_id) {
                Some(source) => source == *id,
                // Older operators do not record the cluster.
                None => status.started_at > cluster.creation_timestamp(),
            }
        };
        let (current, former) = in_phase(existing, BackupPhase::Complete).partition(is_current);
        Lineage {
            current,
            former,
            status: Some(status),
        }
    }

    /// The newest backup whose data the cluster of today lacks, because it was not restored.
    pub fn not_continued(&self) -> Option<&'a MainstayBackup> {
        let status = self.status.filter(|status| status.restored_at.is_none())?;
        let mut former = self.former.iter().copied();
        if let Some(formed) = &status.started_empty_at {
            // The later ones are from before a recovery, which also gives the cluster another ID.
            return former.find(|it| {
                it.status.as_ref().and_then(|it| it.started_at.as_ref()) < Some(formed)
            });
        }
        // An older operator has formed the cluster. Then only a revision that no writes reach shows a restore.
        let newest = former.next()?;
        let reached = self.current.iter().filter_map(|it| revision(it)).max()?;
        (reached < RAISED_BY_RESTORE || Some(reached) <= revision(newest)).then_some(newest)
    }
}

/// The names of the backups to delete.
///
/// A complete backup of the current cluster is deleted if `keep` newer ones have at least its revision. The revision can have
/// gone back, if somebody has put old copies of the volumes in place. Failed backups are counted separately with the same
/// limit, so that users can see the errors.
pub fn surplus(existing: &[MainstayBackup], lineage: &Lineage<'_>, keep: u32) -> Vec<String> {
    let keep = usize::try_from(keep).unwrap_or(usize::MAX);
    let replaced = lineage
        .current
        .iter()
        .enumerate()
        .filter(|(index, backup)| {
            let continues = |newer: &&&MainstayBackup| {
                revision(newer)
                    .zip(revision(backup))
                    .is_none_or(|(newer, own)| newer >= own)
            };
            lineage
                .current
                .iter()
                .take(*index)
                .filter(continues)
                .count()
                >= keep
        });
    let failed = in_phase(existing, BackupPhase::Failed).skip(keep);
    let surplus = replaced.map(|(_, backup)| *backup).chain(failed);
    surplus.map(ResourceExt::name_any).collect()
}

/// Whether a new cluster still has to restore this backup.
pub fn is_needed_by(backup: &MainstayBackup, cluster: &MainstayCluster) -> bool {
    let has_formed = cluster.status.as_ref().is_some_and(|status| {
        status.cluster_id.is_some() && status.phase != Some(Phase::Restoring)
    });
    let bootstrap = cluster.spec.bootstrap.as_ref().filter(|_| !has_formed);
    let Some(source) = bootstrap.and_then(|bootstrap| bootstrap.restore_from.as_ref()) else {
        return false;
    };
    let path = backup
        .status
        .as_ref()
        .and_then(|status| status.path.as_ref());
    source.backup == Some(backup.name_any())
        || source
            .from
            .as_ref()
            .is_some_and(|from| Some(&from.path) == path)
}

pub fn in_phase(
    existing: &[MainstayBackup],
    phase: BackupPhase,
) -> impl Iterator<Item = &MainstayBackup> + Clone {
    existing
        .iter()
        .filter(move |backup| backup.phase() == Some(phase))
}

fn revision(backup: &MainstayBackup) -> Option<i64> {
    backup.status.as_ref()?.revision
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn backup(name: &str, status: Value) -> MainstayBackup {
        let spec = json!({"cluster": "db", "destination": {}});
        serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec, "status": status}))
            .unwrap()
    }

    fn complete(name: &str, cluster: &str, revision: i64) -> MainstayBackup {
        backup(
            name,
            json!({"phase": "Complete", "revision": revision, "source": {"clusterID": cluster}}),
        )
    }

    fn cluster(spec: Value, id: Option<&str>) -> MainstayCluster {
        let metadata = json!({"name": "db", "creationTimestamp": "2026-02-01T00:00:00Z"});
        serde_json::from_value(
            json!({"metadata": metadata, "spec": spec, "status": {"clusterID": id}}),
        )
        .unwrap()
    }

    /// The surplus while the cluster with the ID `new` runs.
    fn deleted(existing: &[MainstayBackup], keep: u32) -> Vec<String> {
        let cluster = cluster(json!({}), Some("new"));
        let lineage = Lineage::of(existing, Some(&cluster));
        surplus(existing, &lineage, keep)
    }

    #[test]
    fn the_oldest_complete_backups_are_deleted() {
        let existing = [
            backup("f", json!({"phase": "Running"})),
            complete("e", "new", 9),
            backup("d", json!({"phase": "Failed"})),
            complete("c", "new", 9),
            complete("b", "new", 9),
            complete("a", "new", 2),
        ];
        assert_eq!(deleted(&existing, 2), ["b", "a"]);
        assert_eq!(deleted(&existing, 4), [""; 0]);
    }

    #[test]
    fn failed_backups_do_not_replace_complete_ones() {
        let mut existing = ["z", "y", "x"]
            .map(|name| backup(name, json!({"phase": "Failed"})))
            .to_vec();
        existing.extend([backup("w", Value::Null), complete("good", "new", 1)]);
        assert_eq!(deleted(&existing, 1), ["y", "x"]);
    }

    #[test]
    fn backups_of_a_former_cluster_stay_however_busy_the_new_one_is() {
        for (revision, is_continued) in [(1, false), (1_000_000_050, true)] {
            let existing = [
                complete("d", "new", revision),
                complete("c", "new", revision),
                complete("b", "old", 50),
                complete("a", "old", 40),
            ];
            assert_eq!(deleted(&existing, 1), ["c"]);
            let running = cluster(json!({}), Some("new"));
            let lineage = Lineage::of(&existing, Some(&running));
            assert_eq!(lineage.not_continued().is_none(), is_continued);
            for cluster in [None, Some(cluster(json!({}), None))] {
                let lineage = Lineage::of(&existing, cluster.as_ref());
                assert_eq!(surplus(&existing, &lineage, 1), [""; 0]);
            }
        }
    }

    #[test]
    fn only_a_restore_continues_the_backups_of_a_former_cluster() {
        let [before, taken, after] = [1, 2, 3].map(|day| format!("2026-02-0{day}T00:00:00Z"));
        for (status, revision, is_continued) in [
            (json!({"startedEmptyAt": after}), 9, false),
            (json!({"startedEmptyAt": after}), 1 << 40, false),
            // The cluster has taken that backup itself, and was then recovered.
            (json!({"startedEmptyAt": before}), 9, true),
            (json!({"restoredAt": after}), 1, true),
            (json!({}), 9, false),
            (json!({}), 1 << 40, true),
        ] {
            let mut existing = [complete("b", "new", revision), complete("a", "old", 4)];
            existing[1].status.as_mut().unwrap().started_at =
                serde_json::from_value(json!(taken)).unwrap();
            let mut cluster = cluster(json!({}), None);
            let known = cluster
                .status
                .insert(serde_json::from_value(status.clone()).unwrap());
            known.cluster_id = Some("new".to_owned());
            let lineage = Lineage::of(&existing, Some(&cluster));
            assert_eq!(
                lineage.not_continued().is_none(),
                is_continued,
                "{status} {revision}"
            );
        }
    }

    #[test]
    fn a_backup_without_a_source_is_of_the_cluster_that_existed_at_its_start() {
        let old = |name, at| backup(name, json!({"phase": "Complete", "startedAt": at}));
        let existing = [
            complete("c", "new", 9),
            old("b", "2026-02-02T00:00:00Z"),
            old("a", "2026-01-31T00:00:00Z"),
        ];
        assert_eq!(deleted(&existing, 1), ["b"]);
    }

    #[test]
    fn a_backup_stays_if_the_revision_has_gone_back() {
        let existing = [
            complete("c", "new", 12),
            complete("b", "new", 11),
            complete("a", "new", 90),
        ];
        assert_eq!(deleted(&existing, 1), ["b"]);
    }

    #[test]
    fn a_backup_is_needed_until_the_cluster_that_restores_it_has_formed() {
        let backup = backup("a", json!({"phase": "Complete", "path": "a.db"}));
        for (source, is_needed) in [
            (json!({"backup": "a"}), true),
            (json!({"from": {"at": {}, "path": "a.db"}}), true),
            (json!({"backup": "b"}), false),
        ] {
            let spec = json!({"bootstrap": {"restoreFrom": source}});
            assert_eq!(
                is_needed_by(&backup, &cluster(spec.clone(), None)),
                is_needed
            );
            assert!(!is_needed_by(&backup, &cluster(spec, Some("1"))));
        }
    }
}
