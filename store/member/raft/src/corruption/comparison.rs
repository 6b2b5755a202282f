//! Finds corrupt members by comparing their hashes.

use std::collections::BTreeMap;

use mainstay_ids::{MemberId, StoreId};
use mainstay_proto::peer::{HashRequest, HashResponse};

use crate::peer::PeerError;

/// A member and its response.
pub(super) type Answer = (MemberId, Result<HashResponse, HashError>);

/// The hash of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberHash {
    pub member: MemberId,
    pub hash: Result<u32, HashError>,
}

/// Why a member could not be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    #[error("{0}")]
    Unreachable(String),
    #[error("the member makes no progress with its hash")]
    Stalled,
    #[error("the member has no hash of this revision: {0}")]
    OtherRevision(String),
    #[error("the member cannot read its store: {0}")]
    Failed(String),
}

impl HashError {
    pub(super) const LABELS: [&str; 4] = ["unreachable", "stalled", "other_revision", "failed"];

    pub fn label(&self) -> &'static str {
        let [unreachable, stalled, other_revision, failed] = HashError::LABELS;
        match self {
            HashError::Unreachable(_) => unreachable,
            HashError::Stalled => stalled,
            HashError::OtherRevision(_) => other_revision,
            HashError::Failed(_) => failed,
        }
    }
}

impl From<PeerError> for HashError {
    fn from(error: PeerError) -> HashError {
        match error {
            PeerError::Timeout { .. } => HashError::Stalled,
            error => HashError::Unreachable(error.to_string()),
        }
    }
}

/// The hashes of all members at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashComparison {
    /// The id of the store.
    pub store: StoreId,
    pub revision: i64,
    pub hashes: Vec<MemberHash>,
}

impl HashComparison {
    pub(super) const RESULTS: [&str; 4] = ["equal", "different", "incomplete", "not_run"];

    pub(super) fn of(request: &HashRequest, answers: &[Answer]) -> HashComparison {
        let member_hash = |(member, response): &Answer| MemberHash {
            member: *member,
            hash: response.clone().map(|response| response.hash),
        };
        HashComparison {
            store: StoreId(request.store),
            revision: request.revision,
            hashes: answers.iter().map(member_hash).collect(),
        }
    }

    /// Members whose hash differs from that of a majority. If there are different hashes but no
    /// majority, returns member 0, which means "unknown", as in etcd. Empty if all hashes are
    /// equal.
    pub fn corrupt_members(&self) -> Vec<MemberId> {
        let mut members_by_hash: BTreeMap<u32, Vec<MemberId>> = BTreeMap::new();
        for member_hash in &self.hashes {
            if let Ok(hash) = member_hash.hash {
                members_by_hash
                    .entry(hash)
                    .or_default()
                    .push(member_hash.member);
            }
        }
        if members_by_hash.len() < 2 {
            return Vec::new();
        }
        let majority = self.hashes.len() / 2 + 1;
        let majority_entry = members_by_hash
            .iter()
            .find(|(_, members)| members.len() >= majority);
        let Some(majority_hash) = majority_entry.map(|(hash, _)| *hash) else {
            return vec![MemberId::NONE];
        };
        members_by_hash.remove(&majority_hash);
        let mut corrupt: Vec<MemberId> = members_by_hash.into_values().flatten().collect();
        corrupt.sort_unstable();
        corrupt
    }

    /// The members that could not be compared.
    pub fn skipped(&self) -> impl Iterator<Item = (MemberId, &HashError)> {
        let hashes = self.hashes.iter();
        hashes.filter_map(|it| Some((it.member, it.hash.as_ref().err()?)))
    }

    /// Number of members that returned a hash.
    pub fn compared(&self) -> usize {
        self.hashes.len() - self.skipped().count()
    }

    /// False if members were left out, and no two hashes remain to be compared.
    pub fn has_run(&self) -> bool {
        self.compared() >= self.hashes.len().min(2)
    }

    /// One word for the result.
    pub fn result(&self) -> &'static str {
        let [equal, different, incomplete, not_run] = HashComparison::RESULTS;
        if !self.corrupt_members().is_empty() {
            different
        } else if self.compared() == self.hashes.len() {
            equal
        } else if self.has_run() {
            incomplete
        } else {
            not_run
        }
    }

    /// Whether it is useless to compare further stores now: the data differs, or a member does not respond.
    pub(super) fn ends_check(&self) -> bool {
        let is_absent = |(_, skip): (MemberId, &HashError)| {
            matches!(skip, HashError::Unreachable(_) | HashError::Stalled)
        };
        !self.corrupt_members().is_empty() || self.skipped().any(is_absent)
    }

    /// Whether a comparison at another revision could tell more.
    pub(super) fn lacks_revision(&self) -> bool {
        let lacks = |(_, skip): (MemberId, &HashError)| matches!(skip, HashError::OtherRevision(_));
        self.corrupt_members().is_empty() && self.skipped().any(lacks)
    }

    /// The comparison that found a difference, or else the one with more members.
    pub(super) fn or_better(self, other: HashComparison) -> HashComparison {
        let worth = |it: &HashComparison| (!it.corrupt_members().is_empty(), it.compared());
        std::cmp::max_by_key(self, other, worth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comparison(hashes: &[Option<u32>]) -> HashComparison {
        let member_hash = |(at, hash): (usize, &Option<u32>)| MemberHash {
            member: MemberId(at as u64 + 1),
            hash: hash.ok_or(HashError::Stalled),
        };
        HashComparison {
            store: StoreId(0),
            revision: 5,
            hashes: hashes.iter().enumerate().map(member_hash).collect(),
        }
    }

    #[test]
    fn members_that_differ_from_the_majority_are_corrupt() {
        for (hashes, corrupt) in [
            (&[Some(1), Some(1), Some(2)][..], vec![3]),
            (&[Some(2), Some(1), Some(1)], vec![1]),
            (&[Some(1), Some(1), None], vec![]),
            (&[Some(1), None, None], vec![]),
            // Two against one, but two are missing: no majority of all five.
            (&[Some(1), Some(1), Some(2), None, None], vec![0]),
            (&[Some(1), Some(2)], vec![0]),
            (&[Some(1), Some(2), Some(3)], vec![0]),
            (&[Some(1), Some(1), Some(1), Some(2), Some(3)], vec![4, 5]),
            (&[Some(1)], vec![]),
        ] {
            let corrupt = Vec::from_iter(corrupt.iter().copied().map(MemberId));
            assert_eq!(comparison(hashes).corrupt_members(), corrupt, "{hashes:?}");
        }
    }

    #[test]
    fn only_a_check_of_all_members_has_the_result_equal() {
        for (hashes, result) in [
            (&[Some(1)][..], "equal"),
            (&[Some(1), Some(1)], "equal"),
            (&[Some(1), Some(1), None], "incomplete"),
            (&[Some(1), Some(2), None], "different"),
            (&[Some(1), None, None], "not_run"),
            (&[None], "not_run"),
        ] {
            assert_eq!(comparison(hashes).result(), result, "{hashes:?}");
        }
    }
}
