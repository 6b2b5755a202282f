//! `cargo xtask bench failover`: what etcd's Go client sees when a member stops, dies or freezes.

use std::path::Path;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use rustix::process::Signal;
use xtask::peers;

use crate::client::block_on;
use crate::kubernetes::GoClient;
use crate::product::{ETCD, Product, RunningCluster, START_LIMIT, clear_folder};
use crate::readings::Readings;
use crate::report::Spread;
use crate::workloads::ClusterSetup;

const QUANTITIES: [&str; 4] = [
    "pause",
    "slowest call",
    "failed calls",
    "failed calls to the lost member",
];

#[derive(Args)]
pub struct Options {
    /// How often each event happens in each cluster
    #[arg(long, default_value_t = 20)]
    events: usize,
    #[arg(long, value_delimiter = ',', default_value = "stop,kill,freeze")]
    kinds: Vec<Event>,
    /// Leave etcd out
    #[arg(long)]
    alone: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Event {
    /// The leader and a follower in turn
    Stop,
    Kill,
    Freeze,
}

impl Event {
    fn title(self) -> &'static str {
        match self {
            Event::Stop => "planned stop",
            Event::Kill => "killed leader",
            Event::Freeze => "frozen leader",
        }
    }
}

pub fn run(options: &Options) -> Result<()> {
    let peers = peers::ensure(peers::ETCD)?;
    let etcd = Product {
        name: "etcd",
        program: peers.join("etcd"),
    };
    println!(
        "| event | quantity | {} | Mainstay |\n|---|---|---|---|",
        *ETCD
    );
    for (members, setup) in [(3, ClusterSetup::Empty), (5, ClusterSetup::FiveMembers)] {
        for event in &options.kinds {
            let of = |product: &Product| figures(product, setup, &peers, *event, options.events);
            let theirs = (!options.alone)
                .then(|| of(&etcd))
                .transpose()?
                .unwrap_or_default();
            let ours = of(&Product::mainstay()?)?;
            for ((quantity, theirs), ours) in QUANTITIES.iter().zip(theirs).zip(ours) {
                println!(
                    "| {members} members, {} | {quantity} | {theirs} | {ours} |",
                    event.title()
                );
            }
        }
    }
    Ok(())
}

/// The cells for [`QUANTITIES`].
fn figures(
    product: &Product,
    setup: ClusterSetup,
    peers: &Path,
    event: Event,
    count: usize,
) -> Result<[String; 4]> {
    let mut running = RunningCluster::start(product, setup, peers, 1.0)?;
    let measured = (0..count)
        .map(|number| measure(&mut running, event, number))
        .collect::<Result<Vec<_>>>()?;
    drop(running);
    clear_folder(product.name)?;
    let column = |name: &str| {
        Vec::from_iter(
            measured
                .iter()
                .filter_map(|readings| readings.get(&format!("event.{name}"))),
        )
    };
    let pause = Spread::of(column("pause")).context("no event")?.median;
    let slowest = column("slowest").into_iter().fold(0.0, f64::max);
    let [failed, at_victim] = ["failed", "victim"].map(|name| column(name).iter().sum::<f64>());
    Ok([
        format!("{pause:.3} s"),
        format!("{slowest:.2} s"),
        failed.to_string(),
        at_victim.to_string(),
    ])
}

fn measure(running: &mut RunningCluster, event: Event, number: usize) -> Result<Readings> {
    let leader = running.find_leader()?;
    let mut endpoints = running.cluster.endpoints();
    let hits_leader = event != Event::Stop || number.is_multiple_of(2);
    let victim = endpoints
        .iter()
        .position(|endpoint| (*endpoint == leader) == hits_leader)
        .context("no such member")?;
    endpoints.swap(0, victim);
    let signal = match event {
        Event::Stop => Signal::TERM,
        Event::Kill => Signal::KILL,
        Event::Freeze => Signal::STOP,
    };
    let flags = format!(
        "--count=100 --victim={} --signal={} failover",
        running.pids()[victim],
        signal.as_raw()
    );
    let mut readings = Readings::default();
    block_on(GoClient::prepare(&endpoints, &flags)?.run(&mut readings, "event"))?;
    let member = &mut running.cluster.members[victim];
    member.kill()?;
    member.start()?;
    running.cluster.wait_until_serving(START_LIMIT)?;
    Ok(readings)
}
