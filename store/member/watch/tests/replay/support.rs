//! `Harness` uses a store and a hub in the same way as the applier does. `Client` is the client of one stream.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_mvcc::{Change, Store, Writer};
use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use mainstay_watch::{CancelReasons, HeaderIds, Hub, Options, Stream, StreamControl};
use prost::Message;

pub struct Harness {
    pub hub: Hub,
    pub store: Store,
    pub writer: Writer,
    /// All changes so far, each with the previous record of its key.
    pub changes: Vec<Change>,
    dir: tempfile::TempDir,
}

pub fn options() -> Options {
    let ids = HeaderIds {
        cluster_id: ClusterId(11),
        member_id: MemberId(22),
        raft_term: 33,
    };
    let reasons = CancelReasons {
        duplicate_id: "duplicate".into(),
        empty_range: "empty".into(),
        compacted: "compacted".into(),
        too_many: "too many".into(),
        no_memory: "no memory".into(),
        ..CancelReasons::default()
    };
    Options::new(
        Arc::new(move || ids),
        reasons,
        mainstay_admission::memory::Memory::unlimited(),
    )
}

impl Harness {
    pub fn new(options: Options) -> Harness {
        Harness::open(tempfile::tempdir().expect("a directory"), options, u64::MAX)
    }

    fn open(dir: tempfile::TempDir, options: Options, version_bytes_max: u64) -> Harness {
        let store_options = mainstay_mvcc::Options {
            version_bytes_max,
            checkpoint: false,
            cache: mainstay_mvcc::BlockCache::new(1 << 20),
            write_buffer_bytes: 4 << 20,
            ..mainstay_mvcc::Options::new(dir.path().join("store"))
        };
        let (store, writer) = Store::open(store_options).expect("a store");
        let hub = Hub::new(store.clone(), options);
        Harness {
            hub,
            store,
            writer,
            changes: Vec::new(),
            dir,
        }
    }

    /// Commits these writes, each with its own revision. The value `None` deletes the key.
    pub fn write(&mut self, writes: &[(&str, Option<&str>)]) -> i64 {
        let writes: Vec<_> = writes.iter().map(|write| vec![*write]).collect();
        self.commit(&writes)
    }

    /// Commits several revisions, each with several writes.
    pub fn commit(&mut self, revisions: &[Vec<(&str, Option<&str>)>]) -> i64 {
        self.writer.set_want_prev(self.hub.wants_prev());
        let mut batch = self.writer.begin();
        for writes in revisions {
            let mut mutation = batch.mutate();
            for (key, value) in writes {
                match value {
                    Some(value) => {
                        let value = Bytes::copy_from_slice(value.as_bytes());
                        mutation
                            .put(key.as_bytes(), value, 0, false)
                            .expect("a put");
                    }
                    None => {
                        mutation
                            .delete_range(key.as_bytes(), b"", false)
                            .expect("a delete");
                    }
                }
            }
            mutation.finish();
        }
        let revision = batch.revision();
        let changes = batch.commit(Bytes::new()).expect("a commit");
        if !changes.is_empty() {
            self.hub.publish(revision, changes);
        }
        self.record_changes();
        revision
    }

    /// Executes a long delete, which is a commit of its own.
    pub fn long_delete(&mut self, key: &str, range_end: &str) -> i64 {
        let (key, range_end) = (key.as_bytes(), range_end.as_bytes());
        let delete = self.writer.long_delete(key, range_end, 1);
        let deleted = delete.expect("keys in the range").commit(b"");
        let revision = deleted.expect("a commit").revision;
        self.hub.publish_deleted(revision, key, range_end);
        self.record_changes();
        revision
    }

    pub fn compact(&mut self, revision: i64) {
        let mut batch = self.writer.begin();
        batch.compact(revision).expect("a compaction");
        batch.commit(Bytes::new()).expect("a commit");
    }

    /// Starts the store and the hub again. The index then has at most `version_bytes_max` of older versions.
    pub fn restart(self, options: Options, version_bytes_max: u64) -> Harness {
        let Harness {
            hub,
            store,
            writer,
            changes,
            dir,
        } = self;
        drop((hub, store, writer));
        Harness {
            changes,
            ..Harness::open(dir, options, version_bytes_max)
        }
    }

    /// Copies the new changes from the store to `self.changes`, before a compaction can remove them.
    fn record_changes(&mut self) {
        let from = self.changes.last().map_or(2, |change| change.revision + 1);
        let to = self.store.revision();
        if from <= to {
            let changes = self
                .store
                .history(from, to, usize::MAX, true)
                .expect("history");
            self.changes.extend(changes);
        }
    }
}

pub struct Client {
    pub control: StreamControl,
    pub stream: Stream,
}

impl Client {
    pub fn new(harness: &Harness) -> Client {
        let (control, stream) = harness.hub.open_stream();
        Client { control, stream }
    }

    pub async fn create(&self, request: WatchCreateRequest) {
        self.control.create(request).await.expect("an open stream");
    }

    /// Returns the next response and fails if there is none.
    pub async fn next(&mut self) -> WatchResponse {
        self.next_within(Duration::from_secs(30))
            .await
            .expect("a response")
    }

    /// Returns the next response, or `None` after the timeout.
    pub async fn next_within(&mut self, timeout: Duration) -> Option<WatchResponse> {
        let frame = tokio::time::timeout(timeout, self.stream.next_whole())
            .await
            .ok()?;
        let response = WatchResponse::decode(frame.expect("an open stream")).expect("a response");
        let header = response.header.as_ref().expect("a header");
        assert_eq!(
            (header.cluster_id, header.member_id, header.raft_term),
            (11, 22, 33)
        );
        Some(response)
    }
}

pub fn revision(response: &WatchResponse) -> i64 {
    response.header.as_ref().expect("a header").revision
}

pub fn key(key: &str) -> WatchCreateRequest {
    WatchCreateRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        ..Default::default()
    }
}

pub fn range(from: &str, to: &str) -> WatchCreateRequest {
    let range_end = Bytes::copy_from_slice(to.as_bytes());
    WatchCreateRequest {
        range_end,
        ..key(from)
    }
}

/// A watch on all keys from a revision on.
pub fn all_from(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        start_revision,
        ..range("\0", "\0")
    }
}
