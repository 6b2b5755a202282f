//! TCP between the hosts: connections, and what the weather does to them.

mod pipe;
pub mod socket;

use std::collections::BTreeMap;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::mpsc::UnboundedSender;

pub use self::pipe::{BUFFER_BYTES, RETRY_PAUSE_MIN};
use self::pipe::{Path, Pipe};
use self::socket::Socket;
use crate::climate::HOSTS;
use crate::weather::{Power, Weather};

pub struct Network {
    pub weather: Weather,
    random: StdRng,
    connections: BTreeMap<u64, Connection>,
    next_number: u64,
    /// `None` while the member does not run.
    listeners: [Option<UnboundedSender<Socket>>; HOSTS],
}

/// The index 0 is the side that has opened the connection.
struct Connection {
    ends: [End; 2],
    /// The bytes that each end has written.
    pipes: [Pipe; 2],
}

struct End {
    host: usize,
    state: EndState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EndState {
    Open,
    /// The socket is open, but all its calls fail.
    Reset,
    /// The kernel still sends what was written.
    Closed,
    /// The host has lost its power, and told nobody.
    Vanished,
}

impl Network {
    pub fn new(weather: Weather, seed: u64) -> Network {
        Network {
            weather,
            random: StdRng::seed_from_u64(seed),
            connections: BTreeMap::new(),
            next_number: 0,
            listeners: Default::default(),
        }
    }

    /// Moves the bytes of one tick.
    pub fn step(&mut self, tick: Duration) {
        let mut large_senders = [[0_u32; HOSTS]; HOSTS];
        for Connection { ends, pipes } in self.connections.values() {
            for side in [0, 1]
                .into_iter()
                .filter(|side| pipes[*side].has_much_to_send())
            {
                large_senders[ends[side].host][ends[1 - side].host] += 1;
            }
        }
        for connection in self.connections.values_mut() {
            for side in [0, 1] {
                let (from, to) = (connection.ends[side].host, connection.ends[1 - side].host);
                if matches!(
                    connection.ends[side].state,
                    EndState::Open | EndState::Closed
                ) {
                    let path = Path {
                        link: &self.weather.links[from][to],
                        back: &self.weather.links[to][from],
                        time_to_send: tick / large_senders[from][to].max(1),
                    };
                    connection.pipes[side].transmit(&path, &mut self.random);
                }
                if self.weather.hosts[to].power != Power::Off {
                    connection.deliver(side);
                }
            }
        }
        self.connections
            .retain(|_, connection| connection.has_socket());
    }

    /// Resets the connections that `from` has opened to `to`.
    pub fn reset(&mut self, from: usize, to: usize) {
        for connection in self.connections.values_mut() {
            if (connection.ends[0].host, connection.ends[1].host) == (from, to) {
                connection.reset(0);
                connection.reset(1);
            }
        }
    }

    /// The process of a member has ended.
    pub fn stop(&mut self, host: usize) {
        self.listeners[host] = None;
        for connection in self.connections.values_mut() {
            for side in [0, 1] {
                match self.weather.hosts[host].power {
                    _ if connection.ends[side].host != host => {}
                    Power::Off => connection.ends[side].state = EndState::Vanished,
                    _ => connection.close(side),
                }
            }
        }
    }

    fn open(&mut self, from: usize, to: usize) -> u64 {
        self.next_number += 1;
        let state = EndState::Open;
        let connection = Connection {
            ends: [from, to].map(|host| End { host, state }),
            pipes: Default::default(),
        };
        self.connections.insert(self.next_number, connection);
        self.next_number
    }
}

impl Connection {
    fn deliver(&mut self, side: usize) {
        if self.pipes[side].deliver() && self.ends[1 - side].state != EndState::Open {
            self.reset(side);
        }
    }

    fn reset(&mut self, side: usize) {
        if self.ends[side].state == EndState::Open {
            self.ends[side].state = EndState::Reset;
            self.pipes[side].wake_writer();
            self.pipes[1 - side].wake_reader();
        }
    }

    fn close(&mut self, side: usize) {
        self.pipes[side].shut_down();
        self.ends[side].state = match self.ends[side].state {
            EndState::Open | EndState::Closed => EndState::Closed,
            EndState::Reset | EndState::Vanished => EndState::Vanished,
        };
    }

    fn has_socket(&self) -> bool {
        let mut ends = self.ends.iter();
        ends.any(|end| matches!(end.state, EndState::Open | EndState::Reset))
    }
}
