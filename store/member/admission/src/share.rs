//! What one store is using on this member. The limits act before the log, because apply has no clock.
//!
//! Requests wait in the queues of their own store. Only a few writes of each store are in the queues of raft and apply, so
//! the stores take turns there. The default store has no such limits. `turns.rs` applies them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use mainstay_proto::admin::StoreSettings;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::bucket::Bucket;
use crate::Gauge;
use crate::StoreLimit;
use crate::limits::STORE_REQUEST_BURST;

#[derive(Default)]
pub struct Share {
    pub request_rate: RequestRate,
    /// The requests of watch streams are never refused, so their queue must not delay the others.
    pub watch_rate: RequestRate,
    /// Short requests and responses wait only for each other, so that a long list delays no health check.
    pub short_bytes: Bucket,
    /// All requests and responses, and backups.
    pub all_bytes: Bucket,
    pub event_bytes: Bucket,
    /// What the watch responses cost besides their bytes.
    pub event_work: Bucket,
    /// The streams that wait for `event_bytes`.
    pub waiting_streams: Gauge,
    /// What apply and the scan threads have done for the store, in the unit of `mainstay_mvcc::work`.
    pub work: Bucket,
    /// The part of [`StoreState::applied_work`](super::StoreState::applied_work) that is in `work`.
    pub charged_apply_work: AtomicU64,
    /// Renewals wait only for each other.
    pub renewal_work: Bucket,
    /// Reads of little data, so that they and the long reads do not starve each other.
    pub little_work: Bucket,
    pub waiting_bytes: Gauge,
    /// The memory of open calls, and of the keys of watches.
    pub call_bytes: Gauge,
    pub watch_streams: Gauge,
    pub requests: AtomicU64,
    pub delayed: AtomicU64,
    pub refused: AtomicU64,
    /// When each limit has last refused a request, and under which settings.
    pub refusals: Mutex<BTreeMap<StoreLimit, (Instant, Arc<StoreSettings>)>>,
}

/// Its burst is short, because a thousand writes at once would delay the other stores.
pub struct RequestRate(pub Bucket);

impl Default for RequestRate {
    fn default() -> RequestRate {
        RequestRate(Bucket::with_burst(STORE_REQUEST_BURST))
    }
}
