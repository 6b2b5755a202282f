//! Draws faults, and applies them to the weather.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{HUNG, Host, Link, NewConnections, Power, Weather};
use crate::climate::{HOSTS, pick};

#[derive(Clone)]
pub enum Fault {
    /// Each pair is a sender and a receiver.
    Links(LinkFault, Vec<(usize, usize)>),
    Hosts(HostFault, Vec<usize>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LinkFault {
    Cut,
    /// Also resets the connections that the sender has opened.
    Firewall(NewConnections),
    /// The open connections go on working.
    NoNewConnections(NewConnections),
    LargePacketsLost,
    Delay(Duration),
    BytesPerSecond(u64),
    Loss(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostFault {
    Power(Power),
    Sync(Duration),
    Apply(Duration),
    Flush(Duration),
    StarvedBackground,
}

impl fmt::Debug for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Links(fault, links) if links.len() == HOSTS * (HOSTS - 1) => {
                write!(formatter, "{fault:?} on all links")
            }
            Fault::Links(fault, links) => write!(formatter, "{fault:?} on {links:?}"),
            Fault::Hosts(fault, hosts) if hosts.len() == HOSTS => {
                write!(formatter, "{fault:?} on all hosts")
            }
            Fault::Hosts(fault, hosts) => write!(formatter, "{fault:?} on {hosts:?}"),
        }
    }
}

impl Fault {
    /// `victim` is the host that most faults hit.
    pub fn draw(random: &mut StdRng, timeout: Duration, members: &[usize], victim: usize) -> Fault {
        if members.len() > 1 && random.random_bool(0.5) {
            let fault = LinkFault::draw(random, timeout);
            let is_gradual = matches!(fault, LinkFault::BytesPerSecond(_) | LinkFault::Loss(_));
            let links = match is_gradual && random.random_bool(0.6) {
                true => pairs(&Vec::from_iter(0..HOSTS)),
                false => draw_links(random, members, victim),
            };
            return Fault::Links(fault, links);
        }
        let fault = HostFault::draw(random, timeout);
        let share_of_all = match fault {
            HostFault::Sync(delay) if delay < HUNG => 0.6,
            _ => 0.15,
        };
        match random.random_bool(share_of_all) {
            true => Fault::Hosts(fault, Vec::from_iter(0..HOSTS)),
            false => Fault::Hosts(fault, vec![victim]),
        }
    }

    pub fn apply(&self, weather: &mut Weather) {
        match self {
            Fault::Links(fault, links) => {
                for (from, to) in links {
                    fault.apply(&mut weather.links[*from][*to]);
                }
            }
            Fault::Hosts(fault, hosts) => {
                for host in hosts {
                    fault.apply(&mut weather.hosts[*host]);
                }
            }
        }
    }

    /// True if what the fault hits stops completely, and is not only slow.
    pub fn is_total(&self) -> bool {
        match self {
            Fault::Links(fault, _) => matches!(fault, LinkFault::Cut | LinkFault::Firewall(_)),
            Fault::Hosts(fault, _) => matches!(fault, HostFault::Power(_)),
        }
    }
}

impl LinkFault {
    fn draw(random: &mut StdRng, timeout: Duration) -> LinkFault {
        let blocked = pick(random, &[NewConnections::Refused, NewConnections::Lost]);
        match random.random_range(0..10) {
            0..3 => LinkFault::Cut,
            3 => LinkFault::Firewall(blocked),
            4 => LinkFault::NoNewConnections(blocked),
            5 => LinkFault::LargePacketsLost,
            6 => LinkFault::Delay(timeout.mul_f64(pick(random, &[0.2, 0.4, 0.7, 1.5]))),
            7 | 8 => LinkFault::BytesPerSecond(pick(random, &[100_000, 250_000, 1_000_000])),
            _ => LinkFault::Loss(pick(random, &[0.01, 0.03, 0.3])),
        }
    }

    fn apply(self, link: &mut Link) {
        match self {
            LinkFault::Cut => link.is_cut = true,
            LinkFault::Firewall(how) | LinkFault::NoNewConnections(how) => {
                link.new_connections = how
            }
            LinkFault::LargePacketsLost => link.loses_large_packets = true,
            LinkFault::Delay(delay) => link.delay = delay,
            LinkFault::BytesPerSecond(bytes) => link.bytes_per_second = bytes,
            LinkFault::Loss(loss) => link.loss = loss,
        }
    }
}

impl HostFault {
    fn draw(random: &mut StdRng, timeout: Duration) -> HostFault {
        let slow = timeout.mul_f64(pick(random, &[0.3, 0.6, 1.1, 2.5]));
        let delay = pick(random, &[slow, slow, HUNG]);
        match random.random_range(0..13) {
            0 => HostFault::Power(Power::Paused),
            1 => HostFault::Power(Power::Suspended),
            2 | 3 => HostFault::Power(Power::Killed),
            4..7 => HostFault::Power(Power::Off),
            7..10 => HostFault::Sync(delay),
            10 => HostFault::Apply(delay),
            11 => HostFault::Flush(pick(random, &[slow, HUNG, HUNG])),
            _ => HostFault::StarvedBackground,
        }
    }

    fn apply(self, host: &mut Host) {
        match self {
            HostFault::Power(power) => host.power = power,
            HostFault::Sync(delay) => host.sync_delay = delay,
            HostFault::Apply(delay) => host.apply_delay = delay,
            HostFault::Flush(delay) => host.flush_delay = delay,
            HostFault::StarvedBackground => host.is_background_starved = true,
        }
    }
}

fn draw_links(random: &mut StdRng, members: &[usize], victim: usize) -> Vec<(usize, usize)> {
    let mut links = pairs(members);
    let other = pick(random, members);
    match random.random_range(0..7) {
        0 | 1 => links.retain(|(from, to)| *from == victim || *to == victim),
        2 => links.retain(|(from, _)| *from == victim),
        3 => links.retain(|(_, to)| *to == victim),
        // The victim keeps one neighbour.
        4 => links
            .retain(|(from, to)| [*from, *to].contains(&victim) && ![*from, *to].contains(&other)),
        5 => links
            .retain(|(from, to)| [victim, other].contains(from) != [victim, other].contains(to)),
        _ => links.retain(|_| random.random_bool(0.4)),
    }
    links
}

/// All pairs of different hosts, in both orders.
pub fn pairs(hosts: &[usize]) -> Vec<(usize, usize)> {
    let all = hosts
        .iter()
        .flat_map(|from| hosts.iter().map(|to| (*from, *to)));
    all.filter(|(from, to)| from != to).collect()
}
