//! Readers run while a writer writes and compacts. Each read must see one complete revision.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use bytes::Bytes;
use mainstay_mvcc::{Error, Options, PinnedRead, Store, Writer};
use mainstay_proto::etcdserverpb::RangeRequest;

const KEYS: usize = 64;
const ROUNDS: usize = 1500;

fn all_keys() -> RangeRequest {
    let zero = Bytes::from_static(b"\0");
    RangeRequest {
        key: zero.clone(),
        range_end: zero,
        ..RangeRequest::default()
    }
}

/// Each round deletes one key and writes the number of the round to all other keys. The next round
/// writes the deleted key again.
fn write(writer: &mut Writer, round: usize) {
    let mut batch = writer.begin();
    let mut mutation = batch.mutate();
    let deleted_key = format!("key{:03}", round % KEYS);
    mutation
        .delete_range(deleted_key.as_bytes(), b"", false)
        .unwrap();
    for number in (0..KEYS).filter(|number| *number != round % KEYS) {
        let key = format!("key{number:03}");
        mutation
            .put(key.as_bytes(), round.to_string().into(), 0, false)
            .unwrap();
    }
    mutation.finish();
    if round % 50 == 49 {
        let revision = batch.revision() - 10;
        batch.compact(revision).unwrap();
    }
    batch.commit(Bytes::from(round.to_string())).unwrap();
}

/// Checks reads at the latest revision, and at the revision that is `distance` before it.
fn read(store: &Store, distance: i64) -> Result<(), Error> {
    let latest = store.range(&all_keys())?;
    if latest.revision > 1 {
        assert_eq!(latest.count, KEYS as i64 - 1);
        assert!(latest.kvs.iter().all(|kv| kv.value == latest.kvs[0].value));
    }
    let revision = latest.revision - distance;
    if revision < 2 {
        return Ok(());
    }
    let older = store.range(&RangeRequest {
        revision,
        ..all_keys()
    })?;
    assert_eq!(older.kvs.len(), KEYS - 1);
    assert!(older.kvs.iter().all(|kv| kv.mod_revision == revision));
    let pinned = store.pin(revision)?;
    let (mut from, mut seen) = (Bytes::from_static(b"\0"), 0);
    loop {
        let chunk = pinned.range_chunk(&from, b"\0", 10, false)?;
        assert!(chunk.iter().all(|kv| kv.mod_revision == revision));
        seen += chunk.len();
        match chunk.last() {
            Some(last) if chunk.len() == 10 => from = PinnedRead::next_key(&last.key),
            _ => break,
        }
    }
    assert_eq!(seen, KEYS - 1);
    let changes = store.history(revision, i64::MAX, 1 << 14, true)?;
    assert!(
        changes
            .iter()
            .all(|change| change.kv.mod_revision == change.revision)
    );
    store.hash_kv(revision).map(drop)
}

#[test]
fn readers_see_complete_revisions() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = Options::new(dir.path());
    // Small enough that flushes happen during the test.
    options.write_buffer_bytes = 1 << 20;
    let (store, mut writer) = Store::open(options).unwrap();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        for distance in [0, 5, 30] {
            let (store, done) = (store.clone(), &done);
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    match read(&store, distance) {
                        Ok(()) | Err(Error::Compacted) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
            });
        }
        for round in 0..ROUNDS {
            write(&mut writer, round);
            if round % 400 == 399 {
                store.checkpoint_index().unwrap();
            }
        }
        done.store(true, Ordering::Relaxed);
    });
    store.wait_compacted(store.compact_revision()).unwrap();
    assert_eq!(store.revision(), ROUNDS as i64 + 1);
}

/// Number of keys that one commit deletes and the next one creates again.
const LARGE_COMMIT_KEYS: usize = 20_000;

/// Checks that reads see all keys at even revisions, and no key at odd revisions.
fn check_all_or_nothing(store: &Store) {
    let first_key_request = RangeRequest {
        limit: 1,
        ..all_keys()
    };
    let found = store.range(&first_key_request).unwrap();
    let keys_exist = found.revision % 2 == 0;
    let (expected_kvs, count) = (
        usize::from(keys_exist),
        if keys_exist { LARGE_COMMIT_KEYS } else { 0 },
    );
    assert_eq!((found.kvs.len(), found.count), (expected_kvs, count as i64));
    let last_key_request = RangeRequest {
        key: format!("key{:05}", LARGE_COMMIT_KEYS - 1).into(),
        ..RangeRequest::default()
    };
    let found = store.range(&last_key_request).unwrap();
    assert_eq!(found.kvs.len(), usize::from(found.revision % 2 == 0));
    let count_request = RangeRequest {
        count_only: true,
        revision: found.revision,
        ..all_keys()
    };
    let count = store.range(&count_request).unwrap().count;
    assert_eq!(
        count,
        if found.revision % 2 == 0 {
            LARGE_COMMIT_KEYS as i64
        } else {
            0
        }
    );
}

#[test]
fn readers_see_all_of_a_large_commit_or_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    let mut rewrite = |round: usize| {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        match round % 2 {
            0 => (0..LARGE_COMMIT_KEYS).for_each(|number| {
                let key = format!("key{number:05}");
                mutation.put(key.as_bytes(), "v".into(), 0, false).unwrap();
            }),
            _ => drop(mutation.delete_range(b"\0", b"\0", false).unwrap()),
        }
        mutation.finish();
        batch.commit(Bytes::new()).unwrap();
    };
    rewrite(0);
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    check_all_or_nothing(&store);
                }
            });
        }
        (1..30).for_each(&mut rewrite);
        done.store(true, Ordering::Relaxed);
    });
}
