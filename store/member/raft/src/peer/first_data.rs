//! Members work together only if they began with the same data.
//!
//! Raft compares logs, but not the data below them. A cluster id depends only on URLs and token, so a restored member, or one
//! that has founded its cluster again, can have the id of a cluster with other data. Therefore each connection compares a
//! *mark* of the data with which the cluster began, and the [marks of its founding](mainstay_apply::founding_mark). A
//! missing mark fits to all but that of a rehearsal's copy.

mod imports;
mod recoveries;
mod restores;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;

use self::imports::{Imports, conflict, conflict_in_history};
use self::recoveries::Recoveries;
pub use self::recoveries::Standing;
use self::restores::{NOT_RESTORED, Restores, is_another};
use super::connection::Connection;
use super::frame::{MessageKind, put_frame, read_frame, send};
use crate::process::removal::Removal;
use crate::process::{random, small_file};

/// In the member's directory.
pub const MARK_FILE: &str = "first-data";
/// Exists from the call of a stranger until no stranger calls any more. See [`FirstData::note_claim`].
pub const CLAIM_FILE: &str = "claimed";
const LOG_INTERVAL: Duration = Duration::from_secs(30);

pub const ADVICE: &str = "A restore makes a new cluster, so all members need the same backup, restored in the same way. To \
    repair one member of a running cluster, replace it: stop it, run `etcdctl member remove` and `etcdctl member add` at \
    another member, move its data directory away, and start it with --initial-cluster-state=existing";

/// The upper half of the mark of a forced copy. The lower half is random.
const COPY: u64 = 0x636f_7079 << 32;
/// Any other number is the digest of restored data.
const EMPTY: u64 = 0;
const RAN_AS_ETCD: u64 = 1;

/// The mark of this member. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct FirstData(Arc<Mutex<State>>);

/// What [`FirstData::meet`] has learned about the other side.
pub struct Meeting {
    /// It belongs to a forced copy.
    pub is_copy: bool,
    pub standing: Standing,
}

#[derive(Debug, Default)]
struct State {
    /// Without a directory, nothing is saved.
    dir: Option<PathBuf>,
    mark: Option<u64>,
    inherits: bool,
    /// `None` before the store is open.
    applied: Option<AppliedState>,
    /// This process has begun without data, to found its cluster.
    is_founder: bool,
    /// A member has said that it remembers this founder.
    is_remembered: bool,
    restores: Restores,
    imports: Imports,
    recoveries: Recoveries,
    /// The members that have shown another mark, and when that was logged.
    strangers: BTreeMap<MemberId, Instant>,
}

impl FirstData {
    /// Marks the new directory of a restored member, whose store is at `index`.
    pub fn save_restored(dir: &Path, digest: u64, index: u64) -> io::Result<()> {
        small_file::set_number(&dir.join(MARK_FILE), Some(digest))?;
        Restores::save_new(dir, Some(index))
    }

    /// Marks the new directory of a member that has been in its cluster as an etcd.
    pub fn save_ran_as_etcd(dir: &Path, import: &peer::Import) -> io::Result<()> {
        Imports::save_new(dir, import)?;
        small_file::set_number(&dir.join(MARK_FILE), Some(RAN_AS_ETCD))?;
        Restores::save_new(dir, None)
    }

    pub fn load(dir: &Path) -> io::Result<FirstData> {
        Ok(FirstData(Arc::new(Mutex::new(State {
            dir: Some(dir.to_owned()),
            mark: small_file::number(&dir.join(MARK_FILE))?,
            restores: Restores::load(dir)?,
            imports: Imports::load(dir)?,
            recoveries: Recoveries::load(dir)?,
            ..State::default()
        }))))
    }

    pub(crate) fn open_store(
        &self,
        state: &AppliedState,
        own_id: MemberId,
        removal: Removal,
    ) -> io::Result<()> {
        let mut own = self.0.lock();
        own.recoveries.open(own_id, removal);
        own.applied = Some(state.clone());
        own.imports.open_store(state)
    }

    /// For a founder of a new cluster.
    pub(crate) fn begin_empty(&self) -> io::Result<()> {
        let mut state = self.0.lock();
        state.is_founder = true;
        state.set_mark(Some(EMPTY))
    }

    /// For a copy that is forced beside its original. Members that join it find the URLs of the original's cluster in its log.
    pub(crate) fn begin_as_copy(&self) -> io::Result<()> {
        self.0.lock().set_mark(Some(COPY | random::number() >> 32))
    }

    /// Whether a restore or an import has made this directory.
    pub(crate) fn is_restored(&self) -> bool {
        self.0.lock().restores.own != NOT_RESTORED
    }

    /// Whether this member has begun without data, and its founding has no mark yet.
    pub(crate) fn is_founding(&self) -> bool {
        let state = self.0.lock();
        state.is_founder && state.founding_marks().is_empty()
    }

    /// Whether another member has seen this founder start before, so that its data was lost.
    pub(crate) fn is_remembered(&self) -> bool {
        self.0.lock().is_remembered
    }

    /// Records whether members of another history count this one among their cluster. While they do, a start waits.
    pub(crate) fn note_claim(&self, by: Option<u64>) -> io::Result<()> {
        let path = self.0.lock().dir.as_ref().map(|dir| dir.join(CLAIM_FILE));
        path.map_or(Ok(()), |path| small_file::set_number(&path, by))
    }

    pub(crate) fn is_claimed(&self) -> bool {
        let state = self.0.lock();
        state
            .dir
            .as_ref()
            .is_some_and(|dir| dir.join(CLAIM_FILE).exists())
    }

    /// Whether the directory was restored as a cluster of one, and has not taken part in it yet.
    pub fn is_restored_alone(&self) -> bool {
        // A restore leaves one entry for each member.
        self.is_just_restored(1)
    }

    /// For a member that joins. It takes the mark of the first member that knows it, before it takes any data.
    pub(crate) fn inherit(&self) {
        let mut state = self.0.lock();
        state.inherits = state.mark.is_none();
    }

    /// The member's directory.
    pub(crate) fn dir(&self) -> Option<PathBuf> {
        self.0.lock().dir.clone()
    }

    pub(crate) fn mark(&self) -> Option<u64> {
        self.0.lock().mark
    }

    pub(crate) fn is_just_restored(&self, last_index: u64) -> bool {
        self.0.lock().restores.is_new(last_index)
    }

    pub(crate) fn take_part(&self) -> io::Result<()> {
        self.0.lock().restores.take_part()
    }

    /// A member that began with other data.
    pub(crate) fn stranger(&self) -> Option<MemberId> {
        self.0.lock().strangers.keys().next().copied()
    }

    /// Compares with the mark of a member that counts this one among its cluster.
    pub(crate) fn fits(&self, other: Option<u64>) -> io::Result<bool> {
        let mut state = self.0.lock();
        if state.inherits {
            state
                .set_mark(other)
                .inspect_err(|error| tracing::error!(%error, "cannot join the cluster"))?;
        }
        Ok(marks_fit(state.mark, other))
    }

    /// Like [`FirstData::exchange`], with a process that need not be a member. It only compares the recoveries.
    pub(crate) async fn meet(
        &self,
        connection: &mut Connection,
        member: MemberId,
    ) -> io::Result<Meeting> {
        let own = self.0.lock().introduction(member);
        let other = swap(connection, &own).await?;
        Ok(Meeting {
            is_copy: other.mark.is_some_and(is_copy),
            standing: self.compare_recoveries(&own, &other),
        })
    }

    /// Both sides call this after the preambles. After an error the connection must not be used. The other side is
    /// remembered only if it `is_at_its_url`, because any copy of a member can connect to this one.
    pub(crate) async fn exchange(
        &self,
        connection: &mut Connection,
        member: MemberId,
        is_at_its_url: bool,
    ) -> io::Result<()> {
        let own = self.0.lock().introduction(member);
        let other = swap(connection, &own).await?;
        if self.compare_recoveries(&own, &other) != Standing::Equal {
            let reason = format!("a forced start has separated member {member} from this member");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let state = self.0.lock().applied.clone();
        let reason = if !self.fits(other.mark)? {
            format!(
                "member {member} began {}, but this member began {}",
                describe(other.mark),
                describe(self.mark())
            )
        } else if are_different_foundings(&own.founding_marks, &other.founding_marks) {
            format!(
                "member {member} and this member belong to two different foundings of this cluster"
            )
        } else if other.remembers_receiver && self.is_founding() {
            self.0.lock().is_remembered = true;
            format!(
                "this member has begun without data, but member {member} has seen it start before"
            )
        } else if is_another(own.expected_restore, other.restore) {
            format!(
                "member {member} was restored or imported since the two last met, but this member was not"
            )
        } else if is_another(other.expected_restore, own.restore) {
            format!(
                "this member was restored or imported since the two last met, but member {member} was not"
            )
        } else if let (Some(own), Some(other)) = (&own.import, &other.import)
            && let Some(reason) =
                conflict(own, other).or(conflict_in_history(own, other, state).await?)
        {
            reason
        } else {
            if is_at_its_url {
                self.0.lock().accept(member, &other);
            }
            return Ok(());
        };
        // That is part of a rehearsal, and needs no repair.
        if own.mark.into_iter().chain(other.mark).any(is_copy) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let strangers = &mut self.0.lock().strangers;
        strangers.retain(|_, logged_at| logged_at.elapsed() < LOG_INTERVAL);
        strangers.entry(member).or_insert_with(|| {
            tracing::error!(
                reason,
                "two members began with different data, and refuse each other. {ADVICE}"
            );
            Instant::now()
        });
        Err(io::Error::new(io::ErrorKind::InvalidData, reason))
    }
}

impl State {
    fn set_mark(&mut self, mark: Option<u64>) -> io::Result<()> {
        if let Some(dir) = &self.dir {
            small_file::set_number(&dir.join(MARK_FILE), mark)?;
        }
        self.mark = mark;
        self.inherits = false;
        Ok(())
    }

    fn introduction(&self, member: MemberId) -> peer::FirstData {
        peer::FirstData {
            mark: self.mark,
            restore: self.restores.own,
            expected_restore: self.restores.expected(member),
            import: self.imports.own.clone(),
            founding_marks: self.founding_marks(),
            recovery: self.last_recovery(),
            superseded_by: self.recoveries.superseded_by,
            remembers_receiver: self
                .applied
                .as_ref()
                .is_some_and(|it| it.attributes(member).is_some()),
        }
    }

    fn founding_marks(&self) -> Vec<u64> {
        self.applied
            .as_ref()
            .map(AppliedState::founding_marks)
            .unwrap_or_default()
    }

    fn accept(&mut self, member: MemberId, other: &peer::FirstData) {
        self.strangers.remove(&member);
        if let Some(Err(error)) = other
            .import
            .as_ref()
            .map(|import| self.imports.meet(import))
        {
            tracing::warn!(%error, "cannot save where the log of etcd has ended");
        }
        let restore = other.restore;
        // A first restore changes the mark. A full disk must not keep the members apart.
        if (restore != NOT_RESTORED || self.mark.is_none())
            && let Err(error) = self.restores.remember(member, restore)
        {
            tracing::warn!(%error, "cannot save what tells a later restore of member {member}");
        }
    }
}

async fn swap(connection: &mut Connection, own: &peer::FirstData) -> io::Result<peer::FirstData> {
    let mut out = BytesMut::new();
    put_frame(&mut out, MessageKind::Probe, 0, own);
    send(&mut connection.writer, &out).await?;
    let frame = read_frame(&mut connection.reader)
        .await?
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(peer::FirstData::decode(frame.payload)?)
}

fn marks_fit(own: Option<u64>, other: Option<u64>) -> bool {
    match (own, other) {
        (Some(own), Some(other)) => own == other,
        // The original of a copy may have no mark.
        (own, other) => !own.or(other).is_some_and(is_copy),
    }
}

fn is_copy(mark: u64) -> bool {
    mark >> 32 == COPY >> 32
}

fn are_different_foundings(own: &[u64], other: &[u64]) -> bool {
    !own.is_empty() && !other.is_empty() && !own.iter().any(|mark| other.contains(mark))
}

fn describe(mark: Option<u64>) -> String {
    match mark {
        None => "with unknown data".to_owned(),
        Some(mark) if is_copy(mark) => "as a copy that was forced at other URLs".to_owned(),
        Some(EMPTY) => "in an empty cluster".to_owned(),
        Some(RAN_AS_ETCD) => "in a cluster of etcd".to_owned(),
        Some(digest) => format!("with the restored data {digest:016x}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joiner_keeps_the_first_mark_and_a_missing_mark_fits_to_all() {
        for first in [None, Some(EMPTY), Some(77)] {
            let dir = tempfile::tempdir().unwrap();
            let joiner = FirstData::load(dir.path()).unwrap();
            joiner.inherit();
            assert!(joiner.fits(first).unwrap());
            for member in [joiner, FirstData::load(dir.path()).unwrap()] {
                assert_eq!(member.fits(Some(78)).unwrap(), first.is_none());
                assert!(member.fits(None).unwrap());
                assert_eq!(member.mark(), first);
            }
        }
    }

    #[test]
    fn foundings_differ_only_if_both_have_marks_and_share_none() {
        assert!(are_different_foundings(&[1], &[2]));
        assert!(are_different_foundings(&[1, 3], &[2, 4]));
        for (own, other) in [
            (&[][..], &[1][..]),
            (&[1], &[]),
            (&[], &[]),
            (&[1], &[2, 1]),
        ] {
            assert!(!are_different_foundings(own, other), "{own:?} {other:?}");
        }
    }

    #[test]
    fn a_mark_that_is_cut_off_is_no_other_mark() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["", "0000", "not a number, 16"] {
            std::fs::write(dir.path().join(MARK_FILE), text).unwrap();
            let error = FirstData::load(dir.path()).unwrap_err().to_string();
            assert!(error.contains("first-data: it is damaged"), "{error}");
        }
    }
}
