//! Snapshots over connections that break.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use mainstay_ids::MemberId;
use mainstay_mvcc::{Options, Store};
use tokio::io::{AsyncReadExt, duplex, split};

use super::super::frames::SIGNS_SILENCE_MAX;
use super::super::linked::LinkedSnapshot;
use super::super::progress::total_bytes;
use super::super::receive::Receiver;
use super::super::send::{SendError, describe, exchange};
use super::{SnapshotData, fill, link, vote};
use crate::members::NoopObserver;
use crate::peer::SharedTraffic;
use crate::process::random;
use crate::storage::snapshot::Snapshot;
use crate::types::Vote;

struct Pair {
    linked: LinkedSnapshot,
    receiver: Arc<Receiver>,
    leader: Store,
    vote: Vote,
    installations: AtomicUsize,
    dir: tempfile::TempDir,
}

impl Pair {
    /// The leader has three tables of similar size. RocksDB would merge a fourth.
    async fn new() -> Pair {
        Pair::with_tables(3, 0).await
    }

    /// The first table also has this many bytes that do not compress.
    async fn with_tables(tables: u64, noise_bytes: u64) -> Pair {
        let dir = tempfile::tempdir().unwrap();
        let (leader, mut writer) = Store::open(Options::new(dir.path().join("leader"))).unwrap();
        let words = (0..noise_bytes / 8).flat_map(|_| random::number().to_le_bytes());
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        mutation.put(b"noise", words.collect(), 0, false).unwrap();
        mutation.finish();
        batch.commit(Default::default()).unwrap();
        for table in 1..=tables {
            fill(&mut writer, table * 1000..=table * 1000 + 999);
            leader.flush().unwrap();
        }
        let store = Options::new(dir.path().join("follower"));
        Pair {
            linked: link(dir.path(), &leader).await,
            receiver: Receiver::new(
                dir.path().join("in"),
                store,
                || None,
                Arc::new(NoopObserver),
            ),
            leader,
            vote: vote(),
            installations: AtomicUsize::new(0),
            dir,
        }
    }

    /// Sends over a connection that breaks after `limit` bytes. Also returns the bytes that the receiver read.
    async fn send(&self, limit: u64) -> (Result<Vote, SendError>, u64) {
        let (near, far) = duplex(1024);
        let sending = async {
            let ((mut reader, mut writer), traffic) = (split(near), SharedTraffic::default());
            let begin = describe(&self.linked, self.vote).unwrap();
            exchange(
                &mut reader,
                &mut writer,
                &traffic,
                &self.linked,
                &begin,
                SIGNS_SILENCE_MAX,
            )
            .await
        };
        let install = |vote, snapshot: Snapshot| async move {
            let SnapshotData::Received(received) = snapshot.snapshot else {
                panic!("not a received snapshot");
            };
            let (store, _writer) = received.install().unwrap();
            assert_eq!(store.hash_kv(0).unwrap(), self.leader.hash_kv(0).unwrap());
            self.installations.fetch_add(1, Relaxed);
            Ok(vote)
        };
        let receiving = async {
            let (reader, mut writer) = split(far);
            let mut reader = reader.take(limit);
            drop(self.receiver.serve(&mut reader, &mut writer, install).await);
            limit - reader.limit()
        };
        tokio::join!(sending, receiving)
    }
}

#[tokio::test]
async fn a_snapshot_arrives_although_no_connection_lasts_for_half_of_it() {
    let pair = Pair::new().await;
    let limit = total_bytes(&pair.linked.info.files) * 45 / 100;
    assert!(pair.send(limit).await.0.is_err());
    assert!(pair.send(limit).await.0.is_err());
    assert_eq!(pair.send(limit).await.0.unwrap(), vote());
    // The sender may have missed the response.
    let (result, bytes) = pair.send(limit).await;
    assert_eq!(result.unwrap(), vote());
    assert!(bytes < 1000, "{bytes} bytes");
    assert_eq!(pair.installations.load(Relaxed), 1);
}

#[tokio::test]
async fn a_snapshot_arrives_although_no_connection_lasts_for_one_file() {
    let pair = Pair::with_tables(1, 4 << 20).await;
    let sizes = pair.linked.info.files.iter().map(|file| file.size);
    let limit = sizes.max().unwrap() * 6 / 10;
    assert!(pair.send(limit).await.0.is_err());
    let second = pair.send(limit).await.0;
    assert!(second.is_ok() || pair.send(limit).await.0.is_ok());
    assert_eq!(pair.installations.load(Relaxed), 1);
}

#[tokio::test]
async fn the_files_of_another_transfer_are_not_used() {
    let mut pair = Pair::new().await;
    let total = total_bytes(&pair.linked.info.files);
    assert!(pair.send(total / 2).await.0.is_err());
    pair.linked = link(pair.dir.path(), &pair.leader).await;
    let (result, bytes) = pair.send(u64::MAX).await;
    assert!(result.is_ok() && bytes > total, "{result:?}, {bytes} bytes");
}

#[tokio::test]
async fn a_new_connection_replaces_a_silent_one() {
    let pair = Pair::new().await;
    let bytes = super::sent_bytes(&pair.linked).await;
    let ((_silent, rest), (mut responses, mut writer)) = (duplex(1), duplex(1024));
    let mut reader = bytes[..bytes.len() / 2].chain(rest);
    let old = pair
        .receiver
        .serve(&mut reader, &mut writer, |vote, _| async move { Ok(vote) });
    let new = async {
        responses.read_u8().await.unwrap();
        pair.send(u64::MAX).await.0
    };
    let (old, new) = tokio::join!(old, new);
    assert!(old.unwrap_err().to_string().contains("a newer connection"));
    assert_eq!(new.unwrap(), vote());
}

#[tokio::test]
async fn a_former_leader_does_not_disturb_the_transfer_of_its_successor() {
    let mut pair = Pair::new().await;
    let limit = total_bytes(&pair.linked.info.files) * 75 / 100;
    let later = Vote::new_committed(vote().leader_id.term + 1, MemberId(2));
    pair.vote = later;
    assert!(pair.send(limit).await.0.is_err());

    let former = link(pair.dir.path(), &pair.leader).await;
    let successor = std::mem::replace(&mut pair.linked, former);
    pair.vote = vote();
    let error = pair.send(u64::MAX).await.0.unwrap_err();
    assert!(error.to_string().contains("a later term"), "{error}");

    (pair.linked, pair.vote) = (successor, later);
    assert_eq!(pair.send(limit).await.0.unwrap(), later);
}

#[tokio::test]
async fn a_snapshot_that_does_not_fit_is_refused_before_its_files() {
    let mut pair = Pair::new().await;
    pair.linked.info.files[0].size = 1 << 60;
    let (result, bytes) = pair.send(u64::MAX).await;
    let error = result.unwrap_err().to_string();
    assert!(error.contains("bytes of disk space, but only"), "{error}");
    assert!(bytes < 1000, "{bytes} bytes");
}
