//! Compares members that have run as etcd. They have one mark, because each has stopped at another entry.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_mvcc::Store;
use mainstay_proto::etcdserverpb::RangeRequest;
use mainstay_proto::peer::{Import, Sample};
use mainstay_threads::Work;
use prost::Message;

use crate::process::small_file;

const FILE: &str = "imported";
const WAY_OUT: &str = "Either may be right, and each still has the files of etcd in member.etcd. If no majority agrees, restore all members from the backup";

#[derive(Debug, Default)]
pub struct Imports {
    path: PathBuf,
    pub own: Option<Import>,
    /// Of the voters that this process has met.
    last_indices: BTreeMap<MemberId, u64>,
}

impl Imports {
    pub fn save_new(dir: &Path, own: &Import) -> io::Result<()> {
        small_file::write(&dir.join(FILE), own.encode_to_vec())
    }

    pub fn load(dir: &Path) -> io::Result<Imports> {
        let path = dir.join(FILE);
        let own = match fs::read(&path).and_then(|bytes| Ok(Import::decode(&bytes[..])?)) {
            Ok(own) => Some(own),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(small_file::with_path(&path, &error)),
        };
        Ok(Imports {
            path,
            own,
            ..Imports::default()
        })
    }

    /// Takes the sample at the first start, before an entry is applied.
    pub fn open_store(&mut self, state: &AppliedState) -> io::Result<()> {
        let Some(own) = &mut self.own else {
            return Ok(());
        };
        if own.sample.is_some() || state.applied_index() > own.applied {
            return Ok(());
        }
        let store = state.store();
        own.sample = sample(&store, store.revision()).map_err(io::Error::other)?;
        small_file::write(&self.path, own.encode_to_vec())
    }

    /// Once a majority has left etcd, that can commit nothing beyond their logs.
    pub fn meet(&mut self, other: &Import) -> io::Result<()> {
        let Some(own) = self
            .own
            .as_mut()
            .filter(|own| own.end_of_etcd.is_none() && own.voters == other.voters)
        else {
            return Ok(());
        };
        self.last_indices.extend([
            (MemberId(own.member), own.last_index),
            (MemberId(other.member), other.last_index),
        ]);
        self.last_indices
            .retain(|member, _| own.voters.contains(&member.0));
        if self.last_indices.len() <= own.voters.len() / 2 {
            return Ok(());
        }
        own.end_of_etcd = self.last_indices.values().max().copied();
        small_file::write(&self.path, own.encode_to_vec())
    }
}

/// `None` if the store does not have that revision.
fn sample(store: &Store, revision: i64) -> Result<Option<Sample>, mainstay_mvcc::Error> {
    if revision <= store.compact_revision().max(1) || revision > store.revision() {
        return Ok(None);
    }
    let all = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        count_only: true,
        revision,
        ..Default::default()
    };
    // Members of etcd can delete the keys of a lease in different orders.
    let changes = store.history(revision, revision, usize::MAX, false)?;
    let checksum = changes.iter().fold(0, |sum, change| {
        sum ^ crc32c::crc32c(&change.kv.encode_to_vec())
    });
    Ok(Some(Sample {
        revision,
        keys: store.range(&all)?.count,
        checksum,
    }))
}

/// Like [`conflict`], for a member that has left etcd earlier, and would get a snapshot from this one.
pub async fn conflict_in_history(
    own: &Import,
    other: &Import,
    state: Option<AppliedState>,
) -> io::Result<Option<String>> {
    let (Some(theirs), Some(state)) = (
        other.sample,
        state.filter(|state| state.applied_index() <= own.last_index),
    ) else {
        return Ok(None);
    };
    let ours = Work::Read
        .spawn(move || sample(&state.store(), theirs.revision))
        .await?
        .map_err(io::Error::other)?;
    Ok(ours.filter(|ours| *ours != theirs).map(|_| {
        format!(
            "as members of etcd, {:x} and {:x} had different keys at revision {}. {WAY_OUT}",
            own.member, other.member, theirs.revision
        )
    }))
}

/// Why the two must not work together.
pub fn conflict(own: &Import, other: &Import) -> Option<String> {
    for (early, late) in [(own, other), (other, own)] {
        if early.end_of_etcd.is_some_and(|end| late.commit > end) {
            return Some(format!(
                "member {:x} is left from an earlier import, after which etcd has run again",
                early.member
            ));
        }
    }
    let index = own.applied.min(other.applied);
    let is_comparable = own.unchanged_since.max(other.unchanged_since) <= index;
    let has_other_users = own.users_unchanged_since.max(other.users_unchanged_since) <= index
        && own
            .auth_revision
            .zip(other.auth_revision)
            .is_some_and(|(ours, theirs)| ours != theirs);
    (has_other_users || is_comparable && own.digest != other.digest).then(|| {
        format!("as members of etcd, {:x} and {:x} had different keys or auth revisions at entry {index}. {WAY_OUT}", own.member, other.member)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn import(member: MemberId, unchanged_since: u64, applied: u64) -> Import {
        Import {
            member: member.0,
            voters: vec![1, 2, 3],
            digest: member.0,
            unchanged_since,
            applied,
            commit: applied,
            last_index: applied + 1,
            ..Import::default()
        }
    }

    #[test]
    fn auth_revisions_count_across_writes_of_keys() {
        let early = Import {
            auth_revision: Some(4),
            ..import(MemberId(1), 5, 7)
        };
        for (auth_revision, users_unchanged_since, fits) in [
            (Some(4), 3, true),
            (Some(6), 7, false),
            (Some(0), 3, false),
            (Some(6), 8, true),
            (None, 0, true),
        ] {
            let late = Import {
                auth_revision,
                users_unchanged_since,
                ..import(MemberId(2), 9, 9)
            };
            assert_eq!(conflict(&early, &late).is_none(), fits, "{late:?}");
            assert_eq!(conflict(&late, &early).is_none(), fits, "{late:?}");
        }
    }

    #[test]
    fn digests_count_only_without_a_write_between_the_members() {
        assert!(conflict(&import(MemberId(1), 5, 7), &import(MemberId(2), 7, 9)).is_some());
        assert_eq!(
            conflict(&import(MemberId(1), 5, 7), &import(MemberId(2), 8, 9)),
            None
        );
        assert_eq!(
            conflict(&import(MemberId(1), 5, 7), &import(MemberId(1), 5, 9)),
            None
        );
    }

    #[test]
    fn etcd_cannot_have_committed_beyond_the_logs_of_an_imported_majority() {
        let dir = tempfile::tempdir().unwrap();
        Imports::save_new(dir.path(), &import(MemberId(1), 5, 5)).unwrap();
        let fits = |commit| {
            let own = Imports::load(dir.path()).unwrap().own.unwrap();
            conflict(&own, &import(MemberId(3), commit, commit)).is_none()
        };
        let mut imports = Imports::load(dir.path()).unwrap();
        let learner = import(MemberId(4), 6, 6);
        imports.meet(&learner).unwrap();
        assert!(fits(100));
        imports.meet(&import(MemberId(2), 9, 9)).unwrap();
        assert!(fits(10) && !fits(11));
    }
}
