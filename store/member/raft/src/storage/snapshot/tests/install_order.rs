//! A new leader may send its snapshot while the previous leader's snapshot is still being
//! installed. The second snapshot must not remove entries from the log that openraft is about to
//! apply (<https://github.com/databendlabs/openraft/issues/2116>).

use bytes::Bytes;
use futures::poll;
use mainstay_apply::{AppliedPosition, LogPosition};
use mainstay_mvcc::{Options, Store, Writer};
use openraft::async_runtime::WatchReceiver;
use prost::Message;

use super::{TERM, fill, link, receive, sent_bytes};
use crate::codec;
use crate::members::{cluster, store_options};
use crate::storage::snapshot::Snapshot;
use crate::types::{AppendRequest, LogId, Membership, Vote};

/// Term of the first leader; the second one has [`TERM`]. The last entry of a snapshot must not have
/// an older term than the follower's log. The members may have elected several leaders before the test
/// begins, so both terms are high.
const FIRST_TERM: u64 = TERM - 1;

/// Stores an applied position and the members.
pub fn commit(writer: &mut Writer, term: u64, index: u64, members: &Membership) {
    let bytes = codec::encode_membership(members).encode_to_vec().into();
    let applied = AppliedPosition {
        log: Some(LogPosition { term, index }),
        membership: Some((LogPosition { term: 1, index: 1 }, bytes)),
    };
    writer.begin().commit(applied.encode()).unwrap();
}

#[test]
fn a_snapshot_waits_until_the_previous_one_is_installed() {
    let members = cluster(3);
    let (follower, others) = members.split_last().unwrap();
    // Only this test talks to the follower.
    let _frozen: Vec<_> = others.iter().map(|member| member.freeze()).collect();
    let raft = &follower.node.0.raft;
    let metrics = raft.server_metrics();
    let voters = metrics
        .borrow_watched()
        .membership_config
        .membership()
        .clone();
    let vote = Vote::new_committed(FIRST_TERM, others[0].node.member_id());
    let next_vote = Vote::new_committed(TERM, others[1].node.member_id());

    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path().join("store"))).unwrap();
        let options = store_options(follower.dir.path());
        let mut snapshots: Vec<Snapshot> = Vec::new();
        for (entries, term) in [(1..=500, FIRST_TERM), (501..=700, TERM)] {
            let last = *entries.end();
            fill(&mut writer, entries);
            commit(&mut writer, term, last, &voters);
            let bytes = sent_bytes(&link(dir.path(), &store).await).await;
            snapshots.push(receive(&options, &bytes).await.unwrap());
        }
        let second = snapshots.pop().unwrap();
        let first = snapshots.pop().unwrap();

        // An installation reads all leases, so it does not finish while this lock is held.
        let lease_lock = follower.leases.begin_update();
        let mut first = Box::pin(raft.install_full_snapshot(vote, first));
        assert!(poll!(&mut first).is_pending());
        // The first leader sends two entries. The second leader sends them again, one at a time. The
        // follower already has them, but raft still handles each append: it records that the new leader
        // has the same entry.
        let snapshot_end = LogId::new_term_index(FIRST_TERM, 500);
        let [one, two] = [501, 502].map(|index| LogId::new_term_index(FIRST_TERM, index));
        let mut appends = Vec::new();
        for (vote, previous, entries) in [
            (vote, snapshot_end, vec![one, two]),
            (next_vote, snapshot_end, vec![one]),
            (next_vote, one, vec![two]),
        ] {
            let mut response = Box::pin(raft.append_entries(append(vote, previous, &entries)));
            assert!(poll!(&mut response).is_pending());
            // Raft has received the request once it answers a later one.
            raft.with_raft_state(|_| ()).await.unwrap();
            appends.push(response);
        }
        let mut second = Box::pin(raft.install_full_snapshot(next_vote, second));
        assert!(poll!(&mut second).is_pending());
        raft.with_raft_state(|_| ()).await.unwrap();
        drop(lease_lock);

        first.await.unwrap();
        second.await.unwrap();
        for response in appends {
            drop(response.await.unwrap());
        }
    });
    assert_eq!(follower.node.status().applied_index, 700);
}

pub fn append(vote: Vote, previous: LogId, entries: &[LogId]) -> AppendRequest {
    let entry = |id: &LogId| codec::decode_entry(*id, 0, Bytes::new()).unwrap();
    AppendRequest {
        vote,
        prev_log_id: Some(previous),
        leader_commit: Some(previous),
        entries: entries.iter().map(entry).collect(),
    }
}
