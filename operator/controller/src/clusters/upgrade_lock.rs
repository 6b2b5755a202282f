//! After an upgrade of the operator, pods are replaced in one cluster at a time.

use std::time::{Duration, Instant};

use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt};
use mainstay_operator_api::MainstayCluster;
use parking_lot::Mutex;

use crate::reconciler::metrics::ObjectName;
use crate::reconciler::watches;

/// A cluster that needs longer than this for its rollout is stuck, and the next cluster may begin.
const TURN: Duration = Duration::from_secs(900);
/// If this many clusters are stuck, the new template is probably the cause, and no further cluster begins.
const STUCK_MAX: usize = 2;

/// Names the clusters whose pods are being replaced, and since when. A cluster holds the lock until it is ready again. Its
/// status has `operatorUpgrade: true`, so the operator finds the holders after a restart.
#[derive(Debug, Default)]
pub struct UpgradeLock(Mutex<Vec<(ObjectName, Instant)>>);

/// The holder for which `cluster` must wait. The stuck clusters of another namespace count as one, so that no tenant can
/// block the others.
fn blocker(
    holders: &[(ObjectName, Instant)],
    cluster: &ObjectName,
    now: Instant,
) -> Option<ObjectName> {
    if holders.iter().any(|(holder, _)| holder == cluster) {
        return None;
    }
    let mut stuck: Vec<&ObjectName> = Vec::new();
    for (holder, since) in holders {
        let is_counted = stuck
            .iter()
            .any(|other| other.namespace == holder.namespace);
        if !is_counted || holder.namespace == cluster.namespace {
            stuck.push(holder);
        }
        if now.duration_since(*since) < TURN || stuck.len() >= STUCK_MAX {
            return Some(holder.clone());
        }
    }
    None
}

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
        self.0.lock().iter().any(|(holder, _)| holder == cluster)
    }

    /// The holder for which `cluster` must wait. `None` if `cluster` holds the lock or can take it.
    pub fn blocked_by(&self, cluster: &ObjectName) -> Option<ObjectName> {
        blocker(&self.0.lock(), cluster, Instant::now())
    }

    /// Takes the lock. Returns false if the cluster must wait.
    pub fn acquire(&self, cluster: &ObjectName) -> bool {
        let mut holders = self.0.lock();
        let is_free = blocker(&holders, cluster, Instant::now()).is_none();
        if is_free && holders.iter().all(|(holder, _)| holder != cluster) {
            holders.push((cluster.clone(), Instant::now()));
        }
        is_free
    }

    /// Adds a cluster that began its rollout in an earlier process of the operator.
    pub fn resume(&self, cluster: &ObjectName) {
        let mut holders = self.0.lock();
        if holders.iter().all(|(holder, _)| holder != cluster) {
            holders.push((cluster.clone(), Instant::now()));
        }
    }

    /// Releases the lock, if a cluster of this namespace holds it.
    pub fn release_namespace(&self, namespace: &str) {
        self.0
            .lock()
            .retain(|(holder, _)| holder.namespace != namespace);
    }

    /// Releases the lock, if this cluster holds it.
    pub fn release(&self, cluster: &ObjectName) {
        self.0.lock().retain(|(holder, _)| holder != cluster);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::reconciler::fake_api;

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
    fn stuck_clusters_of_one_tenant_do_not_block_other_tenants() {
        let name = |text: &str| ObjectName {
            namespace: text[..1].to_owned(),
            name: text.to_owned(),
        };
        let start = Instant::now();
        let is_blocked = |holders: &[&str], cluster: &str, age: Duration| {
            let holders = Vec::from_iter(holders.iter().map(|holder| (name(holder), start)));
            blocker(&holders, &name(cluster), start + age).is_some()
        };
        assert!(is_blocked(&["a1"], "b1", TURN / 2));
        assert!(!is_blocked(&["a1"], "b1", TURN) && !is_blocked(&["a1"], "a2", TURN));
        assert!(!is_blocked(&["a1", "a2"], "b1", TURN));
        // Now the template is the probable cause.
        assert!(is_blocked(&["a1", "a2"], "a3", TURN));
        assert!(is_blocked(&["a1", "b1"], "c1", TURN));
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
