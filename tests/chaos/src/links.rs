//! The state of the network between the members. The relays ([`crate::relay`]) enforce it.
//!
//! A link has a direction, and a direction can mean two things. [`Break::Cut`] is about who opens a
//! connection. All other breaks are about who sends the bytes.
//!
//! The members can lie in two regions, with a delay between them.

use std::{collections::BTreeMap, fmt, time::Duration};

use tokio::sync::watch;

/// What is wrong with the link from one member to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Break {
    /// A firewall resets the connections that the first member opens. The connections that the
    /// second member opens still work, in both directions.
    Cut,
    /// No byte from the first member arrives, on any connection, and nobody gets an error. As with
    /// TCP, the bytes arrive after the repair if the connection is still open.
    BlackHole,
    /// Bytes arrive late, and each connection has a limited bandwidth.
    Slow {
        delay: Duration,
        bytes_per_second: u32,
    },
    /// Packets are lost. TCP hides this: a connection stalls until the retransmission, and
    /// sometimes it breaks.
    Lossy,
}

impl Break {
    pub const SLOW: Break = Break::Slow {
        delay: Duration::from_millis(150),
        bytes_per_second: 256 << 10,
    };
    pub const ALL: [Break; 4] = [Break::Cut, Break::BlackHole, Break::SLOW, Break::Lossy];

    /// # Errors
    /// If no break has this name.
    pub fn parse(name: &str) -> Result<Break, String> {
        let found = Break::ALL.into_iter().find(|kind| kind.to_string() == name);
        found.ok_or_else(|| "expected cut, black-hole, slow or lossy".to_owned())
    }
}

impl fmt::Display for Break {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Break::Cut => "cut",
            Break::BlackHole => "black-hole",
            Break::Slow { .. } => "slow",
            Break::Lossy => "lossy",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Region {
    Home,
    Far,
}

/// Where the members of a cluster lie.
#[derive(Clone, Copy, Debug)]
pub struct Regions {
    /// The members from this index on are in the far region.
    pub first_far: usize,
    pub round_trip: Duration,
}

impl Regions {
    fn of(self, member: usize) -> Region {
        match member < self.first_far {
            true => Region::Home,
            false => Region::Far,
        }
    }
}

/// The links of one cluster. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct Links(watch::Sender<State>);

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The index of the member for each id.
    indexes: BTreeMap<u64, usize>,
    /// The index for all other ids.
    stranger: Option<usize>,
    broken: BTreeMap<(usize, usize), Break>,
    regions: Option<Regions>,
    /// The break of all links that lead out of a region.
    broken_exits: BTreeMap<Region, Break>,
}

impl State {
    pub(crate) fn index_of(&self, id: u64) -> Option<usize> {
        self.indexes.get(&id).copied().or(self.stranger)
    }

    pub(crate) fn get(&self, from: usize, to: usize) -> Option<Break> {
        let of_region = || self.broken_exits.get(&self.crossed(from, to)?.of(from));
        self.broken.get(&(from, to)).or_else(of_region).copied()
    }

    /// How long bytes travel from one member to the other.
    pub(crate) fn delay(&self, from: usize, to: usize) -> Duration {
        let crossed = self.crossed(from, to);
        crossed.map_or(Duration::ZERO, |regions| regions.round_trip / 2)
    }

    /// `None` if both members are in the same region.
    fn crossed(&self, from: usize, to: usize) -> Option<Regions> {
        self.regions.filter(|it| it.of(from) != it.of(to))
    }
}

impl Links {
    /// Tells the relays the id of each member. Without the ids, they cannot break a link.
    pub fn set_ids(&self, ids: Vec<u64>) {
        self.0
            .send_modify(|state| state.indexes.extend(ids.into_iter().zip(0..)));
    }

    /// Adds an id of one member. Its earlier ids stay valid.
    pub fn add_id(&self, member: usize, id: u64) {
        self.0
            .send_modify(|state| state.indexes.extend([(id, member)]));
    }

    /// Callers with an unknown id count as this member. A member that joins or is forced may call with the id 0.
    pub fn set_stranger(&self, member: usize) {
        self.0.send_modify(|state| state.stranger = Some(member));
    }

    pub fn set_regions(&self, regions: Regions) {
        self.0.send_modify(|state| state.regions = Some(regions));
    }

    /// Breaks all links from one region to the other.
    pub fn break_from(&self, region: Region, kind: Break) {
        self.0
            .send_modify(|state| state.broken_exits.extend([(region, kind)]));
    }

    /// Breaks all links between the regions, in both directions.
    pub fn separate_regions(&self, kind: Break) {
        self.break_from(Region::Home, kind);
        self.break_from(Region::Far, kind);
    }

    /// Breaks one direction of a link.
    pub fn set(&self, from: usize, to: usize, kind: Break) {
        self.0.send_modify(|state| {
            state.broken.insert((from, to), kind);
        });
    }

    /// Repairs all links. The delay between the regions stays.
    pub fn repair(&self) {
        self.0.send_modify(|state| {
            state.broken.clear();
            state.broken_exits.clear();
        });
    }

    /// Whether the link between two members works in both directions.
    #[must_use]
    pub fn is_whole(&self, one: usize, other: usize) -> bool {
        let state = self.0.borrow();
        state.get(one, other).or(state.get(other, one)).is_none()
    }

    pub(crate) fn state(&self) -> watch::Ref<'_, State> {
        self.0.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<State> {
        self.0.subscribe()
    }
}

/// The smallest majority of `members`.
#[must_use]
pub fn majority(members: usize) -> usize {
    members / 2 + 1
}

/// Whether there is a majority in which `reach(a, b)` is true for all members `a` and `b`.
/// `reach(a, a)` says whether `a` is healthy.
pub fn has_connected_majority(members: usize, reach: impl Fn(usize, usize) -> bool) -> bool {
    let sets = 0..1_u32 << members;
    let mut majorities = sets.filter(|set| set.count_ones() as usize == majority(members));
    majorities.any(|set| {
        let chosen = || (0..members).filter(move |member| set & (1 << member) != 0);
        chosen().all(|one| chosen().all(|other| reach(one, other)))
    })
}
