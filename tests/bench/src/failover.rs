//! `cargo xtask bench failover`: what etcd's Go client sees when a member stops, dies or freezes.

use std::path::Path;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use rustix::process::Signal;
use xtask::peers;

use crate::client::block_on;
use crate::kubernetes::GoClient;
use crate::product::{Product, RunningCluster, START_LIMIT, clear_folder};
use crate::readings::Readings;
use crate::report::Spread;
use crate::workloads::ClusterSetup;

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

pub fn run(options: &Options) -> Result<()> {
    let peers = peers::ensure(peers::ETCD)?;
    let mut products = vec![Product::mainstay()?];
    products.extend((!options.alone).then(|| Product {
        name: "etcd",
        program: peers.join("etcd"),
    }));
    println!(
        "| members | event | server | pause, s | slowest call, s | failed calls | failed at the lost member |\n|---|---|---|---|---|---|---|"
    );
    for setup in [ClusterSetup::Empty, ClusterSetup::FiveMembers] {
        for event in &options.kinds {
            for product in &products {
                println!("{}", row(product, setup, &peers, *event, options.events)?);
                clear_folder(product.name)?;
            }
        }
    }
    Ok(())
}

fn row(
    product: &Product,
    setup: ClusterSetup,
    peers: &Path,
    event: Event,
    count: usize,
) -> Result<String> {
    let mut running = RunningCluster::start(product, setup, peers, 1.0)?;
    let measured = (0..count)
        .map(|number| measure(&mut running, event, number))
        .collect::<Result<Vec<_>>>()?;
    let column = |name: &str| {
        Vec::from_iter(
            measured
                .iter()
                .filter_map(|readings| readings.get(&format!("event.{name}"))),
        )
    };
    let Spread { min, median, max } = Spread::of(column("pause")).context("no event")?;
    let slowest = column("slowest").into_iter().fold(0.0, f64::max);
    let [failed, at_victim] = ["failed", "victim"].map(|name| column(name).iter().sum::<f64>());
    let members = running.pids().len();
    Ok(format!(
        "| {members} | {event:?} | {} | {median:.3} ({min:.3} to {max:.3}) | {slowest:.2} | {failed} | {at_victim} |",
        product.name
    ))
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
