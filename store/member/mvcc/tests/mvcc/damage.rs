//! Damaged or missing data on disk is detected, and never reported as a missing key.

use std::{fs, path::Path};

use bytes::Bytes;
use mainstay_mvcc::{Error, Inspector, Options, Store};
use mainstay_proto::etcdserverpb::RangeRequest;

/// Writes `key` three times (revisions 2, 3 and 4), each time together with 20 new keys. Then closes the store.
fn fill(dir: &Path, with_checkpoint: bool) {
    let (store, mut writer) = Store::open(Options::new(dir)).unwrap();
    for value in ["one", "two", "three"] {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        mutation.put(b"key", value.into(), 0, false).unwrap();
        for other in 0..20 {
            let key = format!("other{other}{value}");
            mutation
                .put(key.as_bytes(), value.into(), 0, false)
                .unwrap();
        }
        mutation.finish();
        batch.commit(Bytes::from_static(b"applied")).unwrap();
        if with_checkpoint && value == "two" {
            store.checkpoint_index().unwrap();
        }
    }
}

pub fn record_key(main: i64) -> Vec<u8> {
    [b"r".as_slice(), &main.to_be_bytes(), &[0; 4]].concat()
}

/// Changes rows directly in RocksDB.
pub fn tamper(dir: &Path, change: impl FnOnce(&mainstay_rocksdb::DB)) {
    let mut options = mainstay_rocksdb::Options::default();
    options.set_avoid_unnecessary_blocking_io(true);
    let rocks = mainstay_rocksdb::DB::open(&options, dir.join("db-000001")).unwrap();
    change(&rocks);
    rocks.flush().unwrap();
}

fn get(store: &Store, revision: i64) -> Result<Vec<Bytes>, Error> {
    let key = Bytes::from_static(b"key");
    let result = store.range(&RangeRequest {
        key,
        revision,
        ..RangeRequest::default()
    })?;
    Ok(result.kvs.into_iter().map(|kv| kv.value).collect())
}

#[test]
fn a_missing_record_is_corruption() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), false);
    tamper(dir.path(), |rocks| rocks.delete(record_key(3)).unwrap());
    let (store, _writer) = Store::open(Options::new(dir.path())).unwrap();
    assert_eq!(get(&store, 0).unwrap(), ["three"]);
    assert!(matches!(get(&store, 3), Err(Error::Corrupt { .. })));
    assert!(matches!(get(&store, 2), Err(Error::Corrupt { .. })));
    assert!(matches!(
        store.history(2, 4, 1 << 20, true),
        Err(Error::Corrupt { .. })
    ));
}

#[test]
fn an_undecodable_record_is_corruption() {
    for bytes in [
        &b""[..],
        b"\xff",
        b"\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    ] {
        let dir = tempfile::tempdir().unwrap();
        fill(dir.path(), false);
        tamper(dir.path(), |rocks| rocks.put(record_key(3), bytes).unwrap());
        assert!(matches!(
            Store::open(Options::new(dir.path())),
            Err(Error::Corrupt { .. })
        ));
    }
}

#[test]
fn missing_records_at_the_latest_revision_are_corruption() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), false);
    let end = record_key(5);
    tamper(dir.path(), |rocks| {
        let mut batch = mainstay_rocksdb::WriteBatch::default();
        batch.delete_range(record_key(4), end);
        rocks.write(batch).unwrap();
    });
    assert!(matches!(
        Store::open(Options::new(dir.path())),
        Err(Error::Corrupt { .. })
    ));
}

#[test]
fn a_damaged_index_checkpoint_is_not_used() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), true);
    let path = dir.path().join("db-000001.index");
    let intact = fs::read(&path).unwrap();
    for at in (0..=intact.len()).step_by(7) {
        let mut bytes = intact.clone();
        match bytes.get_mut(at) {
            Some(byte) => *byte ^= 0x20,
            None => bytes.clear(),
        }
        fs::write(&path, &bytes).unwrap();
        let (store, _writer) = Store::open(Options::new(dir.path())).unwrap();
        assert_eq!(store.stats().keys, 61);
        assert_eq!(get(&store, 0).unwrap(), ["three"]);
        assert_eq!(get(&store, 2).unwrap(), ["one"]);
        assert!(!path.exists(), "the damage of byte {at} was not detected");
    }
}

#[test]
fn an_undamaged_index_checkpoint_is_used() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), true);
    // `Store::open` does not read records that the checkpoint covers, so it does not detect this damage.
    tamper(dir.path(), |rocks| {
        rocks.put(record_key(2), b"\xff").unwrap()
    });
    let (store, _writer) = Store::open(Options::new(dir.path())).unwrap();
    assert_eq!(get(&store, 0).unwrap(), ["three"]);
    assert!(matches!(get(&store, 2), Err(Error::Corrupt { .. })));
}

/// Returns the file in the directory `database` whose name starts with `prefix`.
fn find_file(database: &Path, prefix: &str) -> std::path::PathBuf {
    let mut files = fs::read_dir(database).unwrap().map(|entry| entry.unwrap());
    let found = files.find(|entry| entry.file_name().to_str().unwrap().starts_with(prefix));
    found.unwrap().path()
}

fn count_records(store: &Inspector) -> usize {
    let mut count = 0;
    store.records(i64::MAX, |record| count += usize::from(record.is_ok()));
    count
}

/// A function that damages the database in the given directory.
type DamageFn<'a> = &'a dyn Fn(&Path);

#[test]
fn a_database_without_a_valid_manifest_is_salvaged_from_its_tables() {
    let damage: [(&str, DamageFn<'_>); 4] = [
        ("CURRENT is gone", &|db| {
            fs::remove_file(db.join("CURRENT")).unwrap()
        }),
        ("CURRENT is nonsense", &|db| {
            fs::write(db.join("CURRENT"), "x").unwrap()
        }),
        ("MANIFEST is gone", &|db| {
            fs::remove_file(find_file(db, "MANIFEST-")).unwrap()
        }),
        ("MANIFEST is truncated", &|db| {
            let manifest = fs::File::options()
                .write(true)
                .open(find_file(db, "MANIFEST-"));
            manifest.unwrap().set_len(20).unwrap();
        }),
    ];
    for (what, apply_damage) in damage {
        let (dir, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fill(dir.path(), false);
        let intact = Inspector::open(dir.path()).unwrap();
        assert_eq!((count_records(&intact), intact.damage().len()), (63, 0));
        drop(intact);
        let database = dir.path().join("db-000001");
        apply_damage(&database);
        let before = file_names(&database);
        assert!(Inspector::open(dir.path()).is_err(), "{what}");
        let salvaged = Inspector::salvage(dir.path(), scratch.path()).unwrap();
        assert_eq!(count_records(&salvaged), 63, "{what}");
        assert_eq!(salvaged.revisions().unwrap(), Some((4, -1)), "{what}");
        assert_eq!(
            file_names(&database),
            before,
            "{what}: the salvage changed the database itself"
        );
    }
}

fn file_names(dir: &Path) -> Vec<std::ffi::OsString> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    names
}

#[test]
fn an_unreadable_table_is_reported_by_name() {
    let (dir, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fill(dir.path(), false);
    let database = dir.path().join("db-000001");
    fs::remove_file(database.join("CURRENT")).unwrap();
    fs::write(database.join("009999.sst"), vec![7; 5000]).unwrap();
    let salvaged = Inspector::salvage(dir.path(), scratch.path()).unwrap();
    assert_eq!(count_records(&salvaged), 63);
    let damage: Vec<String> = salvaged.damage().iter().map(ToString::to_string).collect();
    assert!(
        damage.len() == 1 && damage[0].contains("009999.sst"),
        "{damage:?}"
    );
}

#[test]
fn a_damaged_pointer_file_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path(), false);
    fs::write(dir.path().join("CURRENT_DB"), "nonsense").unwrap();
    let store = Inspector::open(dir.path()).unwrap();
    assert_eq!((count_records(&store), store.damage().len()), (63, 1));
}
