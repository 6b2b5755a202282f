//! Finds corrupt members by comparing their hashes.

use std::collections::BTreeMap;

/// The hash of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberHash {
    pub member: u64,
    /// `None` if the member did not return a hash that can be compared.
    pub hash: Option<u32>,
}

/// The hashes of all members at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashComparison {
    pub revision: i64,
    pub hashes: Vec<MemberHash>,
}

impl HashComparison {
    /// Members whose hash differs from that of a majority. If there are different hashes but no
    /// majority, returns member 0, which means "unknown", as in etcd. Empty if all hashes are
    /// equal.
    pub fn corrupt_members(&self) -> Vec<u64> {
        let mut members_by_hash: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for member_hash in &self.hashes {
            if let Some(hash) = member_hash.hash {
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
            return vec![0];
        };
        members_by_hash.remove(&majority_hash);
        let mut corrupt: Vec<u64> = members_by_hash.into_values().flatten().collect();
        corrupt.sort_unstable();
        corrupt
    }

    /// True if every member has returned a hash that can be compared.
    pub fn is_complete(&self) -> bool {
        self.hashes.iter().all(|member| member.hash.is_some())
    }

    /// True if the members need not be compared at another revision: all hashes are known, or some
    /// of them differ.
    pub fn is_conclusive(&self) -> bool {
        self.is_complete() || !self.corrupt_members().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comparison(hashes: &[Option<u32>]) -> HashComparison {
        let member_hash = |(at, hash): (usize, &Option<u32>)| MemberHash {
            member: at as u64 + 1,
            hash: *hash,
        };
        HashComparison {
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
            assert_eq!(comparison(hashes).corrupt_members(), corrupt, "{hashes:?}");
        }
    }

    #[test]
    fn a_missing_hash_is_inconclusive_unless_others_differ() {
        assert!(comparison(&[Some(1), Some(1)]).is_conclusive());
        assert!(!comparison(&[Some(1), Some(1), None]).is_conclusive());
        assert!(comparison(&[Some(1), Some(2), None]).is_conclusive());
        assert!(!comparison(&[Some(1), Some(1), None]).is_complete());
    }
}
