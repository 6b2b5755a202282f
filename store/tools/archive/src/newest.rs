//! How far a backup or an archive reaches into the log of its cluster.

use std::collections::BTreeMap;
use std::fs::File;

use anyhow::{Context as _, Result};
use mainstay_bbolt::{schema, trailer};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_intent::newest::{BackupSource, BackupState, LogEnd, NewestBackup};

use crate::Archive;
use crate::backup::Backup;

/// The result must fit into the termination message of a container. Earlier clusters have long been replaced.
const CLUSTERS_MAX: usize = 8;

/// Verifies the file, and reads its state. Blocks.
pub fn state_of_backup(file: File) -> Result<BackupState> {
    trailer::verify(&file)?;
    let backup = Backup::open(file)?;
    let meta = backup.table(schema::META)?;
    let number = |row: &[u8]| Some(u64::from_be_bytes(meta.get(row)?[..].try_into().ok()?));
    let log = number(schema::TERM).zip(number(schema::CONSISTENT_INDEX));
    let members = backup.table(schema::MEMBERS)?.into_keys();
    let ids = members.map(|id| Ok(MemberId(u64::from_str_radix(str::from_utf8(&id)?, 16)?)));
    Ok(BackupState {
        source: BackupSource::Members(ids.collect::<Result<_>>().context("a member's id")?),
        revision: backup.revision()?,
        log: log.map(|(term, index)| LogEnd { term, index }),
    })
}

impl Archive {
    /// The end of the archive for each cluster that has written to it. Empty if there is no archive. Needs no key.
    pub async fn ends(&self, name: &str) -> Result<Vec<NewestBackup>> {
        let timelines = self.timelines().await?;
        let mut by_cluster = BTreeMap::new();
        let last_headers = timelines.iter().rev().flat_map(|timeline| &timeline.header);
        for header in last_headers {
            if by_cluster.len() < CLUSTERS_MAX {
                by_cluster.entry(header.origin.cluster).or_insert(header);
            }
        }
        let mut states = Vec::from_iter(by_cluster.into_iter().map(|(cluster, header)| {
            Ok(BackupState {
                source: BackupSource::Cluster(ClusterId(cluster)),
                revision: header.revision,
                log: header.last_change.map(|entry| LogEnd {
                    term: entry.term,
                    index: entry.index,
                }),
            })
        }));
        match timelines.last() {
            Some(last) if last.header.is_none() && (last.has_files() || last.refusal.is_some()) => {
                states.push(Err(format!("timeline {} is damaged", last.number)));
            }
            None if !self.list("").await?.folders.is_empty() => {
                states.push(Err("it has no timeline of the present format".to_owned()));
            }
            _ => {}
        }
        let named = |state| NewestBackup {
            name: name.to_owned(),
            state,
        };
        Ok(states.into_iter().map(named).collect())
    }
}
