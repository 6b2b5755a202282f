//! Drains: evictions beside a rollout, and evictions of pods that crash.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::TryStreamExt;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{EvictParams, ListParams, WatchEvent, WatchParams};
use kube::{Api, ResourceExt};
use mainstay_operator_api::annotation::RESTART;
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::kubectl::{self, Kubectl};
use crate::operator::cluster::{Cluster, LIMIT, is_ready};
use crate::operator::plugin;

const EVICTION_INTERVAL: Duration = Duration::from_millis(50);

/// Restarts three members this many times, and evicts one of them during each restart.
pub fn run(kubectl: &Kubectl, rollouts: u32) -> Result<()> {
    let cluster = Cluster::new(kubectl, "drained");
    cluster.apply_and_wait(3, &json!({}))?;
    let runtime = Runtime::new()?;
    let pods = runtime.block_on(pods(&cluster))?;
    for round in 0..rollouts {
        let leader = cluster.leader()?;
        let result = runtime.block_on(async {
            timeout(LIMIT, restart(&cluster, &pods, &leader, &round.to_string())).await?
        });
        result.with_context(|| format!("rollout {round}"))?;
        cluster.wait_ready(3)?;
    }
    cluster.delete()
}

async fn pods(cluster: &Cluster) -> Result<Api<Pod>> {
    let client = kubectl::client_without_retries(&cluster.kubectl.kubeconfig).await?;
    Ok(Api::namespaced(client, &cluster.namespace))
}

/// Returns whether the budget has allowed the eviction.
async fn evict(pods: &Api<Pod>, name: &str) -> Result<bool> {
    match pods.evict(name, &EvictParams::default()).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409 | 429) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The evictions of the leader begin when the first follower stops. So when that follower is back, the drain and the operator
/// want to stop different pods at the same moment. One watch shows all changes of the pods in their order.
async fn restart(cluster: &Cluster, pods: &Api<Pod>, leader: &str, round: &str) -> Result<()> {
    let list = pods
        .list(&ListParams::default().labels(&cluster.selector()))
        .await?;
    let params = WatchParams::default().labels(&cluster.selector());
    let version = list.metadata.resource_version.clone().unwrap_or_default();
    let mut events = pin!(pods.watch(&params, &version).await?);
    let mut state: BTreeMap<String, Pod> =
        list.into_iter().map(|pod| (pod.name_any(), pod)).collect();
    cluster.annotate("restart", round)?;
    let mut attempts = interval(EVICTION_INTERVAL);
    attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut has_begun, mut is_evicted) = (false, false);
    loop {
        tokio::select! {
            _ = attempts.tick(), if has_begun && !is_evicted => is_evicted = evict(pods, leader).await?,
            event = events.try_next() => match event?.context("the watch has ended")? {
                WatchEvent::Added(pod) | WatchEvent::Modified(pod) => _ = state.insert(pod.name_any(), pod),
                WatchEvent::Deleted(pod) => _ = state.remove(&pod.name_any()),
                WatchEvent::Bookmark(_) => {}
                WatchEvent::Error(status) => bail!("the watch has failed: {status:?}"),
            },
        }
        let running = state
            .values()
            .filter(|pod| pod.metadata.deletion_timestamp.is_none());
        let serving: Vec<&Pod> = running.filter(|pod| is_ready(&json!(pod))).collect();
        let names = Vec::from_iter(serving.iter().map(|pod| pod.name_any()));
        ensure!(
            serving.len() >= 2,
            "two of three members are stopped; only {names:?} serve"
        );
        has_begun |= serving.len() < 3;
        let is_new = |pod: &&Pod| {
            pod.annotations()
                .get(RESTART)
                .is_some_and(|text| text == round)
        };
        if is_evicted && serving.len() == 3 && serving.iter().all(is_new) {
            return Ok(());
        }
    }
}

/// All pods of a new cluster crash. The status and `doctor` say so, and a drain does not wait for them.
pub fn evict_crashing_pods(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "crashing");
    cluster.apply(
        3,
        &json!({"server": {"extraArgs": ["--snapshot-count=many"]}}),
    )?;
    cluster.wait_condition(
        "Degraded",
        "MemberCrashing",
        &["crashing-0, crashing-1, crashing-2"],
    )?;
    let diagnosis = plugin::run(&cluster, "doctor", &[])?;
    ensure!(diagnosis.contains("MemberCrashing"), "{diagnosis}");
    Runtime::new()?.block_on(async {
        let (pods, mut attempts) = (pods(&cluster).await?, interval(EVICTION_INTERVAL));
        let drain = async {
            while !evict(&pods, &cluster.pod(0)).await? {
                attempts.tick().await;
            }
            anyhow::Ok(())
        };
        timeout(LIMIT, drain)
            .await
            .context("the eviction is refused")?
    })?;
    cluster.apply_and_wait(3, &json!({}))?;
    cluster.delete()
}
