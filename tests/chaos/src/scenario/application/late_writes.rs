//! A call fails at a follower whose link to the leader holds its bytes. The client goes on at the leader, with the same lease.
//! Then the link delivers the write of the failed call.

use std::{fmt::Debug, time::Duration};

use anyhow::{Context, ensure};
use bytes::Bytes;
use mainstay_harness::process::wait_async;
use mainstay_proto::{
    etcdserverpb as pb,
    mvccpb::KeyValue,
    v3electionpb::{
        CampaignRequest, ProclaimRequest, ResignRequest, election_client::ElectionClient,
    },
    v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient},
};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    convert,
    links::Break,
    options::Options,
    tally::Tally,
};

const LEASE: i64 = 0xa;
const OTHER_LEASE: i64 = 0xb;
const PATIENCE: Duration = Duration::from_millis(500);

struct Stage {
    cluster: Cluster,
    leader: usize,
    follower: usize,
}

/// # Errors
/// If the cluster does not start.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let setup = Setup {
        uses_relays: true,
        // The follower keeps a silent connection for two election timeouts.
        flags: vec!["--election-timeout=4000".to_owned()],
        ..Setup::without_mounts(3)
    };
    let cluster = Cluster::start(options, &setup, &options.directory).await?;
    let leader = cluster.leader().await.context("no leader")?;
    for id in [LEASE, OTHER_LEASE] {
        let grant = pb::LeaseGrantRequest { id, ttl: 600 };
        cluster.probe(leader).lease().lease_grant(grant).await?;
    }
    let stage = Stage {
        cluster,
        leader,
        follower: (leader + 1) % 3,
    };
    tally.outcome("a late campaign undoes no proclaim", stage.campaign().await);
    tally.outcome(
        "a late resign spares the next leadership",
        stage.resign().await,
    );
    tally.outcome("a late unlock spares the next lock", stage.unlock().await);
    tally.outcome(
        "after a late lock, its retry still cleans up",
        stage.lock().await,
    );
    Ok(())
}

fn campaign(name: &'static str, value: &'static str) -> CampaignRequest {
    CampaignRequest {
        name: name.into(),
        lease: LEASE,
        value: value.into(),
    }
}

fn lock(name: &'static str, lease: i64) -> LockRequest {
    let name = name.into();
    LockRequest { name, lease }
}

impl Stage {
    fn elections(&self, member: usize) -> ElectionClient<Channel> {
        ElectionClient::new(self.cluster.probe(member).channel())
    }

    fn locks(&self, member: usize) -> LockClient<Channel> {
        LockClient::new(self.cluster.probe(member).channel())
    }

    /// Gives up a call at the follower, whose write stays in the link.
    async fn hold(&self, call: impl Future<Output: Debug>) -> anyhow::Result<()> {
        self.deliver().await?;
        self.cluster
            .links
            .set(self.follower, self.leader, Break::BlackHole);
        let result = timeout(PATIENCE, call).await;
        ensure!(result.is_err(), "the call has ended: {result:?}");
        Ok(())
    }

    /// Returns when the follower has applied all that it has sent.
    async fn deliver(&self) -> anyhow::Result<()> {
        self.cluster.links.repair();
        let put = pb::PutRequest {
            key: "barrier".into(),
            ..Default::default()
        };
        self.cluster.probe(self.follower).kv().put(put).await?;
        Ok(())
    }

    async fn key(&self, name: &str) -> anyhow::Result<Option<KeyValue>> {
        let read = convert::range(&format!("{name}/{LEASE:x}"), "", 0, 0, false);
        let found = self.cluster.probe(self.leader).kv().range(read).await?;
        Ok(found.into_inner().kvs.pop())
    }

    async fn campaign(&self) -> anyhow::Result<()> {
        let (mut late, mut timely) = (self.elections(self.follower), self.elections(self.leader));
        self.hold(late.campaign(campaign("campaign", "starting")))
            .await?;
        let won = timely.campaign(campaign("campaign", "starting")).await?;
        let (leader, value) = (won.into_inner().leader, Bytes::from("serving"));
        timely.proclaim(ProclaimRequest { leader, value }).await?;
        self.deliver().await?;
        let value = self
            .key("campaign")
            .await?
            .context("the key is gone")?
            .value;
        ensure!(value == "serving", "the value is {value:?}");
        Ok(())
    }

    async fn resign(&self) -> anyhow::Result<()> {
        let (mut late, mut timely) = (self.elections(self.follower), self.elections(self.leader));
        let leader = timely
            .campaign(campaign("resign", "v"))
            .await?
            .into_inner()
            .leader;
        self.hold(late.resign(ResignRequest { leader })).await?;
        timely.campaign(campaign("resign", "v")).await?;
        self.deliver().await?;
        self.key("resign")
            .await?
            .context("the key is gone")
            .map(drop)
    }

    async fn unlock(&self) -> anyhow::Result<()> {
        let (mut late, mut timely) = (self.locks(self.follower), self.locks(self.leader));
        let key = timely.lock(lock("unlock", LEASE)).await?.into_inner().key;
        let unlock = UnlockRequest { key };
        self.hold(late.unlock(unlock.clone())).await?;
        timely.unlock(unlock.clone()).await?;
        timely.lock(lock("unlock", LEASE)).await?;
        self.deliver().await?;
        self.key("unlock").await?.context("the key is gone")?;
        late.unlock(unlock).await?;
        ensure!(
            self.key("unlock").await?.is_none(),
            "a timely unlock has left the key"
        );
        Ok(())
    }

    async fn lock(&self) -> anyhow::Result<()> {
        let (mut late, mut timely) = (self.locks(self.follower), self.locks(self.leader));
        timely.lock(lock("lock", OTHER_LEASE)).await?;
        self.hold(late.lock(lock("lock", LEASE))).await?;
        let retry = tokio::spawn(async move { timely.lock(lock("lock", LEASE)).await });
        let waits = async || Ok(self.key("lock").await?.is_some());
        wait_async("the retry waits", HEAL_TIMEOUT, sleep, waits).await?;
        self.deliver().await?;
        retry.abort();
        let is_gone = async || Ok(self.key("lock").await?.is_none());
        wait_async("the key is gone", HEAL_TIMEOUT, sleep, is_gone)
            .await
            .map(drop)
    }
}
