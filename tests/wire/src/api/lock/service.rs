use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::StreamExt;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use mainstay_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
    election_client::ElectionClient,
};
use mainstay_proto::v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient};
use tokio::io::AsyncWriteExt;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Channel;

use crate::compare::results::compare_servers;
use crate::support::cluster::{Cluster, Plan};
use crate::support::http_endpoint::{HttpEndpoint, Stream};
use crate::support::options::Options;
use crate::support::plain_http::{metric, watch_streams};
use crate::support::target::{Connection, Target};

/// How long an expected change may take.
const WAIT: Duration = Duration::from_secs(15);
/// How long to check that something does not happen.
const SILENCE: Duration = Duration::from_millis(300);

/// One server and its connections.
pub struct Side {
    pub cluster: Cluster,
    target: Target,
}

/// The outcome of a step as text, for the comparison.
type Step = Result<String>;

impl Side {
    fn at(&self, member: usize) -> &Connection {
        self.target.at(member)
    }

    fn lock(&self, member: usize) -> LockClient<Channel> {
        LockClient::new(self.at(member).channel.clone())
    }

    fn election(&self, member: usize) -> ElectionClient<Channel> {
        ElectionClient::new(self.at(member).channel.clone())
    }

    async fn grant(&self, id: i64, ttl: i64) -> Result<()> {
        let grant = pb::LeaseGrantRequest { id, ttl };
        self.at(0).lease.clone().lease_grant(grant).await?;
        Ok(())
    }

    /// The number of keys below a prefix that ends with a slash.
    async fn count(&self, prefix: &str) -> Result<i64> {
        let range = pb::RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: prefix.replace('/', "0").into(),
            count_only: true,
            ..Default::default()
        };
        let response = self.at(0).kv.clone().range(range).await?;
        Ok(response.into_inner().count)
    }

    async fn wait_for_count(&self, prefix: &str, expected: i64) -> Result<()> {
        let what = format!("there are {expected} keys below {prefix}");
        wait_async(&what, WAIT, tokio::time::sleep, async || {
            Ok(self.count(prefix).await? == expected)
        })
        .await
        .map(drop)
    }

    /// Waits until this many contenders watch the key before their own. The key of a contender shows earlier, and stays
    /// with its lease if the client leaves before the server has read the result of the put.
    async fn wait_for_watchers(&self, expected: u32) -> Result<()> {
        let endpoint = self.cluster.http_endpoint(0);
        let what = format!("{expected} contenders wait");
        wait_async(&what, WAIT, tokio::time::sleep, async || {
            let watchers = metric(&endpoint, "etcd_debugging_mvcc_watcher_total ").await?;
            Ok(watchers == Some(expected.into()))
        })
        .await
        .map(drop)
    }

    /// Acquires a lock in the background.
    fn acquire_in_background(&self, member: usize, name: &str, lease: i64) -> JoinHandle<Step> {
        let (mut client, name) = (self.lock(member), name.to_owned());
        tokio::spawn(async move { Ok(acquire(&mut client, &name, lease).await) })
    }
}

/// Acquires a lock. Returns its key and revision, or the error, as text.
async fn acquire(client: &mut LockClient<Channel>, name: &str, lease: i64) -> String {
    let name = Bytes::copy_from_slice(name.as_bytes());
    match client.lock(LockRequest { name, lease }).await {
        Ok(response) => {
            let response = response.into_inner();
            let key = String::from_utf8_lossy(&response.key).into_owned();
            let revision = response.header.map(|header| header.revision);
            format!("{key} at {revision:?}")
        }
        Err(status) => describe(&status),
    }
}

/// Releases a lock. Returns the revision, or the error, as text.
async fn release(client: &mut LockClient<Channel>, key: &str) -> String {
    let key = Bytes::copy_from_slice(key.as_bytes());
    match client.unlock(UnlockRequest { key }).await {
        Ok(response) => {
            let header = response.into_inner().header;
            format!("unlocked at {:?}", header.map(|header| header.revision))
        }
        Err(status) => describe(&status),
    }
}

fn describe(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

/// Runs the same steps on a cluster of each server and compares the results.
pub async fn compare(
    options: &Options,
    size: usize,
    steps: impl AsyncFn(&Side) -> Result<Vec<String>>,
) -> Result<()> {
    let results = compare_servers(options, async |binary: &Path, label| {
        let plan = Plan::new(binary, label, size).tls(options.flags.tls);
        let cluster = Cluster::start(&plan).await?;
        let target = Target::open(&cluster).await?;
        steps(&Side { cluster, target }).await.context(label)
    });
    results.await.map(drop)
}

pub async fn lock(options: &Options) -> Result<()> {
    compare(options, 1, async |side| {
        let mut client = side.lock(0);
        let mut steps = Vec::new();
        side.grant(0x100, 500).await?;
        side.grant(0x101, 500).await?;
        steps.push(acquire(&mut client, "l", 0x100).await);
        let waiting = side.acquire_in_background(0, "l", 0x101);
        side.wait_for_count("l/", 2).await?;
        tokio::time::sleep(SILENCE).await;
        ensure!(!waiting.is_finished(), "two clients own the lock");
        steps.push(release(&mut client, "l/100").await);
        steps.push(waiting.await??);
        steps.push(release(&mut client, "l/100").await);
        steps.push(release(&mut client, "l/101").await);
        steps.push(release(&mut client, "").await);
        steps.push(acquire(&mut client, "l", 0x999).await);
        steps.push(acquire(&mut client, "l", -5).await);
        steps.push(acquire(&mut client, "", 0x100).await);
        // Another lock, whose name begins with the same letters.
        steps.push(acquire(&mut client, "l/", 0x100).await);
        steps.push(lock_without_lease(side, &mut client).await?);
        // The owner acquires the lock again without waiting. Only Mainstay writes the key then, so the revisions differ.
        let again = acquire(&mut client, "l/", 0x100).await;
        steps.extend(again.split(" at ").next().map(str::to_owned));
        Ok(steps)
    })
    .await
}

/// If the request has no lease, the server grants a lease of 60 seconds and attaches the lock's key to it.
async fn lock_without_lease(side: &Side, client: &mut LockClient<Channel>) -> Step {
    let acquired = acquire(client, "fresh", 0).await;
    let id = acquired
        .strip_prefix("fresh/")
        .and_then(|rest| rest.split(' ').next());
    let id = i64::from_str_radix(id.context("the key must contain the lease id")?, 16)?;
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    let mut client = side.at(0).lease.clone();
    let lease = client.lease_time_to_live(request).await?.into_inner();
    // The key contains the lease id, which differs between the servers. So compare only whether the
    // key has an id.
    let has_id = |key: &Bytes| key.len() > "fresh/".len();
    let keys: Vec<_> = lease.keys.iter().map(has_id).collect();
    Ok(format!("granted {} s, keys {keys:?}", lease.granted_ttl))
}

pub async fn election(options: &Options) -> Result<()> {
    compare(options, 1, async |side| {
        let mut client = side.election(0);
        let mut steps = Vec::new();
        side.grant(0x200, 500).await?;
        side.grant(0x201, 500).await?;
        let request = || LeaderRequest { name: "e".into() };
        steps.push(text(client.leader(request()).await));
        let mut observer = side.election(0);
        let observer_task = tokio::spawn(async move { observe(&mut observer).await });
        let first = campaign(&mut client, 0x200, "one").await;
        steps.push(format!("{first:?}"));
        let first = first.map_err(|text| anyhow::anyhow!(text))?;
        steps.push(text(client.leader(request()).await));
        // The leader campaigns again with another value, and stays the leader.
        steps.push(format!("{:?}", campaign(&mut client, 0x200, "two").await));
        let mut other = side.election(0);
        let second = tokio::spawn(async move { campaign(&mut other, 0x201, "three").await });
        side.wait_for_count("e/", 2).await?;
        let proclaim = |leader, value: &'static str| ProclaimRequest {
            leader,
            value: value.into(),
        };
        let leader = Some(first.clone());
        let stale_leader = Some(LeaderKey {
            rev: first.rev - 1,
            ..first
        });
        for request in [
            proclaim(leader.clone(), "four"),
            proclaim(None, "x"),
            proclaim(stale_leader.clone(), "x"),
        ] {
            steps.push(text(client.proclaim(request).await));
        }
        for leader in [
            stale_leader,
            None,
            Some(LeaderKey::default()),
            leader.clone(),
        ] {
            steps.push(text(client.resign(ResignRequest { leader }).await));
        }
        steps.push(format!("{:?}", second.await?));
        steps.push(text(client.proclaim(proclaim(leader, "x")).await));
        steps.push(text(client.leader(request()).await));
        let values = tokio::time::timeout(WAIT, observer_task).await;
        let values = values.context("the observer did not see the new leader")???;
        steps.push(format!("{values:?}"));
        Ok(steps)
    })
    .await
}

/// Collects the values that leaders proclaim, until "three", the last value of the test, arrives. The call of
/// `Observe` blocks until there is a leader: before that, etcd does not even send the response headers.
async fn observe(client: &mut ElectionClient<Channel>) -> Result<Vec<String>> {
    let request = LeaderRequest { name: "e".into() };
    let mut stream = client.observe(request).await?.into_inner();
    let mut values = Vec::new();
    while values.last().map(String::as_str) != Some("three") {
        let next = stream.next().await.context("the stream ended")??;
        let kv = next.kv.unwrap_or_default();
        values.push(String::from_utf8_lossy(&kv.value).into_owned());
    }
    Ok(values)
}

/// Campaigns in the election. Returns the leader key after the client has won, or the error as text.
async fn campaign(
    client: &mut ElectionClient<Channel>,
    lease: i64,
    value: &'static str,
) -> Result<LeaderKey, String> {
    let request = CampaignRequest {
        name: "e".into(),
        lease,
        value: value.into(),
    };
    match client.campaign(request).await {
        Ok(response) => response.into_inner().leader.ok_or("no leader".to_owned()),
        Err(status) => Err(describe(&status)),
    }
}

/// A response or an error as text, without the cluster id, the member id and the term.
fn text<T: std::fmt::Debug>(response: Result<tonic::Response<T>, Status>) -> String {
    match response {
        Ok(response) => {
            let mut text = format!("{:?}", response.into_inner());
            for id in ["cluster_id: ", "member_id: ", "raft_term: "] {
                if let Some((before, after)) = text.split_once(id) {
                    let after = after.trim_start_matches(|digit: char| digit.is_ascii_digit());
                    text = format!("{before}{after}");
                }
            }
            text
        }
        Err(status) => describe(&status),
    }
}

/// Many clients acquire the same lock, on all members of a cluster. Each owner reads a counter and
/// writes it back, so two owners at the same time would lose an increment.
pub async fn contention(options: &Options) -> Result<()> {
    const CLIENTS: i64 = 12;
    const ROUNDS: i64 = 3;
    compare(options, 3, async |side| {
        let mut clients = Vec::new();
        for client in 0..CLIENTS {
            side.grant(0x300 + client, 500).await?;
        }
        for client in 0..CLIENTS {
            let member = client as usize % 3;
            let (mut lock, mut kv) = (side.lock(member), side.at(member).kv.clone());
            clients.push(tokio::spawn(async move {
                for _ in 0..ROUNDS {
                    let acquired = acquire(&mut lock, "many", 0x300 + client).await;
                    let key = format!("many/{:x}", 0x300 + client);
                    ensure!(acquired.starts_with(&key), "{acquired}");
                    count_up(&mut kv).await?;
                    release(&mut lock, &key).await;
                }
                Ok(())
            }));
        }
        for client in clients {
            tokio::time::timeout(4 * WAIT, client)
                .await
                .context("a client never gets the lock")???;
        }
        let mut kv = side.at(1).kv.clone();
        let counted = counter(&mut kv).await?;
        let expected = CLIENTS * ROUNDS;
        ensure!(
            counted == expected,
            "the counter is {counted} instead of {expected}"
        );
        Ok(vec![format!("{} left", side.count("many/").await?)])
    })
    .await
}

type Kv = pb::kv_client::KvClient<Channel>;

async fn counter(kv: &mut Kv) -> Result<i64> {
    let range = pb::RangeRequest {
        key: "counter".into(),
        ..Default::default()
    };
    let kvs = kv.range(range).await?.into_inner().kvs;
    let Some(found) = kvs.first() else {
        return Ok(0);
    };
    Ok(std::str::from_utf8(&found.value)?.parse()?)
}

async fn count_up(kv: &mut Kv) -> Result<()> {
    let next = counter(kv).await? + 1;
    let put = pb::PutRequest {
        key: "counter".into(),
        value: next.to_string().into(),
        ..Default::default()
    };
    kv.put(put).await?;
    Ok(())
}

/// If a client disconnects while it waits, its key and its watch are removed. The test checks this for
/// gRPC clients and for an HTTP client.
pub async fn cancellation(options: &Options) -> Result<()> {
    compare(options, 1, async |side| {
        let mut client = side.lock(0);
        side.grant(0x400, 500).await?;
        side.grant(0x401, 500).await?;
        let mut steps = vec![acquire(&mut client, "c", 0x400).await];
        let endpoint = side.cluster.http_endpoint(0);
        let watches_before = watch_streams(&endpoint).await?;
        let waiting = [
            side.acquire_in_background(0, "c", 0),
            side.acquire_in_background(0, "c", 0x401),
        ];
        let socket = post(&endpoint, "/v3/lock/lock", r#"{"name":"Yw=="}"#).await?;
        side.wait_for_count("c/", 4).await?;
        side.wait_for_watchers(3).await?;
        for call in &waiting {
            call.abort();
        }
        side.wait_for_count("c/", 2).await?;
        drop(socket);
        side.wait_for_count("c/", 1).await?;
        side.wait_for_watchers(0).await?;
        let mut election = side.election(0);
        let result = campaign(&mut election, 0x400, "lead").await;
        result.map_err(anyhow::Error::msg)?;
        let mut other = side.election(0);
        let second = tokio::spawn(async move { campaign(&mut other, 0x401, "wait").await });
        side.wait_for_count("e/", 2).await?;
        side.wait_for_watchers(1).await?;
        second.abort();
        side.wait_for_count("e/", 1).await?;
        // Check only the subject: etcd counts the watches of its lock service differently.
        if side.cluster.label == "subject" {
            let what = "the watches of disconnected clients end";
            wait_async(what, WAIT, tokio::time::sleep, async || {
                Ok(watch_streams(&endpoint).await? == watches_before)
            })
            .await?;
            let mut lease_client = side.at(0).lease.clone();
            let list = lease_client.lease_leases(pb::LeaseLeasesRequest {}).await?;
            let count = list.into_inner().leases.len();
            ensure!(count == 2, "{count} leases, but the test granted two");
        }
        release(&mut client, "c/400").await;
        side.grant(0x402, 500).await?;
        let result = tokio::time::timeout(WAIT, acquire(&mut client, "c", 0x402)).await;
        let result = result.context("the free lock cannot be acquired")?;
        steps.push(result.split(' ').next().unwrap_or_default().to_owned());
        Ok(steps)
    })
    .await
}

/// Sends a request without waiting for the response. To cancel the request, drop the socket.
async fn post(endpoint: &HttpEndpoint, path: &str, body: &str) -> Result<Box<dyn Stream>> {
    let mut socket = endpoint.open().await?;
    let (host, length) = (endpoint.host(), body.len());
    let request =
        format!("POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await?;
    socket.flush().await?;
    Ok(socket)
}

/// If the lease of a waiting client is revoked, this client gets an error when the owner releases the
/// lock. When the lease of an owner expires, the next client gets the lock.
pub async fn expiry(options: &Options) -> Result<()> {
    compare(options, 1, async |side| {
        let mut client = side.lock(0);
        for id in [0x500, 0x501, 0x503] {
            side.grant(id, 500).await?;
        }
        let mut steps = vec![acquire(&mut client, "x", 0x500).await];
        let waiting = side.acquire_in_background(0, "x", 0x501);
        side.wait_for_count("x/", 2).await?;
        let revoke = pb::LeaseRevokeRequest { id: 0x501 };
        side.at(0).lease.clone().lease_revoke(revoke).await?;
        side.wait_for_count("x/", 1).await?;
        steps.push(release(&mut client, "x/500").await);
        let response = tokio::time::timeout(WAIT, waiting).await;
        steps.push(response.context("the waiting client got no response")???);
        // Grant this lease last, so that it does not expire before its client has the lock.
        side.grant(0x502, 2).await?;
        steps.push(acquire(&mut client, "y", 0x502).await);
        let next = tokio::time::timeout(WAIT, side.acquire_in_background(0, "y", 0x503)).await;
        steps.push(next.context("the lease of the owner did not expire")???);
        Ok(steps)
    })
    .await
}
