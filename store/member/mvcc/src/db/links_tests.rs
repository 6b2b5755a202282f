//! Runs everything that uses hard links while links fail.

use std::{cell::Cell, fs, os::unix::fs::MetadataExt};

use crate::{Inspector, Options, ReceivedSnapshot, Store};

thread_local! {
    /// The error code with which the links of this thread fail.
    pub(super) static LINK_ERROR: Cell<Option<i32>> = const { Cell::new(None) };
}

/// `EPERM`, `EIO`, `EXDEV`, `EMLINK`, `ENOSYS` and `ENOTSUP` of Linux.
const LINK_ERRORS: [i32; 6] = [1, 5, 18, 31, 38, 95];

#[test]
fn snapshots_and_salvage_work_whatever_error_a_link_gives() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str, code: i32| dir.path().join(format!("{name}-{code}"));
    let (store, mut writer) = Store::open(Options::new(path("sender", 0))).unwrap();
    for code in LINK_ERRORS {
        LINK_ERROR.set(Some(code));
        writer.put_one("key");
        let sent = path("sent", code);
        let info = store.snapshot_to(&sent).unwrap();
        for file in &info.files {
            assert_eq!(fs::metadata(sent.join(&file.name)).unwrap().nlink(), 1);
        }
        let options = Options::new(path("receiver", code));
        let received = ReceivedSnapshot::open(options, &sent, &info).unwrap();
        let (copy, copy_writer) = received.install().unwrap();
        assert_eq!(copy.hash_kv(0).unwrap(), store.hash_kv(0).unwrap());
        drop((copy, copy_writer));

        fs::create_dir(path("scratch", code)).unwrap();
        let salvaged = Inspector::salvage(&path("receiver", code), &path("scratch", code));
        let revisions = salvaged.unwrap().revisions().unwrap();
        assert_eq!(revisions, Some((store.revision(), -1)));
    }
}

/// RocksDB makes this link itself. It fails here because its target exists.
#[test]
fn a_long_delete_works_if_its_table_cannot_be_linked() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    for key in ["a", "b", "c"] {
        writer.put_one(key);
    }
    store.flush().unwrap();
    let database = dir.path().join("db-000001");
    for number in 1..100 {
        drop(fs::File::create_new(
            database.join(format!("{number:06}.sst")),
        ));
    }
    let delete = writer.long_delete(b"a", b"c", 0).unwrap();
    assert_eq!(delete.commit(b"applied").unwrap().keys, 2);
    assert!(!database.join("table.new").exists());
    store.flush().unwrap();
    drop((store, writer));
    let (store, _writer) = Store::open(Options::new(dir.path())).unwrap();
    assert_eq!((store.revision(), store.stats().keys), (5, 1));
}

#[cfg(target_os = "linux")]
#[test]
fn a_snapshot_may_be_on_another_file_system_than_the_stores() {
    let (dir, other) = (tempfile::tempdir(), tempfile::tempdir_in("/dev/shm"));
    let (dir, other) = (dir.unwrap(), other.unwrap());
    let (store, mut writer) = Store::open(Options::new(dir.path().join("a"))).unwrap();
    writer.put_one("key");
    let receiver = Options::new(dir.path().join("b"));
    let sent = other.path().join("sent");
    // The second snapshot finds the first number taken.
    let received = [(); 2].map(|()| {
        let info = store.snapshot_to(&sent).unwrap();
        ReceivedSnapshot::open(receiver.clone(), &sent, &info).unwrap()
    });
    let [_, second] = received;
    let (copy, _writer) = second.install().unwrap();
    assert_eq!(copy.hash_kv(0).unwrap(), store.hash_kv(0).unwrap());
}

#[test]
fn a_snapshot_has_no_table_that_the_store_does_not_use() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path().join("a"))).unwrap();
    writer.put_one("key");
    store.flush().unwrap();
    fs::write(dir.path().join("a/db-000001/900000.sst"), "half written").unwrap();
    let info = store.snapshot_to(&dir.path().join("sent")).unwrap();
    let tables = info.files.iter().filter(|file| file.name.ends_with(".sst"));
    // One has the format, and one the key.
    assert_eq!(tables.count(), 2, "{:?}", info.files);
}
