//! One member creates a snapshot, another installs it.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use mainstay_ids::StoreId;
use mainstay_mvcc::{
    Error, Options, ReceivedSnapshot, SnapshotInfo, Store, Writer, verify_snapshot,
};

fn put(writer: &mut Writer, key: &str, applied: &str) {
    let mut batch = writer.begin();
    let mut mutation = batch.mutate();
    mutation
        .put(key.as_bytes(), Bytes::from_static(b"value"), 7, false)
        .unwrap();
    mutation.finish();
    batch.put_meta(Bytes::from("lease/7"), Some(Bytes::from_static(b"60")));
    batch.commit(Bytes::from(applied.to_owned())).unwrap();
}

fn open(dir: &Path) -> (Store, Writer) {
    Store::open(Options::new(dir)).unwrap()
}

fn receive(
    receiver_dir: &Path,
    sent_dir: &Path,
    info: &SnapshotInfo,
) -> Result<ReceivedSnapshot, Error> {
    ReceivedSnapshot::open(Options::new(receiver_dir), sent_dir, info)
}

/// Number of databases in the directory of a store.
fn count_databases(dir: &Path) -> usize {
    let names = fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name());
    names
        .filter(|name| !name.to_string_lossy().contains('.'))
        .filter(|name| name.to_string_lossy().starts_with("db-"))
        .count()
}

/// Waits until the files of retired stores are removed.
fn wait_for_one_database(dir: &Path) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while count_databases(dir) > 1 {
        assert!(
            Instant::now() < deadline,
            "a replaced database was not removed"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Changes a byte in the first block of the first table file; returns the file's name.
fn damage(dir: &Path) -> String {
    let mut names: Vec<_> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.ends_with(".sst"))
        .collect();
    names.sort();
    let name = names.remove(0);
    let mut bytes = fs::read(dir.join(&name)).unwrap();
    bytes[20] ^= 1;
    fs::write(dir.join(&name), bytes).unwrap();
    name
}

#[test]
fn an_installed_snapshot_equals_the_original_store() {
    let dir = tempfile::tempdir().unwrap();
    let (sender_dir, receiver_dir, sent_dir) = (
        dir.path().join("a"),
        dir.path().join("b"),
        dir.path().join("sent"),
    );
    let (store, mut writer) = open(&sender_dir);
    for number in 0..100 {
        put(
            &mut writer,
            &format!("key{number}"),
            &format!("entry {number}"),
        );
    }
    let info = store.snapshot_to(&sent_dir).unwrap();
    assert_eq!(
        (info.revision, &info.applied[..]),
        (101, b"entry 99".as_slice())
    );
    let hash = store.hash_kv(101).unwrap();
    // Later writes are not in the snapshot.
    put(&mut writer, "later", "entry 100");

    let (old_store, mut old_writer) = open(&receiver_dir);
    put(&mut old_writer, "forgotten", "other");
    old_store.checkpoint_index().unwrap();
    let received = receive(&receiver_dir, &sent_dir, &info).unwrap();
    assert_eq!(
        old_store.revision(),
        2,
        "the received store must not be the current one yet"
    );
    let (store, mut writer) = received.install().unwrap();
    // Readers of the old store can continue. Its files are removed when its last handle is dropped.
    old_store.retire();
    drop(old_writer);
    assert_eq!(old_store.history(2, 2, 1, false).unwrap().len(), 1);
    assert_eq!(count_databases(&receiver_dir), 2);
    drop(old_store);
    wait_for_one_database(&receiver_dir);
    assert_eq!(store.revision(), 101);
    assert_eq!(store.applied().unwrap().unwrap(), info.applied);
    assert_eq!(store.flushed_applied().unwrap().unwrap(), info.applied);
    assert_eq!(store.hash_kv(0).unwrap(), hash);
    assert_eq!(store.key_meta(b"forgotten"), None);
    assert_eq!(store.meta(b"lease/7").unwrap().unwrap(), "60");
    assert_eq!(store.leased_keys().len(), 100);
    put(&mut writer, "key0", "next");
    assert_eq!(store.key_meta(b"key0").unwrap().version, 2);
    drop((store, writer));
    let (store, _writer) = open(&receiver_dir);
    assert_eq!(store.revision(), 102);
}

#[test]
fn a_damaged_snapshot_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (sender_dir, receiver_dir) = (dir.path().join("a"), dir.path().join("b"));
    let (store, mut writer) = open(&sender_dir);
    put(&mut writer, "key", "entry");
    let (current, mut current_writer) = open(&receiver_dir);
    for kind in ["bit-flip", "truncate", "remove", "add", "wrong-revision"] {
        let sent_dir = dir.path().join(kind);
        let mut info = store.snapshot_to(&sent_dir).unwrap();
        let table = info
            .files
            .iter()
            .find(|f| f.name.ends_with(".sst"))
            .unwrap();
        let path = sent_dir.join(&table.name);
        let mut bytes = fs::read(&path).unwrap();
        // The files of a snapshot are hard links to those of the store. Remove the link, so that the write
        // below does not damage the store.
        fs::remove_file(&path).unwrap();
        match kind {
            "bit-flip" => bytes[20] ^= 1,
            "truncate" => bytes.truncate(bytes.len() - 1),
            "add" => fs::write(sent_dir.join("unlisted"), "x").unwrap(),
            "wrong-revision" => info.revision += 1,
            _ => {}
        }
        if kind != "remove" {
            fs::write(&path, bytes).unwrap();
        }
        let result = receive(&receiver_dir, &sent_dir, &info);
        assert!(matches!(result, Err(Error::Corrupt { .. })), "{kind}");
    }
    put(&mut current_writer, "own", "entry");
    assert_eq!(
        current.revision(),
        2,
        "the current store must still accept writes"
    );
    let sent_dir = dir.path().join("good");
    let info = store.snapshot_to(&sent_dir).unwrap();
    let received = receive(&receiver_dir, &sent_dir, &info).unwrap();
    let (new, _writer) = received.install().unwrap();
    assert!(new.key_meta(b"key").is_some());
}

#[test]
fn damage_on_the_sender_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let (sender_dir, receiver_dir) = (dir.path().join("a"), dir.path().join("b"));
    let (store, mut writer) = open(&sender_dir);
    put(&mut writer, "key", "entry");
    let (current, _current_writer) = open(&receiver_dir);
    let sent_dir = dir.path().join("sent");
    let info = store.snapshot_to(&sent_dir).unwrap();
    let again = dir.path().join("again");
    store.snapshot_to(&again).unwrap();
    verify_snapshot(&again).unwrap();
    // The snapshot links to the store's own files, so this damages the sender too.
    let name = damage(&sent_dir);
    let result = receive(&receiver_dir, &sent_dir, &info).map(drop);
    assert!(matches!(result, Err(Error::Corrupt { .. })), "{result:?}");
    assert_eq!((current.revision(), count_databases(&receiver_dir)), (1, 1));
    let result = verify_snapshot(&again);
    let Err(Error::Corrupt { what }) = result else {
        panic!("the sender does not detect its own damage: {result:?}");
    };
    assert!(
        what.contains(&name),
        "{what:?} does not name the file {name}"
    );
}

#[test]
fn a_snapshot_that_is_not_installed_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (sender_dir, receiver_dir) = (dir.path().join("a"), dir.path().join("b"));
    let (store, mut writer) = open(&sender_dir);
    put(&mut writer, "key", "entry");
    let (current, _current_writer) = open(&receiver_dir);
    let received = ["first", "second"].map(|name| {
        let sent_dir = dir.path().join(name);
        let info = store.snapshot_to(&sent_dir).unwrap();
        receive(&receiver_dir, &sent_dir, &info).unwrap()
    });
    assert_eq!(count_databases(&receiver_dir), 3);
    drop(received);
    wait_for_one_database(&receiver_dir);
    assert_eq!(current.revision(), 1);
}

#[test]
fn an_install_interrupted_before_the_pointer_switch_keeps_the_old_store() {
    let dir = tempfile::tempdir().unwrap();
    let (sender_dir, receiver_dir, sent_dir) = (
        dir.path().join("a"),
        dir.path().join("b"),
        dir.path().join("sent"),
    );
    let (store, mut writer) = open(&sender_dir);
    put(&mut writer, "new", "entry");
    let info = store.snapshot_to(&sent_dir).unwrap();
    let (old, mut old_writer) = open(&receiver_dir);
    put(&mut old_writer, "old", "other");
    let pointer = fs::read(receiver_dir.join("CURRENT_DB")).unwrap();
    let received = receive(&receiver_dir, &sent_dir, &info).unwrap();
    drop(received.install().unwrap());
    drop((old, old_writer));
    // The file `CURRENT_DB` is the pointer to the current database. With its old content, the files look like those after
    // a crash between moving the directory and switching the pointer.
    fs::write(receiver_dir.join("CURRENT_DB"), pointer).unwrap();
    let (store, _writer) = open(&receiver_dir);
    assert!(store.key_meta(b"old").is_some() && store.key_meta(b"new").is_none());
}

#[test]
fn a_large_index_makes_room_for_a_snapshot_and_never_looks_empty() {
    use mainstay_proto::etcdserverpb::RangeRequest;

    let dir = tempfile::tempdir().unwrap();
    let (sender, mut writer) = open(&dir.path().join("a"));
    put(&mut writer, "new", "entry");
    let own = dir.path().join("b");
    let (old, mut old_writer) = open(&own);
    put(&mut old_writer, "old", "entry");
    let (other, mut other_writer) = old.open_other(StoreId(1), false).unwrap();
    put(&mut other_writer, "old", "entry");
    let receive = |name: &str| {
        let sent = dir.path().join(name);
        let info = sender.snapshot_to(&sent).unwrap();
        let options = Options {
            doubled_index_bytes_max: old.index_bytes(),
            ..Options::new(&own)
        };
        ReceivedSnapshot::open_beside(Some(old.clone()), options, &sent, &info)
    };
    drop(receive("unused").unwrap());
    assert_eq!(count_databases(&own), 1);
    let received = receive("sound").unwrap();
    assert!(old.key_meta(b"old").is_some());
    let (new, _writer) = received.install().unwrap();
    assert!(new.key_meta(b"new").is_some());
    for store in [&old, &other] {
        assert_eq!(store.index_bytes(), 0);
        for (end, count_only) in [("", false), ("", true), ("p", false), ("p", true)] {
            let request = RangeRequest {
                key: "old".into(),
                range_end: end.into(),
                count_only,
                ..Default::default()
            };
            assert!(matches!(store.range(&request), Err(Error::Replaced)));
        }
        assert!(matches!(store.hash_kv(0), Err(Error::Replaced)));
    }
}
