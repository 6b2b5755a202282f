//! Finds the leases that a standby needs. A watch shows neither grants nor revocations.

use std::collections::{BTreeSet, HashMap, HashSet};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_proto::admin::{GrantedLease, ReplayRequest};

use crate::calls::etcd::lease_ids;
use crate::source::Source;
use crate::store::SOURCE;

const CALLS_MAX: usize = 64;
/// What a standby gives to a lease whose TTL it was not told.
const UNKNOWN_TTL: i64 = 1;

/// etcd tells each TTL in a call of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ttls {
    OfNewLeases,
    /// A client that chooses its ids can revoke a lease, and grant it again with another TTL.
    All,
}

/// What a standby lacks, and what it has too much.
pub struct Difference {
    pub granted: Vec<GrantedLease>,
    pub ended: Vec<i64>,
}

impl Source {
    /// Without the leases that have ended.
    async fn ttls(&self, ids: impl IntoIterator<Item = i64>) -> Result<Vec<GrantedLease>> {
        let ask = async |id: i64| {
            let ttl = self.client().granted_ttl(id).await.context(SOURCE)?;
            anyhow::Ok(ttl.map(|ttl| GrantedLease {
                id,
                ttl: ttl.as_secs() as i64,
            }))
        };
        let found: Vec<Option<GrantedLease>> = stream::iter(ids)
            .map(ask)
            .buffer_unordered(CALLS_MAX)
            .try_collect()
            .await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// The leases of these events that are not known, or that get a new key and so may have been granted again.
    pub async fn leases_of(
        &self,
        events: Bytes,
        is_known: impl Fn(i64) -> bool,
    ) -> Result<Vec<GrantedLease>> {
        let mut ids = BTreeSet::new();
        for event in ReplayRequest::decode_events(events) {
            let kv = event?.kv.unwrap_or_default();
            if kv.lease != 0 && (kv.version == 1 || !is_known(kv.lease)) {
                ids.insert(kv.lease);
            }
        }
        self.ttls(ids).await
    }

    /// Read the leases of the standby before this call. Otherwise a new lease would count as ended.
    pub async fn lease_difference(
        &self,
        of_standby: &[GrantedLease],
        ttls: Ttls,
    ) -> Result<Difference> {
        let known: HashMap<i64, i64> = of_standby
            .iter()
            .map(|lease| (lease.id, lease.ttl))
            .collect();
        let (ids, mut granted): (HashSet<i64>, Vec<GrantedLease>) = match self {
            Source::Mainstay(store) => {
                let leases = store.view_with_leases().await?.details.leases;
                (leases.iter().map(|lease| lease.id).collect(), leases)
            }
            Source::Etcd(etcd) => {
                let ids = lease_ids(&etcd.client).await.context(SOURCE)?;
                let is_wanted = |id: &i64| {
                    ttls == Ttls::All || known.get(id).is_none_or(|ttl| *ttl == UNKNOWN_TTL)
                };
                let granted = self.ttls(ids.iter().copied().filter(is_wanted)).await?;
                (ids.into_iter().collect(), granted)
            }
        };
        granted.retain(|lease| known.get(&lease.id) != Some(&lease.ttl));
        Ok(Difference {
            granted,
            ended: known.into_keys().filter(|id| !ids.contains(id)).collect(),
        })
    }
}
