//! Damaged and incomplete snapshots: the receiver reports an error, keeps its store, and accepts
//! the next valid one.

mod crashes;
mod install_order;
mod resume;

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use mainstay_apply::{AppliedPosition, LogPosition};
use mainstay_ids::MemberId;
use mainstay_mvcc::{Options, Store, Writer};

use super::linked::LinkedSnapshot;
use super::receive::{ReceiveError, Receiver};
use super::send::{describe, send_files};
use super::{SnapshotData, Source, frames};
use crate::members::NoopObserver;
use crate::peer::SharedTraffic;
use crate::peer::frame::MessageKind;
use crate::storage::snapshot::Snapshot;
use crate::types::Vote;

/// Term of the leader that sends the snapshots.
const TERM: u64 = 1000;

/// Writes one key per entry.
fn fill(writer: &mut Writer, entries: RangeInclusive<u64>) {
    for index in entries {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        let key = format!("key{index}");
        let value = Bytes::from(index.to_string().repeat(100));
        mutation.put(key.as_bytes(), value, 0, false).unwrap();
        mutation.finish();
        let log = Some(LogPosition { term: 1, index });
        let applied = AppliedPosition {
            log,
            membership: None,
        };
        batch.commit(applied.encode()).unwrap();
    }
}

async fn link(dir: &Path, store: &Store) -> LinkedSnapshot {
    let store = store.clone();
    let source = Source {
        store: Arc::new(move || store.clone()),
        scratch: dir.join("transfer"),
        transfers: Arc::default(),
    };
    LinkedSnapshot::create(source).await.unwrap()
}

fn vote() -> Vote {
    Vote::new_committed(TERM, MemberId(1))
}

/// The bytes that the receiver reads from the connection.
async fn sent_bytes(linked: &LinkedSnapshot) -> Vec<u8> {
    let mut bytes = Vec::new();
    let begin = describe(linked, vote()).unwrap();
    frames::write(&mut bytes, MessageKind::SnapshotBegin, &begin)
        .await
        .unwrap();
    send_files(
        &mut bytes,
        &SharedTraffic::default(),
        linked,
        &Default::default(),
    )
    .await
    .unwrap();
    bytes
}

/// Receives with a receiver that knows no earlier transfer.
async fn receive(options: &Options, mut bytes: &[u8]) -> Result<Snapshot, ReceiveError> {
    let scratch = options.dir.with_file_name("transfer");
    let receiver = Receiver::new(scratch, options.clone(), || None, Arc::new(NoopObserver));
    let mut received = None;
    let keep = |vote, snapshot| {
        received = Some(snapshot);
        async move { Ok(vote) }
    };
    receiver.serve(&mut bytes, &mut Vec::new(), keep).await?;
    Ok(received.unwrap())
}

fn any_table_file(dir: &Path) -> std::path::PathBuf {
    let mut paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let table = paths.find(|path| path.extension().is_some_and(|extension| extension == "sst"));
    table.expect("expected a table file")
}

#[tokio::test]
async fn a_follower_refuses_damaged_snapshots_and_accepts_the_next_valid_one() {
    let dir = tempfile::tempdir().unwrap();
    let (leader_dir, follower_dir) = (dir.path().join("leader"), dir.path().join("follower"));
    let (leader, mut writer) = Store::open(Options::new(leader_dir.join("store"))).unwrap();
    fill(&mut writer, 1..=500);
    let options = Options::new(follower_dir.join("store"));
    let (follower, mut follower_writer) = Store::open(options.clone()).unwrap();
    fill(&mut follower_writer, 1..=3);

    let linked = link(&leader_dir, &leader).await;
    let valid_bytes = sent_bytes(&linked).await;
    // Damage a table file: nearly all of the data is in tables.
    let mut damaged_bytes = valid_bytes.clone();
    damaged_bytes[valid_bytes.len() / 2] ^= 0x10;
    let result = receive(&options, &damaged_bytes).await.map(drop);
    assert!(
        matches!(result, Err(ReceiveError::Checksum(_))),
        "{result:?}"
    );
    for length in [0, 3, 200, valid_bytes.len() / 2, valid_bytes.len() - 1] {
        let result = receive(&options, &valid_bytes[..length]).await;
        assert!(
            result.is_err(),
            "the receiver accepted {length} of {} bytes",
            valid_bytes.len()
        );
    }
    receive(&options, &valid_bytes).await.unwrap();

    // Damage a table on the leader, without changing its store.
    let damaged = link(&leader_dir, &leader).await;
    let path = any_table_file(&damaged.links.dir);
    let mut bytes = fs::read(&path).unwrap();
    bytes[20] ^= 1;
    fs::remove_file(&path).unwrap();
    fs::write(&path, &bytes).unwrap();
    let result = receive(&options, &sent_bytes(&damaged).await).await;
    assert!(matches!(result, Err(ReceiveError::Store(_))));

    assert_eq!(follower.revision(), 4, "the follower keeps its store");
    let snapshot = receive(&options, &sent_bytes(&linked).await).await.unwrap();
    let SnapshotData::Received(received) = snapshot.snapshot else {
        panic!("not a received snapshot");
    };
    let (installed, _writer) = received.install().unwrap();
    assert_eq!(installed.revision(), 501);
    assert_eq!(installed.hash_kv(0).unwrap(), leader.hash_kv(0).unwrap());
}
