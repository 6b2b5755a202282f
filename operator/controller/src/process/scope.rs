//! Runs the controllers of one watched namespace, or of all namespaces.
//!
//! A watched namespace can be missing, terminating or forbidden, at the start or later. That stops only its own controllers. They
//! continue when the operator can read the namespace again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use kube::api::ListParams;
use mainstay_operator_api::MainstayCluster;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clusters::context::ClusterContext;
use crate::clusters::marks;
use crate::reconciler::metrics::NamespaceLabel;
use crate::{access, backups, clusters, keysets, stored_resources};

/// How often the operator checks whether it can read a namespace.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The start of all namespaces waits at most this long for the clusters of one.
const FIRST_RESTORE_LIMIT: Duration = Duration::from_secs(30);

/// Resolves when the shutdown begins.
pub type Stop = Shared<BoxFuture<'static, ()>>;

pub struct Scope {
    context: Arc<ClusterContext>,
    /// `None` means all namespaces.
    namespace: Option<String>,
    /// Whether the operator has looked for the holder of the upgrade lock here.
    is_restored: bool,
}

impl Scope {
    /// Looks for the holder of the upgrade lock. Call this for all scopes before any of them runs.
    pub async fn open(context: Arc<ClusterContext>, namespace: Option<String>) -> Scope {
        let mut scope = Scope {
            context,
            namespace,
            is_restored: false,
        };
        scope.is_restored = timeout(FIRST_RESTORE_LIMIT, scope.restore()).await == Ok(true);
        scope
    }

    /// Returns after the shutdown, or if a controller has ended unexpectedly.
    pub async fn run(self, concurrency: u16, stop: Stop) {
        let restored = async {
            while !self.is_restored && !self.restore().await {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = restored => {}
            () = stop.clone() => return,
        }
        let (context, namespace) = (|| self.context.shared.clone(), || self.namespace.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(clusters::run(
            self.context.clone(),
            namespace(),
            concurrency,
            stop.clone(),
        ));
        tasks.spawn(backups::run(
            context(),
            namespace(),
            concurrency,
            stop.clone(),
        ));
        tasks.spawn(keysets::run(
            context(),
            namespace(),
            concurrency,
            stop.clone(),
        ));
        tasks.spawn(access::run(
            context(),
            namespace(),
            concurrency,
            stop.clone(),
        ));
        tasks.spawn(marks::run(
            context(),
            namespace(),
            concurrency,
            stop.clone(),
        ));
        tasks.spawn(stored_resources::run(context(), namespace(), stop.clone()));
        let (roles, pods) = (
            self.context.roles.clone(),
            self.context.shared.api(self.namespace.as_deref()),
        );
        tokio::select! {
            biased;
            () = stop => while tasks.join_next().await.is_some() {},
            () = roles.run(pods) => {}
            () = self.check_regularly() => {}
            _ = tasks.join_next() => {}
        }
    }

    async fn restore(&self) -> bool {
        let clusters = self.context.shared.api(self.namespace.as_deref());
        let outcome = self.context.upgrade_lock.restore(clusters).await;
        self.report(outcome.as_ref().err());
        outcome.is_ok()
    }

    async fn check_regularly(&self) {
        let clusters = self
            .context
            .shared
            .api::<MainstayCluster>(self.namespace.as_deref());
        loop {
            sleep(CHECK_INTERVAL).await;
            let outcome = clusters
                .list_metadata(&ListParams::default().limit(1))
                .await;
            self.report(outcome.as_ref().err());
        }
    }

    fn report(&self, error: Option<&kube::Error>) {
        let namespace = self.namespace.clone().unwrap_or_default();
        let label = NamespaceLabel { namespace };
        let metric = &self.context.shared.metrics.namespace_readable;
        metric.get_or_create(&label).set(error.is_none().into());
        let (Some(error), namespace) = (error, &label.namespace) else {
            return;
        };
        tracing::warn!(namespace, %error, "cannot list the MainstayClusters, so they are not managed: check that the \
            namespace, the operator's Role in it and the CRDs exist");
        // No reconcile could release the lock, and the clusters of other namespaces would wait for ever.
        if matches!(error, kube::Error::Api(response) if response.code == 403) {
            self.context.upgrade_lock.release_namespace(namespace);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconciler::fake_api;
    use crate::reconciler::metrics::ObjectName;

    #[tokio::test]
    async fn a_forbidden_namespace_is_reported_and_gives_the_upgrade_lock_back() {
        let (client, _) = fake_api::client(|_, uri| match uri.path().contains("/gone/") {
            true => fake_api::failure(403, "Forbidden", ""),
            false => fake_api::list(Vec::new()),
        });
        let context = Arc::new(ClusterContext::with_client(client));
        let holder = ObjectName {
            namespace: "gone".to_owned(),
            name: "db".to_owned(),
        };
        context.upgrade_lock.acquire(&holder);
        for (namespace, is_readable) in [("there", true), ("gone", false)] {
            let scope = Scope::open(context.clone(), Some(namespace.to_owned())).await;
            assert_eq!(scope.is_restored, is_readable);
            assert_eq!(context.upgrade_lock.is_held_by(&holder), is_readable);
            let row = format!(
                "namespace_readable{{namespace=\"{namespace}\"}} {}",
                u8::from(is_readable)
            );
            assert!(context.shared.metrics.text().contains(&row), "{row}");
        }
    }
}
