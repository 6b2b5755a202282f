//! The rows of one store. All stores share one RocksDB, and each has a prefix before the keys of its rows.

use std::borrow::Cow;

use bytes::Bytes;
use mainstay_ids::StoreId;
use mainstay_rocksdb::WriteBatch;

use super::{Db, Row, after_prefix};
use crate::{
    error::Error,
    format::{
        revision::Revision,
        schema::{self, DEFAULT_STORE},
    },
};

const PREFIX_BYTES: usize = 9;

/// Empty for the default store.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Prefix(Option<[u8; PREFIX_BYTES]>);

impl Prefix {
    pub fn of(store: StoreId) -> Prefix {
        let [a, b, c, d, e, f, g, h] = store.0.to_be_bytes();
        Prefix((store != DEFAULT_STORE).then_some([schema::STORES, a, b, c, d, e, f, g, h]))
    }

    pub fn store(self) -> StoreId {
        self.0.map_or(DEFAULT_STORE, |[_, id @ ..]| {
            StoreId(u64::from_be_bytes(id))
        })
    }

    fn bytes(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |bytes| bytes.as_slice())
    }

    /// The key in RocksDB for a key of `format/schema.rs`.
    pub fn add<'k>(&self, key: &'k [u8]) -> Cow<'k, [u8]> {
        match &self.0 {
            None => Cow::Borrowed(key),
            Some(prefix) => Cow::Owned([prefix, key].concat()),
        }
    }

    /// The reverse of [`Prefix::add`]. Empty for a key of another store.
    pub fn strip<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        key.strip_prefix(self.bytes()).unwrap_or_default()
    }

    pub fn row(&self, (key, value): (Box<[u8]>, Box<[u8]>)) -> Row {
        let key = Bytes::from(key);
        (key.slice_ref(self.strip(&key)), value.into())
    }

    /// The revision in the key of a record.
    pub fn revision(&self, key: &[u8]) -> Result<Revision, Error> {
        schema::record_revision(self.strip(key))
    }

    /// The first key in RocksDB after all rows of this store whose key begins with `start`.
    pub fn end(&self, start: &[u8]) -> Vec<u8> {
        after_prefix(&self.add(start)).unwrap_or_else(|| vec![schema::STORES])
    }
}

/// Changes of the rows of one store, for [`Db::write`].
pub(crate) struct RowChanges {
    prefix: Prefix,
    batch: WriteBatch,
}

impl RowChanges {
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.batch.put(self.prefix.add(key.as_ref()), value);
    }

    /// Sets a row that all stores share.
    pub fn put_shared(&mut self, key: &[u8], value: &[u8]) {
        self.batch.put(key, value);
    }

    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.batch.delete(self.prefix.add(key.as_ref()));
    }

    pub fn delete_range(&mut self, from: &[u8], end: &[u8]) {
        let (from, end) = (self.prefix.add(from), self.prefix.add(end));
        self.batch.delete_range(from, end);
    }
}

impl From<RowChanges> for WriteBatch {
    fn from(changes: RowChanges) -> WriteBatch {
        changes.batch
    }
}

impl Db {
    pub fn begin(&self) -> RowChanges {
        RowChanges {
            prefix: self.prefix,
            batch: WriteBatch::default(),
        }
    }

    /// The ids of the stores that have rows, without the default store.
    pub fn store_ids(&self) -> Result<Vec<StoreId>, Error> {
        let (mut rows, mut ids) = (self.rocks.raw_iterator(), Vec::new());
        rows.seek([schema::STORES]);
        while let Some([schema::STORES, id @ ..]) =
            rows.key().and_then(<[u8]>::first_chunk::<PREFIX_BYTES>)
        {
            let id = StoreId(u64::from_be_bytes(*id));
            if id == DEFAULT_STORE {
                return Err(Error::corrupt("a row has the prefix of store 0"));
            }
            ids.push(id);
            rows.seek(Prefix::of(id).end(&[]));
        }
        rows.status()?;
        Ok(ids)
    }

    /// Removes all rows of this store, which must not be the default store.
    pub fn remove_rows(&self) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        batch.delete_range(self.prefix.bytes(), self.prefix.end(&[]).as_slice());
        self.write(batch)
    }
}
