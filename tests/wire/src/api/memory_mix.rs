//! A seeded mix of lawful loads on three members in control groups. `tests/wire/memory_mix` draws the loads and judges
//! the calls. This module starts and stops the members, and fails if a member exits by itself.

mod loads;
mod peaks;

use anyhow::Result;
use mainstay_harness::memory_limit::MemoryLimit;
use xtask::setup::is_root;

use crate::operations::stores::hosting::{self, Hosting};
use crate::support::case::{Case, case};
use crate::support::cluster::Cluster;
use crate::support::options::{Flags, Options};
use loads::Loads;
use peaks::Peaks;

const MEMBERS: usize = 3;
const SHORT_SECONDS: u64 = 40;
const LONG_SECONDS: u64 = 600;

/// The store `a` keeps the default of `--memory`, because waiting writers must not exhaust that limit.
const STORES: [(&str, &str); 2] = [("a", "64MiB"), ("b", "256MiB")];

/// A row of the table in `docs/production.md#memory`.
#[derive(Clone, Copy)]
struct Size {
    name: &'static str,
    mebibytes: Option<u64>,
    /// Without `--long`, every size has the keys of the smallest size.
    keys: u64,
}

const SIZES: [Size; 3] = [
    Size {
        name: "256MiB",
        mebibytes: Some(256),
        keys: 250_000,
    },
    Size {
        name: "1GiB",
        mebibytes: Some(1024),
        keys: 1_000_000,
    },
    Size {
        name: "unlimited",
        mebibytes: None,
        keys: 1_000_000,
    },
];

pub fn cases(flags: &Flags) -> Vec<Case> {
    let of_seed = |seed| {
        SIZES.map(|size| {
            let steps = async move |options: &Options| run(options, size, seed).await;
            case(format!("{} seed {seed}", size.name), steps).needs("root", is_root())
        })
    };
    flags.seeds().flat_map(of_seed).collect()
}

async fn run(options: &Options, size: Size, seed: u64) -> Result<()> {
    // A control group can be removed only after its member has exited, so the limits are dropped after the cluster.
    let limits = limits(size)?;
    let mut cluster = start(options, &limits).await?;
    let (seconds, keys) = match options.flags.long {
        true => (LONG_SECONDS, size.keys),
        false => (SHORT_SECONDS, SIZES[0].keys),
    };
    let flags = [
        format!("--seed={seed}"),
        format!("--seconds={}", options.flags.seconds.unwrap_or(seconds)),
        format!("--keys={keys}"),
        format!("--stores={}", STORES.map(|(name, _)| name).join(",")),
    ];
    let mut loads = Loads::start(&cluster, &flags, options.flags.trace)?;
    let peaks = Peaks::default();
    let served = tokio::select! {
        result = loads.serve(&mut cluster, &peaks) => result,
        never = peaks.sample() => match never {},
    };
    let (counts, verdict) = loads.finish().await?;
    println!("{}: {peaks}; {counts}", size.name);
    served.and(verdict)
}

fn limits(size: Size) -> Result<Vec<MemoryLimit>> {
    let Some(mebibytes) = size.mebibytes else {
        return Ok(Vec::new());
    };
    let limit = |at| MemoryLimit::new(&format!("mix-{}-{at}", std::process::id()), mebibytes);
    (0..MEMBERS).map(limit).collect()
}

async fn start(options: &Options, limits: &[MemoryLimit]) -> Result<Cluster> {
    // A busy machine must not cause an election. The time limit of a write also grows with the election timeout.
    let plan = hosting::plan(options, MEMBERS)
        .flag("--election-timeout=5000")
        .flag("--quota-backend-bytes=4294967296");
    let mut cluster = Cluster::new(&plan)?;
    for (member, limit) in cluster.members.iter_mut().zip(limits) {
        member.wrapper.clone_from(&limit.wrapper);
    }
    cluster.start_all().await?;
    let mut hosting = Hosting::of(cluster)?;
    hosting::enable_auth(&hosting.root, "root's password").await?;
    for (name, memory) in STORES {
        let rates = "--requests-per-second=none --bytes-per-second=none";
        let line = format!("create {name} --client={name} --memory={memory} --quota=2GiB {rates}");
        hosting.store(&line).await?;
        // This writes the certificate of the store's client.
        hosting.act_as(name)?;
    }
    hosting.act_as(hosting::ROOT)?;
    Ok(hosting.cluster)
}
