//! The directory of a store: numbered databases, and a pointer file with the name of the current
//! one.

use std::{
    fs::{self, File},
    io::ErrorKind,
    path::{Path, PathBuf},
};

use crate::{db::links, error::Error};

/// The file with the name of the current database. Every store has one. It is replaced atomically by a rename.
pub const POINTER: &str = "CURRENT_DB";
/// RocksDB's own pointer file, in the directory of a database.
pub(crate) const ROCKSDB_POINTER: &str = "CURRENT";
const DATABASE: &str = "db-";
/// Extensions of a database's index checkpoint, and of one that is being written.
pub(crate) const INDEX: &str = "index";
pub(crate) const INDEX_NEW: &str = "index-new";
/// Maximum size of the pointer file, in bytes.
const POINTER_BYTES_MAX: u64 = 64;

/// Returns the path of the current database, after creating the first one if the directory is
/// empty. Removes all other databases: replaced ones, and those whose installation was interrupted.
pub(crate) fn open_current(dir: &Path) -> Result<PathBuf, Error> {
    let database = match existing(dir)? {
        Some(database) => database,
        None => create_first(dir)?,
    };
    let number = current(dir)?;
    let is_other = |file_number: Option<u64>| file_number.is_some() && file_number != number;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        let file_number = path
            .file_stem()
            .and_then(|stem| stem.to_str())
            .and_then(parse);
        let result = match path.extension().and_then(|extension| extension.to_str()) {
            None if is_other(file_number) => fs::remove_dir_all(&path),
            Some(INDEX) if is_other(file_number) => fs::remove_file(&path),
            Some(INDEX_NEW) if file_number.is_some() => fs::remove_file(&path),
            _ => Ok(()),
        };
        // Leftovers only cost space, and the next start tries again.
        if let Err(error) = result {
            tracing::warn!(%error, path = %path.display(), "an old database or index checkpoint could not be removed");
        }
    }
    sync_dir(dir)?;
    Ok(database)
}

/// Returns the path of the current database, or of the newest one if the pointer file cannot be
/// read. Changes nothing.
pub(crate) fn find(dir: &Path) -> Result<PathBuf, Error> {
    if let Ok(Some(number)) = current(dir) {
        return Ok(database_path(dir, number));
    }
    let mut newest = None;
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        newest = newest.max(name.to_str().and_then(parse));
    }
    match newest {
        Some(number) => Ok(database_path(dir, number)),
        None => Err(Error::corrupt("the directory has no database")),
    }
}

/// Moves the database at `received` into `dir` and gives it a new number.
/// Call [`set_current`] to make it the current database. Otherwise the next start removes it.
pub(crate) fn adopt(dir: &Path, received: &Path) -> Result<u64, Error> {
    fs::create_dir_all(dir)?;
    let mut number = current(dir)?.unwrap_or(0) + 1;
    while let Err(error) = links::move_dir(received, &database_path(dir, number)) {
        let name_taken_errors = [ErrorKind::DirectoryNotEmpty, ErrorKind::AlreadyExists];
        if !name_taken_errors.contains(&error.kind()) {
            return Err(error.into());
        }
        // Another snapshot already has this number. It may be a leftover of an interrupted installation.
        number += 1;
    }
    sync_dir(dir)?;
    Ok(number)
}

/// Removes a closed database that is not the current one, and its index checkpoint.
pub(crate) fn remove(database: &Path) {
    let index = [INDEX, INDEX_NEW].map(|extension| database.with_extension(extension));
    let files = index.iter().map(fs::remove_file);
    for result in files.chain([fs::remove_dir_all(database)]) {
        // Leftovers only cost space, and the next start removes them.
        if let Err(error) = result
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %database.display(), "a replaced database could not be removed");
        }
    }
}

fn create_first(dir: &Path) -> Result<PathBuf, Error> {
    let database = database_path(dir, 1);
    fs::create_dir_all(&database)?;
    sync_dir(dir)?;
    set_current(dir, 1)?;
    Ok(database)
}

/// Returns the path of the current database; `None` if the directory has never had one. Changes
/// nothing.
pub(crate) fn existing(dir: &Path) -> Result<Option<PathBuf>, Error> {
    if let Some(number) = current(dir)? {
        let database = database_path(dir, number);
        if !database.is_dir() {
            let name = name(number);
            return Err(Error::corrupt(format!(
                "{POINTER} names {name}, which does not exist"
            )));
        }
        return Ok(Some(database));
    }
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        // A database gets its first file after the pointer file was written. So that file was lost.
        if let Some(number) = entry.file_name().to_str().and_then(parse)
            && fs::read_dir(entry.path())?.next().is_some()
        {
            let name = name(number);
            return Err(Error::corrupt(format!(
                "{name} exists but {POINTER} does not"
            )));
        }
    }
    Ok(None)
}

pub(crate) fn current(dir: &Path) -> Result<Option<u64>, Error> {
    let path = dir.join(POINTER);
    match fs::metadata(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
        Ok(meta) if meta.len() > POINTER_BYTES_MAX => {
            return Err(Error::corrupt(format!("{POINTER} is too long")));
        }
        Ok(_) => {}
    }
    let text = fs::read(&path)?;
    match parse(String::from_utf8_lossy(&text).trim_end()) {
        Some(number) => Ok(Some(number)),
        None => Err(Error::corrupt(format!("{POINTER} names no database"))),
    }
}

/// Makes this database the current one. After an error it may or may not be the current one.
pub(crate) fn set_current(dir: &Path, number: u64) -> Result<(), Error> {
    Ok(mainstay_durable::write(
        &dir.join(POINTER),
        name(number) + "\n",
    )?)
}

pub(crate) fn sync_dir(dir: &Path) -> Result<(), Error> {
    Ok(File::open(dir)?.sync_all()?)
}

fn name(number: u64) -> String {
    format!("{DATABASE}{number:06}")
}

fn parse(name: &str) -> Option<u64> {
    name.strip_prefix(DATABASE)?.parse().ok()
}

pub(crate) fn database_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(name(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switching_the_pointer_replaces_the_database_and_removes_the_old_one() {
        let dir = tempfile::tempdir().unwrap();
        let first = open_current(dir.path()).unwrap();
        fs::write(first.join("CURRENT"), "x").unwrap();
        assert_eq!(open_current(dir.path()).unwrap(), first);
        let received = dir.path().join("received");
        fs::create_dir(&received).unwrap();
        fs::write(received.join("CURRENT"), "y").unwrap();
        let number = adopt(dir.path(), &received).unwrap();
        assert_eq!(
            open_current(dir.path()).unwrap(),
            first,
            "the received database must not be the current one yet"
        );
        fs::create_dir(&received).unwrap();
        fs::write(received.join("CURRENT"), "y").unwrap();
        assert_eq!(adopt(dir.path(), &received).unwrap(), number);
        set_current(dir.path(), number).unwrap();
        let second = open_current(dir.path()).unwrap();
        assert_eq!(fs::read(second.join("CURRENT")).unwrap(), b"y");
        assert!(!first.exists());
        fs::remove_dir_all(&second).unwrap();
        assert!(
            open_current(dir.path()).is_err(),
            "a lost database must be an error, and must not be replaced by an empty one"
        );
    }
}
