//! Checks a store before it is opened for writing. Opening would replace missing files by empty
//! ones, and would delete the files that it then no longer knows.

use std::{fs, io::ErrorKind, path::Path};

use bytes::Bytes;
use mainstay_rocksdb::ErrorKind as RocksErrorKind;

use crate::{
    db::{Db, directory},
    error::Error,
    format::schema,
};

/// What a store has on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedStore {
    /// The applied position of the last flush; `None` if no commit was flushed.
    pub applied: Option<Bytes>,
}

/// Reads the store in `dir` and changes nothing. Returns `None` if there is no store.
///
/// Errors: `Corrupt` if a file is missing or damaged, `NewerFormat`, or the error of a system call.
pub fn check(dir: &Path) -> Result<Option<CheckedStore>, Error> {
    let Some(database) = directory::existing(dir)? else {
        return Ok(None);
    };
    if !database.join(directory::ROCKSDB_POINTER).exists() {
        if was_opened(&database)? {
            let (database, name) = (database.display(), directory::ROCKSDB_POINTER);
            return Err(Error::corrupt(format!("{database} has data but no {name}")));
        }
        return Ok(Some(CheckedStore { applied: None }));
    }
    let read = || {
        let db = Db::open_read_only(&database)?;
        check_format(&db)?;
        db.get(schema::APPLIED)
    };
    match read() {
        Ok(applied) => Ok(Some(CheckedStore { applied })),
        Err(Error::Rocks(error)) if is_damage(&error) => Err(Error::corrupt(error.into_string())),
        Err(error) => Err(error),
    }
}

/// Fails if a newer release has written the database.
pub(crate) fn check_format(db: &Db) -> Result<(), Error> {
    let supported = schema::NEWEST_FORMAT;
    match db.get(schema::FORMAT)?.as_deref() {
        Some(&[found]) if found > supported => Err(Error::NewerFormat { found, supported }),
        _ => Ok(()),
    }
}

/// Other errors, such as a missing permission, say nothing about the data. RocksDB reports each
/// table that it cannot open as corruption, so only the text tells the cause.
pub(crate) fn is_damage(error: &mainstay_rocksdb::Error) -> bool {
    let text = error.as_ref();
    if text.contains("IO error") {
        text.contains("No such file or directory")
    } else {
        matches!(
            error.kind(),
            RocksErrorKind::Corruption | RocksErrorKind::NotFound
        )
    }
}

/// RocksDB writes its pointer before its first log file or table. Without those, the first start was interrupted.
fn was_opened(database: &Path) -> Result<bool, Error> {
    let entries = match fs::read_dir(database) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    for entry in entries {
        if entry?
            .path()
            .extension()
            .is_some_and(|name| name == "sst" || name == "log")
        {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::PathBuf};

    use mainstay_rocksdb::WriteBatch;

    use super::*;
    use crate::{Options, ReceivedSnapshot, Store};

    const APPLIED: Bytes = Bytes::from_static(b"applied");

    /// A closed store whose database is `db-000002`, as after a snapshot.
    fn store() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        writer.begin().commit(APPLIED).unwrap();
        store.flush().unwrap();
        drop((store, writer));
        let database = directory::database_path(dir.path(), 2);
        fs::rename(directory::database_path(dir.path(), 1), &database).unwrap();
        directory::set_current(dir.path(), 2).unwrap();
        (dir, database)
    }

    fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut found = BTreeMap::new();
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                found.extend(files(&path));
            } else {
                found.insert(path.clone(), fs::read(path).unwrap());
            }
        }
        found
    }

    #[test]
    fn without_any_one_file_a_store_is_whole_or_is_refused_unchanged() {
        let (dir, _) = store();
        let complete = files(dir.path());
        let mut refused = 0;
        for (path, is_removed) in complete
            .keys()
            .flat_map(|path| [(path, true), (path, false)])
        {
            fs::remove_dir_all(dir.path()).unwrap();
            for (path, bytes) in &complete {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, bytes).unwrap();
            }
            fs::write(path, "").unwrap();
            if is_removed {
                fs::remove_file(path).unwrap();
            }
            let before = files(dir.path());
            match Store::open(Options::new(dir.path())) {
                Ok((store, _)) => assert_eq!(store.applied().unwrap(), Some(APPLIED), "{path:?}"),
                Err(error) => {
                    assert!(matches!(error, Error::Corrupt { .. }), "{path:?}: {error}");
                    assert!(before == files(dir.path()), "{path:?}: a file was changed");
                    refused += 1;
                }
            }
        }
        // The two pointer files, the manifest and two tables.
        assert_eq!(refused, 2 * 5);
    }

    #[test]
    fn a_store_without_tables_needs_the_pointer_of_rocksdb_too() {
        let dir = tempfile::tempdir().unwrap();
        drop(Store::open(Options::new(dir.path())).unwrap());
        let remove = |is_selected: fn(&Path) -> bool| {
            let paths = files(dir.path())
                .into_keys()
                .filter(|path| is_selected(path));
            paths.for_each(|path| fs::remove_file(path).unwrap());
        };
        remove(|path| path.ends_with("CURRENT") || path.extension() == Some("sst".as_ref()));
        assert!(matches!(check(dir.path()), Err(Error::Corrupt { .. })));
        remove(|path| path.extension() == Some("log".as_ref()));
        assert_eq!(
            check(dir.path()).unwrap(),
            Some(CheckedStore { applied: None })
        );
    }

    fn raise_format(database: &Path) -> Db {
        let db = Db::open(database, &Options::new(database)).unwrap();
        let mut batch = WriteBatch::default();
        batch.put(schema::FORMAT, [5]);
        db.write(batch).unwrap();
        db.flush().unwrap();
        db
    }

    #[test]
    fn a_newer_store_is_refused_unchanged() {
        let (dir, database) = store();
        drop(raise_format(&database));
        let before = files(dir.path());
        let error = Store::open(Options::new(dir.path())).map(drop).unwrap_err();
        let expected =
            "a newer release wrote this store: it has format 5, this program reads format 4";
        assert_eq!(error.to_string(), expected);
        assert!(before == files(dir.path()));
    }

    #[test]
    fn a_newer_snapshot_is_refused_before_it_gets_into_the_store() {
        let ((_sender, database), (receiver, _)) = (store(), store());
        let received = database.with_file_name("received");
        raise_format(&database).copy_to(&received).unwrap();
        let files_of_snapshot =
            files(&received)
                .into_iter()
                .map(|(path, bytes)| crate::SnapshotFile {
                    name: path.file_name().unwrap().to_str().unwrap().to_owned(),
                    size: bytes.len() as u64,
                });
        let info = crate::SnapshotInfo {
            applied: APPLIED,
            revision: 1,
            files: files_of_snapshot.collect(),
        };
        let opened = ReceivedSnapshot::open(Options::new(receiver.path()), &received, &info);
        assert!(matches!(opened, Err(Error::NewerFormat { found: 5, .. })));
        assert!(received.exists());
    }
}
