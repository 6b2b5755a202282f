//! Outages that can outlast every time limit of a member and of its clients.

use std::{fmt, ops::RangeInclusive, time::Duration};

use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use tokio::time::Instant;

use crate::{cluster::Cluster, links::Break, pattern::letter, storage::Part, volume::Trouble};

/// Shorter than a member's time limit of 7 s, a little longer, and up to longer than a client's 35 s.
const SECONDS: [RangeInclusive<u64>; 3] = [2..=6, 8..=15, 16..=40];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// The member loses its links to all others. Clients still reach it.
    Isolated(Break),
    Paused,
    Killed,
    HungDisk(Part),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Outage {
    pub kind: Kind,
    /// Counted from the leader, which is 0.
    pub victims: Vec<usize>,
    pub time: Duration,
}

impl Outage {
    /// The caller must heal the cluster.
    ///
    /// # Errors
    /// If a process cannot be signalled.
    pub async fn begin(&self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let (count, leader) = (cluster.members.len(), cluster.leader().await.unwrap_or(0));
        for victim in self.victims.iter().map(|victim| (leader + victim) % count) {
            match self.kind {
                Kind::Isolated(how) => {
                    for other in (0..count).filter(|other| *other != victim) {
                        cluster.links.set(victim, other, how);
                        cluster.links.set(other, victim, how);
                    }
                }
                Kind::Paused => cluster.members[victim].pause()?,
                Kind::Killed => cluster.members[victim].kill()?,
                Kind::HungDisk(part) => cluster.storage[victim].set(part, Trouble::Hung),
            }
        }
        Ok(())
    }
}

/// Draws outages from a seed. Each kind occurs once before any is repeated.
#[derive(Debug)]
pub struct Schedule {
    members: usize,
    kinds: Vec<Kind>,
    pending: Vec<Kind>,
    random: StdRng,
}

impl Schedule {
    #[must_use]
    pub fn new(members: usize, has_volumes: bool, seed: u64) -> Schedule {
        let links = [Break::BlackHole, Break::Cut].map(Kind::Isolated);
        let disks = [Part::Log, Part::Store].map(Kind::HungDisk);
        let disks = disks.into_iter().filter(|_| has_volumes);
        let others = links.into_iter().chain([Kind::Paused, Kind::Killed]);
        Schedule {
            members,
            kinds: others.chain(disks).collect(),
            pending: Vec::new(),
            random: StdRng::seed_from_u64(seed),
        }
    }

    /// The outages that fit into `time`, counted from the first one.
    pub fn within(mut self, time: Duration) -> impl Iterator<Item = Outage> {
        let mut end = None;
        std::iter::from_fn(move || {
            let end = *end.get_or_insert_with(|| Instant::now() + time);
            let left = end.checked_duration_since(Instant::now())?;
            let outage = self.draw()?;
            Some(Outage {
                time: outage.time.min(left),
                ..outage
            })
        })
    }

    fn draw(&mut self) -> Option<Outage> {
        let random = &mut self.random;
        if self.pending.is_empty() {
            self.pending.clone_from(&self.kinds);
            self.pending.shuffle(random);
        }
        let mut victims = Vec::from_iter(0..self.members);
        victims.shuffle(random);
        // Sometimes more members fail than the cluster can lose.
        let minority = self.members / 2;
        victims.truncate(*[1, 1, 1, minority, minority, minority + 1].choose(random)?);
        let seconds = SECONDS.choose(random)?.clone();
        Some(Outage {
            kind: self.pending.pop()?,
            victims,
            time: Duration::from_secs(random.random_range(seconds)),
        })
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let victims = String::from_iter(self.victims.iter().map(|victim| letter(*victim)));
        let (kind, time) = (self.kind, self.time);
        write!(formatter, "{victims}: {kind:?} for {time:.0?}")
    }
}
