//! Migrates a stopped etcd member, which stays a member of its cluster: imports its database, and
//! converts the log entries that the database does not contain yet.
//!
//! Ids, terms and indices do not change. So members with different databases and logs become
//! consistent by the normal rules of raft: a member with the longest log wins the election and
//! sends the missing entries to the others. No entry that was on the disks of a quorum is lost.

use std::fs::File;
use std::path::Path;

use bytes::Bytes;
use mainstay_apply::{AppliedPosition, CommittedEntry, EntryPayload, LogPosition, encode};
use mainstay_mvcc::Options;

use crate::etcd_log::{LogEntry, read_log_tail};
use crate::etcd_members::Members;
use crate::import::{ImportSummary, load, members, origin};
use crate::{Error, Origin};

/// The quota in the converted log entries. etcd has already accepted these entries, so no quota applies.
const NO_QUOTA: i64 = -1;

/// An etcd member that is being migrated.
#[derive(Debug)]
pub struct EtcdMigration {
    /// Ids of the member and its cluster.
    pub member: u64,
    pub cluster: u64,
    /// The applied position of its database, with the membership at that position.
    pub applied: AppliedPosition,
    /// The log entries that the database does not contain yet.
    pub entries: Vec<CommittedEntry>,
    /// The latest term that the member knew, and its vote in that term. `vote` is 0 if it did not vote.
    pub term: u64,
    pub vote: u64,
    /// The last index that the member knew to be committed.
    pub commit: u64,
    /// The members at the applied position.
    members: Members,
}

impl EtcdMigration {
    /// Reads the log and the members. Import the database afterwards with
    /// [`EtcdMigration::import`].
    pub fn read(database: &File, log: &Path) -> Result<EtcdMigration, Error> {
        let Origin { index, term, .. } = origin(database.try_clone()?)?;
        let tail = read_log_tail(log, index)?;
        if tail.member == 0 || tail.cluster == 0 {
            return Err(Error::Unsupported("its log has no member id".to_owned()));
        }
        let applied_members = members(database.try_clone()?)?;
        if applied_members.is_empty() && index > 0 {
            return Err(Error::Unsupported("its database has no members".to_owned()));
        }
        // Before 3.5 etcd stored the term only in the log.
        let term = Some(term).filter(|term| *term > 0).or(tail.term_before);
        let position = LogPosition {
            term: term.unwrap_or_default(),
            index,
        };
        let mut latest_members = applied_members.clone();
        let entries = tail
            .entries
            .iter()
            .map(|entry| convert(entry, &mut latest_members));
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        if !latest_members.contains(tail.member) {
            return Err(Error::Unsupported(format!(
                "member {:x} was removed from its cluster, so its data is out of date",
                tail.member
            )));
        }
        let membership =
            (!applied_members.is_empty()).then(|| (position, applied_members.encode()));
        Ok(EtcdMigration {
            member: tail.member,
            cluster: tail.cluster,
            applied: AppliedPosition {
                log: Some(position),
                membership,
            },
            entries,
            term: tail.term,
            vote: tail.vote,
            commit: tail.commit,
            members: applied_members,
        })
    }

    /// Creates a new store from the database. The directory in `options` must not exist.
    pub fn import(&self, database: File, options: &Options) -> Result<ImportSummary, Error> {
        let members = Some(self.members.clone());
        load(
            database,
            options,
            &self.applied,
            crate::Restoration::default(),
            members,
            &|_| {},
        )
    }
}

/// Converts an entry of etcd into an entry for our log. If the entry is a membership change, also updates `members`.
/// For the same entry, the conversion must give exactly the same bytes on every member.
fn convert(entry: &LogEntry, members: &mut Members) -> Result<CommittedEntry, Error> {
    let index = entry.index;
    let payload = if members.change(entry)? {
        EntryPayload::Membership(members.encode())
    } else {
        match entry.command()? {
            Some((caller, body)) => {
                let command = encode(0, index, caller, NO_QUOTA, body);
                let command: Bytes = command.map_err(|error| {
                    Error::Unsupported(format!("entry {index} of its log: {error:?}"))
                })?;
                EntryPayload::Command(command)
            }
            None => EntryPayload::Blank,
        }
    };
    Ok(CommittedEntry {
        term: entry.term,
        index,
        payload,
    })
}
