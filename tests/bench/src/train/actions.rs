//! What the clients of the training do, and how often.

use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_client::grpc::CallKind;
use mainstay_client::kv::{Compare, Get, Op};
use mainstay_client::watch::WatchBuilder;
use mainstay_client::{Client, SortOrder, SortTarget};
use mainstay_proto::etcdserverpb::kv_client::KvClient;
use mainstay_proto::etcdserverpb::lease_client::LeaseClient;
use mainstay_proto::etcdserverpb::{LeaseKeepAliveRequest, RangeRequest};
use tokio::task::spawn_blocking;

use crate::{gateway, requests};

pub const ROOT_PREFIX: &str = "/shop/";
const TENANTS: u64 = 23;
const KINDS: [&str; 4] = ["cart", "orders", "stock/by-warehouse", "sessions"];
const NAMES: u64 = 90;
const VALUE_BYTES: [usize; 8] = [12, 70, 180, 340, 620, 850, 1700, 5200];
const BATCH_MAX: u64 = 14;
const PAGE: i64 = 60;
const LEASE_TTL: Duration = Duration::from_secs(45);

#[derive(Clone, Copy)]
pub enum Action {
    Put,
    Replace,
    CompareAndSwap,
    Batch,
    Delete,
    DeletePrefix,
    Get,
    GetLocally,
    List,
    Stream,
    Count,
    Keys,
    Sort,
    ResumeKey,
    ResumePrefix,
    Lease,
    Json,
}

/// Actions with their weights.
pub type Mix = &'static [(Action, u64)];

pub const WRITES: Mix = &[
    (Action::Put, 60),
    (Action::Replace, 6),
    (Action::CompareAndSwap, 24),
    (Action::Batch, 4),
    (Action::Delete, 6),
];

pub const EVERYTHING: Mix = &[
    (Action::Put, 40),
    (Action::CompareAndSwap, 20),
    (Action::Batch, 4),
    (Action::Delete, 4),
    (Action::DeletePrefix, 1),
    (Action::Get, 60),
    (Action::GetLocally, 20),
    (Action::List, 6),
    (Action::Stream, 2),
    (Action::Count, 6),
    (Action::Keys, 4),
    (Action::Sort, 2),
    (Action::ResumeKey, 3),
    (Action::ResumePrefix, 2),
    (Action::Lease, 5),
    (Action::Json, 3),
];

pub fn tenant_prefix(tenant: u64) -> String {
    format!("{ROOT_PREFIX}tenant-{tenant}/")
}

/// A client that does one action after another.
pub struct Actor<'a> {
    client: &'a Client,
    seed: u64,
    /// The oldest revision that the actor reads.
    old_revision: i64,
    /// [`gateway`] has no TLS.
    can_use_json: bool,
}

impl Actor<'_> {
    pub fn new(client: &Client, number: usize, old_revision: i64, can_use_json: bool) -> Actor<'_> {
        Actor {
            client,
            seed: requests::hash((number, old_revision)),
            old_revision,
            can_use_json,
        }
    }

    pub async fn act(&mut self, mix: Mix) -> Result<()> {
        let (client, key, prefix) = (self.client, self.key(), self.prefix());
        let all = || client.get(&prefix).prefix();
        match self.choose(mix)? {
            Action::Put => drop(client.put(key, self.value()).await?),
            Action::Replace => drop(client.put(key, self.value()).returning_previous().await?),
            Action::CompareAndSwap => self.compare_and_swap(&key).await?,
            Action::Batch => self.put_batch(&key).await?,
            Action::Delete => drop(client.delete(key).await?),
            Action::DeletePrefix => drop(client.delete(self.folder()).prefix().await?),
            Action::Get => drop(self.now_or_earlier(client.get(key)).await?),
            Action::GetLocally => drop(client.get(key).serializable().await?),
            Action::List => {
                let mut pages = self.now_or_earlier(all()).limit(PAGE).pages();
                while pages.next().await?.is_some() {}
            }
            Action::Stream => self.stream(&prefix).await?,
            Action::Count => drop(self.now_or_earlier(all()).count_only().await?),
            Action::Keys => drop(self.now_or_earlier(all()).keys_only().await?),
            Action::Sort => {
                let newest_first = all().sorted(SortTarget::Mod, SortOrder::Descend);
                newest_first
                    .changed_since(self.old_revision)
                    .limit(PAGE)
                    .await?;
            }
            Action::ResumeKey => self.resume(&key, client.watch(&key)).await?,
            Action::ResumePrefix => {
                let watch = client.watch(ROOT_PREFIX).prefix().with_previous();
                self.resume(&key, watch).await?;
            }
            Action::Lease => self.use_lease(&key).await?,
            Action::Json if self.can_use_json => self.use_json(key, prefix).await?,
            Action::Json => drop(client.maintenance().status().await?),
        }
        Ok(())
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.seed = requests::hash(self.seed);
        self.seed % limit
    }

    fn choose(&mut self, mix: Mix) -> Result<Action> {
        let place = self.below(mix.iter().map(|(_, weight)| weight).sum());
        let mut end = 0;
        let chosen = mix.iter().find(|(_, weight)| {
            end += weight;
            place < end
        });
        Ok(chosen.context("the mix is empty")?.0)
    }

    fn prefix(&mut self) -> String {
        tenant_prefix(self.below(TENANTS))
    }

    fn folder(&mut self) -> String {
        let kind = KINDS[self.below(KINDS.len() as u64) as usize];
        format!("{}{kind}/", self.prefix())
    }

    /// Some keys are written much more often than others.
    fn key(&mut self) -> String {
        let popular = 1 + self.below(NAMES);
        let name = requests::hash(self.below(popular));
        format!("{}{name:x}", self.folder())
    }

    fn value(&mut self) -> Vec<u8> {
        let bytes = VALUE_BYTES[self.below(VALUE_BYTES.len() as u64) as usize];
        requests::value(self.seed, bytes).into()
    }

    fn now_or_earlier(&mut self, get: Get) -> Get {
        match self.below(3) {
            0 => get.at_revision(self.old_revision),
            _ => get,
        }
    }

    async fn compare_and_swap(&mut self, key: &str) -> Result<()> {
        let found = self.client.get(key).await?;
        let revision = found.first().map_or(0, |kv| kv.mod_revision);
        let txn = self
            .client
            .txn()
            .when(Compare::unchanged_since(key, revision));
        txn.then(Op::put(key, self.value()))
            .otherwise(Op::get(key))
            .await?;
        Ok(())
    }

    async fn put_batch(&mut self, key: &str) -> Result<()> {
        let mut txn = self.client.txn();
        for part in 0..=self.below(BATCH_MAX) {
            txn = txn.then(Op::put(format!("{key}/part-{part}"), self.value()));
        }
        txn.await?;
        Ok(())
    }

    async fn stream(&self, prefix: &str) -> Result<()> {
        let send =
            |channel| async move { KvClient::new(channel).range_stream(range_of(prefix)).await };
        let mut parts = self
            .client
            .call("RangeStream", CallKind::Read, send)
            .await?;
        while parts.message().await?.is_some() {}
        Ok(())
    }

    /// `watch` must cover the key, whose put makes sure that there is an event.
    async fn resume(&mut self, key: &str, watch: WatchBuilder) -> Result<()> {
        self.client.put(key, self.value()).await?;
        let mut watch = watch.from_revision(self.old_revision).await?;
        watch.next().await.context("a watch has ended")??;
        Ok(())
    }

    async fn use_lease(&mut self, key: &str) -> Result<()> {
        let lease = self.client.lease(LEASE_TTL).await?;
        let id = lease.id();
        self.client.put(key, self.value()).lease(id).await?;
        let send = |channel| async move {
            let renewal = futures::stream::iter([LeaseKeepAliveRequest { id }]);
            LeaseClient::new(channel).lease_keep_alive(renewal).await
        };
        let mut renewed = self
            .client
            .call("LeaseKeepAlive", CallKind::Read, send)
            .await?;
        renewed.message().await?;
        self.client.granted_ttl(id).await?;
        Ok(lease.revoke().await?)
    }

    async fn use_json(&mut self, key: String, prefix: String) -> Result<()> {
        let endpoint = self.client.endpoints().first().context("no endpoint")?;
        let endpoint = endpoint.trim_start_matches("http://").to_owned();
        let put = requests::put(key, self.value().into());
        let page = RangeRequest {
            limit: PAGE,
            ..range_of(&prefix)
        };
        let calls = move || {
            gateway::put(&endpoint, &put)?;
            gateway::range(&endpoint, &page).map(drop)
        };
        spawn_blocking(calls).await?
    }
}

fn range_of(prefix: &str) -> RangeRequest {
    RangeRequest {
        key: prefix.to_owned().into(),
        range_end: requests::prefix_end(prefix),
        ..Default::default()
    }
}
