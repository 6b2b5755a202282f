//! Three members behind relays that delay their peer connections.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::Client;
use mainstay_harness::cluster;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use mainstay_network::distances::Distances;
use mainstay_network::relay::Relay;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

use crate::product::{Product, START_LIMIT, clear_folder};

pub const NAMES: [&str; 3] = ["A", "B", "C"];
const ROUND_TRIP_MILLISECONDS: [[u64; 3]; 3] = [[0, 30, 70], [30, 0, 90], [70, 90, 0]];

/// The other member with the shortest round trip.
pub fn nearest(member: usize) -> usize {
    let others = (0..NAMES.len()).filter(|other| *other != member);
    let nearest = others.min_by_key(|other| ROUND_TRIP_MILLISECONDS[member][*other]);
    nearest.unwrap_or(member)
}

pub fn describe_round_trips() -> String {
    let pairs = [(0, 1), (0, 2), (1, 2)].map(|(from, to)| {
        let time = ROUND_TRIP_MILLISECONDS[from][to];
        format!("{time} ms from {} to {}", NAMES[from], NAMES[to])
    });
    pairs.join(", ")
}

pub async fn connect(member: &Member) -> Result<Client> {
    Ok(Client::connect([member.endpoint()], None).await?)
}

/// Dropping it kills the members.
pub struct Members {
    pub all: Vec<Member>,
    distances: Distances,
    _relays: Vec<Relay>,
    /// The relays have their own thread, so that the clients do not delay them.
    _runtime: Runtime,
}

impl Members {
    pub fn start(product: &Product) -> Result<Members> {
        let folder = clear_folder(product.name)?;
        fs::create_dir_all(&folder)?;
        let mut all = cluster::new_members(&product.program, &folder, NAMES.len(), free_port)?;
        let distances =
            Distances::new(|from, to| Duration::from_millis(ROUND_TRIP_MILLISECONDS[from][to]));
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let mut relays = Vec::new();
        for (at, member) in all.iter_mut().enumerate() {
            let (port, _context) = (free_port()?, runtime.enter());
            relays.push(distances.relay(at, port, member.peer_port)?);
            member.advertised_peer_url = Some(format!("http://127.0.0.1:{port}"));
        }
        cluster::form(&mut all);
        let mut members = Members {
            all,
            distances,
            _relays: relays,
            _runtime: runtime,
        };
        members.start_missing()?;
        Ok(members)
    }

    pub fn restart(&mut self, at: usize) -> Result<()> {
        self.all[at].kill()?;
        self.start_missing()
    }

    fn start_missing(&mut self) -> Result<()> {
        for (at, member) in self.all.iter_mut().enumerate() {
            member.start()?;
            let pid = member.pid().context("the member does not run")?;
            self.distances.set_process(at, pid);
        }
        cluster::wait_until_serving(&mut self.all, START_LIMIT).map(drop)
    }

    /// Returns when all members follow this one.
    pub async fn move_leader(&self, to: usize) -> Result<()> {
        let status = connect(&self.all[to]).await?.status().await?;
        let target = status.header().context("no header")?.member_id();
        let waited = wait_async("the leader moves", START_LIMIT, sleep, async || {
            let mut all_follow = true;
            for member in &self.all {
                let mut client = connect(member).await?;
                let status = client.status().await?;
                let id = status.header().context("no header")?.member_id();
                all_follow &= status.leader() == target;
                // etcd accepts this request only at the leader.
                if status.leader() == id && id != target {
                    client.move_leader(target).await?;
                }
            }
            Ok(all_follow)
        });
        waited.await.map(drop)
    }
}
