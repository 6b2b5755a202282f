//! Draws the phases of a random schedule. They depend only on the seed.

use std::{fmt, time::Duration};

use rand::{
    RngExt,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};

use crate::{
    damage::Damage,
    links::Break,
    name_server::Answers,
    pattern::{Pattern, letter},
    storage::Part,
    volume::Trouble,
};

/// Faults that begin together and end together. Members are counted from the leader, which is 0.
#[derive(Clone, Debug, PartialEq)]
pub struct Phase {
    /// At most one fault for each member.
    pub members: Vec<(usize, Fault)>,
    pub links: Option<(Pattern, Break)>,
    pub name_server: Option<Answers>,
    pub time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    Kill,
    Pause,
    Disk(Part, Trouble),
    /// A kill, and a start with a damaged path. The number selects the path.
    File(Damage, u32),
}

impl Phase {
    /// Without root, there are no faults of disks or of the name server.
    pub fn draw(members: usize, is_root: bool, random: &mut StdRng) -> Phase {
        let mut victims = Vec::from_iter(0..members);
        victims.shuffle(random);
        if random.random_bool(0.4) {
            victims.sort_by_key(|victim| *victim != 0);
        }
        // Sometimes more members fail than the cluster can lose.
        let counts = [0, 1, 1, 1, 1, members / 2, members / 2, members / 2 + 1];
        victims.truncate(*counts.choose(random).unwrap_or(&1));
        let mut faults = Vec::new();
        for victim in victims {
            // Two members that both lose files may lose a write.
            let is_first = faults.is_empty();
            faults.push((victim, draw_fault(is_root, is_first, random)));
        }
        let has_links = faults.is_empty() || random.random_bool(0.4);
        let answers = [Answers::Never, Answers::After(Duration::from_secs(2))];
        let answers = answers.choose(random).copied();
        Phase {
            members: faults,
            links: has_links.then(|| draw_links(members, random)),
            name_server: answers.filter(|_| random.random_bool(0.25) && is_root),
            time: Duration::from_millis(random.random_range(1500..4000)),
        }
    }
}

fn draw_fault(is_root: bool, may_lose_files: bool, random: &mut StdRng) -> Fault {
    let troubles = [
        Trouble::SLOW,
        Trouble::Hung,
        Trouble::Full,
        Trouble::Failing,
    ];
    let part = if random.random_bool(0.6) {
        Part::Log
    } else {
        Part::Store
    };
    match random.random_range(0..10) {
        0..5 if is_root => Fault::Disk(part, troubles[random.random_range(0..troubles.len())]),
        5..7 if may_lose_files => Fault::File(
            Damage::ALL[random.random_range(0..Damage::ALL.len())],
            random.random(),
        ),
        number if number % 2 == 0 => Fault::Pause,
        _ => Fault::Kill,
    }
}

fn draw_links(members: usize, random: &mut StdRng) -> (Pattern, Break) {
    let mut pattern = Pattern {
        members,
        broken: Default::default(),
    };
    for _ in 0..random.random_range(1..2 * members - 2) {
        let from = if random.random_bool(0.4) {
            0
        } else {
            random.random_range(0..members)
        };
        let to = (from + random.random_range(1..members)) % members;
        let directions = [(from, to), (to, from)];
        let chosen = match random.random_range(0..4) {
            0 => &directions[..1],
            1 => &directions[1..],
            _ => &directions[..],
        };
        pattern.broken.extend(chosen);
    }
    (
        pattern,
        Break::ALL[random.random_range(0..Break::ALL.len())],
    )
}

impl fmt::Display for Phase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = self.members.iter().map(|(member, fault)| {
            let member = letter(*member);
            match fault {
                Fault::Kill => format!("{member} is killed"),
                Fault::Pause => format!("{member} is paused"),
                Fault::Disk(part, trouble) => format!("the {part} of {member} is {trouble}"),
                Fault::File(damage, _) => format!("a path of {member} is {damage}"),
            }
        });
        let links = self
            .links
            .iter()
            .map(|(pattern, kind)| format!("{kind} {pattern}"));
        let name_server = self.name_server.iter().map(Answers::to_string);
        let faults = Vec::from_iter(members.chain(links).chain(name_server));
        formatter.write_str(&faults.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn draw(seed: u64) -> Vec<Phase> {
        let mut random = StdRng::seed_from_u64(seed);
        Vec::from_iter((0..200).map(|_| Phase::draw(3, true, &mut random)))
    }

    #[test]
    fn the_same_seed_gives_the_same_phases() {
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }

    #[test]
    fn every_kind_of_fault_occurs() {
        let text = Vec::from_iter(draw(1).iter().map(Phase::to_string)).join("\n");
        let kinds = "killed,paused,log of,store of,is slow,hung,full,failing,missing,empty,older,\
                     cut,black-hole,slow 3:,lossy,>,silent,name server needs";
        for kind in kinds.split(',') {
            assert!(text.contains(kind), "{kind}");
        }
    }
}
