//! `cargo xtask bench migrate`: the pause of a live migration under a real API server, and the lag at etcd's full rate of puts.

pub mod locks;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_harness::api_server::{ApiServer, TOKEN};
use mainstay_harness::background::Background;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::{cluster, command, process};
use xtask::peers;

use crate::client::block_on;
use crate::kubernetes::GoClient;
use crate::product::{Product, RunningCluster, START_LIMIT, clear_folder};
use crate::readings::Readings;
use crate::report::Spread;
use crate::workloads::ClusterSetup;

/// It has no effect without authentication.
const LOGIN: &str = "--user=root:secret";
const VALUE_BYTES: f64 = 20_000.0;
/// Each renews its lease every ten seconds, so one write is due every 20 ms.
const NODES: f64 = 500.0;
const PUTS: f64 = 200_000.0;

struct Data {
    name: &'static str,
    bytes: f64,
    leases: f64,
    /// Of the load. The switch begins after a third of it.
    seconds: u64,
}

const ROWS: [Data; 3] = [
    Data {
        name: "100 MB",
        bytes: 1e8,
        leases: 0.0,
        seconds: 12,
    },
    Data {
        name: "2 GB",
        bytes: 2e9,
        leases: 0.0,
        seconds: 105,
    },
    Data {
        name: "50,000 leases",
        bytes: 1e6,
        leases: 50_000.0,
        seconds: 36,
    },
];

pub fn run(rounds: u32, scale: f64) -> Result<()> {
    let peers = peers::ensure(peers::STORE)?;
    let mut table =
        "| in etcd | fence to opening, s | longest write of the API server, s |\n|---|---|---|\n"
            .to_owned();
    for data in &ROWS {
        table += &row(data.name, rounds, 2, || measure_pause(&peers, data, scale))?;
    }
    table += "\n| load | puts per second | highest lag, s |\n|---|---|---|\n";
    table += &row("1,000 clients", rounds, 1, || measure_lag(&peers, scale))?;
    println!("\n{table}");
    ["etcd", "mainstay"]
        .into_iter()
        .try_for_each(|name| clear_folder(name).map(drop))
}

fn row(
    name: &str,
    rounds: u32,
    decimals: usize,
    measure: impl Fn() -> Result<[f64; 2]>,
) -> Result<String> {
    let measured = (0..rounds).map(|_| measure().inspect(|values| println!("{name}: {values:?}")));
    let measured: Vec<[f64; 2]> = measured.collect::<Result<_>>()?;
    let mut line = format!("| {name} |");
    for column in 0..2 {
        let Spread { min, median, max } =
            Spread::of(measured.iter().map(|values| values[column]).collect())
                .context("no round")?;
        line += &format!(" {median:.decimals$} ({min:.decimals$} to {max:.decimals$}) |");
    }
    Ok(line + "\n")
}

fn start_etcd(peers: &Path, scale: f64) -> Result<RunningCluster> {
    let etcd = Product {
        name: "etcd",
        program: peers.join("etcd"),
    };
    RunningCluster::start(&etcd, ClusterSetup::Empty, peers, scale)
}

/// Three members that follow etcd.
struct Standby {
    _follower: Background,
    members: Vec<Member>,
    log: PathBuf,
}

fn migrate(action: &str, etcd: &RunningCluster, members: &[Member]) -> Command {
    let mut command = Command::new(&members[0].program);
    command.args([
        "migrate",
        action,
        LOGIN,
        "--from-user=root:secret",
        "--from-endpoints",
        &etcd.client.endpoints.join(","),
    ]);
    command.args([
        "--endpoints",
        &Vec::from_iter(members.iter().map(Member::endpoint)).join(","),
    ]);
    command
}

impl Standby {
    fn urls_with(&self, etcd: &RunningCluster) -> Vec<String> {
        let members = etcd.cluster.members.iter().chain(&self.members);
        members.map(Member::client_url).collect()
    }

    fn start(etcd: &RunningCluster) -> Result<Standby> {
        let program = Product::mainstay()?.program;
        let folder = clear_folder("mainstay")?;
        fs::create_dir_all(&folder)?;
        let backup = folder.join("etcd.db");
        command::output(
            Command::new(&program)
                .args([
                    "snapshot",
                    "save",
                    LOGIN,
                    "--endpoints",
                    &etcd.client.endpoints[0],
                ])
                .arg(&backup),
        )?;
        let mut members = cluster::new_members(&program, &folder, 3, free_port)?;
        cluster::form(&mut members);
        for member in &mut members {
            let shared = [
                "--name=",
                "--data-dir=",
                "--initial-cluster=",
                "--initial-advertise",
            ];
            let flags = member
                .flags
                .iter()
                .filter(|flag| shared.iter().any(|name| flag.starts_with(name)));
            command::output(
                Command::new(&program)
                    .args(["snapshot", "restore", "--standby"])
                    .arg(&backup)
                    .args(flags),
            )?;
            member.set_flags(["--quota-backend-bytes=8589934592".to_owned()]);
        }
        members.iter_mut().try_for_each(Member::start)?;
        cluster::wait_until_serving(&mut members, START_LIMIT)?;
        let log = folder.join("run.log");
        let mut follower = Background::start(&mut migrate("run", etcd, &members), &log)?;
        process::wait_until("the standby is ready", START_LIMIT, || {
            follower
                .check_running()
                .with_context(|| follower.log_tail())?;
            Ok(fs::read_to_string(&log)?.contains("ready for"))
        })?;
        Ok(Standby {
            _follower: follower,
            members,
            log,
        })
    }
}

fn number_after(text: &str, label: &str) -> Option<f64> {
    text.split_once(label)?
        .1
        .split_whitespace()
        .next()?
        .parse()
        .ok()
}

fn measure_pause(peers: &Path, data: &Data, scale: f64) -> Result<[f64; 2]> {
    let mut etcd = start_etcd(peers, scale)?;
    let keys = etcd.scaled(data.bytes / VALUE_BYTES);
    etcd.run_benchmark(
        4,
        50,
        &format!(
            "put --sequential-keys --total={keys} --key-space-size={keys} --val-size={VALUE_BYTES}"
        ),
    )?;
    block_on(grant_leases(&etcd, etcd.scaled(data.leases)))?;
    let standby = Standby::start(&etcd)?;

    let urls = standby.urls_with(&etcd);
    let datastore = [format!("--etcd-servers={}", urls.join(","))];
    let server = ApiServer::start(
        &peers.join("kube-apiserver"),
        &etcd.client.folder,
        Ipv4Addr::LOCALHOST.into(),
        &datastore,
    )?;
    let duration = Duration::from_secs(data.seconds);
    let flags = format!(
        "--token={TOKEN} --count={} --duration={duration:?} nodes",
        etcd.scaled(NODES)
    );
    let client = GoClient::prepare(&[server.address.to_string()], &flags)
        .with_context(|| server.process.log_tail())?;

    let (output, readings) = switch_under(client, "nodes", duration, &etcd, &standby)?;
    ensure!(
        readings.get("nodes.restarts") == Some(0.0),
        "the API server has ended a watch, or filled a cache again"
    );
    let longest = readings.get("nodes.longest").context("no longest write")?;
    Ok([
        number_after(&output, "paused for").context(output)?,
        longest / 1000.0,
    ])
}

/// Switches after a third of the load. Returns what the switch has printed.
fn switch_under(
    client: GoClient,
    name: &str,
    duration: Duration,
    etcd: &RunningCluster,
    standby: &Standby,
) -> Result<(String, Readings)> {
    let pids = Vec::from_iter(etcd.pids().iter().map(u32::to_string)).join(" ");
    let mut switch = migrate("switch", etcd, &standby.members);
    switch.arg(format!("--stop-command=kill -KILL {pids}"));
    let mut readings = Readings::default();
    let output = block_on(async {
        let mut load = std::pin::pin!(client.run(&mut readings, name));
        let switched = async {
            tokio::time::sleep(duration / 3).await;
            tokio::task::spawn_blocking(move || command::output(&mut switch)).await?
        };
        tokio::select! {
            output = switched => load.await.and(output),
            ended = &mut load => bail!("the load has ended before the switch: {ended:?}"),
        }
    })?;
    Ok((output, readings))
}

/// Each lease has one key.
async fn grant_leases(etcd: &RunningCluster, count: u64) -> Result<()> {
    let client = etcd_client::Client::connect(&etcd.client.endpoints, None).await?;
    let grant = async |number: u64| {
        let mut client = client.clone();
        let with_lease =
            etcd_client::PutOptions::new().with_lease(client.lease_grant(3600, None).await?.id());
        client
            .put(format!("leased/{number}"), "v", Some(with_lease))
            .await
            .map(drop)
    };
    Ok(stream::iter(0..count)
        .map(grant)
        .buffer_unordered(500)
        .try_collect()
        .await?)
}

fn measure_lag(peers: &Path, scale: f64) -> Result<[f64; 2]> {
    let mut etcd = start_etcd(peers, scale)?;
    let standby = Standby::start(&etcd)?;
    let puts = etcd.scaled(PUTS);
    let (summary, _) = etcd.run_benchmark(
        100,
        1000,
        &format!("put --total={puts} --key-space-size=100000 --val-size=256"),
    )?;
    let caught_up = format!("revision {}, 0 behind", puts + 1);
    process::wait_until(&caught_up, START_LIMIT, || {
        Ok(fs::read_to_string(&standby.log)?.contains(&caught_up))
    })?;
    let log = fs::read_to_string(&standby.log)?;
    let highest = log
        .lines()
        .filter_map(|line| number_after(line, ", lag"))
        .reduce(f64::max);
    Ok([summary.per_second, highest.context("no lag")?])
}
