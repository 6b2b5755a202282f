//! All machines and the network between them.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use parking_lot::Mutex;

use crate::climate::{Climate, HOSTS};
use crate::machine::Machine;
use crate::network::Network;
use crate::network::socket::SharedNetwork;
use crate::trace;
use crate::weather::faults::{Fault, LinkFault};
use crate::weather::{Power, Weather};

pub struct Cluster {
    pub climate: Climate,
    pub weather: Weather,
    pub machines: Vec<Machine>,
    network: SharedNetwork,
}

impl Cluster {
    pub fn new(climate: Climate, seed: u64, dir: &Path) -> Cluster {
        let weather = Weather::fair(&climate);
        let network = Arc::new(Mutex::new(Network::new(weather.clone(), seed)));
        let machines = (0..HOSTS).map(|host| Machine::new(&climate, host, network.clone(), dir));
        Cluster {
            machines: machines.collect(),
            climate,
            weather,
            network,
        }
    }

    pub fn step(&mut self) -> Result<()> {
        trace::advance(self.climate.tick);
        self.network.lock().step(self.climate.tick);
        for machine in &mut self.machines {
            let result = machine.step(self.weather.hosts[machine.host]);
            trace::check_no_panic()?;
            result.with_context(|| format!("m{} has failed", machine.host))?;
        }
        Ok(())
    }

    pub fn set_faults(&mut self, faults: &[Fault]) {
        trace::record(&format!("faults: {faults:?}"));
        self.weather = Weather::fair(&self.climate);
        let mut network = self.network.lock();
        for fault in faults {
            fault.apply(&mut self.weather);
            if let Fault::Links(LinkFault::Firewall(_), links) = fault {
                links
                    .iter()
                    .for_each(|(from, to)| network.reset(*from, *to));
            }
        }
        network.weather = self.weather.clone();
    }

    /// The hosts whose members belong to the cluster, or have not learned yet that they were removed.
    pub fn hosts(&self) -> Vec<usize> {
        let in_use = self.machines.iter().filter(|machine| machine.is_in_use);
        in_use.map(|machine| machine.host).collect()
    }

    pub fn leader(&self) -> Option<usize> {
        let runs = |host: &usize| self.weather.hosts[*host].power == Power::On;
        let leads = |host: &usize| self.machines[*host].ask(|node| node.is_leader()) == Some(true);
        (0..HOSTS).filter(runs).find(leads)
    }

    /// The highest term.
    pub fn term(&self) -> u64 {
        let terms = self
            .machines
            .iter()
            .filter_map(|machine| machine.ask(|node| node.term()));
        terms.max().unwrap_or(0)
    }
}
