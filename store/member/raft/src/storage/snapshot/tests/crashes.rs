//! A crash before, during or after the installation of a snapshot leaves a log with which the member can continue.

use std::time::Duration;

use futures::FutureExt;
use mainstay_apply::LogPosition;
use mainstay_mvcc::Store;
use mainstay_wal::{CheckedLog, EntryId, Wal};
use openraft::async_runtime::WatchReceiver;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{EntryPayload, LogIdOptionExt};
use tokio::{runtime::Runtime, time::timeout};

use super::super::receive::install;
use super::install_order::{append, commit};
use super::{TERM, link, receive, sent_bytes, vote};
use crate::health::backlog::Backlog;
use crate::members::{Member, cluster, store_options, wait_until};
use crate::storage::log::{Log, drop_stale_entries};
use crate::storage::snapshot::Snapshot;
use crate::storage::state_machine::read_state;
use crate::types::{LogId, Membership};

/// The last entry of each snapshot.
const END: LogPosition = LogPosition {
    term: TERM - 2,
    index: 100,
};
const OLDER: u64 = END.term - 1;
const NEWER: u64 = END.term + 1;

fn id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

/// Runs `test` with a member that hears from nobody else.
fn with_follower(test: impl FnOnce(Member, Membership, Runtime)) {
    let mut members = cluster(3);
    let follower = members.pop().unwrap();
    wait_until("it has applied", || {
        follower.node.status().applied_index > 0
    });
    let _frozen: Vec<_> = members.iter().map(Member::freeze).collect();
    let metrics = follower.node.0.raft.server_metrics();
    let config = metrics.borrow_watched().membership_config.clone();
    let voters = config.membership().clone();
    test(follower, voters, Runtime::new().unwrap());
}

async fn snapshot(follower: &Member, voters: &Membership) -> Snapshot {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(store_options(dir.path())).unwrap();
    commit(&mut writer, END.term, END.index, voters);
    let bytes = sent_bytes(&link(dir.path(), &store).await).await;
    let options = store_options(follower.dir.path());
    receive(&options, &bytes).await.unwrap()
}

/// Appends entries beyond [`END`] in another term, without committing them. The first two are memberships.
async fn append_stale_entries(follower: &Member, voters: &Membership) {
    let raft = &follower.node.0.raft;
    // With this vote, the follower ignores what the former leader has still sent.
    let greeted = raft.append_entries(append(vote(), id(0, 0), &[])).await;
    drop(greeted.unwrap());
    let last = read_state(raft, |state| state.log_ids.last().copied()).await;
    let last = last.unwrap();
    let ids = Vec::from_iter((last.next_index()..END.index + 10).map(|index| id(OLDER, index)));
    let mut request = append(vote(), last.unwrap(), &ids);
    for entry in &mut request.entries[..2] {
        entry.payload = EntryPayload::Membership(voters.clone());
    }
    assert!(raft.append_entries(request).await.unwrap().is_ok());
}

#[test]
fn a_snapshot_waits_until_the_vote_and_the_truncation_are_on_disk() {
    for has_stale_entries in [false, true] {
        with_follower(|follower, voters, runtime| {
            runtime.block_on(async {
                if has_stale_entries {
                    append_stale_entries(&follower, &voters).await;
                }
                let snapshot = snapshot(&follower, &voters).await;
                follower.log_disk.set_delay(Duration::MAX);
                let mut installed = install(&follower.node.0.raft, vote(), snapshot).boxed();
                let early = timeout(Duration::from_secs(1), &mut installed).await;
                assert!(early.is_err());
                assert!(follower.node.status().applied_index < END.index);
                follower.log_disk.set_delay(Duration::ZERO);
                installed.await.unwrap();
                assert_eq!(follower.node.status().applied_index, END.index);
            })
        });
    }
}

#[test]
fn the_entries_before_a_conflict_stay_until_the_snapshot_is_installed() {
    with_follower(|follower, voters, runtime| {
        runtime.block_on(append_stale_entries(&follower, &voters));
        let snapshot = runtime.block_on(snapshot(&follower, &voters));
        let last_on_disk = || {
            let options = mainstay_wal::Options::new(follower.dir.path().join("wal"));
            Some(CheckedLog::read(options, |_, _, _| {}).ok()?.last()?.index)
        };
        // An installation reads all leases, so it does not finish while this lock is held.
        let lease_lock = follower.leases.begin_update();
        let raft = follower.node.0.raft.clone();
        let installed = runtime.spawn(async move { install(&raft, vote(), snapshot).await });
        wait_until("the log is truncated", || {
            installed.is_finished() || last_on_disk().is_some_and(|last| last < END.index)
        });
        assert_eq!(last_on_disk(), Some(END.index - 1));
        drop(lease_lock);
        runtime.block_on(installed).unwrap().unwrap();
    });
}

/// Writes a log whose entries after the first one have the term of `last`.
async fn write_log(dir: &std::path::Path, last: LogId, committed: Option<LogId>) -> Wal {
    let options = mainstay_wal::Options {
        zero_next_segment: false,
        segment_bytes: 1 << 20,
        ..mainstay_wal::Options::new(dir.join("wal"))
    };
    let wal = Wal::open(options).unwrap();
    let backlog = Backlog::new(Duration::from_secs(1));
    let mut log = Log::new(wal.clone(), backlog.into()).unwrap();
    let ids = Vec::from_iter((2..=last.index).map(|index| LogId { index, ..last }));
    log.purge(id(1, 1)).await.unwrap();
    let entries = append(vote(), id(1, 1), &ids).entries;
    log.blocking_append(entries).await.unwrap();
    log.save_committed(committed).await.unwrap();
    log.save_vote(&vote()).await.unwrap();
    wal
}

#[test]
fn a_start_keeps_only_a_log_that_continues_the_store() {
    with_follower(|mut follower, voters, runtime| {
        let end = id(END.term, END.index);
        for (last, expected) in [
            (id(END.term, 110), id(END.term, 110)),
            (id(OLDER, 50), end),
            (id(NEWER, 50), end),
            (id(NEWER, 110), end),
            (id(OLDER, END.index), end),
        ] {
            let dir = tempfile::tempdir().unwrap();
            runtime.block_on(write_log(dir.path(), last, None)).close();
            let (store, mut writer) = Store::open(store_options(dir.path())).unwrap();
            commit(&mut writer, END.term, END.index, &voters);
            store.flush().unwrap();
            drop((store, writer));
            follower = follower.stop().start(dir);
            let raft = &follower.node.0.raft;
            let found = runtime.block_on(read_state(raft, |state| state.log_ids.last().copied()));
            assert_eq!(found.unwrap(), Some(expected), "{last}");
            let next = append(vote(), expected, &[id(TERM, expected.index + 1)]);
            let response = runtime.block_on(raft.append_entries(next));
            assert!(response.unwrap().is_ok(), "{last}");
        }
    });
}

#[tokio::test]
async fn a_start_drops_no_committed_entry() {
    for (committed, is_refused) in [(49, false), (50, true)] {
        let dir = tempfile::tempdir().unwrap();
        let committed = id(if is_refused { NEWER } else { OLDER }, committed);
        let wal = write_log(dir.path(), id(NEWER, 50), Some(committed)).await;
        assert_eq!(drop_stale_entries(&wal, END).await.is_err(), is_refused);
        let (term, index) = if is_refused { (NEWER, 50) } else { (1, 1) };
        assert_eq!(wal.state().last, Some(EntryId { term, index }));
    }
}

/// While openraft waits for room in this queue, it can miss a wake-up (<https://github.com/databendlabs/openraft/commit/cce681fdb>).
#[test]
fn the_queue_of_a_stalled_state_machine_does_not_fill() {
    with_follower(|follower, _, runtime| {
        let fill = async {
            let raft = &follower.node.0.raft;
            let (_resume, stalled) = tokio::sync::oneshot::channel::<()>();
            let stall = raft.external_state_machine_request(|_| stalled.map(drop).boxed());
            stall.await.unwrap();
            for _ in 0..10_000 {
                let queued = raft.external_state_machine_request(|_| async {}.boxed());
                queued.await.unwrap();
            }
        };
        let filled = runtime.block_on(async { timeout(Duration::from_secs(60), fill).await });
        assert!(filled.is_ok());
    });
}
