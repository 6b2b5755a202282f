//! Sends requests to individual members of a cluster, at the addresses of their pods. Also reads the
//! role labels of these pods.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use mainstay_ids::MemberId;
use mainstay_operator_member::member_info::{self, MemberInfo, Role};
use mainstay_operator_member::metrics::{self, LoadedCertificate};
use mainstay_operator_member::{Address, Credentials, Member};
use tokio::runtime::Runtime;

use super::cluster::Cluster;
use crate::kubectl;

const CLIENT_PORT: u16 = 2379;
const PROBE_PORT: u16 = 2381;
const ROLE_LABEL: &str = "mainstay.dev/role";
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The certificates that each member uses, by pod name.
pub type CertificatesByPod = BTreeMap<String, BTreeSet<LoadedCertificate>>;

pub struct Members<'a> {
    cluster: &'a Cluster,
    runtime: Runtime,
    pods: Api<Pod>,
}

/// How long a change of the leader took, measured from the transfer request or the kill that caused it.
pub struct LeaderChange {
    /// The time until a member reported that it is the leader.
    pub reported: Duration,
    /// The time until the labels of all pods matched the roles of their members.
    pub labelled: Duration,
}

impl<'a> Members<'a> {
    pub fn open(cluster: &'a Cluster) -> Result<Self> {
        let runtime = Runtime::new().context("cannot start the runtime of the clients")?;
        let client = runtime.block_on(kubectl::client(&cluster.kubectl.kubeconfig))?;
        let pods = Api::namespaced(client, &cluster.namespace);
        Ok(Self {
            cluster,
            runtime,
            pods,
        })
    }

    async fn list(&self) -> Result<Vec<Pod>> {
        let params = ListParams::default().labels(&self.cluster.selector());
        Ok(self.pods.list(&params).await?.items)
    }

    /// The member info of each pod that responds, by pod name.
    pub fn infos(&self) -> Result<BTreeMap<String, MemberInfo>> {
        self.runtime.block_on(async {
            let pods = self.list().await?;
            Ok(read_infos(&pods).await)
        })
    }

    /// The pod of the leader, and its member info.
    pub fn leader(&self) -> Result<(String, MemberInfo)> {
        let infos = self.infos()?;
        let leader = leader(&infos, 0).context("there is no leader")?;
        Ok((leader.0.clone(), leader.1.clone()))
    }

    /// The certificates that each member uses. If one member does not respond, the whole map is empty.
    pub fn loaded_certificates(&self) -> CertificatesByPod {
        let loaded: Result<_> = self.runtime.block_on(async {
            let pods = self.list().await?;
            let requests = pods.iter().filter_map(|pod| {
                let address = address(pod, PROBE_PORT)?;
                Some(async move { (pod.name_any(), metrics::read(address).await) })
            });
            let responses = join_all(requests).await.into_iter();
            responses
                .map(|(name, metrics)| Ok((name, metrics?.certificates)))
                .collect()
        });
        loaded.unwrap_or_default()
    }

    /// Asks the leader in the pod `from` to transfer its leadership to the member with the id `to`.
    pub fn move_leader(&self, from: &str, to: u64) -> Result<()> {
        let secret = self.cluster.administrator_secret();
        let [ca, certificate, key] = self.cluster.credentials(&secret)?;
        let credentials = Credentials::from_pem(&ca, &certificate, &key)?;
        let (name, namespace) = (self.cluster.name, &self.cluster.namespace);
        self.runtime.block_on(async {
            let pod = self.pods.get(from).await?;
            let socket = address(&pod, CLIENT_PORT).context("the leader has no address")?;
            let host = format!("{from}.{name}-peer.{namespace}.svc");
            let member = Member::connect(&Address { socket, host }, &credentials).await?;
            Ok(member.move_leader(MemberId(to)).await?)
        })
    }

    /// Waits until there is a leader in a later term than `old_term`, and the role labels of the pods
    /// match the roles of their members. The time limit and the returned durations are measured from `since`.
    pub fn wait_labels(
        &self,
        since: Instant,
        old_term: u64,
        limit: Duration,
    ) -> Result<LeaderChange> {
        self.runtime.block_on(async {
            let mut reported = None;
            loop {
                let pods = self.list().await?;
                let infos = read_infos(&pods).await;
                if let Some((name, _)) = leader(&infos, old_term) {
                    let reported = *reported.get_or_insert_with(|| since.elapsed());
                    if labels_match(&self.list().await?, name, &infos) {
                        let labelled = since.elapsed();
                        return Ok(LeaderChange { reported, labelled });
                    }
                }
                if since.elapsed() > limit {
                    let labels = labels(&pods);
                    bail!("after {limit:?} the labels {labels:?} do not match {infos:?}");
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }
}

fn address(pod: &Pod, port: u16) -> Option<SocketAddr> {
    let address: IpAddr = pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
    Some(SocketAddr::new(address, port))
}

async fn read_infos(pods: &[Pod]) -> BTreeMap<String, MemberInfo> {
    let requests = pods.iter().filter_map(|pod| {
        let address = address(pod, PROBE_PORT)?;
        Some(async move { (pod.name_any(), member_info::read(address).await) })
    });
    let responses = join_all(requests).await.into_iter();
    responses
        .filter_map(|(name, info)| Some((name, info.ok()?)))
        .collect()
}

/// Among the leaders whose term is later than `old_term`, returns the one with the highest term.
pub fn leader(
    infos: &BTreeMap<String, MemberInfo>,
    old_term: u64,
) -> Option<(&String, &MemberInfo)> {
    let leaders = infos
        .iter()
        .filter(|(_, info)| info.role == Role::Leader && info.term > old_term);
    leaders.max_by_key(|(_, info)| info.term)
}

fn labels(pods: &[Pod]) -> BTreeMap<String, Option<String>> {
    pods.iter()
        .map(|pod| (pod.name_any(), pod.labels().get(ROLE_LABEL).cloned()))
        .collect()
}

/// True if only the pod of the leader has the label `leader`, and the pods of all followers have the
/// label `follower`.
fn labels_match(pods: &[Pod], leader: &str, infos: &BTreeMap<String, MemberInfo>) -> bool {
    let labels = labels(pods);
    labels.iter().all(|(name, label)| {
        let label = label.as_deref();
        match (name == leader, infos.get(name).map(|info| info.role)) {
            (true, _) => label == Some("leader"),
            (false, Some(Role::Follower)) => label == Some("follower"),
            (false, _) => label != Some("leader"),
        }
    })
}
