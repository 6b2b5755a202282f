//! Patterns of broken links. The members have letters, and A is the leader when the links break.
//!
//! The text of a pattern is the number of members and the broken links: `3:AB,AC` cuts off the
//! leader of three, and in `3:A>B` only the direction from A to B is broken.

use std::{collections::BTreeSet, fmt};

use crate::links::{Break, has_connected_majority, majority};

/// Well-known patterns. The first three have their names from the authors of Omni-Paxos.
const NAMED: [(&str, &str); 6] = [
    // Only B reaches the others.
    ("quorum-loss", "5:AC,AD,AE,CD,CE,DE"),
    // The same, but B does not reach the leader.
    ("constrained-election", "5:AB,AC,AD,AE,CD,CE,DE"),
    ("chained", "3:AB"),
    // The leader reaches only B, E reaches nobody, and B, C and D reach each other.
    ("leader-with-one-link", "5:AC,AD,AE,BE,CE,DE"),
    ("deaf-leader", "3:B>A,C>A"),
    ("mute-leader", "3:A>B,A>C"),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    pub members: usize,
    /// Pairs of sender and receiver. Member 0 is the leader.
    pub broken: BTreeSet<(usize, usize)>,
}

/// What a pattern leaves of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shape {
    /// A majority all reach each other, and the leader reaches a majority.
    LeaderHasQuorum,
    /// A majority all reach each other, but the leader does not reach a majority.
    LeaderLostQuorum,
    /// No majority all reach each other, but some member reaches a majority.
    Star,
    NoQuorum,
}

impl Shape {
    /// Whether the cluster must serve.
    #[must_use]
    pub fn has_connected_majority(self) -> bool {
        matches!(self, Shape::LeaderHasQuorum | Shape::LeaderLostQuorum)
    }

    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Shape::LeaderHasQuorum => "connected majority, the leader reaches a majority",
            Shape::LeaderLostQuorum => "connected majority, the leader reaches no majority",
            Shape::Star => "no connected majority, but a member reaches a majority",
            Shape::NoQuorum => "no member reaches a majority",
        }
    }
}

/// The patterns that a word on the command line selects.
#[derive(Clone, Debug)]
pub struct Selection(pub Vec<Pattern>);

impl Selection {
    /// # Errors
    /// If the word is not a set, a name or the text of a pattern.
    pub fn parse(word: &str) -> Result<Selection, String> {
        let named = NAMED.iter().find(|(name, _)| *name == word);
        Ok(Selection(match word {
            "all" => [two_way(3), two_way(5), one_way()].concat(),
            "three" => two_way(3),
            "five" => two_way(5),
            "one-way" => one_way(),
            "named" => Vec::from_iter(NAMED.iter().filter_map(|(_, text)| Pattern::parse(text))),
            _ => {
                let pattern = Pattern::parse(named.map_or(word, |(_, text)| text));
                let names = NAMED.map(|(name, _)| name).join(", ");
                vec![pattern.ok_or(format!(
                    "expected all, three, five, one-way, named, {names}, or links such as 3:AB,C>A"
                ))?]
            }
        }))
    }
}

impl Pattern {
    fn parse(text: &str) -> Option<Pattern> {
        let (members, links) = text.split_once(':')?;
        let members = members
            .parse()
            .ok()
            .filter(|count| (1..=9).contains(count))?;
        let index = |letter: u8| {
            let index = usize::from(letter.checked_sub(b'A')?);
            (index < members).then_some(index)
        };
        let mut broken = BTreeSet::new();
        for link in links.split_terminator(',') {
            match *link.as_bytes() {
                [a, b'>', b] if a != b => broken.extend([(index(a)?, index(b)?)]),
                [a, b] if a != b => broken.extend([(index(a)?, index(b)?), (index(b)?, index(a)?)]),
                _ => return None,
            }
        }
        Some(Pattern { members, broken })
    }

    /// Whether some link works in only one direction.
    #[must_use]
    pub fn is_one_way(&self) -> bool {
        let mut broken = self.broken.iter();
        broken.any(|&(from, to)| !self.broken.contains(&(to, from)))
    }

    /// A cut link counts if one of its members can connect. With other breaks, it must work in both directions.
    #[must_use]
    pub fn shape(&self, kind: Break) -> Shape {
        let works = |from, to| !self.broken.contains(&(from, to));
        let reach = |a, b| match kind {
            Break::Cut => works(a, b) || works(b, a),
            _ => works(a, b) && works(b, a),
        };
        let all = || 0..self.members;
        let has_quorum = |a| all().filter(|&b| reach(a, b)).count() >= majority(self.members);
        match (has_connected_majority(self.members, reach), has_quorum(0)) {
            (true, true) => Shape::LeaderHasQuorum,
            (true, false) => Shape::LeaderLostQuorum,
            _ if all().any(has_quorum) => Shape::Star,
            _ => Shape::NoQuorum,
        }
    }

    /// The same pattern, with member `i` renamed to `names[i]`.
    fn renamed(&self, names: &[usize]) -> Pattern {
        let broken = self.broken.iter().map(|&(a, b)| (names[a], names[b]));
        Pattern {
            members: self.members,
            broken: broken.collect(),
        }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let links = self.broken.iter().filter_map(|&(a, b)| {
            if self.broken.contains(&(b, a)) {
                (a < b).then(|| format!("{}{}", letter(a), letter(b)))
            } else {
                Some(format!("{}>{}", letter(a), letter(b)))
            }
        });
        let links = Vec::from_iter(links).join(",");
        formatter.pad(&format!("{}:{links}", self.members))
    }
}

/// The letter of a member. The leader, member 0, is A.
#[must_use]
pub fn letter(member: usize) -> char {
    char::from(b'A' + member as u8)
}

/// All patterns whose links break in both directions. Patterns that differ only in the names of the
/// followers count as one.
fn two_way(members: usize) -> Vec<Pattern> {
    let pairs = (0..members).flat_map(|a| (0..a).map(move |b| vec![(a, b), (b, a)]));
    let mut orders = vec![vec![0]];
    for follower in 1..members {
        let insert = |order: &[usize], at| [&order[..at], &[follower], &order[at..]].concat();
        let longer = orders.iter();
        let longer = longer.flat_map(|order| (1..=follower).map(move |at| insert(order, at)));
        orders = longer.collect();
    }
    let smallest = |pattern: Pattern| orders.iter().map(|names| pattern.renamed(names)).min();
    let all = subsets(members, &Vec::from_iter(pairs)).into_iter();
    Vec::from_iter(BTreeSet::from_iter(all.filter_map(smallest)))
}

/// All patterns of three members in which each direction breaks by itself, with mirror images.
fn one_way() -> Vec<Pattern> {
    let directions = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
    subsets(3, &directions.map(|direction| vec![direction]))
}

/// One pattern for each subset of `parts`. The links of a part break together.
fn subsets(members: usize, parts: &[Vec<(usize, usize)>]) -> Vec<Pattern> {
    let pattern = |set: u32| {
        let chosen = (0..parts.len()).filter(|part| set & (1 << part) != 0);
        let broken = chosen.flat_map(|part| parts[part].clone()).collect();
        Pattern { members, broken }
    };
    (0..1 << parts.len()).map(pattern).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(word: &str) -> Vec<Pattern> {
        Selection::parse(word).unwrap().0
    }

    #[test]
    fn there_are_160_patterns() {
        let counts = ["three", "five", "one-way", "all", "named"].map(|set| select(set).len());
        assert_eq!(counts, [6, 90, 64, 160, NAMED.len()]);
    }

    #[test]
    fn the_text_of_a_pattern_selects_it() {
        for pattern in select("all") {
            assert_eq!(select(&pattern.to_string()), [pattern]);
        }
        for bad in ["", "3", "3:AD", "3:AA", "3:A<B", "0:", "3:ab"] {
            assert!(Selection::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_link_that_loses_data_counts_only_if_it_works_both_ways() {
        for (word, shape) in [
            ("chained", Shape::LeaderHasQuorum),
            ("leader-with-one-link", Shape::LeaderLostQuorum),
            ("deaf-leader", Shape::LeaderLostQuorum),
            ("quorum-loss", Shape::Star),
            ("3:A>B,B>C,C>A", Shape::NoQuorum),
        ] {
            assert_eq!(select(word)[0].shape(Break::BlackHole), shape, "{word}");
        }
    }

    #[test]
    fn a_cut_link_counts_if_one_of_its_members_can_connect() {
        for (word, shape) in [
            ("deaf-leader", Shape::LeaderHasQuorum),
            ("3:A>B,B>C,C>A", Shape::LeaderHasQuorum),
            ("3:AB,AC,B>C", Shape::LeaderLostQuorum),
            ("3:AB,AC,BC", Shape::NoQuorum),
        ] {
            assert_eq!(select(word)[0].shape(Break::Cut), shape, "{word}");
        }
    }
}
