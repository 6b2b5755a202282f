//! A seeded search over the pasts of an etcd cluster. After each past, every way into Mainstay must give what etcd has shown.

mod etcd;
mod steps;
mod v2_keys;
mod view;
mod ways;

use anyhow::{Context, Result};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::etcd::{Etcd, VERSIONS};
use self::steps::{STEPS, Step};
use crate::support::case::{Case, case};
use crate::support::options::{Flags, Options};

pub fn cases(flags: &Flags) -> Vec<Case> {
    let of_seed = |seed: u64| {
        case(format!("seed {seed}"), async move |options: &Options| {
            let past = Past::of(seed);
            println!("{past:?}");
            let replay =
                || format!("replay with `cargo run -p mainstay-wire-tests old-data --seed {seed}`");
            past.run(options, seed).await.with_context(replay)
        })
    };
    let fixed = [case("keys of the v2 API", v2_keys::run)];
    fixed
        .into_iter()
        .chain(flags.seeds().map(of_seed))
        .collect()
}

#[derive(Debug)]
struct Past {
    version: &'static str,
    founders: usize,
    /// With a small number, most changes of members are only in the `.snap` files.
    snapshot_count: u32,
    steps: Vec<Step>,
    has_auth: bool,
    is_killed: bool,
    /// The cluster begins with a backup of Mainstay, as after the way back.
    has_come_back: bool,
}

impl Past {
    fn of(seed: u64) -> Past {
        let mut random = StdRng::seed_from_u64(seed);
        let length = random.random_range(4..10);
        Past {
            // Most pasts begin with one of the two oldest versions.
            version: VERSIONS[random.random_range(0..VERSIONS.len() + 2) % VERSIONS.len()],
            founders: random.random_range(1..=3),
            snapshot_count: if random.random() { 7 } else { 100_000 },
            steps: (0..length)
                .filter_map(|_| STEPS.choose(&mut random).copied())
                .collect(),
            has_auth: random.random_ratio(1, 4),
            is_killed: random.random(),
            has_come_back: random.random(),
        }
    }

    async fn run(&self, options: &Options, seed: u64) -> Result<()> {
        let mut etcd = Etcd::start(options, self).await?;
        for (number, step) in self.steps.iter().enumerate() {
            let context = || format!("etcd {step:?}, step {number}");
            step.take(&mut etcd, number).await.with_context(context)?;
        }
        if self.has_auth {
            etcd.enable_auth().await?;
        }
        ways::try_all(etcd, self.is_killed, seed).await
    }
}
