//! Runs workloads against etcd and Mainstay, round after round.

use std::path::PathBuf;

use anyhow::Result;
use xtask::paths;

use crate::product::{Product, RunningCluster};
use crate::readings::Readings;
use crate::workloads::{ClusterSetup, Workload};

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
        let (name, program) = match &self.reference {
            Some(program) => ("reference", program.clone()),
            None => ("etcd", peers.join("etcd")),
        };
        let products = [Product { name, program }, Product::mainstay()?];
        let mut rounds = Vec::new();
        for round in 0..self.rounds {
            let mut readings = [Readings::default(), Readings::default()];
            for setup in ClusterSetup::ALL {
                let mut workloads = self.workloads.clone();
                workloads.retain(|workload| workload.setup == setup);
                for workloads in workloads.chunk_by(|_, _| setup != ClusterSetup::Unshared) {
                    // Alternate the order, so that a machine that gets slower does not favour one product.
                    for index in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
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
