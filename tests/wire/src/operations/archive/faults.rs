//! Writes at random while leaders, archivers and the bucket are killed. Each restored revision must equal
//! the reference model at that revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_client::kv::{Compare, Op};
use mainstay_client::{Client, Lease};
use mainstay_harness::background::Background;
use mainstay_harness::process::wait_async;
use mainstay_model::{Body, KeyValue, Range, Request, State, Txn};
use mainstay_proto::etcdserverpb::StatusRequest;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::fixture::{Fixture, WAIT};
use crate::operations::snapshot::Product;
use crate::support::options::Options;

const WRITES_PER_ROUND: usize = 60;
const TTL: Duration = Duration::from_secs(3000);
/// Every write also changes this key. So a write can be repeated, and happens only once.
const COUNTER: &str = "counter";

pub async fn run(options: &Options, rounds: usize, restores: usize) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 3).await?;
    fixture.use_bucket(options).await?;
    let mut writer = Writer {
        client: fixture.client.clone(),
        random: StdRng::seed_from_u64(options.flags.seed.unwrap_or(1)),
        leases: BTreeMap::new(),
        states: vec![State::default()],
    };
    writer.add_lease().await?;
    writer.write().await?;
    let first = writer.states.len() - 1;
    let mut archivers = vec![fixture.archiver().await?];
    for round in 0..rounds {
        writer.add_lease().await?;
        begin_fault(&mut fixture, &mut archivers, round, &mut writer.random).await?;
        writer.write().await?;
        end_fault(&mut fixture, &mut archivers).await?;
    }
    fixture.wait_archived(writer.revision()).await?;
    let status = fixture.output(&["status"]).await?;
    ensure!(status.matches("timeline ").count() == 1, "{status}");
    for _ in 0..restores {
        let at = writer.random.random_range(first..writer.states.len());
        compare(&fixture, &writer.states[at], &writer.leases).await?;
    }
    println!(
        "      {restores} restores of {} revisions equal the model",
        writer.revision()
    );
    Ok(())
}

async fn compare(fixture: &Fixture, model: &State, leases: &Leases) -> Result<()> {
    let revision = model.revision;
    let flags = [&format!("--revision={revision}"), "--keep-revision"];
    let (_cluster, restored) = fixture.restore(Product::Mainstay, &flags).await?;
    let all = restored.get("").prefix().await?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let found = Vec::from_iter(all.kvs.iter().map(|kv| KeyValue {
        key: text(&kv.key),
        value: text(&kv.value),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }));
    let range = Range {
        range_end: "\0".into(),
        ..Range::default()
    };
    let expected = model.evaluate(&Request::Range(range)).body;
    ensure!(
        all.revision == revision && matches!(&expected, Body::Range { kvs, .. } if *kvs == found),
        "revision {revision}: found {all:?}, expected {expected:?}"
    );
    let used = BTreeSet::from_iter(found.iter().map(|kv| kv.lease));
    for (id, (ttl, _)) in leases.iter().filter(|(id, _)| used.contains(id)) {
        let found = restored.granted_ttl(*id).await?;
        ensure!(
            found == Some(*ttl),
            "lease {id:x} has {found:?}, not {ttl:?}"
        );
    }
    Ok(())
}

/// Every kind of fault comes once, and the rest at random.
pub async fn begin_fault(
    fixture: &mut Fixture,
    archivers: &mut Vec<Background>,
    round: usize,
    random: &mut StdRng,
) -> Result<()> {
    match if round < 4 {
        round
    } else {
        random.random_range(0..4)
    } {
        0 => kill_leader(fixture).await?,
        1 => archivers.clear(),
        2 => archivers.push(fixture.archiver().await?),
        _ => fixture.bucket()?.kill(),
    }
    Ok(())
}

pub async fn end_fault(fixture: &mut Fixture, archivers: &mut Vec<Background>) -> Result<()> {
    fixture.bucket()?.start().await?;
    fixture.cluster.start_all().await?;
    if archivers.is_empty() {
        archivers.push(fixture.archiver().await?);
    }
    Ok(())
}

async fn kill_leader(fixture: &mut Fixture) -> Result<()> {
    for at in 0..fixture.cluster.members.len() {
        let status = fixture
            .cluster
            .connect(at)
            .await?
            .maintenance
            .status(StatusRequest::default())
            .await?
            .into_inner();
        if status
            .header
            .is_some_and(|header| header.member_id == status.leader)
        {
            return fixture.cluster.members[at].kill();
        }
    }
    anyhow::bail!("there is no leader")
}

type Leases = BTreeMap<i64, (Duration, Lease)>;

/// Makes each write in the cluster and in the model.
struct Writer {
    client: Client,
    random: StdRng,
    leases: Leases,
    /// The model after each revision.
    states: Vec<State>,
}

impl Writer {
    fn revision(&self) -> i64 {
        self.states.last().map_or(0, |state| state.revision)
    }

    async fn add_lease(&mut self) -> Result<()> {
        let ttl = TTL + Duration::from_secs(self.leases.len() as u64);
        let lease = self.client.lease(ttl).await?;
        self.leases.insert(lease.id(), (ttl, lease));
        Ok(())
    }

    fn operation(&mut self, key: &str) -> (Op, Request) {
        let value = format!("after {}", self.revision());
        let lease = self.random.random_range(0..self.leases.len() * 2);
        let lease = self.leases.keys().nth(lease).copied().unwrap_or(0);
        match self.random.random_ratio(1, 4) {
            true => (Op::delete(key), Request::delete(key, "", false)),
            false => (
                Op::put_leased(key, &*value, lease),
                Request::put_with_lease(key, &value, lease),
            ),
        }
    }

    async fn write(&mut self) -> Result<()> {
        for _ in 0..WRITES_PER_ROUND {
            let mut operations = vec![(Op::put(COUNTER, ""), Request::put(COUNTER, ""))];
            let keys = BTreeSet::from_iter((0..3).map(|_| self.random.random_range(0..60)));
            operations.extend(keys.iter().map(|key| self.operation(&format!("k/{key}"))));
            let (sent, success): (Vec<Op>, Vec<Request>) = operations.into_iter().unzip();
            let mut state = self.states.last().context("no state")?.clone();
            let before = state.get(COUNTER).map_or(0, |kv| kv.mod_revision);
            wait_async("a write", WAIT, sleep, async || {
                let txn = self
                    .client
                    .txn()
                    .when(Compare::unchanged_since(COUNTER, before));
                let txn = sent.iter().cloned().fold(txn, |txn, op| txn.then(op));
                Ok(txn.await.is_ok())
            })
            .await?;
            let effect = state.evaluate(&Request::Txn(Txn {
                success,
                ..Txn::default()
            }));
            state.advance(&effect.events);
            self.states.push(state);
        }
        Ok(())
    }
}
