//! The replicated state of leases. Only applied entries change it.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use mainstay_mvcc::{Batch, Store};

use crate::{Error, row};

/// Maximum TTL in seconds (etcd's limit).
pub const TTL_MAX_SECONDS: i64 = 9_000_000_000;

/// All leases, each with its granted TTL and its attached keys.
#[derive(Debug, Default)]
pub struct Lessor {
    leases: HashMap<i64, Lease>,
    key_bytes: usize,
}

#[derive(Debug)]
struct Lease {
    granted_seconds: i64,
    /// Sorted, because a revoke deletes in key order.
    keys: BTreeSet<Box<[u8]>>,
}

/// The first node of a set of keys.
const SET_BYTES: usize = 192;

/// The allocator rounds the length up, and the nodes of a set are half full.
fn memory_of(key: &[u8]) -> usize {
    key.len() + key.len() / 8 + 40
}

impl Lessor {
    /// Loads the leases from the store's rows. Their attached keys come from the store's index.
    pub fn load(store: &Store) -> Result<Lessor, Error> {
        let mut lessor = Lessor::default();
        for (key, value) in store.meta_scan(row::PREFIX)? {
            let (id, granted_seconds) = row::decode(&key, &value)?;
            let keys = BTreeSet::new();
            lessor.leases.insert(
                id,
                Lease {
                    granted_seconds,
                    keys,
                },
            );
        }
        for (id, key) in store.leased_keys() {
            if !lessor.exists(id) {
                return Err(Error::corrupt(format!(
                    "a key is attached to lease {id}, which does not exist"
                )));
            }
            lessor.attach(&key, 0, id);
        }
        Ok(lessor)
    }

    /// Grants a lease and returns the granted seconds. This function grants at least 1 second. The member that
    /// proposed the entry has already raised `ttl` to the minimum that depends on the election timeout.
    pub fn grant(&mut self, batch: &mut Batch<'_>, id: i64, ttl: i64) -> Result<i64, Error> {
        if ttl > TTL_MAX_SECONDS {
            return Err(Error::TtlTooLarge);
        }
        if id == 0 || self.leases.contains_key(&id) {
            return Err(Error::Exists);
        }
        let granted_seconds = ttl.max(1);
        let (key, value) = row::encode(id, granted_seconds);
        batch.put_meta(key, Some(value));
        let keys = BTreeSet::new();
        self.leases.insert(
            id,
            Lease {
                granted_seconds,
                keys,
            },
        );
        Ok(granted_seconds)
    }

    /// Like [`Lessor::grant`], but an existing lease gets this TTL and keeps its keys.
    pub(crate) fn set(&mut self, batch: &mut Batch<'_>, id: i64, ttl: i64) -> Result<i64, Error> {
        let Some(lease) = self.leases.get_mut(&id).filter(|_| ttl <= TTL_MAX_SECONDS) else {
            return self.grant(batch, id, ttl);
        };
        lease.granted_seconds = ttl.max(1);
        let (key, value) = row::encode(id, lease.granted_seconds);
        batch.put_meta(key, Some(value));
        Ok(lease.granted_seconds)
    }

    /// Revokes the lease and deletes its keys in one revision, in key order. Returns the revision
    /// of the store, which is unchanged if the lease had no keys.
    pub fn revoke(&mut self, batch: &mut Batch<'_>, id: i64) -> Result<i64, Error> {
        let lease = self.remove(id).ok_or(Error::NotFound)?;
        let mut mutation = batch.mutate();
        for key in &lease.keys {
            mutation.delete_range(key, b"", false)?;
        }
        let revision = mutation.finish();
        batch.put_meta(row::key(id), None);
        Ok(revision)
    }

    /// The first and the last key of a lease that has at least `keys_min` keys.
    pub(crate) fn span_of_keys(&self, id: i64, keys_min: u64) -> Option<(Bytes, Bytes)> {
        let keys = &self.leases.get(&id)?.keys;
        let (first, last) = keys.first().zip(keys.last())?;
        let count: u64 = keys
            .iter()
            .map(|key| mainstay_mvcc::work::in_short_keys(key))
            .sum();
        (count >= keys_min).then(|| (first.clone().into(), last.clone().into()))
    }

    pub(crate) fn forget(&mut self, id: i64) {
        self.remove(id);
    }

    fn remove(&mut self, id: i64) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        let of_keys: usize = lease.keys.iter().map(|key| memory_of(key)).sum();
        self.key_bytes -= of_keys + SET_BYTES * usize::from(of_keys > 0);
        Some(lease)
    }

    pub(crate) fn key_count(&self, id: i64) -> usize {
        self.leases.get(&id).map_or(0, |lease| lease.keys.len())
    }

    /// The estimated memory of the attached keys.
    pub(crate) fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    /// Moves the key from one lease to another; 0 means no lease. The caller must check that the new
    /// lease exists.
    pub fn attach(&mut self, key: &[u8], from: i64, to: i64) {
        if from == to {
            return;
        }
        self.detach(key, from);
        if let Some(lease) = self.leases.get_mut(&to)
            && lease.keys.insert(key.into())
        {
            self.key_bytes += memory_of(key) + SET_BYTES * usize::from(lease.keys.len() == 1);
        }
    }

    /// Removes the key from its lease.
    pub fn detach(&mut self, key: &[u8], from: i64) {
        if let Some(lease) = self.leases.get_mut(&from)
            && lease.keys.remove(key)
        {
            self.key_bytes -= memory_of(key) + SET_BYTES * usize::from(lease.keys.is_empty());
        }
    }

    pub fn exists(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Granted seconds; `None` if the lease does not exist.
    pub fn granted_seconds(&self, id: i64) -> Option<i64> {
        self.leases.get(&id).map(|lease| lease.granted_seconds)
    }

    /// Keys attached to the lease, sorted; `None` if the lease does not exist.
    pub fn keys(&self, id: i64) -> Option<Vec<Bytes>> {
        self.leases
            .get(&id)
            .map(|lease| lease.keys.iter().cloned().map(Bytes::from).collect())
    }

    /// Calls `check` for each key attached to the lease, and stops at the first error. Does nothing if
    /// the lease does not exist.
    pub fn try_for_each_key<E>(
        &self,
        id: i64,
        check: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let keys = self
            .leases
            .get(&id)
            .into_iter()
            .flat_map(|lease| &lease.keys);
        keys.map(AsRef::as_ref).try_for_each(check)
    }

    /// All leases with their granted seconds, in no particular order.
    pub fn granted(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.leases
            .iter()
            .map(|(id, lease)| (*id, lease.granted_seconds))
    }

    pub fn len(&self) -> usize {
        self.leases.len()
    }

    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_attached_to_one_lease_at_a_time() {
        let mut lessor = Lessor::default();
        for id in [1, 2] {
            let lease = Lease {
                granted_seconds: 9,
                keys: BTreeSet::new(),
            };
            lessor.leases.insert(id, lease);
        }
        lessor.attach(b"k", 0, 1);
        lessor.attach(b"k", 1, 2);
        assert_eq!(lessor.keys(1), Some(vec![]));
        assert_eq!(lessor.keys(2), Some(vec![Bytes::from_static(b"k")]));
        lessor.attach(b"k", 2, 0);
        assert_eq!(lessor.keys(2), Some(vec![]));
        assert_eq!(lessor.keys(3), None);
        assert_eq!(lessor.key_bytes(), 0);
        for key in [b"a", b"b", b"a"] {
            lessor.attach(key, 0, 1);
        }
        assert_eq!(lessor.key_bytes(), SET_BYTES + 2 * memory_of(b"a"));
        lessor.forget(1);
        lessor.detach(b"a", 1);
        assert_eq!(lessor.key_bytes(), 0);
    }
}
