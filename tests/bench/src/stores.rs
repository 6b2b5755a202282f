//! `cargo xtask bench stores`: many tenants with light clients in three members, while one tenant floods. In Mainstay each
//! tenant has a store, and in etcd a prefix.

mod archive;
mod connections;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use futures::future::{join_all, try_join_all};
use mainstay_client::stores::StoreSettings;
use mainstay_client::{Client, TlsFiles};
use mainstay_harness::cluster::{Cluster, ClusterConfig};
use mainstay_harness::{ports::free_port, process};
use mainstay_pki::{Authority, Leaf, write_atomically};
use tokio::time::{Instant, sleep, sleep_until};
use xtask::paths;

use crate::client::block_on;
use crate::product::{Product, clear_folder};
use crate::report::{Spread, compare_values};

const MEMBERS: usize = 3;
const ROOT: &str = "root";
const VALUE: [u8; 1024] = [7; 1024];
/// Each light client sends one request in this time: a put, then a get.
const INTERVAL: Duration = Duration::from_secs(2);
/// The flooding tenant always has this many puts under way.
const FLOOD_CLIENTS: usize = 500;

#[derive(Args)]
pub struct Options {
    /// Number of tenants
    #[arg(long, default_value_t = 500)]
    stores: u32,
    /// How long each state is measured
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// The limit of each store on a member; 0 for the default, -1 for none
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    requests_per_second: i64,
    /// Instead of the flood, measure this many connections to one member
    #[arg(long)]
    connections: Option<usize>,
    /// Instead of the flood, measure what an archiver needs and costs
    #[arg(long, conflicts_with = "connections")]
    archive: bool,
}

struct Host {
    cluster: Cluster,
    authority: Authority,
    folder: PathBuf,
    has_stores: bool,
}

pub fn run(options: &Options, rounds: u32) -> Result<()> {
    ensure!(options.stores > 1, "--stores must be at least 2");
    if options.archive || options.connections.is_some() {
        connections::allow_all_files()?;
        let product = Product::mainstay()?;
        let mut host = Host::start(&product)?;
        block_on(host.create_stores(options))?;
        match options.connections {
            Some(count) => block_on(connections::measure(&mut host, options, count))?,
            None => block_on(archive::measure(&host, &product.program, options, rounds))?,
        }
        host.cluster.stop(None)?;
        return clear_folder(product.name).map(drop);
    }
    let etcd = Product {
        name: "etcd",
        program: paths::peers()?.join("etcd"),
    };
    let mut table = "| server | puts of the flood | p99 of the others without it | with it | ratio (min to max) |\n|---|---|---|---|---|".to_owned();
    for product in [etcd, Product::mainstay()?] {
        println!("{}, {} tenants", product.name, options.stores);
        let mut host = Host::start(&product)?;
        if host.has_stores {
            block_on(host.create_stores(options))?;
        }
        let cells = block_on(host.disturb(options, rounds))?;
        table += &format!("\n| {} | {cells} |", product.name);
        host.cluster.stop(None)?;
        clear_folder(product.name)?;
    }
    println!("\n{table}");
    Ok(())
}

impl Host {
    fn start(product: &Product) -> Result<Host> {
        let (folder, authority) = (clear_folder(product.name)?, Authority::new("bench")?);
        std::fs::create_dir_all(&folder)?;
        write_atomically(&folder.join("ca.crt"), &authority.pem())?;
        let member = authority.write(&folder, "member", &Leaf::default())?;
        let mut cluster = Cluster::start(&ClusterConfig {
            program: product.program.clone(),
            ports: (0..MEMBERS)
                .map(|_| Ok((free_port()?, free_port()?)))
                .collect::<Result<_>>()?,
            token: "bench".to_owned(),
            secure: true,
            flags: mainstay_pki::member_flags(&folder.join("ca.crt"), &member),
            folder: folder.clone(),
        })?;
        cluster.wait_until_serving(Duration::from_secs(60))?;
        Ok(Host {
            cluster,
            authority,
            folder,
            has_stores: product.name != "etcd",
        })
    }

    /// The certificate and the member of a client.
    fn access(&self, name: &str, number: u32) -> Result<mainstay_client::Builder> {
        let leaf = Leaf {
            common_name: name.to_owned(),
            ..Leaf::default()
        };
        let pair = self.authority.write(&self.folder, name, &leaf)?;
        let files = TlsFiles {
            trusted_ca: Some(self.folder.join("ca.crt")),
            pair: Some((pair.cert, pair.key)),
            skip_verify: false,
        };
        let url = self.cluster.members[number as usize % MEMBERS].client_url();
        let builder = Client::builder()
            .endpoint(url)
            .tls(files)
            .deadline(Duration::from_secs(30));
        Ok(if self.has_stores {
            builder
        } else {
            builder.namespace(format!("{name}/"))
        })
    }

    fn tenant(&self, number: u32) -> Result<mainstay_client::Builder> {
        self.access(&format!("t{number}"), number)
    }

    /// The resident MiB of a member, and the percent of a core that it uses without clients.
    async fn at_rest(&self, options: &Options) -> Result<(f64, f64)> {
        let (before, time) = (
            self.cluster.cpu_time()?,
            Duration::from_secs(options.seconds),
        );
        sleep(time).await;
        let cpu = (self.cluster.cpu_time()? - before).div_duration_f64(time);
        let bytes: u64 = self
            .cluster
            .pids()
            .into_iter()
            .map(process::resident)
            .sum::<Result<_>>()?;
        Ok((
            bytes as f64 / f64::from(1 << 20) / MEMBERS as f64,
            100.0 * cpu / MEMBERS as f64,
        ))
    }

    async fn create_stores(&self, options: &Options) -> Result<()> {
        let root = self.access(ROOT, 0)?.build()?;
        root.access().add_user_without_password(ROOT).await?;
        root.access().grant_role(ROOT, ROOT).await?;
        root.access().enable().await?;
        let (without, mut times) = (self.at_rest(options).await?, Vec::new());
        for number in 0..options.stores {
            let mut settings = StoreSettings::named(format!("t{number}"));
            (settings.clients, settings.requests_per_second) =
                (vec![settings.name.clone()], options.requests_per_second);
            let began = Instant::now();
            root.stores().create(&settings).await?;
            times.push(began.elapsed());
        }
        for number in 0..options.stores {
            self.tenant(number)?
                .build()?
                .put("key", VALUE.to_vec())
                .await?;
        }
        let with = self.at_rest(options).await?;
        println!(
            "  creation: median {:.1} ms, slowest {:.1} ms",
            millis(&mut times, 50),
            millis(&mut times, 100)
        );
        let each = (with.0 - without.0) * 1024.0 / f64::from(options.stores);
        println!(
            "  idle member: {:.1} MiB without stores, {:.1} MiB with them: {each:.0} KiB for each",
            without.0, with.0
        );
        println!(
            "  idle member: {:.2} % of a core without stores, {:.2} % with them",
            without.1, with.1
        );
        Ok(())
    }

    /// Returns the cells of a row of the table.
    async fn disturb(&self, options: &Options, rounds: u32) -> Result<String> {
        let mut clients = Vec::new();
        for number in 1..options.stores {
            let client = self.tenant(number)?.build()?;
            client.put("key", VALUE.to_vec()).await?;
            clients.push(client);
        }
        let time = Duration::from_secs(options.seconds);
        let (mut rates, mut pairs) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            let mut quiet = light_load(&clients, time).await?;
            let (flooder, is_done) = (self.tenant(0)?, std::sync::Arc::new(AtomicBool::new(false)));
            let stop = is_done.clone();
            let flood = tokio::task::spawn_blocking(move || block_on(flood(flooder, &stop)));
            let flooded = light_load(&clients, time).await;
            is_done.store(true, Relaxed);
            let (rate, mut flooded) = (flood.await?? as f64 / time.as_secs_f64(), flooded?);
            rates.push(rate);
            pairs.push([&mut quiet, &mut flooded].map(|times| millis(times, 99)));
        }
        let rate = Spread::of(rates).context("no round")?.median;
        let (cells, _) = compare_values(&pairs, 1, "ms").context("no round")?;
        Ok(format!("{rate:.0} /s | {cells}"))
    }
}

/// Returns the time of each request, from the moment at which it was due.
async fn light_load(clients: &[Client], time: Duration) -> Result<Vec<Duration>> {
    let began = Instant::now();
    let run = async |(number, client): (usize, &Client)| {
        let (mut due, mut times) = (
            began + INTERVAL.mul_f64(number as f64 / clients.len() as f64),
            Vec::new(),
        );
        while due < began + time {
            sleep_until(due).await;
            match (number + times.len()) % 2 {
                0 => client.put("key", VALUE.to_vec()).await.map(drop)?,
                _ => client.get("key").await.map(drop)?,
            }
            times.push(due.elapsed());
            due += INTERVAL;
        }
        anyhow::Ok(times)
    };
    Ok(try_join_all(clients.iter().enumerate().map(run))
        .await?
        .concat())
}

/// Returns the number of puts that have succeeded.
async fn flood(client: mainstay_client::Builder, is_done: &AtomicBool) -> Result<u64> {
    let client = client.build()?;
    let run = async |number: usize| {
        let mut count = 0;
        while !is_done.load(Relaxed) {
            count += u64::from(
                client
                    .put(format!("flood/{number}"), VALUE.to_vec())
                    .await
                    .is_ok(),
            );
        }
        count
    };
    let count: u64 = join_all((0..FLOOD_CLIENTS).map(run)).await.iter().sum();
    Some(count)
        .filter(|count| *count > 0)
        .ok_or_else(|| anyhow!("no put of the flood has succeeded"))
}

fn millis(times: &mut [Duration], percent: usize) -> f64 {
    times.sort_unstable();
    let time = times.get(times.len().saturating_sub(1) * percent / 100);
    time.map_or(f64::NAN, |time| time.as_secs_f64() * 1000.0)
}
