//! Damaged and incomplete snapshots: the receiver reports an error, keeps its store, and accepts
//! the next valid one.

mod install_order;

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use mainstay_apply::{AppliedPosition, LogPosition};
use mainstay_mvcc::{Options, Store, Writer};

use super::receive::{ReceiveError, ReceiveOptions, receive};
use super::send::{LinkedSnapshot, SendError, link_files, transfer};
use super::{SnapshotData, Source};
use crate::members::NoopObserver;
use crate::peer::SharedTraffic;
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

fn source(dir: &Path, store: &Store) -> Source {
    Source {
        store: store.clone(),
        scratch: dir.join("transfer"),
    }
}

/// The bytes that the receiver reads from the connection.
async fn sent_bytes(linked: &LinkedSnapshot) -> Vec<u8> {
    let mut bytes = Vec::new();
    let vote = Vote::new_committed(TERM, 1);
    let traffic = SharedTraffic::default();
    transfer(&mut bytes, &traffic, vote, linked).await.unwrap();
    bytes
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
    let options = ReceiveOptions {
        scratch: follower_dir.join("transfer"),
        store: Options::new(follower_dir.join("store")),
        observer: Arc::new(NoopObserver),
    };
    let (follower, mut follower_writer) = Store::open(options.store.clone()).unwrap();
    fill(&mut follower_writer, 1..=3);

    let valid_bytes = sent_bytes(&link_files(source(&leader_dir, &leader)).await.unwrap()).await;
    // Damage a table file: nearly all of the data is in tables.
    let mut damaged_bytes = valid_bytes.clone();
    damaged_bytes[valid_bytes.len() / 2] ^= 0x10;
    let result = receive(&options, &mut &damaged_bytes[..]).await.map(drop);
    assert!(matches!(result, Err(ReceiveError::Store(_))), "{result:?}");
    for length in [0, 3, 200, valid_bytes.len() / 2, valid_bytes.len() - 1] {
        let result = receive(&options, &mut &valid_bytes[..length]).await;
        assert!(
            result.is_err(),
            "the receiver accepted {length} of {} bytes",
            valid_bytes.len()
        );
    }

    // Damage a table and put its new checksum into the file list, as if the leader had not noticed the damage.
    let mut damaged = link_files(source(&leader_dir, &leader)).await.unwrap();
    let path = any_table_file(&damaged.links.dir);
    let mut bytes = fs::read(&path).unwrap();
    bytes[20] ^= 1;
    fs::remove_file(&path).unwrap();
    fs::write(&path, &bytes).unwrap();
    for file in &mut damaged.info.files {
        if path.ends_with(&file.name) {
            file.crc32c = crc32c::crc32c(&bytes);
        }
    }
    let result = receive(&options, &mut &sent_bytes(&damaged).await[..]).await;
    assert!(matches!(result, Err(ReceiveError::Store(_))));

    assert_eq!(follower.revision(), 4, "the follower keeps its store");
    let (_, snapshot) = receive(&options, &mut &valid_bytes[..]).await.unwrap();
    let SnapshotData::Received(received) = snapshot.snapshot else {
        panic!("not a received snapshot");
    };
    let (installed, _writer) = received.install().unwrap();
    assert_eq!(installed.revision(), 501);
    assert_eq!(installed.hash_kv(0).unwrap(), leader.hash_kv(0).unwrap());
}

#[tokio::test]
async fn a_leader_does_not_send_damaged_files() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path().join("store"))).unwrap();
    fill(&mut writer, 1..=500);
    store.flush().unwrap();
    let path = any_table_file(&dir.path().join("store/db-000001"));
    let mut bytes = fs::read(&path).unwrap();
    bytes[20] ^= 1;
    fs::write(&path, bytes).unwrap();
    let result = link_files(source(dir.path(), &store)).await.map(drop);
    let is_corrupt = matches!(
        result,
        Err(SendError::Store(mainstay_mvcc::Error::Corrupt { .. }))
    );
    assert!(is_corrupt, "{result:?}");
}
