//! Limits the connections of a listener and chooses which one to close when there are too many.
//!
//! A connection is *pending* at first. It becomes *active* when a client has got a response to a
//! request, or when another member has sent the right cluster id. New connections are always
//! accepted. If too many are pending, the limiter finds the client network with the most pending
//! connections and closes the oldest of them. So the idle connections of one attacker replace each
//! other, and a short health check always gets its response.
//!
//! Active connections have their own limit. If it is exceeded, the limiter finds the client network
//! with the most active connections and closes the newest of them.
//!
//! A *client network* is one IPv4 address or one IPv6 /64 (see [`host_network`]).

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::address::RemoteAddress;

/// IPv6 addresses that share this many leading bits count as one client network. Providers give each
/// host at least a /64, so a host can use a new address for each connection.
const IPV6_PREFIX_BITS: u32 = 64;

/// The maximum number of connections, and a counter of the connections that were closed to stay within it.
#[derive(Clone, Debug)]
pub struct ConnectionLimit {
    pub max: usize,
    pub refused: Arc<AtomicU64>,
}

/// Limits the connections of one kind of listener. Clones share the limits.
#[derive(Clone)]
pub struct ConnectionLimiter(Arc<Inner>);

struct Inner {
    /// Name of the listener in the log.
    name: &'static str,
    pending: ConnectionLimit,
    active: ConnectionLimit,
    state: Mutex<LimiterState>,
}

#[derive(Default)]
struct LimiterState {
    next_number: u64,
    pending: Connections,
    active: Connections,
}

/// The network that a connection comes from; `None` for unix sockets.
type Network = Option<IpAddr>;

/// Connections by network and connection number. Sending to the channel closes the connection.
#[derive(Default)]
struct Connections {
    count: usize,
    by_network: HashMap<Network, BTreeMap<u64, oneshot::Sender<()>>>,
}

/// Counts one connection against the limits until this value is dropped.
pub struct Slot {
    limiter: ConnectionLimiter,
    network: Network,
    number: u64,
    active: AtomicBool,
}

/// Resolves when the connection must be closed to make room for others.
pub type Eviction = oneshot::Receiver<()>;

impl ConnectionLimiter {
    pub fn new(
        name: &'static str,
        pending: ConnectionLimit,
        active: ConnectionLimit,
    ) -> ConnectionLimiter {
        ConnectionLimiter(Arc::new(Inner {
            name,
            pending,
            active,
            state: Mutex::default(),
        }))
    }

    /// Registers a new connection.
    pub fn admit(&self, from: RemoteAddress) -> (Slot, Eviction) {
        let network = network(from);
        let (evict, evicted) = oneshot::channel();
        let mut state = self.0.state.lock();
        let number = state.next_number;
        state.next_number += 1;
        if state.pending.count >= self.0.pending.max
            && let Some((largest, _)) = state.pending.largest()
            && let Some(oldest) = state.pending.take_oldest(largest)
        {
            let _ = oldest.send(());
            self.report_eviction(&self.0.pending, "connections_pending", largest);
        }
        state.pending.insert(network, number, evict);
        let slot = Slot {
            limiter: self.clone(),
            network,
            number,
            active: AtomicBool::new(false),
        };
        (slot, evicted)
    }

    fn report_eviction(&self, limit: &ConnectionLimit, category: &str, from: Network) {
        limit.refused.fetch_add(1, Relaxed);
        let from = from.map_or_else(
            || RemoteAddress::Unix.to_string(),
            |network| network.to_string(),
        );
        tracing::warn!(
            limit = format!("{}_{category}", self.0.name),
            remote = from,
            max = limit.max,
            "a client exceeded a limit"
        );
    }

    fn activate(&self, network: Network, number: u64) {
        let mut state = self.0.state.lock();
        let Some(evict) = state.pending.remove(network, number) else {
            // The connection was closed in the meantime.
            return;
        };
        if state.active.count < self.0.active.max {
            return state.active.insert(network, number, evict);
        }
        let own_count = state.active.count_of(network);
        let largest = state.active.largest();
        // Close a connection of another network only if that network has at least two connections more
        // than `network`. With a difference of one, the two networks would only swap their counts.
        let larger = largest.filter(|(_, count)| *count > own_count + 1);
        let chosen = larger.map_or(network, |(larger, _)| larger);
        let newest = match chosen == network {
            true => evict,
            false => {
                let newest = state.active.take_newest(chosen);
                state.active.insert(network, number, evict);
                match newest {
                    Some(newest) => newest,
                    None => return,
                }
            }
        };
        let _ = newest.send(());
        self.report_eviction(&self.0.active, "connections", chosen);
    }

    fn release(&self, network: Network, number: u64) {
        let mut state = self.0.state.lock();
        if state.pending.remove(network, number).is_none() {
            state.active.remove(network, number);
        }
    }
}

impl Slot {
    /// Marks the connection as active.
    pub fn activate(&self) {
        // This runs for each response, so in the usual case it must only read the atomic flag.
        if !self.is_active() && !self.active.swap(true, Relaxed) {
            self.limiter.activate(self.network, self.number);
        }
    }

    pub fn is_active(&self) -> bool {
        self.active.load(Relaxed)
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slot({})", self.number)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.limiter.release(self.network, self.number);
    }
}

impl Connections {
    fn insert(&mut self, network: Network, number: u64, evict: oneshot::Sender<()>) {
        let connections = self.by_network.entry(network).or_default();
        connections.insert(number, evict);
        self.count += 1;
    }

    fn remove(&mut self, network: Network, number: u64) -> Option<oneshot::Sender<()>> {
        self.take(network, |connections| connections.remove(&number))
    }

    fn take_oldest(&mut self, network: Network) -> Option<oneshot::Sender<()>> {
        self.take(network, |connections| Some(connections.pop_first()?.1))
    }

    fn take_newest(&mut self, network: Network) -> Option<oneshot::Sender<()>> {
        self.take(network, |connections| Some(connections.pop_last()?.1))
    }

    fn take(
        &mut self,
        network: Network,
        take: impl FnOnce(&mut BTreeMap<u64, oneshot::Sender<()>>) -> Option<oneshot::Sender<()>>,
    ) -> Option<oneshot::Sender<()>> {
        let connections = self.by_network.get_mut(&network)?;
        let taken = take(connections)?;
        if connections.is_empty() {
            self.by_network.remove(&network);
        }
        self.count -= 1;
        Some(taken)
    }

    fn count_of(&self, network: Network) -> usize {
        self.by_network.get(&network).map_or(0, BTreeMap::len)
    }

    /// The network with the most connections, and how many it has. If several networks have equally
    /// many, the network with the oldest connection.
    fn largest(&self) -> Option<(Network, usize)> {
        let rank = |connections: &BTreeMap<u64, _>| {
            let first = connections.first_key_value().map(|(number, _)| *number);
            (connections.len(), std::cmp::Reverse(first))
        };
        let networks = self.by_network.iter();
        let (network, connections) = networks.max_by_key(|(_, connections)| rank(connections))?;
        Some((*network, connections.len()))
    }
}

fn network(from: RemoteAddress) -> Network {
    from.ip().map(host_network)
}

/// The network that probably belongs to one host: the address itself, or its /64 for IPv6.
pub fn host_network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) if !address.is_loopback() => {
            let bits = address.to_bits() >> (128 - IPV6_PREFIX_BITS) << (128 - IPV6_PREFIX_BITS);
            IpAddr::V6(Ipv6Addr::from_bits(bits))
        }
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    fn limiter_with_max(pending: usize, active: usize) -> ConnectionLimiter {
        let limit = |max| ConnectionLimit {
            max,
            refused: Arc::default(),
        };
        ConnectionLimiter::new("test", limit(pending), limit(active))
    }

    fn from(address: &str) -> RemoteAddress {
        RemoteAddress::from(SocketAddr::new(address.parse().unwrap(), 1))
    }

    fn is_evicted(connection: &mut (Slot, Eviction)) -> bool {
        connection.1.try_recv().is_ok()
    }

    #[test]
    fn idle_connections_of_one_host_replace_each_other() {
        let limiter = limiter_with_max(3, 10);
        let mut client = limiter.admit(from("10.0.0.1"));
        let mut idle: Vec<_> = (0..5).map(|_| limiter.admit(from("10.0.0.2"))).collect();
        let evicted: Vec<bool> = idle.iter_mut().map(is_evicted).collect();
        assert_eq!(evicted, [true, true, true, false, false]);
        assert!(client.1.try_recv().is_err());
        assert_eq!(limiter.0.pending.refused.load(Relaxed), 3);
        // The limiter never closes an active connection to make room for a pending one. `client` no longer
        // counts as pending, so a third pending connection fits and the oldest one stays open.
        client.0.activate();
        let third_pending = limiter.admit(from("10.0.0.2"));
        assert!(!self::is_evicted(&mut idle[3]));
        drop((client, idle, third_pending));
        let state = limiter.0.state.lock();
        assert_eq!((state.pending.count, state.active.count), (0, 0));
        assert!(state.pending.by_network.is_empty() && state.active.by_network.is_empty());
    }

    #[test]
    fn one_network_cannot_use_all_active_connections() {
        let limiter = limiter_with_max(10, 4);
        let open_active = |address| {
            let connection = limiter.admit(from(address));
            connection.0.activate();
            connection
        };
        // All in one /64.
        let hosts = ["fd00::1", "fd00::2", "fd00::3", "fd00::4"];
        let mut same_network: Vec<_> = hosts.into_iter().map(open_active).collect();
        let mut fifth = open_active("fd00::5");
        assert!(
            is_evicted(&mut fifth),
            "the fifth connection must be closed, because its network has the most connections"
        );
        let mut other = open_active("fd00:0:0:1::1");
        assert!(!is_evicted(&mut other));
        let evicted: Vec<bool> = same_network.iter_mut().map(is_evicted).collect();
        assert_eq!(evicted, [false, false, false, true]);
        assert_eq!(limiter.0.active.refused.load(Relaxed), 2);
    }
}
