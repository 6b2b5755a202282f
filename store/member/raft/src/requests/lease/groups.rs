//! Single renewals that arrive together on different streams share one request to the leader.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use mainstay_ids::StoreId;
use mainstay_threads::client_task;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::LeaseCalls;

/// The ids of leases, each with the receiver of its time to live.
type Group = Vec<(i64, oneshot::Sender<i64>)>;

/// For each store, the group that is not sent yet.
pub type Groups = Arc<Mutex<BTreeMap<StoreId, Group>>>;

impl LeaseCalls {
    /// `None` if the lease needs another attempt.
    pub(super) async fn renew_in_group(&self, store: StoreId, id: i64) -> Option<i64> {
        let (sender, ttl) = oneshot::channel();
        let begin = || {
            let send = self.clone().send_group(store);
            tokio::spawn(async move { client_task(pin!(send)).await });
            Group::new()
        };
        self.groups
            .lock()
            .entry(store)
            .or_insert_with(begin)
            .push((id, sender));
        ttl.await.ok().filter(|ttl| *ttl >= 0)
    }

    /// Its task runs after those that are ready on this thread, so a group waits for no timer.
    async fn send_group(self, store: StoreId) {
        let group = self.groups.lock().remove(&store).unwrap_or_default();
        let ids = Vec::from_iter(group.iter().map(|(id, _)| *id));
        for ((_, sender), ttl) in group.into_iter().zip(self.try_renew(store, &ids).await) {
            // The client may have left.
            let _ = sender.send(ttl);
        }
    }
}
