//! Copies a database that is in use.
//!
//! RocksDB's own checkpoints fail on most file systems without hard links. This copy is what a
//! crash would leave: the `MANIFEST` at some moment, perhaps with an incomplete last record, and at
//! least the table files that it lists.

use std::{
    collections::HashSet,
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use super::Db;
use crate::{db::links, error::Error};

/// The file with the name of the current `MANIFEST`.
const CURRENT: &str = "CURRENT";

impl Db {
    /// Flushes, and copies the database into the new directory `dir`. The copy can have table files
    /// that it does not use; see [`Db::remove_unused_tables`].
    pub fn copy_to(&self, dir: &Path) -> Result<(), Error> {
        fs::create_dir(dir)?;
        self.flush()?;
        self.rocks.disable_file_deletions()?;
        let copied = copy_files(self.rocks.path(), dir);
        self.rocks.enable_file_deletions()?;
        copied
    }

    /// Removes the table files that RocksDB had replaced, or was still writing, when this copy was
    /// made. The copy must be open read-only.
    pub fn remove_unused_tables(&self) -> Result<(), Error> {
        let dir = self.rocks.path();
        let used = self.rocks.live_files()?.into_iter();
        let used: HashSet<_> = used
            .map(|file| dir.join(file.name.trim_start_matches('/')))
            .collect();
        for table in tables(dir)? {
            if !used.contains(&table) {
                fs::remove_file(table)?;
            }
        }
        Ok(())
    }
}

fn copy_files(from: &Path, to: &Path) -> Result<(), Error> {
    let current = fs::read_to_string(from.join(CURRENT))?;
    let manifest = current.trim_end();
    // RocksDB appends to this file, so a link is not enough. It lists only complete tables, so the
    // tables must be listed afterwards.
    links::copy(&from.join(manifest), &to.join(manifest))?;
    fs::write(to.join(CURRENT), &current)?;
    for table in tables(from)? {
        let name = table.file_name().unwrap_or_default();
        match links::link_or_copy(&table, &to.join(name)) {
            // RocksDB finishes the deletions that it has begun. Those tables are not in use.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(())
}

fn tables(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut tables = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            tables.push(path);
        }
    }
    Ok(tables)
}
