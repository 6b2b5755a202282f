//! The ports of one world, and the links between its two regions.

use anyhow::Result;
use mainstay_harness::member::Member;
use mainstay_harness::ports::Block;
use mainstay_network::relay::Relay;

use super::world::FAR;
use crate::links::Links;
use crate::options::Options;
use crate::relay::{self, Target};

pub struct Network {
    /// Has no effect in a direct network.
    pub links: Links,
    /// `None` in a direct network.
    relays: Option<Vec<Relay>>,
    ports: Block,
}

impl Network {
    /// Without relays, so the port of a dead member refuses connections.
    pub fn direct() -> Result<Network> {
        Ok(Network {
            links: Links::default(),
            relays: None,
            ports: Block::reserve()?,
        })
    }

    pub fn in_regions(options: &Options) -> Result<Network> {
        let mut network = Network::direct()?;
        network.links.set_regions(options.flags.regions(FAR[0]));
        network.relays = Some(Vec::new());
        Ok(network)
    }

    pub fn free_port(&mut self) -> Result<u16> {
        self.ports.free_port()
    }

    /// Puts a relay before each machine, unless the network is direct.
    pub fn connect(&mut self, machines: &mut [Member]) -> Result<()> {
        let Some(relays) = &mut self.relays else {
            return Ok(());
        };
        for (index, member) in machines.iter_mut().enumerate() {
            let target = Target {
                member: index,
                port: self.ports.free_port()?,
                links: self.links.clone(),
                seed: 0,
            };
            relays.push(relay::put_before(member, target)?);
        }
        Ok(())
    }
}
