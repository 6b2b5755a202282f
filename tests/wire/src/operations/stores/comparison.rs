//! Compares two stores of one cluster with two clusters of etcd. The random requests of both use the same keys and lease ids.

use anyhow::{Context, Result};

use super::hosting::{self, Hosting};
use crate::compare::generate::Generator;
use crate::compare::request::Request;
use crate::support::cluster::{Cluster, Plan, with_exit_reports};
use crate::support::options::Options;
use crate::support::server_pair::ServerPair;

const STORES: [&str; 2] = ["a", "b"];
/// Number of operations after which the events of the watchers are compared.
const SETTLE_EVERY: usize = 40;

pub async fn run(options: &Options, seed: u64) -> Result<()> {
    let size = Generator::members(seed);
    let mut hosting = Hosting::start(&hosting::plan(options, size), &STORES).await?;
    let (mut references, mut runs) = (Vec::new(), Vec::new());
    for (name, seed) in STORES.into_iter().zip([seed, !seed]) {
        // `Status` shows the quota, and this is etcd's.
        hosting
            .store(&format!("update {name} --quota=2GiB"))
            .await?;
        // If the stores shared their users, the second would be refused.
        hosting
            .client(name)?
            .access()
            .add_user("alice", name)
            .await?;
        let etcd = Cluster::start(&Plan::new(&options.etcd(), "etcd", size)).await?;
        let pair = ServerPair::between(&etcd, hosting.act_as(name)?).await?;
        runs.push((name, pair, Generator::new(seed)));
        references.push(etcd);
    }
    let compare = async {
        for at in 0..options.flags.ops {
            for (name, pair, generator) in &mut runs {
                let op = generator.next(&pair.state);
                if matches!(op.request, Request::MoveLeader(_)) {
                    // Only the clients of the default store may do this.
                    continue;
                }
                let position = || format!("  store {name}, operation {at}: {}", op.describe());
                pair.run(&op).await.with_context(position)?;
                if at % SETTLE_EVERY == SETTLE_EVERY - 1 {
                    pair.settle().await.with_context(position)?;
                }
            }
        }
        for (name, pair, _) in &mut runs {
            pair.finish()
                .await
                .with_context(|| format!("  store {name}, at the end"))?;
        }
        Ok(())
    };
    with_exit_reports(compare.await, &mut [hosting.cluster])
}
