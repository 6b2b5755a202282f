//! Makes another store the default store. The rows of that store have no prefix, so this needs a new database.

use std::fs;

use bytes::Bytes;

use crate::{
    db::{Db, directory},
    error::Error,
    format::schema::{self, Format},
    open::open_database,
    store::Store,
    write::batch::Writer,
};

/// The new database, until it is complete.
const FOLDER: &str = "refill";
const WRITE_BYTES: usize = 1 << 20;

impl Store {
    /// Replaces the database with one that has only the rows of this store, and these metadata rows. After a crash, either the
    /// old or the new one is current. Call [`Store::retire`] on the old one afterwards.
    pub fn make_default(
        &self,
        meta: Vec<(Bytes, Bytes)>,
        applied: &[u8],
    ) -> Result<(Store, Writer), Error> {
        let options = self.inner().database().options.clone();
        let folder = options.dir.join(FOLDER);
        if folder.try_exists()? {
            fs::remove_dir_all(&folder)?;
        }
        self.copy_into(&Db::open(&folder, &options)?, meta, applied)?;
        directory::sync_dir(&folder)?;
        let number = directory::adopt(&options.dir, &folder)?;
        let opened = open_database(
            options.clone(),
            directory::database_path(&options.dir, number),
        )?;
        directory::set_current(&options.dir, number)?;
        Ok(opened)
    }

    fn copy_into(&self, new: &Db, meta: Vec<(Bytes, Bytes)>, applied: &[u8]) -> Result<(), Error> {
        let mut changes = new.begin();
        let mut bytes = 0;
        for row in self.inner().db.rows(&[]) {
            let (key, value) = row?;
            bytes += key.len() + value.len();
            changes.put(key, value);
            if bytes >= WRITE_BYTES {
                new.write(std::mem::replace(&mut changes, new.begin()))?;
                bytes = 0;
            }
        }
        for (key, value) in meta {
            changes.put(schema::meta_key(&key), value);
        }
        new.raise_format(&mut changes, Format::Refills)?;
        changes.put_shared(schema::APPLIED, applied);
        new.write(changes)?;
        new.flush()
    }
}
