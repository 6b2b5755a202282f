//! Limits the memory for key sets, because all tenants share one operator. There are three limits: for one set, for the sets
//! of one namespace, and for all sets.
//!
//! A [`Reservation`] counts what a set reads and renders, before the memory is allocated. Afterwards [`RenderedValues`]
//! caches the values, so that a drift can be corrected without rendering. If all sets together need too much memory, the
//! least recently used values are dropped. The next reconcile of their set renders them again.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use mainstay_operator_api::keyset::{NAMESPACE_BYTES_MAX, SET_BYTES_MAX};
use parking_lot::Mutex;

use super::DesiredKeys;

/// The limit for the sets of all namespaces together, in bytes. The Helm chart gives the whole process 128 MiB. By default,
/// four reconciles run at the same time, and this limit is enough for four sets of the largest size.
const ALL_BYTES_MAX: usize = 24 * 1024 * 1024;
/// Bytes that the maps need for each key or entry, besides its name and value.
pub const ENTRY_OVERHEAD: usize = 128;

/// The limit that was exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BudgetExceeded {
    #[error(
        "the set needs more than {} KiB, the limit for one MainstayKeySet. The limit includes its keys, its values, and \
         the ConfigMaps and Secrets that it reads. Its keys in the cluster stay unchanged. Split the set, or make \
         its values smaller", .0 / 1024
    )]
    Set(usize),
    #[error(
        "the keys and values of all MainstayKeySets in this namespace need more than {} KiB, the limit \
         for one namespace. The keys of this set stay unchanged. Delete sets or make their values \
         smaller; the operator tries again every minute", .0 / 1024
    )]
    Namespace(usize),
    /// Too many sets are reconciled at the same time. A retry will succeed.
    #[error("the operator has no memory left for key sets")]
    All,
}

/// The limits, in bytes.
#[derive(Clone, Copy, Debug)]
struct Limits {
    set: usize,
    namespace: usize,
    all: usize,
}

/// The memory that the key sets of this process use.
#[derive(Debug)]
pub struct Budget {
    limits: Limits,
    usage: Mutex<Usage>,
}

/// The usage, in bytes.
#[derive(Debug, Default)]
struct Usage {
    /// The size of the keys and values of each namespace. Values that were dropped from memory count too. Otherwise, the
    /// usage of one namespace would depend on how much memory the other namespaces need.
    namespaces: HashMap<String, usize>,
    in_memory: usize,
    rendered: Vec<Weak<RenderedValues>>,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(Limits {
            set: SET_BYTES_MAX,
            namespace: NAMESPACE_BYTES_MAX,
            all: ALL_BYTES_MAX,
        })
    }
}

impl Budget {
    fn new(limits: Limits) -> Budget {
        Budget {
            limits,
            usage: Mutex::default(),
        }
    }

    /// Starts to count the memory for a set of this namespace.
    pub fn reserve(self: &Arc<Self>, namespace: &str) -> Reservation {
        Reservation {
            budget: self.clone(),
            namespace: namespace.to_owned(),
            source_bytes: 0,
            value_bytes: 0,
        }
    }

    /// Adds `bytes` to the usage of all sets. If that would exceed the limit, first drops cached values that are not in use.
    fn allocate(&self, bytes: usize) -> Result<(), BudgetExceeded> {
        if self.usage.lock().try_allocate(bytes, self.limits.all) {
            return Ok(());
        }
        // Dropping the last reference to a `RenderedValues` locks `usage`. So release this lock before the loop below.
        let mut rendered: Vec<Arc<RenderedValues>> = {
            let mut usage = self.usage.lock();
            usage
                .rendered
                .retain(|rendered| rendered.strong_count() > 0);
            usage.rendered.iter().filter_map(Weak::upgrade).collect()
        };
        rendered.sort_by_cached_key(|rendered| rendered.cache.lock().last_used);
        for rendered in rendered {
            if rendered.drop_if_idle() && self.usage.lock().try_allocate(bytes, self.limits.all) {
                return Ok(());
            }
        }
        Err(BudgetExceeded::All)
    }
}

impl Usage {
    fn try_allocate(&mut self, bytes: usize, limit: usize) -> bool {
        let fits = self.in_memory.saturating_add(bytes) <= limit;
        if fits {
            self.in_memory += bytes;
        }
        fits
    }

    fn release_from_namespace(&mut self, namespace: &str, bytes: usize) {
        if let Some(used) = self.namespaces.get_mut(namespace) {
            *used = used.saturating_sub(bytes);
            if *used == 0 {
                self.namespaces.remove(namespace);
            }
        }
    }
}

/// The memory for one set while its values are rendered. Dropping the reservation releases the bytes.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Budget>,
    namespace: String,
    /// The size of the ConfigMaps and Secrets. They are dropped after the rendering, so they do not count for the namespace.
    source_bytes: usize,
    /// The size of the keys and values.
    value_bytes: usize,
}

impl Reservation {
    /// Counts bytes of a ConfigMap or a Secret.
    pub fn add_source(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.check_set_limit(bytes)?;
        self.budget.allocate(bytes)?;
        self.source_bytes += bytes;
        Ok(())
    }

    /// Counts bytes of a key or a value. Call this function before the bytes are allocated.
    pub fn add_value(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.check_set_limit(bytes)?;
        let limit = self.budget.limits.namespace;
        {
            let mut usage = self.budget.usage.lock();
            let used = match usage.namespaces.get_mut(&self.namespace) {
                Some(used) => used,
                None => usage.namespaces.entry(self.namespace.clone()).or_default(),
            };
            if used.saturating_add(bytes) > limit {
                return Err(BudgetExceeded::Namespace(limit));
            }
            *used += bytes;
        }
        if let Err(error) = self.budget.allocate(bytes) {
            self.budget
                .usage
                .lock()
                .release_from_namespace(&self.namespace, bytes);
            return Err(error);
        }
        self.value_bytes += bytes;
        Ok(())
    }

    fn check_set_limit(&self, bytes: usize) -> Result<(), BudgetExceeded> {
        let limit = self.budget.limits.set;
        let used = self.source_bytes.saturating_add(self.value_bytes);
        match used.saturating_add(bytes) > limit {
            true => Err(BudgetExceeded::Set(limit)),
            false => Ok(()),
        }
    }

    /// Caches the rendered values, and releases the bytes of the sources.
    pub fn finish(mut self, values: Arc<DesiredKeys>) -> Arc<RenderedValues> {
        let bytes = std::mem::take(&mut self.value_bytes);
        let rendered = Arc::new(RenderedValues {
            budget: self.budget.clone(),
            namespace: self.namespace.clone(),
            bytes,
            cache: Mutex::new(Cache {
                values: Some(values),
                last_used: Instant::now(),
            }),
        });
        let mut usage = self.budget.usage.lock();
        usage
            .rendered
            .retain(|rendered| rendered.strong_count() > 0);
        usage.rendered.push(Arc::downgrade(&rendered));
        drop(usage);
        rendered
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut usage = self.budget.usage.lock();
        usage.in_memory = usage
            .in_memory
            .saturating_sub(self.source_bytes + self.value_bytes);
        usage.release_from_namespace(&self.namespace, self.value_bytes);
    }
}

/// A cache of the rendered values of one set.
#[derive(Debug)]
pub struct RenderedValues {
    budget: Arc<Budget>,
    namespace: String,
    bytes: usize,
    cache: Mutex<Cache>,
}

#[derive(Debug)]
struct Cache {
    values: Option<Arc<DesiredKeys>>,
    last_used: Instant,
}

impl RenderedValues {
    /// `None` if the values were dropped: they must be rendered again.
    pub fn values(&self) -> Option<Arc<DesiredKeys>> {
        let mut cache = self.cache.lock();
        cache.last_used = Instant::now();
        cache.values.clone()
    }

    /// Drops the values to free memory. Returns `false` if they were dropped before or are in use.
    fn drop_if_idle(&self) -> bool {
        let mut cache = self.cache.lock();
        let is_idle = |values: &Arc<DesiredKeys>| Arc::strong_count(values) == 1;
        if !cache.values.as_ref().is_some_and(is_idle) {
            return false;
        }
        cache.values = None;
        let mut usage = self.budget.usage.lock();
        usage.in_memory = usage.in_memory.saturating_sub(self.bytes);
        true
    }
}

impl Drop for RenderedValues {
    fn drop(&mut self) {
        let is_in_memory = self.cache.get_mut().values.is_some();
        let mut usage = self.budget.usage.lock();
        if is_in_memory {
            usage.in_memory = usage.in_memory.saturating_sub(self.bytes);
        }
        usage.release_from_namespace(&self.namespace, self.bytes);
    }
}

#[cfg(test)]
mod tests;
