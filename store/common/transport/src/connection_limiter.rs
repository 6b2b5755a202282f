//! Limits the connections of a listener and chooses which one to close when there are too many.
//!
//! A connection is *pending* at first. It becomes *active* when a client has got a response to a
//! request, or when another member has sent the right cluster id. New connections are always
//! accepted. If too many are pending, the limiter finds the client network with the most pending
//! connections and closes the oldest of them. So the idle connections of one attacker replace each
//! other, and a short health check always gets its response.
//!
//! Active connections have their own limit. If it is exceeded, the limiter finds the store with the most
//! connections, and of these the client network with the most, and closes the newest one. The connections
//! of no store count only beyond a quarter of the limit.
//!
//! A *client network* is one IPv4 address or one IPv6 /64 (see [`host_network`]).

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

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
    active: HashMap<Store, Connections>,
    active_count: usize,
    /// See [`ConnectionLimiter::lower_max`].
    lower_max: Option<usize>,
}

/// The id of the store of a connection; `None` for the default store, and for other listeners.
type Store = Option<u64>;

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
    /// Set when the connection becomes active.
    store: OnceLock<Store>,
    /// Whether its activation closes another connection.
    displaces: AtomicBool,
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

    /// Allows fewer active connections than the limit does, until the next call. It closes none.
    pub fn lower_max(&self, max: usize) {
        self.0.state.lock().lower_max = Some(max);
    }

    /// Closes up to this many connections, by the rules for limits that are exceeded. Pending ones go first,
    /// except the last one, which may be a probe.
    pub fn close(&self, count: usize) {
        let mut state = self.0.state.lock();
        for _ in 0..count {
            let max = state.active_count.saturating_sub(1);
            match state.pending.count {
                0 | 1 => self.close_active(&mut state, (None, None), max),
                _ => self.close_pending(&mut state),
            }
        }
    }

    fn close_pending(&self, state: &mut LimiterState) {
        if let Some((largest, _)) = state.pending.largest()
            && let Some(oldest) = state.pending.take_oldest(largest)
        {
            let _ = oldest.send(());
            self.report_eviction(&self.0.pending, "connections_pending", largest);
        }
    }

    fn close_active(&self, state: &mut LimiterState, new: (Store, Network), max: usize) {
        if let Some((store, network)) = state.choose_victim(new, max / 4)
            && let Some(newest) = state.take_active(store, |of_store| of_store.take_newest(network))
        {
            let _ = newest.send(());
            let limit = ConnectionLimit {
                max,
                ..self.0.active.clone()
            };
            self.report_eviction(&limit, "connections", network);
        }
    }

    /// Registers a new connection.
    pub fn admit(&self, from: RemoteAddress) -> (Slot, Eviction) {
        let network = network(from);
        let (evict, evicted) = oneshot::channel();
        let mut state = self.0.state.lock();
        let number = state.next_number;
        state.next_number += 1;
        if state.pending.count >= self.0.pending.max {
            self.close_pending(&mut state);
        }
        state.pending.insert(network, number, evict);
        let slot = Slot {
            limiter: self.clone(),
            network,
            number,
            store: OnceLock::new(),
            displaces: AtomicBool::new(false),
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

    fn activate(&self, store: Store, network: Network, number: u64, displaces: bool) {
        let mut state = self.0.state.lock();
        let Some(evict) = state.pending.remove(network, number) else {
            // The connection was closed in the meantime.
            return;
        };
        state
            .active
            .entry(store)
            .or_default()
            .insert(network, number, evict);
        state.active_count += 1;
        let max = self.0.active.max.min(state.lower_max.unwrap_or(usize::MAX));
        if state.active_count > max || displaces {
            self.close_active(&mut state, (store, network), max);
        }
    }

    fn release(&self, store: Store, network: Network, number: u64) {
        let mut state = self.0.state.lock();
        if state.pending.remove(network, number).is_none() {
            state.take_active(store, |of_store| of_store.remove(network, number));
        }
    }
}

impl LimiterState {
    /// The store and the network of the new connection lose, unless others have more. Otherwise two would only swap their counts.
    fn choose_victim(
        &self,
        (own_store, own_network): (Store, Network),
        reserve: usize,
    ) -> Option<(Store, Network)> {
        let rank = |(store, connections): &(&Store, &Connections)| {
            let count = connections
                .count
                .saturating_sub(if store.is_none() { reserve } else { 0 });
            (count, **store == own_store)
        };
        let (store, connections) = self.active.iter().max_by_key(rank)?;
        let (largest, count) = connections.largest()?;
        let is_own = *store == own_store && connections.count_of(own_network) == count;
        Some((*store, if is_own { own_network } else { largest }))
    }

    fn take_active(
        &mut self,
        store: Store,
        take: impl FnOnce(&mut Connections) -> Option<oneshot::Sender<()>>,
    ) -> Option<oneshot::Sender<()>> {
        let connections = self.active.get_mut(&store)?;
        let taken = take(connections)?;
        if connections.count == 0 {
            self.active.remove(&store);
        }
        self.active_count -= 1;
        Some(taken)
    }
}

impl Slot {
    /// Marks the connection as active.
    pub fn activate(&self) {
        self.activate_for(None);
    }

    /// Like [`Slot::activate`], for a connection of the store with this id.
    pub fn activate_for(&self, store: Option<u64>) {
        if self.store.set(store).is_ok() {
            self.limiter.activate(
                store,
                self.network,
                self.number,
                self.displaces.load(Relaxed),
            );
        }
    }

    /// There is no memory for this connection. While it is pending, it displaces only another pending one.
    pub fn make_room(&self) {
        let mut state = self.limiter.0.state.lock();
        match state.pending.count {
            0 | 1 => self.displaces.store(true, Relaxed),
            _ => self.limiter.close_pending(&mut state),
        }
    }

    pub fn is_active(&self) -> bool {
        self.store.get().is_some()
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slot({})", self.number)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.limiter.release(
            self.store.get().copied().flatten(),
            self.network,
            self.number,
        );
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
        assert_eq!((state.pending.count, state.active_count), (0, 0));
        assert!(state.pending.by_network.is_empty() && state.active.is_empty());
    }

    #[test]
    fn a_lack_of_memory_closes_pending_connections_first_but_not_the_last_one() {
        let limiter = limiter_with_max(10, 10);
        let mut all = [(); 5].map(|()| limiter.admit(from("10.0.0.1")));
        all[..2].iter().for_each(|(slot, _)| slot.activate());
        limiter.close(2);
        assert_eq!(
            all.each_mut().map(is_evicted),
            [false, false, true, true, false]
        );
        all[4].0.make_room();
        assert_eq!(all.each_mut().map(is_evicted), [false; 5]);
        all[4].0.activate();
        assert_eq!(
            all.each_mut().map(is_evicted),
            [false, false, false, false, true]
        );
        limiter.close(1);
        assert_eq!(
            all.each_mut().map(is_evicted),
            [false, true, false, false, false]
        );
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

    #[test]
    fn a_full_pool_closes_the_connections_of_the_largest_store() {
        const MAX: usize = 65_536;
        let limit = |max| ConnectionLimit {
            max,
            refused: Arc::default(),
        };
        let limiter = ConnectionLimiter::new("client", limit(1), limit(MAX));
        let connect = |store: Option<u64>, count: usize| {
            let open = |number: usize| {
                let address = std::net::SocketAddr::from(([10, 0, 0, (number % 40) as u8], 1));
                let (slot, eviction) = limiter.admit(RemoteAddress::Tcp(address));
                slot.activate_for(store);
                (slot, eviction)
            };
            Vec::from_iter((0..count).map(open))
        };
        let open = |connections: &[(Slot, Eviction)]| {
            connections
                .iter()
                .filter(|(_, eviction)| eviction.is_empty())
                .count()
        };
        let small = Vec::from_iter((1..=200).map(|id| connect(Some(id), 124)));
        let large = connect(Some(201), MAX - 200 * 124 + 50);
        let (late, of_host) = (connect(Some(202), 70), connect(None, 500));
        assert!(small.iter().all(|connections| open(connections) == 124));
        assert_eq!((open(&late), open(&of_host)), (70, 500));
        assert_eq!(open(&large), MAX - 200 * 124 - 570);
        drop((small, large, late, of_host));
        assert_eq!(limiter.0.state.lock().active_count, 0);
    }
}
