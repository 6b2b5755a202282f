//! Migrates a stopped etcd member, which stays a member of its cluster: imports its database, and
//! converts the log entries that the database does not contain yet.
//!
//! Ids, terms and indices do not change. So members with different databases and logs become
//! consistent by the normal rules of raft: a member with the longest log wins the election and
//! sends the missing entries to the others. No entry that was on the disks of a quorum is lost.

use bytes::Bytes;
use mainstay_apply::{AppliedPosition, CommittedEntry, EntryPayload, encode};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_mvcc::Options;
use mainstay_proto::entry::command::Body;
use mainstay_proto::peer::Import;

use crate::etcd_log::{LogEntry, for_each_entry};
use crate::etcd_members::{Members, in_use};
use crate::import::{ImportSummary, load};
use crate::member::Member;
use crate::{Error, EtcdFiles, Restoration};

/// The quota in the converted log entries. etcd has already accepted these entries, so no quota applies.
const NO_QUOTA: i64 = -1;

/// An etcd member that is being migrated.
#[derive(Debug)]
pub struct EtcdMigration {
    /// Ids of the member and its cluster.
    pub member: MemberId,
    pub cluster: ClusterId,
    /// The applied position of its database, with the membership at that position.
    pub applied: AppliedPosition,
    /// The log entries that the database does not contain yet.
    pub entries: Vec<CommittedEntry>,
    /// The latest term that the member knew, and its vote in that term. `vote` is 0 if it did not vote.
    pub term: u64,
    pub vote: MemberId,
    /// The last index that the member knew to be committed.
    pub commit: u64,
    /// The members at the end of its log.
    pub members: Vec<Member>,
    /// `etcdutl` has restored the directory, and no etcd has used it since.
    pub is_just_restored: bool,
    /// The names and the removed ids for the store. After a restore there are none: only a member that has run has a name.
    rows: Option<Members>,
}

impl EtcdMigration {
    /// Reads the members and converts the log. `learners_max` is etcd's `--max-learners`. Import the database afterwards
    /// with [`EtcdMigration::import`].
    pub fn read(files: &EtcdFiles, learners_max: usize) -> Result<EtcdMigration, Error> {
        let tail = &files.tail;
        if tail.member == MemberId::NONE || tail.cluster == ClusterId(0) {
            return Err(Error::Unsupported("its log has no member id".to_owned()));
        }
        let applied_members = in_use::read(files)?;
        if applied_members.is_empty() && files.applied.index > 0 {
            return Err(Error::Unsupported("its database has no members".to_owned()));
        }
        let mut latest_members = applied_members.clone();
        let entries = tail
            .entries
            .iter()
            .map(|entry| convert(entry, &mut latest_members, learners_max))
            .collect::<Result<Vec<_>, _>>()?;
        let members = latest_members.list();
        if !members.iter().any(|member| member.id == tail.member) {
            return Err(Error::Unsupported(format!(
                "member {} was removed from its cluster, so its data is out of date",
                tail.member
            )));
        }
        let membership =
            (!applied_members.is_empty()).then(|| (files.applied, applied_members.encode()));
        Ok(EtcdMigration {
            is_just_restored: files.are_just_restored(),
            member: tail.member,
            cluster: tail.cluster,
            applied: AppliedPosition {
                log: Some(files.applied),
                membership,
            },
            entries,
            term: tail.term,
            vote: tail.vote,
            commit: tail.commit,
            members,
            rows: (!files.are_just_restored())
                .then(|| applied_members.with_names_of(&latest_members)),
        })
    }

    /// What the member compares with the others.
    pub fn describe(&self, files: &EtcdFiles, imported: &ImportSummary) -> Result<Import, Error> {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        let changes = files.last_changes()?;
        Ok(Import {
            member: self.member.0,
            voters: voters.map(|member| member.id.0).collect(),
            digest: imported.state_digest.0,
            unchanged_since: changes.applied,
            auth_revision: Some(imported.auth_revision),
            users_unchanged_since: changes.users,
            applied: files.applied.index,
            commit: self.commit,
            last_index: self
                .entries
                .last()
                .map_or(files.applied.index, |entry| entry.index),
            end_of_etcd: None,
            sample: None,
        })
    }

    /// Creates a new store from the database. The directory in `options` must not exist.
    pub fn import(&self, files: &EtcdFiles, options: &Options) -> Result<ImportSummary, Error> {
        load(
            files.database.try_clone()?,
            options,
            &self.applied,
            Restoration::default(),
            self.rows.clone(),
            &|_| {},
        )
    }
}

/// Indices of entries. One that the log does not have may have changed anything.
#[derive(Default)]
struct LastChanges {
    /// The last applied entry that may have changed keys or users.
    applied: u64,
    /// Applied or not: etcd 3.4 saves some changes of users without their index.
    users: u64,
}

impl EtcdFiles {
    fn last_changes(&self) -> Result<LastChanges, Error> {
        let applied = self.applied.index;
        let mut last = LastChanges::default();
        let mut previous = 0;
        for_each_entry(&self.log_dir, |entry| {
            if entry.index > previous + 1 {
                last.applied = last.applied.max(applied.min(entry.index - 1));
                last.users = last.users.max(entry.index - 1);
            }
            previous = entry.index;
            match entry.command().map(|command| command.map(|(_, body)| body)) {
                Ok(None | Some(Body::Alarm(_) | Body::Compact(_) | Body::LeaseGrant(_))) => return,
                Ok(Some(
                    Body::Put(_)
                    | Body::DeleteRange(_)
                    | Body::Txn(_)
                    | Body::LeaseRevoke(_)
                    | Body::Authenticate(_),
                )) => {}
                _ => last.users = last.users.max(entry.index),
            }
            if entry.index <= applied {
                last.applied = last.applied.max(entry.index);
            }
        })?;
        if previous < applied {
            return Ok(LastChanges {
                applied,
                users: applied,
            });
        }
        Ok(last)
    }

    /// Whether this member is the only voter at the end of its log.
    pub fn is_only_voter(&self) -> Result<bool, Error> {
        let mut members = in_use::read(self)?;
        for entry in &self.tail.entries {
            members.change(entry, |_| 1)?;
        }
        Ok(members.voters().eq([self.tail.member]))
    }
}

/// Converts an entry of etcd into an entry for our log. If the entry is a membership change, also updates `members`.
/// For the same entry, the conversion must give exactly the same bytes on every member.
fn convert(
    entry: &LogEntry,
    members: &mut Members,
    learners_max: usize,
) -> Result<CommittedEntry, Error> {
    let index = entry.index;
    let payload = if members.change(entry, |_| learners_max)? {
        EntryPayload::Membership(members.encode())
    } else {
        match entry.command()? {
            Some((caller, body)) => {
                let command = encode(MemberId::NONE, index, caller, NO_QUOTA, body);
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
