//! `cargo xtask bench large`: a store of gigabytes under the traffic of a Kubernetes API server. It measures one member of
//! each product. With `--soak-seconds`, Mainstay then grows to three members and goes through faults (`soak.rs`).

mod link;
pub mod machine;
mod members;
pub mod pods;
mod soak;
pub mod traffic;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use mainstay_harness::{command, process};
use xtask::paths;

use self::members::Members;
use self::pods::Pods;
use self::traffic::Traffic;
use crate::client::block_on_without_limit as block_on;
use crate::product::Product;

const MIB: f64 = (1 << 20) as f64;
/// A member that uses less than this part of a core has finished its background work.
const IDLE_SHARE: f64 = 0.05;
const IDLE_LIMIT: Duration = Duration::from_secs(3600);
/// The longest time without a message that a client of Mainstay's backup may see.
const BACKUP_GAP_MAX: f64 = 5.0;

#[derive(Args)]
pub struct Options {
    /// The size of all objects, of 4 KiB each
    #[arg(long, default_value_t = 0.4)]
    gigabytes: f64,
    /// How long the rate of updates is measured
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Do not measure etcd
    #[arg(long)]
    alone: bool,
    /// Limit the memory of each member, including its page cache. This needs root
    #[arg(long)]
    memory_mib: Option<u64>,
    /// Leave these steps out
    #[arg(long, value_delimiter = ',', value_parser = ["list", "backup", "delete"])]
    skip: Vec<String>,
    /// Restore Mainstay's backup with etcdutl, and compare the hashes
    #[arg(long)]
    restore: bool,
    /// With --restore, also fail if the backup's client gets no message for 5 s; needs an idle machine
    #[arg(long)]
    timed: bool,
    /// Run three members of Mainstay under updates and faults for this time
    #[arg(long)]
    soak_seconds: Option<u64>,
    /// Updates per second during that time
    #[arg(long, default_value_t = 1000)]
    soak_rate: u32,
    /// Megabytes per second of the link to the member that is replaced during that time
    #[arg(long, default_value_t = 20)]
    link_megabytes: u64,
    /// An additional flag for the members
    #[arg(long, allow_hyphen_values = true)]
    flag: Vec<String>,
}

/// The figures of one product, with their names.
#[derive(Default)]
struct Figures(Vec<(&'static str, f64)>);

impl Figures {
    fn add(&mut self, name: &'static str, value: f64) {
        println!("  {name}: {value:.1}");
        self.0.push((name, value));
    }
}

pub fn run(options: &Options) -> Result<()> {
    let pods = Pods::new(options.gigabytes);
    ensure!(pods.count > 0, "--gigabytes is too small for one object");
    let program = paths::peers()?.join("etcd");
    let etcd = (!options.alone).then(|| {
        measure(
            &Product {
                name: "etcd",
                program,
            },
            &pods,
            options,
        )
    });
    let etcd = etcd.transpose()?.unwrap_or_default();
    let mainstay = measure(&Product::mainstay()?, &pods, options)?;
    println!(
        "\n| {} GB | etcd 3.7.1 | Mainstay | ratio |\n|---|---|---|---|",
        options.gigabytes
    );
    for (name, value) in mainstay.0 {
        match etcd.0.iter().find(|(other, _)| *other == name) {
            Some((_, other)) => println!(
                "| {name} | {other:.1} | {value:.1} | {:.2} |",
                value / other
            ),
            None => println!("| {name} | | {value:.1} | |"),
        }
    }
    Ok(())
}

fn measure(product: &Product, pods: &Pods, options: &Options) -> Result<Figures> {
    println!("{}, {} objects", product.name, pods.count);
    let (mut members, mut figures) = (Members::start(product, options)?, Figures::default());
    let traffic = Traffic::new(members.first().client_url(), pods.clone());
    let runs = |step: &str| !options.skip.iter().any(|skipped| skipped == step);
    let count = pods.count as f64;
    figures.add(
        "load, objects/s",
        count / timed(|| block_on(traffic.load()))?,
    );
    wait_until_idle(members.pid()?)?;
    figures.add(
        "disk after the load, MiB",
        members.store_bytes(0) as f64 / MIB,
    );
    figures.add(
        "resident after the load, MiB",
        process::resident(members.pid()?)? as f64 / MIB,
    );
    if runs("list") {
        figures.add(
            "list in pages of 10,000, objects/s",
            block_on(traffic.list_in_pages())?,
        );
        figures.add(
            "streamed list, objects/s",
            block_on(traffic.list_as_stream())?,
        );
    }
    figures.add("stop, s", timed(|| members.list[0].stop())?);
    machine::drop_from_page_cache(&members.first().data())?;
    figures.add(
        "start without page cache, s",
        timed(|| members.start_and_wait(0))?,
    );
    if runs("list") {
        machine::drop_from_page_cache(&members.first().data())?;
        figures.add(
            "list without page cache, objects/s",
            block_on(traffic.list_in_pages())?,
        );
    }
    let time = Duration::from_secs(options.seconds);
    figures.add("updates/s", block_on(traffic.update_for(time))?);
    wait_until_idle(members.pid()?)?;
    if runs("backup") {
        back_up(
            &members,
            &traffic,
            options.restore && product.name == "mainstay",
            options.timed,
            &mut figures,
        )?;
    }
    if product.name == "mainstay" && options.soak_seconds.is_some() {
        soak::run(&mut members, &traffic, options, &mut figures)?;
    }
    if runs("delete") {
        block_on(traffic.delete_and_compact())?;
        wait_until_idle(members.pid()?)?;
        figures.add(
            "disk after delete and compaction, MiB",
            members.store_bytes(0) as f64 / MIB,
        );
    }
    members.remove_all()?;
    Ok(figures)
}

fn back_up(
    members: &Members,
    traffic: &Traffic,
    restore: bool,
    timed: bool,
    figures: &mut Figures,
) -> Result<()> {
    let file = restore.then(|| members.folder.join("backup.db"));
    let began = Instant::now();
    let gap = block_on(traffic.back_up(file.as_deref()))?.as_secs_f64();
    figures.add("backup, s", began.elapsed().as_secs_f64());
    figures.add("backup: longest time without a message, s", gap);
    if let Some(file) = file {
        ensure!(
            !timed || gap <= BACKUP_GAP_MAX,
            "the client of the backup got no message for {gap:.1} s"
        );
        let etcdutl = || Ok::<_, anyhow::Error>(Command::new(paths::peers()?.join("etcdutl")));
        let restored = members.folder.join("restored");
        command::output(
            etcdutl()?
                .args(["snapshot", "restore"])
                .arg(&file)
                .arg("--data-dir")
                .arg(&restored),
        )?;
        let found = command::output(
            etcdutl()?
                .arg("hashkv")
                .arg(restored.join("member/snap/db")),
        )?;
        let hash = members.equal_hash()?;
        ensure!(
            found.starts_with(&format!("{hash},")),
            "etcdutl has the hash {found}, the member {hash}"
        );
        println!("  etcdutl has restored the backup, with the equal hash {hash}");
        std::fs::remove_dir_all(restored)?;
        std::fs::remove_file(file)?;
    }
    Ok(())
}

fn timed(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64())
}

/// Waits until a member has had a second with nearly no work.
pub fn wait_until_idle(pid: u32) -> Result<()> {
    let mut last = (Instant::now(), process::cpu_time(pid)?);
    let waited = process::wait_until("the member is idle", IDLE_LIMIT, || {
        if last.0.elapsed() < Duration::from_secs(1) {
            return Ok(false);
        }
        let before = std::mem::replace(&mut last, (Instant::now(), process::cpu_time(pid)?));
        Ok((last.1 - before.1).as_secs_f64() < IDLE_SHARE * (last.0 - before.0).as_secs_f64())
    });
    waited.map(drop).context("the background work does not end")
}
