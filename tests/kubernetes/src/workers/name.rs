//! The names of zones and worker nodes, and the addresses that follow from them.

use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Contains the addresses of all workers and of their pods.
pub const RANGE: &str = "10.90.0.0/16";
/// The label of a node that names its zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const WORKERS_PER_ZONE: u8 = 9;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
pub enum Zone {
    A = 1,
    B,
    C,
}

impl Zone {
    pub const ALL: [Zone; 3] = [Zone::A, Zone::B, Zone::C];

    /// The address of the control plane's node in this zone. The workers send all packets to it.
    pub fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 90, self as u8, 254)
    }

    /// The worker of this zone with this number, from 1 to 9.
    pub const fn worker(self, number: u8) -> WorkerName {
        assert!(number >= 1 && number <= WORKERS_PER_ZONE);
        WorkerName { number, zone: self }
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Zone::A => "a",
            Zone::B => "b",
            Zone::C => "c",
        })
    }
}

/// A zone and a number, such as `b2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkerName {
    number: u8,
    pub zone: Zone,
}

impl WorkerName {
    /// All possible names, in the order a1, b1, c1, a2 and so on.
    pub fn all() -> impl Iterator<Item = WorkerName> {
        (1..=WORKERS_PER_ZONE).flat_map(|number| Zone::ALL.map(|zone| zone.worker(number)))
    }

    /// The first `count` of [`WorkerName::all`].
    pub fn first(count: usize) -> Result<Vec<WorkerName>> {
        let most = Self::all().count();
        ensure!(
            count <= most,
            "at most {most} workers are possible, not {count}"
        );
        Ok(Self::all().take(count).collect())
    }

    /// For `b3` this is 10.90.2.3.
    pub fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 90, self.zone as u8, self.number)
    }

    /// For `b3` this is 10.90.23.0/24.
    pub fn pod_subnet(self) -> String {
        format!("10.90.{}{}.0/24", self.zone as u8, self.number)
    }
}

impl fmt::Display for WorkerName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", self.zone, self.number)
    }
}

impl FromStr for WorkerName {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let found = Self::all().find(|name| name.to_string() == text);
        found.with_context(|| {
            format!("{text:?} is not a zone from a to c followed by a number from 1 to {WORKERS_PER_ZONE}")
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_first_workers_fill_the_zones_evenly() {
        let names = WorkerName::first(4).unwrap();
        let names = Vec::from_iter(names.iter().map(WorkerName::to_string));
        assert_eq!(names, ["a1", "b1", "c1", "a2"]);
        assert!(WorkerName::first(27).is_ok() && WorkerName::first(28).is_err());
    }

    #[test]
    fn only_possible_names_are_parsed() {
        assert_eq!("c9".parse::<WorkerName>().unwrap(), Zone::C.worker(9));
        for text in ["", "a", "a0", "a10", "d1", "../a1"] {
            assert!(text.parse::<WorkerName>().is_err(), "{text}");
        }
    }

    #[test]
    fn each_worker_has_its_own_address_and_subnet() {
        let addresses = BTreeSet::from_iter(WorkerName::all().map(WorkerName::address));
        let subnets = BTreeSet::from_iter(WorkerName::all().map(WorkerName::pod_subnet));
        let count = WorkerName::all().count();
        assert_eq!((addresses.len(), subnets.len()), (count, count));
    }
}
