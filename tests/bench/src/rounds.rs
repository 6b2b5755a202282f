//! Runs workloads against etcd and Mainstay, round after round.

use std::path::{Path, PathBuf};

use anyhow::Result;
use xtask::paths;

use crate::product::{Product, RunningCluster};
use crate::readings::Readings;
use crate::workloads::{ClusterSetup, Workload};

/// etcd, or the `reference` that takes its place, and Mainstay.
pub fn products(reference: Option<&Path>) -> Result<[Product; 2]> {
    let (name, program) = match reference {
        Some(program) => ("reference", program.to_owned()),
        None => ("etcd", paths::peers()?.join("etcd")),
    };
    Ok([Product { name, program }, Product::mainstay()?])
}

/// The indexes of the products. Their order alternates, so that a machine that gets slower does not favour one product.
pub fn order(round: u32) -> [usize; 2] {
    if round.is_multiple_of(2) {
        [0, 1]
    } else {
        [1, 0]
    }
}

/// What one run measures.
pub struct Plan {
    /// Workloads with the same setup share a cluster, and run in this order.
    pub workloads: Vec<&'static Workload>,
    pub rounds: u32,
    /// The factor for the number of requests.
    pub scale: f64,
    /// A server that takes the place of etcd.
    pub reference: Option<PathBuf>,
    /// Whether only Mainstay is measured.
    pub is_alone: bool,
}

impl Plan {
    /// Returns the readings of each round. In each element, etcd comes first.
    pub fn measure(&self) -> Result<Vec<[Readings; 2]>> {
        let peers = paths::peers()?;
        let products = products(self.reference.as_deref())?;
        let mut rounds = Vec::new();
        for round in 0..self.rounds {
            let mut readings = [Readings::default(), Readings::default()];
            for setup in ClusterSetup::ALL {
                let mut workloads = self.workloads.clone();
                workloads.retain(|workload| workload.setup == setup);
                for workloads in workloads.chunk_by(|_, _| setup != ClusterSetup::Unshared) {
                    for index in order(round) {
                        if index == 0 && self.is_alone {
                            continue;
                        }
                        println!("round {}, {}", round + 1, products[index].name);
                        RunningCluster::start(&products[index], setup, &peers, self.scale)?
                            .measure(workloads, &mut readings[index])?;
                    }
                }
            }
            rounds.push(readings);
        }
        Ok(rounds)
    }
}
