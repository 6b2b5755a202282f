//! After an upgrade of the operator, pods are replaced in one cluster at a time.

use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt};
use mainstay_operator_api::MainstayCluster;
use parking_lot::Mutex;

use crate::metrics::ObjectName;
use crate::watches;

/// Names the cluster whose pods are being replaced. That cluster holds the lock until it is ready again, so a broken pod
/// template affects only one cluster. Its status has `operatorUpgrade: true`, so the operator finds the holder after a restart.
#[derive(Debug, Default)]
pub struct UpgradeLock(Mutex<Option<ObjectName>>);

impl UpgradeLock {
    /// Gives the lock to the cluster that held it in the previous process of the operator.
    pub async fn restore(
        &self,
        clusters: Api<DeserializeGuard<MainstayCluster>>,
    ) -> kube::Result<()> {
        let mut params = ListParams::default().limit(watches::PAGE);
        loop {
            let page = clusters.list(&params).await?;
            let mut items = page.items.iter().filter_map(|item| item.0.as_ref().ok());
            let holder = items.find(|cluster| {
                let status = cluster.status.as_ref();
                status.is_some_and(|status| status.operator_upgrade)
            });
            if let Some(holder) = holder {
                self.acquire(&ObjectName {
                    namespace: holder.namespace().unwrap_or_default(),
                    name: holder.name_any(),
                });
                return Ok(());
            }
            match page.metadata.continue_ {
                Some(token) if !token.is_empty() => params.continue_token = Some(token),
                _ => return Ok(()),
            }
        }
    }

    pub fn is_held_by(&self, cluster: &ObjectName) -> bool {
        self.0.lock().as_ref() == Some(cluster)
    }

    /// The holder of the lock. `None` if the lock is free or `cluster` holds it.
    pub fn blocked_by(&self, cluster: &ObjectName) -> Option<ObjectName> {
        self.0.lock().clone().filter(|holder| holder != cluster)
    }

    /// Takes the lock. Returns false if another cluster holds it.
    pub fn acquire(&self, cluster: &ObjectName) -> bool {
        let mut holder = self.0.lock();
        holder.get_or_insert_with(|| cluster.clone()) == cluster
    }

    /// Releases the lock, if a cluster of this namespace holds it.
    pub fn release_namespace(&self, namespace: &str) {
        self.0
            .lock()
            .take_if(|holder| holder.namespace == namespace);
    }

    /// Releases the lock, if this cluster holds it.
    pub fn release(&self, cluster: &ObjectName) {
        self.0.lock().take_if(|holder| holder == cluster);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake_api;

    /// An API server with two pages of clusters. Before its restart, the operator was replacing the pods of `b`.
    fn api() -> Api<DeserializeGuard<MainstayCluster>> {
        let (client, _) = fake_api::client(|_, uri| {
            let is_second = uri.query().unwrap_or_default().contains("continue=next");
            let (name, next) = if is_second { ("b", "") } else { ("a", "next") };
            let cluster = json!({
                "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster",
                "metadata": { "namespace": "n", "name": name }, "spec": {},
                "status": { "operatorUpgrade": is_second },
            });
            let list = json!({
                "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayClusterList",
                "metadata": { "continue": next }, "items": [cluster],
            });
            (200, list)
        });
        Api::all(client)
    }

    #[tokio::test]
    async fn a_cluster_keeps_the_lock_when_the_operator_restarts() {
        let [other, holder] = ["a", "b"].map(|name| ObjectName {
            namespace: "n".to_owned(),
            name: name.to_owned(),
        });
        let lock = UpgradeLock::default();
        lock.restore(api()).await.unwrap();
        assert!(lock.is_held_by(&holder));
        assert!(!lock.acquire(&other));
    }

    #[test]
    fn only_one_cluster_holds_the_lock() {
        let [one, other] = ["a", "b"].map(|name| ObjectName {
            namespace: "n".to_owned(),
            name: name.to_owned(),
        });
        let lock = UpgradeLock::default();
        assert!(lock.acquire(&one) && lock.acquire(&one) && !lock.acquire(&other));
        assert_eq!(lock.blocked_by(&other), Some(one.clone()));
        assert_eq!(lock.blocked_by(&one), None);
        lock.release(&other);
        assert!(!lock.acquire(&other));
        lock.release(&one);
        assert!(lock.acquire(&other));
    }
}
