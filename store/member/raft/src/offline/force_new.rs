//! Implements `--force-new-cluster`: the last member of a cluster that lost its quorum continues
//! alone, with its data.
//!
//! Before raft starts, this module appends a membership with only this member to the log. Raft uses the last membership in
//! its log, so the member elects itself and commits its log. Applying the new entry permanently removes the other members.
//! They may have had later writes, so a further entry raises the revisions. An entry before both records the recovery.

mod announce;
mod consent;
mod others;

use std::io;
use std::path::Path;
use std::time::SystemTime;

use mainstay_apply::{AppliedPosition, Recovery};
use mainstay_auth::Caller;
use mainstay_ids::MemberId;
use mainstay_intent::revision_after_restore;
use mainstay_proto::entry::command::Body;
use mainstay_proto::peer;
use mainstay_threads::Work;
use mainstay_wal::{Entry, EntryId, Wal};
use prost::Message;
use tokio::sync::oneshot;

pub use self::consent::Force;
use self::others::Place;
use crate::codec::{KIND_COMMAND, KIND_MEMBERSHIP};
use crate::member_lists::is_voter;
use crate::membership::identity;
use crate::node::Node;
use crate::start::stored_data::{loss, raise_vote};
use crate::start::{Parts, Settings, StartError, raise};
use crate::storage::state_machine::{Raft, read_state};

/// Bytes of log entries to read at a time.
const READ_BYTES_MAX: usize = 4 << 20;

/// Makes this member the only one. If that may drop acknowledged writes, returns the index of the entry that raises the
/// revisions; pass it to [`finish`].
pub async fn continue_alone(
    force: Force,
    settings: &Settings,
    parts: &Parts,
) -> Result<Option<u64>, StartError> {
    let (wal, applied, own_id) = (
        &parts.wal,
        parts.applier.applied(),
        settings.identity.member,
    );
    let dir = settings.store.dir.parent().unwrap_or(&settings.store.dir);
    let last = last_entry(wal, applied).map_err(StartError::ForceNew)?;
    let membership = last_membership(wal, applied, last.index).map_err(StartError::ForceNew)?;
    let superseded_by = parts.dialler.first_data.superseded_by();
    let start = consent::Start {
        force,
        membership: &membership,
        own: own_node(&membership, own_id).map_err(StartError::ForceNew)?,
        last,
        was_voter: is_voter(&membership, own_id),
        was_stopped: identity::is_split_off(dir) || superseded_by.is_some(),
        superseded_by,
        dir,
    };
    let place = start.check(settings, parts).await?;
    let written = write_changes(&start, place, settings, parts).await;
    written.map_err(StartError::ForceNew)
}

async fn write_changes(
    start: &consent::Start<'_>,
    place: Place,
    settings: &Settings,
    parts: &Parts,
) -> io::Result<Option<u64>> {
    let consent::Start {
        force, last, dir, ..
    } = *start;
    let (wal, applied, own_id) = (
        &parts.wal,
        parts.applier.applied(),
        settings.identity.member,
    );
    let (store_dir, first_data) = (&settings.store.dir, &parts.dialler.first_data);
    let mut voters = start
        .membership
        .configs
        .iter()
        .flat_map(|voters| &voters.ids);
    // Even the only voter may have been replaced by a failover that it does not know of.
    if voters.any(|id| MemberId(*id) != own_id)
        || start.was_stopped
        || matches!(force, Force::Rehearsal | Force::Failover)
    {
        loss::begin(store_dir).map_err(io::Error::other)?;
    }
    if place == Place::Copy {
        first_data.begin_as_copy()?;
    }
    if force == Force::Rehearsal {
        identity::save(dir, settings.identity, settings.joined).map_err(io::Error::other)?;
    }
    identity::clear_split_off(dir)?;
    raise_vote(wal, last.term, own_id).await?;
    begin_log(wal, last).await?;
    // The check of the data has begun a loss too, if the log was damaged or missing.
    if !loss::is_unfinished(store_dir) {
        return remove_other_members(wal, applied, own_id)
            .await
            .map(|()| None);
    }
    let revision = next_revision(parts);
    // This entry comes first, so that no member knows the new membership without it.
    let recovery = Recovery {
        revision,
        peer_urls: start.urls_to_call(place),
    };
    append_command(wal, applied, Body::Publish(recovery.command())).await?;
    remove_other_members(wal, applied, own_id).await?;
    // Clients may have seen the revisions of lost entries. This makes their watches fail as compacted, so that they read anew.
    append_command(wal, applied, raise::command(revision))
        .await
        .map(Some)
}

/// Above all revisions that this member knows of. A fixed increase would not do: another copy of this data may have been
/// forced before.
fn next_revision(parts: &Parts) -> i64 {
    let (tenants, first_data) = (parts.applied_state.tenants(), &parts.dialler.first_data);
    let known = tenants.all().map(|tenant| tenant.store().revision());
    let known = known.chain(first_data.superseded_by());
    let highest = known.fold(first_data.last_recovery(), i64::max);
    revision_after_restore(highest, SystemTime::now())
}

/// A store from a backup or a snapshot has no log. The log then starts after `last`, the last entry that the store contains.
async fn begin_log(wal: &Wal, last: EntryId) -> io::Result<()> {
    match wal
        .state()
        .last
        .is_none_or(|entry| entry.index < last.index)
    {
        true => wait_until_durable(|done| wal.purge(last, done)).await,
        false => Ok(()),
    }
}

fn own_node(membership: &peer::Membership, own_id: MemberId) -> io::Result<&peer::Node> {
    let node = membership
        .nodes
        .iter()
        .find(|node| MemberId(node.id) == own_id);
    node.ok_or_else(|| {
        io::Error::other("the data belongs to a cluster that does not contain this member")
    })
}

/// Appends a membership with only the member `own_id` and returns once it is on disk. Does nothing if
/// the member is already alone.
async fn remove_other_members(
    wal: &Wal,
    applied: &AppliedPosition,
    own_id: MemberId,
) -> io::Result<()> {
    let last = last_entry(wal, applied)?;
    let membership = last_membership(wal, applied, last.index)?;
    let node = own_node(&membership, own_id)?;
    let only_this_member = peer::Membership {
        configs: vec![peer::Voters {
            ids: vec![own_id.0],
        }],
        nodes: vec![node.clone()],
    };
    if membership == only_this_member {
        return Ok(());
    }
    let entry = Entry {
        id: EntryId {
            term: last.term,
            index: last.index.saturating_add(1),
        },
        kind: KIND_MEMBERSHIP,
        payload: only_this_member.encode_to_vec().into(),
    };
    wait_until_durable(|done| wal.append(vec![entry], done)).await?;
    tracing::warn!(
        members_before = membership.nodes.len(),
        "this member now forms a cluster alone"
    );
    Ok(())
}

/// Returns the index of the entry once it is on disk.
async fn append_command(wal: &Wal, applied: &AppliedPosition, body: Body) -> io::Result<u64> {
    let last = last_entry(wal, applied)?;
    let index = last.index + 1;
    let entry = Entry {
        id: EntryId { index, ..last },
        kind: KIND_COMMAND,
        payload: mainstay_apply::encode(MemberId::NONE, 0, Caller::Member, -1, body)
            .map_err(io::Error::other)?,
    };
    wait_until_durable(|done| wal.append(vec![entry], done)).await?;
    Ok(index)
}

/// Waits until the entry at `index` is applied and flushed. From then on, the member may start without force.
pub async fn finish(node: &Node, index: u64, store_dir: &Path) -> io::Result<()> {
    let state = &node.0.applied_state;
    tokio::select! {
        () = state.wait_applied(index) => {}
        failure = node.wait_for_failure() => return Err(io::Error::other(failure)),
    }
    let store = state.store();
    let flushed = Work::Write.spawn(move || store.flush()).await;
    flushed
        .map_err(io::Error::other)?
        .map_err(io::Error::other)?;
    loss::finish(store_dir)
}

/// The index of the newest membership, if `own_id` is its only voter.
pub async fn alone_since(raft: &Raft, own_id: MemberId) -> Option<u64> {
    let index = read_state(raft, move |state| {
        let membership = state.membership_state.effective();
        let is_alone = membership.voter_ids().eq([own_id]);
        membership.log_id().filter(|_| is_alone).map(|id| id.index)
    });
    index.await?
}

fn last_entry(wal: &Wal, applied: &AppliedPosition) -> io::Result<EntryId> {
    let state = wal.state();
    let last_applied = applied.log.map(|log| EntryId {
        term: log.term,
        index: log.index,
    });
    let last = [state.last, state.purged, last_applied]
        .into_iter()
        .flatten()
        .max_by_key(|id| id.index);
    last.ok_or_else(|| io::Error::other("there is no data to start a cluster with"))
}

/// The last membership in the log, or else the applied one.
fn last_membership(
    wal: &Wal,
    applied: &AppliedPosition,
    last_index: u64,
) -> io::Result<peer::Membership> {
    let mut encoded = applied.membership.as_ref().map(|(_, bytes)| bytes.clone());
    let mut from = applied.index().saturating_add(1);
    if applied.log.is_none() {
        from = 0;
    }
    while from <= last_index {
        let entries = wal.read(from, last_index.saturating_add(1), READ_BYTES_MAX);
        let entries = entries.map_err(io::Error::other)?;
        let Some(end) = entries.last().map(|entry| entry.id.index) else {
            break;
        };
        for entry in entries.iter().filter(|entry| entry.kind == KIND_MEMBERSHIP) {
            encoded = Some(entry.payload.clone());
        }
        from = end.saturating_add(1);
    }
    let encoded = encoded.ok_or_else(|| io::Error::other("the data contains no membership"))?;
    peer::Membership::decode(encoded).map_err(io::Error::other)
}

pub(crate) async fn wait_until_durable(
    start: impl FnOnce(mainstay_wal::Callback) -> Result<(), mainstay_wal::Error>,
) -> io::Result<()> {
    let (sender, receiver) = oneshot::channel();
    start(Box::new(move |result| drop(sender.send(result)))).map_err(io::Error::other)?;
    let result = receiver.await.map_err(io::Error::other)?;
    result.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use mainstay_apply::LogPosition;
    use mainstay_wal::Options;

    use super::*;

    fn membership(ids: &[u64]) -> peer::Membership {
        let node = |id: &u64| peer::Node {
            id: *id,
            peer_urls: vec![format!("http://m{id}:1")],
            ..peer::Node::default()
        };
        peer::Membership {
            configs: vec![peer::Voters { ids: ids.to_vec() }],
            nodes: ids.iter().map(node).collect(),
        }
    }

    fn entry(index: u64, kind: u8, payload: Vec<u8>) -> Entry {
        Entry {
            id: EntryId { term: 3, index },
            kind,
            payload: payload.into(),
        }
    }

    #[tokio::test]
    async fn the_new_membership_follows_all_entries_of_the_survivor() {
        let dir = tempfile::tempdir().unwrap();
        let wal = Wal::open(Options::new(dir.path())).unwrap();
        let three_members = membership(&[1, 2, 3]).encode_to_vec();
        let entries = vec![
            entry(0, KIND_MEMBERSHIP, three_members),
            entry(1, 1, b"a command".to_vec()),
        ];
        wait_until_durable(|done| wal.append(entries, done))
            .await
            .unwrap();
        let nothing_applied = AppliedPosition::default();
        for _ in 0..2 {
            // The second call does nothing.
            remove_other_members(&wal, &nothing_applied, MemberId(2))
                .await
                .unwrap();
            let last = wal.state().last.unwrap();
            assert_eq!((last.term, last.index), (3, 2));
        }
        let written = wal.read(2, 3, usize::MAX).unwrap();
        let new_membership = peer::Membership::decode(written[0].payload.clone()).unwrap();
        assert_eq!(new_membership.nodes.len(), 1);
        assert_eq!(new_membership.configs[0].ids, [2]);
        assert_eq!(new_membership.nodes[0].peer_urls, ["http://m2:1"]);
        assert!(
            remove_other_members(&wal, &nothing_applied, MemberId(9))
                .await
                .is_err()
        );
    }

    #[tokio::test]
    async fn the_log_of_a_restored_store_starts_after_its_position() {
        let dir = tempfile::tempdir().unwrap();
        let wal = Wal::open(Options::new(dir.path())).unwrap();
        assert!(
            remove_other_members(&wal, &AppliedPosition::default(), MemberId(1))
                .await
                .is_err()
        );
        let position = LogPosition { term: 1, index: 3 };
        let bytes = membership(&[1, 2, 3]).encode_to_vec().into();
        let restored = AppliedPosition {
            log: Some(position),
            membership: Some((position, bytes)),
        };
        remove_other_members(&wal, &restored, MemberId(1))
            .await
            .unwrap();
        assert_eq!(wal.state().last.map(|last| last.index), Some(4));
    }
}
