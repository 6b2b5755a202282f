//! A cluster with members of the previous release and of this build keeps equal data in all stores.

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb::LeaseGrantRequest;
use rand::SeedableRng;
use rand::rngs::StdRng;
use xtask::release;

use super::hosting::{self, Hosting, ROOT};
use super::limits::{NO_SPACE, fill};
use super::search::TENANT;
use super::search::calls::{Calls, Manner};
use super::search::data::{self, Data};
use super::search::requests::Case;
use crate::support::cluster::{self, with_exit_reports};
use crate::support::command;
use crate::support::options::Options;

const CASES: usize = 60;

pub async fn run(options: &Options, seed: u64) -> Result<()> {
    let plan = hosting::plan(options, 3).flag("--quota-backend-bytes=40000000");
    let mut hosting = Hosting::start(&plan, &[TENANT, "a", "b"]).await?;
    let old = &mut hosting.cluster.members[2];
    cluster::stop(old).await?;
    old.program = release::server(release::PREVIOUS)?;
    old.start()?;
    hosting.act_as(ROOT)?;
    hosting.cluster.wait_ready().await?;
    let result = change_everything(&mut hosting, seed).await;
    with_exit_reports(result, std::slice::from_mut(&mut hosting.cluster))
}

async fn change_everything(hosting: &mut Hosting, seed: u64) -> Result<()> {
    generate(hosting, &mut StdRng::seed_from_u64(seed)).await?;
    expect_equal(hosting).await.context("after the generator")?;

    let (a, b) = (hosting.client("a")?, hosting.client("b")?);
    hosting
        .store("update a --quota=500kB --memory=100kB")
        .await?;
    hosting.store("backup a a.db").await?;
    fill(&a, 100_000, NO_SPACE).await?;
    expect_equal(hosting).await.context("with a full store")?;
    hosting.store("update a --quota=2MB").await?;
    fill(&a, 0, "exceed its memory").await?;
    expect_equal(hosting).await.context("after an update")?;
    hosting.store("restore a a.db --replace").await?;
    hosting.client("a")?.put("k", "restored").await?;
    expect_equal(hosting).await.context("after a restore")?;
    fill(&b, 1_000_000, NO_SPACE).await?;
    expect_equal(hosting).await.context("with a full cluster")
}

async fn generate(hosting: &mut Hosting, random: &mut StdRng) -> Result<()> {
    let client = hosting.client(TENANT)?;
    Data::new(client.clone(), false).await?;
    let mut connections = Vec::new();
    for member in 0..3 {
        connections.push(hosting.act_as(TENANT)?.connect(member).await?);
    }
    let lease = LeaseGrantRequest {
        id: data::LEASE,
        ttl: 3600,
    };
    connections[0].lease.lease_grant(lease).await?;
    for (letter, lease) in [("k", 0), ("l", data::LEASE), ("v", 0)] {
        data::put_many(&connections[0], letter, 0..30, 100, lease).await?;
    }
    for number in 0..CASES {
        let case = Case::draw(random, 4);
        let mut call = Calls::start(&connections[number % 3..], &case, 1, Manner::Read);
        call.settle().await;
    }
    Ok(())
}

async fn expect_equal(hosting: &mut Hosting) -> Result<()> {
    let mut compare = hosting.program("store hashes");
    compare.args(hosting.act_as(ROOT)?.command_flags());
    let lines = command::output(&mut compare).await?;
    ensure!(lines.matches(": equal at").count() == 4, "{lines}");
    Ok(())
}
