//! Reads of the past and compactions use only the records that they need. The tests damage all others.

use std::{ops::ControlFlow, path::Path};

use bytes::Bytes;
use mainstay_mvcc::{KeySet, ListFormat, Options, Store, Writer, work::Uncounted};
use mainstay_proto::etcdserverpb::{RangeRequest, range_request::SortOrder};

use crate::{
    damage::{record_key, tamper},
    restart::count_records,
    size::{compact, delete, key, put},
};

const KEYS: u64 = 300;
/// The revision after the first value of each key.
const OLD: i64 = 1 + KEYS as i64;

fn manual(dir: &Path) -> Options {
    Options {
        manual_background: true,
        ..Options::new(dir)
    }
}

/// Writes each key 80 times, each time with the number of the round as its value. Then deletes the last third.
fn fill(writer: &mut Writer) {
    for round in 0..80 {
        put(writer, 0..KEYS, |_| vec![round]);
    }
    delete(writer, 200, KEYS);
}

/// A store in which only the records of these revisions can be decoded.
fn store_with_only(dir: &Path, is_intact: impl Fn(i64) -> bool) -> (Store, Writer) {
    let (store, mut writer) = Store::open(Options::new(dir)).unwrap();
    fill(&mut writer);
    store.checkpoint_index().unwrap();
    let revision = store.revision();
    drop((store, writer));
    tamper(dir, |rocks| {
        for main in (2..revision).filter(|main| !is_intact(*main)) {
            rocks.put(record_key(main), b"\xff").unwrap();
        }
    });
    Store::open(Options::new(dir)).unwrap()
}

fn old_range() -> RangeRequest {
    RangeRequest {
        key: key(0).into(),
        range_end: key(KEYS).into(),
        revision: OLD,
        ..RangeRequest::default()
    }
}

#[test]
fn an_old_page_reads_only_its_own_values() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _writer) = store_with_only(dir.path(), |main| (OLD - 9..=OLD).contains(&main));
    let first = RangeRequest {
        key: key(KEYS - 10).into(),
        limit: 3,
        ..old_range()
    };
    let last = RangeRequest {
        limit: 10,
        sort_order: SortOrder::Descend.into(),
        ..old_range()
    };
    for (request, count) in [(first, 10), (last, KEYS as i64)] {
        let page = store.range(&request).unwrap();
        assert_eq!((page.kvs.len() as i64, page.count), (request.limit, count));
        assert!(page.kvs.iter().all(|kv| kv.value == [0][..]));
    }
}

#[test]
fn old_counts_and_keys_read_no_record() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _writer) = store_with_only(dir.path(), |_| false);
    let format = ListFormat {
        field: 2,
        index_bytes_max: 1 << 20,
    };
    for (count_only, order) in [(true, 0), (false, 0), (false, SortOrder::Descend.into())] {
        let request = RangeRequest {
            count_only,
            keys_only: true,
            sort_order: order,
            ..old_range()
        };
        assert_eq!(store.range(&request).unwrap().count, KEYS as i64);
        let mut list = store.list(&request, format, &Uncounted).unwrap();
        while list.remaining_bytes() > 0 {
            list.encode_next(list.next_bytes(1000), &mut Vec::new())
                .unwrap();
        }
    }
}

#[test]
fn the_changes_of_a_key_read_only_its_records() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _writer) = store_with_only(dir.path(), |main| (main - 2) % KEYS as i64 == 7);
    let keys = KeySet::new([(key(7).into(), Bytes::new())], true);
    assert!(store.few_changes(&keys, (2, i64::MAX), 79).is_none());
    let list = store.few_changes(&keys, (2, i64::MAX), 80).unwrap();
    let mut values = Vec::new();
    let visited = store.visit_changes(&list, 2, |change| {
        values.extend(change.kv.value);
        ControlFlow::Continue(())
    });
    visited.unwrap();
    assert_eq!(values, Vec::from_iter(0..80));
}

#[test]
fn a_compaction_reads_no_record_that_it_removes() {
    let dir = tempfile::tempdir().unwrap();
    drop(store_with_only(dir.path(), |_| false));
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    // The compaction of a store that was smaller before it would compute its hash.
    put(&mut writer, [1000; 65].into_iter(), |_| vec![0; 1 << 20]);
    compact(&store, &mut writer);
    drop((store, writer));
    assert_eq!(count_records(dir.path()), 200 + 1 + 1);
}

#[test]
fn versions_beyond_their_memory_are_still_read_and_removed() {
    const BYTES_MAX: u64 = 20_000;
    for way in ["while running", "from the records", "from a checkpoint"] {
        let dir = tempfile::tempdir().unwrap();
        let (mut store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        put(&mut writer, 0..KEYS, |_| vec![0]);
        let needed = store.needed_index_bytes();
        let expected = store.range(&old_range()).unwrap().kvs;
        fill(&mut writer);
        assert_eq!(
            store.needed_index_bytes(),
            needed,
            "versions raise no alarm"
        );
        assert!(store.all_version_bytes() > 4 * BYTES_MAX);
        if way == "from a checkpoint" {
            store.checkpoint_index().unwrap();
        }
        drop((store, writer));
        let options = Options {
            version_bytes_max: if way == "while running" {
                u64::MAX
            } else {
                BYTES_MAX
            },
            ..manual(dir.path())
        };
        (store, writer) = Store::open(options).unwrap();
        for _ in (0..10).filter(|_| way == "while running") {
            store.limit_versions(BYTES_MAX);
            store.work_in_background();
        }
        assert!(store.all_version_bytes() <= BYTES_MAX, "{way}");
        assert!(!store.knows_changes(OLD));
        assert_eq!(store.range(&old_range()).unwrap().kvs, expected, "{way}");

        // At the second revision, the range has more keys than there are later revisions.
        for (revision, count) in [
            (OLD, KEYS),
            (store.revision() - 2, KEYS),
            (store.revision(), 200),
        ] {
            let request = RangeRequest {
                revision,
                count_only: true,
                ..old_range()
            };
            assert_eq!(store.range(&request).unwrap().count, count as i64, "{way}");
        }

        put(&mut writer, 0..1, |_| vec![1]);
        let mut batch = writer.begin();
        batch.compact(store.revision()).unwrap();
        batch.commit(Bytes::new()).unwrap();
        drop((store, writer));
        let options = Options {
            version_bytes_max: 0,
            checkpoint: false,
            ..Options::new(dir.path())
        };
        let (store, writer) = Store::open(options).unwrap();
        store.wait_compacted(store.revision()).unwrap();
        store.checkpoint_index().unwrap();
        compact(&store, &mut { writer });
        drop(store);
        assert_eq!(count_records(dir.path()), 200 + 1, "{way}");
    }
}

#[test]
fn a_checkpoint_is_not_used_if_a_crash_has_undone_a_removal_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    put(&mut writer, [0, 0].into_iter(), |_| vec![1]);
    drop((store, writer));
    let mut first_value = None;
    tamper(dir.path(), |rocks| {
        first_value = rocks.get(record_key(2)).unwrap()
    });
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    compact(&store, &mut writer);
    store.checkpoint_index().unwrap();
    drop((store, writer));
    tamper(dir.path(), |rocks| {
        rocks.put(record_key(2), first_value.unwrap()).unwrap();
        rocks.delete(b"sprogress").unwrap();
    });
    let (store, writer) = Store::open(Options::new(dir.path())).unwrap();
    store.wait_compacted(store.revision()).unwrap();
    drop((store, writer));
    assert_eq!(count_records(dir.path()), 2);
}
