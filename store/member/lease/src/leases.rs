//! The shared handle to the leases. The apply code, Raft and the API use it.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use mainstay_mvcc::{Batch, Store};
use parking_lot::{RwLock, RwLockWriteGuard};

use crate::{Error, Lessor, Timers, timers::Now};

/// Options for [`Leases`].
#[derive(Clone)]
pub struct Options {
    /// Minimum TTL in seconds. etcd uses one and a half election timeouts, rounded up.
    pub min_ttl_seconds: i64,
    /// A new leader adds this to each TTL.
    pub election_timeout: Duration,
    /// Monotonic time since an arbitrary fixed start. Only [`Timers`] uses it.
    pub now: Now,
}

impl Options {
    /// Computes the minimum TTL from the election timeout by etcd's rule.
    pub fn new(election_timeout: Duration, now: Now) -> Options {
        let min_ttl_millis = election_timeout.as_millis().saturating_mul(3).div_ceil(2);
        let min_ttl_seconds = i64::try_from(min_ttl_millis.div_ceil(1000)).unwrap_or(i64::MAX);
        Options {
            min_ttl_seconds,
            election_timeout,
            now,
        }
    }
}

/// Cheap to clone. Readers see the leases after the last applied batch.
#[derive(Clone)]
pub struct Leases(Arc<Shared>);

struct Shared {
    min_ttl_seconds: i64,
    lessor: RwLock<Lessor>,
    timers: Timers,
    /// A copy of [`Lessor::key_bytes`] that needs no lock.
    key_bytes: AtomicUsize,
}

/// The estimated memory of a lease without keys.
const LEASE_BYTES: usize = 200;
/// The memory of a key of a usual length.
const KEY_BYTES: usize = 150;
/// For the pace of expiry, this many keys count as one more lease.
const KEYS_PER_REVOKE: usize = 4;

impl Leases {
    pub fn new(options: Options) -> Leases {
        Leases(Arc::new(Shared {
            min_ttl_seconds: options.min_ttl_seconds.max(1),
            lessor: RwLock::default(),
            key_bytes: AtomicUsize::default(),
            timers: Timers::new(options.now, options.election_timeout),
        }))
    }

    /// Loads the leases of a store that was just opened or installed.
    pub fn load(&self, store: &Store) -> Result<(), Error> {
        let mut update = self.begin_update();
        // The memory may not hold the old keys beside the new ones.
        *update.lessor = Lessor::default();
        *update.lessor = Lessor::load(store)?;
        self.0.timers.load(update.lessor.granted());
        Ok(())
    }

    /// Begins the changes of one batch. Readers wait until the returned update is dropped.
    pub fn begin_update(&self) -> LeaseUpdate<'_> {
        LeaseUpdate {
            lessor: self.0.lessor.write(),
            timers: &self.0.timers,
            key_bytes: &self.0.key_bytes,
        }
    }

    pub fn timers(&self) -> &Timers {
        &self.0.timers
    }

    /// Like [`Timers::expired`], but a lease with many keys counts as several, so that other writes get their turn.
    /// It does not wait for the batch that is being applied, and then assumes the average number of keys.
    pub fn expired(&self, max: usize) -> Vec<i64> {
        let average = self.0.key_bytes.load(Relaxed) / KEY_BYTES / self.count().max(1);
        let keys = |id| {
            self.0
                .lessor
                .try_read()
                .map_or(average, |lessor| lessor.key_count(id))
        };
        self.0
            .timers
            .expired(max, |id| 1 + keys(id) / KEYS_PER_REVOKE)
    }

    /// Raises a requested TTL to the minimum. The minimum depends on the election timeout, which can
    /// differ between members. So the proposer calls this before it builds the entry, and all members
    /// apply the same TTL. A TTL that is too large stays as it is, and [`Lessor::grant`] refuses it.
    pub fn ttl_with_minimum(&self, ttl: i64) -> i64 {
        ttl.max(self.0.min_ttl_seconds)
    }

    pub fn exists(&self, id: i64) -> bool {
        self.0.lessor.read().exists(id)
    }

    /// All ids, sorted. Waits while a batch is being applied.
    pub fn ids(&self) -> Vec<i64> {
        let mut ids: Vec<i64> = self.0.lessor.read().granted().map(|(id, _)| id).collect();
        ids.sort_unstable();
        ids
    }

    /// All ids with their granted seconds. Waits while a batch is being applied.
    pub fn granted(&self) -> Vec<(i64, i64)> {
        self.0.lessor.read().granted().collect()
    }

    /// Granted seconds; `None` if the lease does not exist.
    pub fn granted_ttl(&self, id: i64) -> Option<i64> {
        self.0.lessor.read().granted_seconds(id)
    }

    /// Keys attached to the lease, sorted; `None` if the lease does not exist.
    pub fn keys(&self, id: i64) -> Option<Vec<Bytes>> {
        self.0.lessor.read().keys(id)
    }

    /// See [`Lessor::try_for_each_key`]. Waits while a batch is being applied.
    pub fn try_for_each_key<E>(
        &self,
        id: i64,
        check: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.0.lessor.read().try_for_each_key(id, check)
    }

    /// The first and the last key of a lease that has at least `keys_min` keys.
    pub fn span_of_keys(&self, id: i64, keys_min: u64) -> Option<(Bytes, Bytes)> {
        self.0.lessor.read().span_of_keys(id, keys_min)
    }

    /// The estimated memory of the leases and their keys. It does not wait for the batch that is being applied.
    pub fn memory_bytes(&self) -> u64 {
        (self.count() * LEASE_BYTES + self.0.key_bytes.load(Relaxed)) as u64
    }

    /// Number of leases. It does not wait for the batch that is being applied.
    pub fn count(&self) -> usize {
        self.0.timers.count()
    }
}

impl fmt::Debug for Leases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leases")
            .field("timers", &self.0.timers)
            .finish_non_exhaustive()
    }
}

/// The changes of one batch. [`Timers`] gets them immediately, before the commit. Otherwise a client
/// could see that a revoke has deleted the keys of a lease, and could still renew that lease.
pub struct LeaseUpdate<'a> {
    lessor: RwLockWriteGuard<'a, Lessor>,
    timers: &'a Timers,
    key_bytes: &'a AtomicUsize,
}

impl Drop for LeaseUpdate<'_> {
    fn drop(&mut self) {
        self.key_bytes.store(self.lessor.key_bytes(), Relaxed);
    }
}

impl LeaseUpdate<'_> {
    /// See [`Lessor::grant`].
    pub fn grant(&mut self, batch: &mut Batch<'_>, id: i64, ttl: i64) -> Result<i64, Error> {
        let granted = self.lessor.grant(batch, id, ttl)?;
        self.timers.add(id, granted);
        Ok(granted)
    }

    /// Grants the lease, or changes its TTL.
    pub fn set(&mut self, batch: &mut Batch<'_>, id: i64, ttl: i64) -> Result<(), Error> {
        if self.lessor.granted_seconds(id) != Some(ttl) {
            self.timers.add(id, self.lessor.set(batch, id, ttl)?);
        }
        Ok(())
    }

    /// See [`Lessor::revoke`].
    pub fn revoke(&mut self, batch: &mut Batch<'_>, id: i64) -> Result<i64, Error> {
        let revision = self.lessor.revoke(batch, id)?;
        self.timers.remove(id);
        Ok(revision)
    }

    /// Like [`LeaseUpdate::revoke`], but the caller deletes the keys and the row of the lease.
    pub fn forget(&mut self, id: i64) {
        self.lessor.forget(id);
        self.timers.remove(id);
    }

    /// See [`Lessor::attach`].
    pub fn attach(&mut self, key: &[u8], from: i64, to: i64) {
        self.lessor.attach(key, from, to);
    }

    pub fn exists(&self, id: i64) -> bool {
        self.lessor.exists(id)
    }

    /// See [`Lessor::try_for_each_key`].
    pub fn try_for_each_key<E>(
        &self,
        id: i64,
        check: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.lessor.try_for_each_key(id, check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimum_ttl_is_one_and_a_half_election_timeouts_rounded_up() {
        for (election_ms, min_ttl) in [(1000, 2), (3000, 5), (100, 1), (2000, 3)] {
            let now: Now = Arc::new(|| Duration::ZERO);
            let options = Options::new(Duration::from_millis(election_ms), now);
            let leases = Leases::new(options);
            assert_eq!(leases.ttl_with_minimum(-7), min_ttl);
            assert_eq!(leases.ttl_with_minimum(0), min_ttl);
            assert_eq!(leases.ttl_with_minimum(600), 600);
            assert_eq!(leases.ttl_with_minimum(i64::MAX), i64::MAX);
        }
    }
}
