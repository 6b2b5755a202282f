use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;
use mainstay_proto::mvccpb::KeyValue;

use crate::compare::outcome::excerpt;
use crate::support::cluster::Cluster;
use crate::support::target::Connection;

/// How many revisions before the latest one are compared too. For each, the keys and the hash are compared.
const PAST_REVISIONS: i64 = 24;

/// The contents of a store, as a client sees them.
#[derive(Debug)]
pub struct Contents {
    pub revision: i64,
    pub count: i64,
    /// The hash of the latest revision, and the compact revision in the same response.
    pub hash: u32,
    pub compact_revision: i64,
    keys: Vec<KeyValue>,
    /// The complete contents as text, which is equal for equal stores.
    lines: Vec<String>,
}

impl Contents {
    /// Reads the contents from the first member, with linearizable reads.
    pub async fn read(cluster: &Cluster) -> Result<Contents> {
        let mut connection = cluster.connect(0).await?;
        let all_keys = range(&mut connection, 0).await?;
        let revision = all_keys.header.as_ref().map_or(0, |header| header.revision);
        let latest = hash(&mut connection, 0).await?;
        let (hash, compact_revision) = (latest.hash, latest.compact_revision);
        let mut contents = Contents {
            revision,
            count: all_keys.count,
            hash,
            compact_revision,
            lines: vec![
                format!("revision {revision}, compacted to {compact_revision}"),
                format!("{:?}", all_keys.kvs),
            ],
            keys: all_keys.kvs,
        };
        for past in (revision - PAST_REVISIONS).max(1)..=revision {
            contents.add_past_revision(&mut connection, past).await?;
        }
        contents.add_leases(&mut connection).await?;
        let alarms = connection.maintenance.alarm(pb::AlarmRequest::default());
        let alarms = alarms.await?.into_inner().alarms;
        contents.lines.push(format!("alarms {alarms:?}"));
        contents.lines.push(format!("HashKV {hash}"));
        Ok(contents)
    }

    async fn add_past_revision(
        &mut self,
        connection: &mut Connection,
        revision: i64,
    ) -> Result<()> {
        let line = match range(connection, revision).await {
            Ok(found) => format!("{:?} {}", found.kvs, found.count),
            Err(error) => format!("{error:#}"),
        };
        self.lines.push(format!("at {revision}: {line}"));
        if revision > self.compact_revision {
            let hash = hash(connection, revision).await?.hash;
            self.lines.push(format!("hash of {revision}: {hash}"));
        }
        Ok(())
    }

    /// Adds every lease with its granted TTL and its keys.
    async fn add_leases(&mut self, connection: &mut Connection) -> Result<()> {
        let list = connection.lease.lease_leases(pb::LeaseLeasesRequest {});
        let list = list.await.context("list leases")?.into_inner();
        let mut ids: Vec<i64> = list.leases.iter().map(|lease| lease.id).collect();
        ids.sort_unstable();
        for id in ids {
            let request = pb::LeaseTimeToLiveRequest { id, keys: true };
            let response = connection.lease.lease_time_to_live(request).await?;
            let mut lease = response.into_inner();
            lease.keys.sort();
            ensure!(lease.ttl > 0, "lease {id} has {} s left", lease.ttl);
            let line = format!("lease {id} of {} s: {:?}", lease.granted_ttl, lease.keys);
            self.lines.push(line);
        }
        Ok(())
    }

    /// Fails with the first difference.
    pub fn compare(&self, other: &Contents) -> Result<()> {
        let mut lines = self.lines.iter().zip(&other.lines);
        if let Some((a, b)) = lines.find(|(a, b)| a != b) {
            let (a, b) = (excerpt(a, b), excerpt(b, a));
            bail!("different contents:\n  {a}\n  {b}");
        }
        ensure!(self.lines.len() == other.lines.len(), "leases differ");
        Ok(())
    }

    /// Fails unless the cluster has the same keys, and is compacted at a revision that is higher by at least `by`.
    pub async fn expect_raised(&self, cluster: &Cluster, by: i64) -> Result<()> {
        let raised = Contents::read(cluster).await?;
        let (revision, compacted) = (raised.revision, raised.compact_revision);
        ensure!(
            revision >= self.revision + by && compacted == revision,
            "revision {revision}, compacted to {compacted}"
        );
        ensure!(raised.keys == self.keys, "the keys differ");
        Ok(())
    }

    /// Fails if the cluster has different contents. `moment` names the step of the test in the error message.
    pub async fn compare_with(&self, cluster: &Cluster, moment: &'static str) -> Result<()> {
        let contents = Contents::read(cluster).await.context(moment)?;
        self.compare(&contents).context(moment)
    }
}

async fn range(connection: &mut Connection, revision: i64) -> Result<pb::RangeResponse> {
    let request = pb::RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        revision,
        ..Default::default()
    };
    match connection.kv.range(request).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => bail!("{:?} {}", status.code(), status.message()),
    }
}

async fn hash(connection: &mut Connection, revision: i64) -> Result<pb::HashKvResponse> {
    let request = pb::HashKvRequest { revision };
    let response = connection.maintenance.hash_kv(request).await;
    let response = response.with_context(|| format!("hash of {revision}"))?;
    Ok(response.into_inner())
}
