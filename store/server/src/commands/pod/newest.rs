//! How far the backups of a release reach. A member can read neither the bucket nor the volume of the backups, so
//! `files newest` prints this report, and a person passes it to `continue-alone`.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_archive::state_of_backup;
use mainstay_ids::ClusterId;
use mainstay_intent::newest::{BackupSource, NewestBackup, Survivor};
use serde::{Deserialize, Serialize};

use super::backup_key;
use super::config::Config;
use super::lineage::cluster_of;
use super::shelf::Shelf;
use crate::commands::online::archive::Location;

/// The backups of each replaced cluster stay for ever, and reading one takes as long as its download.
const CLUSTERS_READ: usize = 2;
/// The chart puts this folder beside that of the backups.
const ARCHIVE_FOLDER: &str = "archive";
const CONSENT: &str = "To give up the writes that only the backups have, add --ignore-backups";

#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    /// The host of the first member, which contains the name and the namespace of the release.
    release: String,
    backups: Vec<NewestBackup>,
}

impl Report {
    /// What cannot be read is part of the report, so that `continue-alone` refuses and names the consent.
    pub async fn read(config: &Config, folder: &Path) -> Result<Report> {
        let mut backups = read_files(folder)
            .await
            .unwrap_or_else(|error| vec![unreadable(folder.display(), &error)]);
        if mainstay_bucket::Location::is_url(folder) {
            let archive = folder.with_file_name(ARCHIVE_FOLDER);
            let ends = read_archive(&archive).await;
            backups
                .extend(ends.unwrap_or_else(|error| vec![unreadable(archive.display(), &error)]));
        }
        Ok(Report {
            release: config.first_member()?.host.clone(),
            backups,
        })
    }
}

fn unreadable(name: impl ToString, error: &anyhow::Error) -> NewestBackup {
    NewestBackup {
        name: name.to_string(),
        state: Err(mainstay_bucket::describe(error)),
    }
}

async fn read_archive(dir: &Path) -> Result<Vec<NewestBackup>> {
    let location = Location {
        dir: dir.to_owned(),
        encryption_key_file: None,
    };
    let archive = location.open_to_read().await?;
    archive.ends(&dir.display().to_string()).await
}

async fn read_files(folder: &Path) -> Result<Vec<NewestBackup>> {
    let shelf = Shelf::open(folder)?;
    let names = shelf.names().await?;
    let read = |(name, is_recent): (&str, bool)| {
        let state = || {
            ensure!(is_recent, "later clusters have saved backups beside it");
            let mut state = state_of_backup(backup_key::open(&shelf.path(name))?)?;
            // The list of members in the file lacks a survivor that was removed while it was down.
            if let Some(Ok(id)) = cluster_of(name).map(|id| u64::from_str_radix(id, 16)) {
                state.source = BackupSource::Cluster(ClusterId(id));
            }
            Ok(state)
        };
        NewestBackup {
            name: name.to_owned(),
            state: state().map_err(|error| mainstay_bucket::describe(&error)),
        }
    };
    Ok(candidates(&names).into_iter().map(read).collect())
}

/// The newest backup of each cluster, and each file that a person has named, with whether to read it. `names` is sorted.
fn candidates(names: &[String]) -> Vec<(&str, bool)> {
    let mut clusters = BTreeSet::new();
    let newest_first = names.iter().rev();
    let chosen = newest_first.filter_map(|name| match cluster_of(name) {
        Some(cluster) => clusters
            .insert(cluster)
            .then_some((name.as_str(), clusters.len() <= CLUSTERS_READ)),
        None => Some((name.as_str(), true)),
    });
    chosen.collect()
}

/// Fails unless it is known that no backup has writes that the survivor lacks. `report` is the output of `files newest`.
pub fn check(config: &Config, report: Option<&str>, survivor: Survivor<'_>) -> Result<()> {
    let Some(report) = report else {
        ensure!(
            config.has_backups == Some(false),
            "a backup may be newer than {}. Pass the output of `mainstay pod files newest` in --newest-backup; see \
             docs/kubernetes/chart.md#a-lost-majority. {CONSENT}",
            survivor.name
        );
        return Ok(());
    };
    let Report {
        release,
        mut backups,
    } = serde_json::from_str(report).with_context(|| {
        format!("--newest-backup is not the output of `mainstay pod files newest`. {CONSENT}")
    })?;
    ensure!(
        release == config.first_member()?.host,
        "--newest-backup is about another release, that of {release}. {CONSENT}"
    );
    // The name tells the cluster even if the file cannot be read.
    let own = survivor.cluster.to_string();
    backups.retain(|backup| cluster_of(&backup.name).is_none_or(|cluster| cluster == own));
    if let Some(why) = survivor.why_older(&backups) {
        bail!(
            "{why}. Restore that backup instead; see docs/kubernetes/chart.md#backups. {CONSENT}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use mainstay_ids::MemberId;
    use mainstay_intent::newest::{BackupState, LogEnd};
    use serde_json::{Value, json};

    use super::*;

    const OWN: &str = "20260101T000000Z-a.db";
    const OTHER: &str = "20260102T000000Z-b.db";

    fn config(has_backups: &Value) -> Config {
        let member = json!({"name": "db-0", "host": "db-0.a", "peerUrl": "", "setupPort": 1});
        let config =
            json!({"members": [member], "volume": "", "endpoint": "", "hasBackups": has_backups});
        serde_json::from_value(config).unwrap()
    }

    /// Each refusal must name the consent.
    fn refuses(has_backups: &Value, report: Option<&str>) -> bool {
        let survivor = Survivor {
            name: "db-2",
            id: MemberId(2),
            cluster: ClusterId(0xa),
            log: Some(LogEnd { term: 2, index: 9 }),
        };
        let refusal = check(&config(has_backups), report, survivor).err();
        refusal
            .inspect(|error| assert!(error.to_string().ends_with(CONSENT), "{error}"))
            .is_some()
    }

    fn report(release: &str, name: &str, index: u64) -> String {
        let state = BackupState {
            source: BackupSource::Members(vec![MemberId(1), MemberId(2), MemberId(3)]),
            revision: 1,
            log: Some(LogEnd { term: 2, index }),
        };
        let backups = vec![NewestBackup {
            name: name.to_owned(),
            state: Ok(state),
        }];
        let release = release.to_owned();
        serde_json::to_string(&Report { release, backups }).unwrap()
    }

    #[test]
    fn only_a_release_without_backups_needs_no_report() {
        assert!(!refuses(&false.into(), None));
        assert!(refuses(&true.into(), None));
        assert!(refuses(&Value::Null, None));
    }

    #[test]
    fn a_survivor_continues_only_with_all_writes_of_its_backups() {
        for (report, expected) in [
            (report("db-0.a", OWN, 9), false),
            (report("db-0.a", OWN, 10), true),
            (report("db-0.a", "by-hand.db", 10), true),
            (report("db-0.drill", OWN, 9), true),
            (String::new(), true),
        ] {
            assert_eq!(refuses(&true.into(), Some(&report)), expected, "{report}");
        }
    }

    #[tokio::test]
    async fn what_cannot_be_read_counts_unless_it_is_of_another_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let refuses_with = async |folder: &Path| {
            let report = Report::read(&config(&true.into()), folder).await.unwrap();
            refuses(&true.into(), Some(&serde_json::to_string(&report).unwrap()))
        };
        assert!(refuses_with(&dir.path().join("missing")).await);
        assert!(!refuses_with(dir.path()).await);
        std::fs::write(dir.path().join(OTHER), "damaged").unwrap();
        assert!(!refuses_with(dir.path()).await);
        std::fs::write(dir.path().join(OWN), "damaged").unwrap();
        assert!(refuses_with(dir.path()).await);
    }

    #[test]
    fn a_later_cluster_does_not_hide_the_newest_backup_of_an_earlier_one() {
        let name = |(second, cluster)| format!("20260101T00000{second}Z-{cluster}.db");
        let names = Vec::from_iter("abbcc".chars().enumerate().map(name));
        let expected = [(4, true), (2, true), (0, false)].map(|(at, read)| (&*names[at], read));
        assert_eq!(candidates(&names), expected);
    }
}
