//! Relays in front of peer ports, whose delay depends on the member that has opened the connection.
//!
//! A relay finds that member through `/proc`, so it works with any protocol.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{fs, io};

use anyhow::Result;
use tokio::net::TcpStream;

use crate::relay::{Action, Flow, Link, Relay};

/// The round trip between the members with these positions.
pub type RoundTrip = fn(usize, usize) -> Duration;

#[derive(Clone, Debug)]
pub struct Distances {
    round_trip: RoundTrip,
    /// The process id for the position of each member.
    processes: Arc<Mutex<BTreeMap<usize, u32>>>,
}

impl Distances {
    pub fn new(round_trip: RoundTrip) -> Distances {
        Distances {
            round_trip,
            processes: Arc::default(),
        }
    }

    /// Call this after each start of a member. The relays close connections from unknown processes.
    pub fn set_process(&self, member: usize, pid: u32) {
        self.processes().insert(member, pid);
    }

    /// Forwards `listen_port` to the peer port of a member.
    pub fn relay(&self, member: usize, listen_port: u16, peer_port: u16) -> Result<Relay> {
        let distances = self.clone();
        Relay::start(listen_port, peer_port, move || Connection {
            distances: distances.clone(),
            target: member,
            delay: OnceLock::new(),
        })
    }

    fn processes(&self) -> MutexGuard<'_, BTreeMap<usize, u32>> {
        self.processes
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

struct Connection {
    distances: Distances,
    target: usize,
    delay: OnceLock<Duration>,
}

impl Link for Connection {
    async fn admits(&self, dialler: &TcpStream) -> io::Result<bool> {
        let (from, to) = (dialler.peer_addr()?.port(), dialler.local_addr()?.port());
        let processes = self.distances.processes().clone();
        let find = move || find_dialler(&processes, from, to);
        let Some(member) = tokio::task::spawn_blocking(find).await?? else {
            return Ok(false);
        };
        let round_trip = (self.distances.round_trip)(member, self.target);
        self.delay.get_or_init(|| round_trip / 2);
        Ok(true)
    }

    async fn pass(&self, _: Flow, _: &[u8]) -> Action {
        Action::Forward
    }

    fn delay(&self) -> Duration {
        self.delay.get().copied().unwrap_or_default()
    }
}

/// The member that has the socket from the port `from` to the port `to`.
fn find_dialler(processes: &BTreeMap<usize, u32>, from: u16, to: u16) -> io::Result<Option<usize>> {
    let (from, to) = (format!(":{from:04X}"), format!(":{to:04X}"));
    let table = fs::read_to_string("/proc/net/tcp")?;
    let socket = table
        .lines()
        .find_map(|row| match Vec::from_iter(row.split_whitespace())[..] {
            [_, local, remote, _, _, _, _, _, _, inode, ..]
                if local.ends_with(&from) && remote.ends_with(&to) =>
            {
                Some(PathBuf::from(format!("socket:[{inode}]")))
            }
            _ => None,
        });
    let Some(socket) = socket else {
        return Ok(None);
    };
    // A process can exit or close a file at any time, which makes these reads fail.
    let has_socket = |pid: u32| {
        let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter();
        let mut files = files.flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|link| link == socket))
    };
    let found = processes.iter().find(|(_, pid)| has_socket(**pid));
    Ok(found.map(|(member, _)| *member))
}
