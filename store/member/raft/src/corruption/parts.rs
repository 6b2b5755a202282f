//! Compares one part of a store between the members, and judges the hashes. `node/patrol.rs` decides when.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use mainstay_ids::{MemberId, StoreId};
use mainstay_proto::peer::{HashRequest, HashedPart};

use super::counts::CheckKind;
use super::{CorruptionChecker, HashComparison, HashError, MemberHash};

/// See `HashedPart`.
pub(super) const LATEST: i64 = 0;

/// Where a part begins. The default is the beginning of the default store.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub store: StoreId,
    pub from: Bytes,
}

/// What the members compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Keys,
    /// Finds a member that lacks the last writes of an idle store, or has more. The answers are comparable only if the store
    /// still has this revision after them.
    LatestRevision(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No member that has answered differs.
    Agree,
    /// A majority of the voters has this hash, and these members do not.
    Outvoted { hash: u32, members: Vec<MemberId> },
    /// The hashes differ, and a voter that has not answered may complete a majority.
    Undecided,
    /// The hashes differ, and no majority of the voters has the same one.
    Split,
}

pub struct ComparedPart {
    pub found: HashComparison,
    pub verdict: Verdict,
    /// The beginning of the next part of this store.
    pub next_key: Option<Bytes>,
    /// On the member that has needed the most.
    pub cpu: Duration,
    request: HashRequest,
}

impl ComparedPart {
    /// All members have answered, and agree.
    pub fn is_clean(&self) -> bool {
        self.verdict == Verdict::Agree && self.found.skipped().next().is_none()
    }
}

impl CorruptionChecker {
    /// Compares the part at the latest revision. `None` if the store does not exist.
    pub(crate) async fn compare_part(
        &self,
        position: &Position,
        subject: Subject,
    ) -> Option<ComparedPart> {
        let latest = self.request_latest(self.applied_state.tenants().get(position.store)?);
        let request = HashRequest {
            revision: match subject {
                Subject::Keys => latest.revision,
                Subject::LatestRevision(_) => LATEST,
            },
            part: Some(HashedPart {
                from: position.from.clone(),
                majority_hash: None,
            }),
            ..latest
        };
        let answers = self.ask(&request, |_| true).await;
        let found = HashComparison::of(&request, &answers);
        let responses = answers
            .iter()
            .filter_map(|(_, answer)| answer.as_ref().ok());
        let micros = responses.clone().map(|response| response.cpu_micros).max();
        let next_keys = responses.map(|response| response.next_key.clone());
        Some(ComparedPart {
            verdict: judge(&found.hashes, |member| self.members.is_voter(member)),
            found,
            next_key: next_keys.filter(|key| !key.is_empty()).min(),
            cpu: Duration::from_micros(micros.unwrap_or(0)),
            request,
        })
    }

    pub(crate) fn count(&self, compared: &ComparedPart) {
        self.counts.add(CheckKind::Continuous, &compared.found);
    }

    /// Each of these members hashes the part again, and stops if it does not get `hash`.
    pub(crate) async fn announce_majority(
        &self,
        compared: &ComparedPart,
        hash: u32,
        members: &[MemberId],
    ) {
        let mut request = compared.request.clone();
        if let Some(part) = &mut request.part {
            part.majority_hash = Some(hash);
        }
        self.ask(&request, |member| members.contains(&member)).await;
    }
}

/// A learner has no say, because it may be a copy of one voter. A member that finds its data damaged differs from a majority,
/// but does not split the others.
fn judge(hashes: &[MemberHash], is_voter: impl Fn(MemberId) -> bool) -> Verdict {
    let voters = Vec::from_iter(hashes.iter().filter(|it| is_voter(it.member)));
    let distinct = BTreeSet::from_iter(hashes.iter().filter_map(|it| it.hash.clone().ok()));
    let votes = |hash: u32| voters.iter().filter(|it| it.hash == Ok(hash)).count();
    let is_damaged = |it: &MemberHash| matches!(it.hash, Err(HashError::Failed(_)));
    let is_silent = |it: &MemberHash| it.hash.is_err() && !is_damaged(it);
    let majority = distinct
        .iter()
        .find(|hash| votes(**hash) > voters.len() / 2);
    match majority.copied() {
        Some(hash) => {
            let differing = hashes
                .iter()
                .filter(|it| it.hash != Ok(hash) && !is_silent(it));
            let members = Vec::from_iter(differing.map(|it| it.member));
            match members.is_empty() {
                true => Verdict::Agree,
                false => Verdict::Outvoted { hash, members },
            }
        }
        None if distinct.len() < 2 => Verdict::Agree,
        None if voters.iter().any(|it| is_silent(it)) => Verdict::Undecided,
        None => Verdict::Split,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One character for each member: its hash, `-` if it is silent, or `x` if it is damaged. Learners follow a space.
    fn verdict(members: &str) -> Verdict {
        let voters = members.find(' ').unwrap_or(members.len()) as u64;
        let member_hash = |(member, sign): (MemberId, char)| MemberHash {
            member,
            hash: match sign {
                '-' => Err(HashError::Stalled),
                'x' => Err(HashError::Failed(String::new())),
                digit => Ok(digit.to_digit(10).unwrap()),
            },
        };
        let signs = members.chars().filter(|sign| *sign != ' ');
        judge(
            &Vec::from_iter((0..).map(MemberId).zip(signs).map(member_hash)),
            |member| member < MemberId(voters),
        )
    }

    #[test]
    fn only_a_majority_of_the_voters_outvotes_a_member() {
        for (members, outvoted) in [
            ("112", vec![2]),
            ("211", vec![0]),
            ("1x1", vec![1]),
            ("11123", vec![3, 4]),
            ("1112-", vec![3]),
            ("1 2", vec![1]),
            ("112 2", vec![2, 3]),
        ] {
            let expected = Verdict::Outvoted {
                hash: 1,
                members: outvoted.into_iter().map(MemberId).collect(),
            };
            assert_eq!(verdict(members), expected, "{members}");
        }
        for members in ["1", "111", "11-", "1--", "---", "1xx", "111 -"] {
            assert_eq!(verdict(members), Verdict::Agree, "{members}");
        }
        for members in ["12-", "112--", "1-- 2"] {
            assert_eq!(verdict(members), Verdict::Undecided, "{members}");
        }
        for members in ["12", "123", "1122", "12x", "12 1"] {
            assert_eq!(verdict(members), Verdict::Split, "{members}");
        }
    }
}
