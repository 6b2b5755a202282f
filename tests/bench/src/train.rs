//! The load from which profile-guided optimisation learns (`tests/xtask/src/dist/pgo.rs`). It needs neither etcd nor Go.
//!
//! The compiler optimises for size what this load never runs, so the load has a little of everything. Its keys, sizes and
//! rates differ from those of the benchmarks, so that these do not measure a server that was tuned for them.

mod actions;

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::{join_all, try_join_all};
use mainstay_client::Client;
use mainstay_client::access::Permission;
use tokio::time::sleep;
use xtask::paths;

use self::actions::{Actor, Mix, ROOT_PREFIX};
use crate::client::block_on;
use crate::product::{Product, RunningCluster};
use crate::workloads::ClusterSetup;

/// Each user has the role of the same name.
const ADMIN: &str = "root";
const USER: &str = "shop";
const PASSWORD: &str = "password of the training";
/// An instrumented server is slow, and the builder may be too.
const DEADLINE: Duration = Duration::from_secs(60);
/// A compaction can overtake a slow read, and a busy machine can cause an election.
const FAILED_SHARE_MAX: f64 = 0.02;
const WATCHED_TENANTS: u64 = 5;

struct Phase {
    seconds: f64,
    actors: usize,
    /// After each action of an actor.
    pause: Duration,
    mix: Mix,
}

/// The history is compacted after each phase.
#[rustfmt::skip]
const PHASES: [Phase; 5] = [
    Phase { seconds: 3.0, actors: 240, pause: Duration::ZERO, mix: actions::WRITES },
    Phase { seconds: 4.0, actors: 3, pause: Duration::from_millis(4), mix: actions::WRITES },
    Phase { seconds: 4.0, actors: 36, pause: Duration::ZERO, mix: actions::EVERYTHING },
    Phase { seconds: 3.0, actors: 6, pause: Duration::from_millis(9), mix: actions::EVERYTHING },
    Phase { seconds: 3.0, actors: 75, pause: Duration::ZERO, mix: actions::WRITES },
];

/// Loads three members without TLS, and then three with TLS and passwords. All members exit normally.
pub fn run(scale: f64) -> Result<()> {
    let product = Product {
        name: "training",
        ..Product::mainstay()?
    };
    for setup in [ClusterSetup::Empty, ClusterSetup::Tls] {
        let mut cluster = RunningCluster::start(&product, setup, &paths::peers()?, scale)?;
        block_on(load(&cluster))?;
        cluster.restart()?;
        cluster.stop()?;
    }
    Ok(())
}

async fn load(cluster: &RunningCluster) -> Result<()> {
    let endpoints = &cluster.client.endpoints;
    let first = endpoints.first().context("no member")?;
    if cluster.certificates.is_some() {
        enable_authentication(&connect(cluster, first, None)?).await?;
    }
    let admin = connect(cluster, first, Some(ADMIN))?;
    let clients = endpoints
        .iter()
        .map(|endpoint| connect(cluster, endpoint, Some(USER)));
    let clients = clients.collect::<Result<Vec<_>>>()?;
    let phases = async {
        for phase in &PHASES {
            let old_revision = admin.put("phase", "").await?.revision;
            run_phase(phase, cluster, &clients, old_revision).await?;
            admin.maintenance().hash(0).await?;
            admin.maintenance().compact(old_revision).await?;
        }
        let mut backup = admin.maintenance().snapshot().await?;
        while backup.next().await?.is_some() {}
        Ok(())
    };
    tokio::select! {
        outcome = phases => outcome,
        outcome = try_join_all(clients.iter().map(follow)) => outcome.map(drop),
    }
}

/// A cluster without TLS has no users.
fn connect(cluster: &RunningCluster, endpoint: &str, user: Option<&str>) -> Result<Client> {
    let mut builder = Client::builder().endpoint(endpoint).deadline(DEADLINE);
    if let Some(certificates) = &cluster.certificates {
        builder = builder.tls(certificates.client_files());
        if let Some(user) = user {
            builder = builder.user(user, PASSWORD);
        }
    }
    Ok(builder.build()?)
}

async fn enable_authentication(client: &Client) -> Result<()> {
    let access = client.access();
    for name in [ADMIN, USER] {
        access.add_user(name, PASSWORD).await?;
        access.add_role(name).await?;
        access.grant_role(name, name).await?;
    }
    let permission = Permission::read_write().prefix(ROOT_PREFIX);
    access.grant_permission(USER, permission).await?;
    Ok(access.enable().await?)
}

/// Watches all keys, and those of some tenants with their previous values. Returns only if a watch fails.
async fn follow(client: &Client) -> Result<()> {
    let of_tenant = |tenant| client.watch(actions::tenant_prefix(tenant)).with_previous();
    let watches = (0..WATCHED_TENANTS).map(of_tenant);
    let watches = watches.chain([client.watch(ROOT_PREFIX)]);
    let followed = watches.map(|watch| async {
        let mut watch = watch.prefix().await?;
        loop {
            watch.next().await.context("a watch has ended")??;
        }
    });
    try_join_all(followed).await.map(|_: Vec<()>| ())
}

async fn run_phase(
    phase: &Phase,
    cluster: &RunningCluster,
    clients: &[Client],
    old_revision: i64,
) -> Result<()> {
    let end = Instant::now() + Duration::from_secs_f64(phase.seconds * cluster.scale);
    let failures = RefCell::new(Vec::new());
    let act = async |number: usize, client: &Client| {
        let mut actor = Actor::new(client, number, old_revision, cluster.certificates.is_none());
        let mut actions = 0;
        while Instant::now() < end {
            if let Err(error) = actor.act(phase.mix).await {
                failures.borrow_mut().push(error);
            }
            actions += 1;
            if !phase.pause.is_zero() {
                sleep(phase.pause).await;
            }
        }
        actions
    };
    let actors = clients.iter().cycle().take(phase.actors).enumerate();
    let done = join_all(actors.map(|(number, client)| act(number, client))).await;
    let (actions, failures) = (done.into_iter().sum::<usize>(), failures.into_inner());
    println!("training: {actions} actions of {} clients", phase.actors);
    if let Some(first) = failures.first() {
        let report = format!(
            "{} actions have failed, the first with: {first:#}",
            failures.len()
        );
        ensure!(
            failures.len() as f64 <= FAILED_SHARE_MAX * actions as f64,
            report
        );
        eprintln!("{report}");
    }
    Ok(())
}
