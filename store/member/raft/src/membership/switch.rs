//! The steps of a planned switch, as pure functions: some members become the voters, and the other voters become replicas.
//!
//! Each step gives or takes one vote, and follows from the present voters alone. So a switch can be finished or undone from
//! any step. Votes are given and taken in turn, so the cluster never survives fewer failures than at its start or its end.

use std::collections::BTreeSet;

use mainstay_ids::MemberId;

use super::rules::MembershipChange;

pub type Voters = BTreeSet<MemberId>;

/// `None` once `targets` are the voters. Of the voters that must go, the one with the lowest `keep_rank` goes first.
pub fn next_step<R: Ord>(
    voters: &Voters,
    targets: &Voters,
    keep_rank: impl Fn(MemberId) -> R,
) -> Option<MembershipChange> {
    let gains = targets.difference(voters).next();
    let gains = gains.map(|id| MembershipChange::Promote { id: *id });
    let loses = voters.difference(targets).min_by_key(|id| keep_rank(**id));
    let loses = loses.map(|id| MembershipChange::MakeReplica { id: *id });
    match voters.len() <= targets.len() || !voters.len().is_multiple_of(2) {
        true => gains.or(loses),
        false => loses.or(gains),
    }
}

/// The voters after a step.
pub fn after(voters: &Voters, step: &MembershipChange) -> Voters {
    match step {
        MembershipChange::Promote { id } | MembershipChange::MakeReplica { id } => {
            voters ^ &Voters::from([*id])
        }
        _ => voters.clone(),
    }
}

/// An interrupted switch has one voter too many, and some of its targets vote already. Finishing it needs no consent.
pub fn needs_consent(voters: &Voters, targets: &Voters) -> bool {
    let survived_failures = |of: &Voters| of.len().saturating_sub(1) / 2;
    targets.len() < voters.len()
        && (voters.is_disjoint(targets) || survived_failures(targets) < survived_failures(voters))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: impl IntoIterator<Item = u64>) -> Voters {
        ids.into_iter().map(MemberId).collect()
    }

    /// The voters after each step. Member 1 leads.
    fn states(from: &Voters, to: &Voters) -> Vec<Voters> {
        let step = |voters: &Voters| Some(after(voters, &next_step(voters, to, |id| id.0 == 1)?));
        std::iter::successors(Some(from.clone()), step).collect()
    }

    #[test]
    fn no_step_has_fewer_voters_than_both_ends() {
        for (old, new) in (1..=5).flat_map(|old| (1..=5).map(move |new| (old, new))) {
            let (from, to) = (ids(1..=old), ids(11..=10 + new));
            let states = states(&from, &to);
            assert_eq!(states.len() as u64, old + new + 1);
            assert_eq!(states.last(), Some(&to));
            assert!(states.iter().all(|it| it.len() as u64 >= old.min(new)));
            let last_with_old = states.iter().rfind(|it| !it.is_disjoint(&from));
            assert!(last_with_old.unwrap().contains(&MemberId(1)));
        }
    }

    #[test]
    fn an_interrupted_switch_is_finished_or_undone_without_consent() {
        for size in [1, 3, 5] {
            let (from, to) = (ids(1..=size), ids(11..=10 + size));
            for state in states(&from, &to) {
                for goal in [&from, &to] {
                    assert!(!needs_consent(&state, goal), "{state:?}");
                    assert_eq!(states(&state, goal).last(), Some(goal));
                }
            }
        }
    }

    #[test]
    fn fewer_voters_need_consent() {
        for (from, to) in [
            (ids(1..=3), ids([4])),
            (ids(1..=3), ids([1, 2])),
            (ids(1..=2), ids([4])),
            (ids(1..=4), ids(5..=7)),
            (ids(1..=5), ids(1..=3)),
        ] {
            assert!(needs_consent(&from, &to), "{from:?} {to:?}");
        }
        assert!(!needs_consent(&ids([1]), &ids(2..=4)));
    }
}
