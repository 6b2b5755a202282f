//! What the index knows about single keys, and whether their values are in the cache.

use std::{collections::HashSet, ops::ControlFlow};

use bytes::Bytes;

use crate::{
    format::schema,
    index::{Latest, bounds::Bounds},
    shared::record_cache::entry_bytes,
    store::Store,
};

/// The latest state of an existing key, without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyMeta {
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    /// 0 if the key has no lease.
    pub lease: i64,
    pub value_bytes: u64,
}

/// The existing keys of a range.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RangeSize {
    pub keys: u64,
    pub key_bytes: u64,
    pub value_bytes: u64,
}

/// Keys that are measured each time the index lock is taken.
const MEASURED_KEYS: u64 = 4096;
/// Apply waits for the records that are read ahead, although it may need none of them. So they have at most this size, and
/// this part of the cache.
const READ_AHEAD_BYTES_MAX: usize = 16 << 20;
const READ_AHEAD_DIVISOR: usize = 8;

impl Latest {
    pub fn key_meta(&self) -> Option<KeyMeta> {
        (!self.is_tombstone()).then_some(KeyMeta {
            create_revision: self.create,
            mod_revision: self.main,
            version: self.version,
            lease: self.lease,
            value_bytes: self.value_len.into(),
        })
    }
}

impl Store {
    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        let reader = self.reader();
        let read_revision = reader.read_revision(0).ok()?;
        let hits = reader.gather(&Bounds::One(key), &read_revision, 1).ok()?;
        hits.first().and_then(|hit| hit.latest.key_meta())
    }

    /// Visits the keys of a range in the index, until `is_enough`. Writes in the meantime may or may not count.
    pub fn measure(
        &self,
        key: &[u8],
        range_end: &[u8],
        is_enough: impl Fn(RangeSize) -> bool,
    ) -> RangeSize {
        let (mut size, mut next) = (RangeSize::default(), Some(key.to_vec()));
        while let Some(from) = next.take().filter(|_| !is_enough(size)) {
            let index = &self.inner().shared.read().index;
            index.walk(&Bounds::new(&from, range_end), true, |key, latest| {
                size.keys += 1;
                size.key_bytes += key.len() as u64;
                size.value_bytes += u64::from(latest.value_len);
                if size.keys % MEASURED_KEYS > 0 {
                    return ControlFlow::Continue(());
                }
                next = Some([key, &[0]].concat());
                ControlFlow::Break(())
            });
        }
        size
    }

    /// Like [`Store::measure`], if there are at most `keys_max` keys. Deleted ones count, because a read may have to pass them.
    pub fn measure_few(&self, key: &[u8], range_end: &[u8], keys_max: u64) -> Option<RangeSize> {
        let mut size = RangeSize::default();
        let index = &self.inner().shared.read().index;
        index.walk(&Bounds::new(key, range_end), false, |key, latest| {
            size.keys += 1;
            size.key_bytes += key.len() as u64;
            size.value_bytes += u64::from(latest.value_len);
            match size.keys > keys_max {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        });
        (size.keys <= keys_max).then_some(size)
    }

    /// Like [`Store::measure`], but quick: it assumes that all keys are as long as the first few.
    pub fn estimate(&self, key: &[u8], range_end: &[u8]) -> RangeSize {
        const SAMPLED_KEYS: u64 = 16;
        let (mut size, bounds) = (RangeSize::default(), Bounds::new(key, range_end));
        let index = &self.inner().shared.read().index;
        index.walk(&bounds, true, |key, latest| {
            size.keys += 1;
            size.key_bytes += key.len() as u64;
            size.value_bytes += u64::from(latest.value_len);
            match size.keys < SAMPLED_KEYS {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        });
        match bounds {
            Bounds::Span { from, end } if size.keys == SAMPLED_KEYS => {
                let keys = index.tree.count(from, end);
                RangeSize {
                    keys,
                    key_bytes: size.key_bytes * keys / SAMPLED_KEYS,
                    value_bytes: size.value_bytes * keys / SAMPLED_KEYS,
                }
            }
            _ => size,
        }
    }

    /// Whether the latest value of a key can be read without the disk; true if the key does not exist.
    pub fn is_cached(&self, key: &[u8]) -> bool {
        let row = self.uncached_record(key);
        row.is_none_or(|row| {
            self.inner()
                .db
                .is_cached(&schema::record_key(row.revision()))
        })
    }

    /// Reads the latest value of a key into the cache. Ignores errors, because the later read that needs
    /// the value will report them.
    pub fn read_ahead(&self, key: &[u8]) {
        if let Some(latest) = self.uncached_record(key) {
            drop(self.inner().record(latest.revision()));
        }
    }

    /// The first keys whose values are not cached, each once. They are so few that all stay in the cache until they are used.
    pub fn worth_reading_ahead<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Vec<Bytes> {
        let cache_bytes = self.inner().database().records.capacity();
        let bytes_max = READ_AHEAD_BYTES_MAX.min(cache_bytes / READ_AHEAD_DIVISOR);
        let (mut seen, mut chosen, mut bytes) = (HashSet::new(), Vec::new(), 0);
        for key in keys.into_iter().filter(|key| seen.insert(*key)) {
            if let Some(latest) = self.uncached_record(key) {
                bytes += entry_bytes(key.len() + latest.value_len as usize);
                if bytes > bytes_max {
                    break;
                }
                chosen.push(key.clone());
            }
        }
        chosen
    }

    /// Changes the sizes that the options have set for all stores of this database. The write buffers can only be smaller.
    pub fn resize_memory(&self, record_cache_bytes: usize, write_buffer_bytes: usize) {
        let database = self.inner().database();
        database.records.resize(record_cache_bytes);
        let is_lower = write_buffer_bytes < database.options.write_buffer_bytes;
        database
            .options
            .early_flush
            .set(is_lower.then_some(write_buffer_bytes));
    }

    /// The memory of the cached records of all stores in this database.
    pub fn record_cache_bytes(&self) -> u64 {
        self.inner().database().records.bytes()
    }

    /// Frees the cached records of all stores that nobody has used since the last call.
    pub fn release_idle_records(&self) {
        self.inner().database().records.release_idle();
    }

    /// The memory that RocksDB uses for all stores, by the names of its parts.
    pub fn database_memory(&self) -> [(&'static str, u64); 3] {
        self.inner().db.memory()
    }

    fn uncached_record(&self, key: &[u8]) -> Option<Latest> {
        let latest = self.reader().latest(key)?;
        let is_cached = self.inner().cached_records().contains(latest.revision());
        (!latest.is_tombstone() && !is_cached).then_some(latest)
    }

    /// Every existing key that has a lease; the lessor loads these keys when the member starts.
    pub fn leased_keys(&self) -> Vec<(i64, Bytes)> {
        let mut leased = Vec::new();
        let shared = self.inner().shared.read();
        shared.index.tree.walk(&[], None, true, |key, latest| {
            if latest.lease != 0 {
                leased.push((latest.lease, Bytes::copy_from_slice(key)));
            }
            ControlFlow::Continue(())
        });
        leased
    }
}
