//! Consecutive versions of one key, in a few bytes each.
//!
//! A run has its newest version in full. Each older one is stored as its difference from the next newer one. So a read of a
//! recent revision decodes little, and a compaction only cuts off the end.

use super::Latest;
use crate::format::{revision::Revision, varint};

/// A run is sealed when its differences have this many bytes, so a search decodes at most some dozen versions.
pub(super) const RUN_BYTES: usize = 256;

/// Each flag says that a field is stored, because it does not have its usual value.
const HAS_SUB: u8 = 1;
const HAS_CREATE: u8 = 2;
const HAS_VERSION: u8 = 4;
const HAS_LEASE: u8 = 8;
const HAS_VALUE_LEN: u8 = 16;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Run<'a> {
    pub newest: Latest,
    /// The differences, from the newest to the oldest.
    pub older: &'a [u8],
}

/// What the version before `newer` usually is.
fn usual_before(newer: &Latest) -> Latest {
    Latest {
        sub: 0,
        version: newer.version.wrapping_sub(1),
        record_count: 0,
        ..*newer
    }
}

/// Appends the difference that leads from `newer` to `older`.
pub(super) fn encode_difference(newer: &Latest, older: &Latest, out: &mut Vec<u8>) {
    let usual = usual_before(newer);
    let age = older.main.wrapping_sub(older.create);
    let fields = [
        (HAS_SUB, older.sub != usual.sub, older.sub.into()),
        (HAS_CREATE, older.create != usual.create, age),
        (HAS_VERSION, older.version != usual.version, older.version),
        (HAS_LEASE, older.lease != usual.lease, older.lease),
        (
            HAS_VALUE_LEN,
            older.value_len != usual.value_len,
            older.value_len.into(),
        ),
    ];
    let stored = fields.iter().filter(|(_, differs, _)| *differs);
    out.push(stored.clone().map(|(flag, ..)| flag).sum());
    varint::put(out, newer.main.abs_diff(older.main));
    for (.., value) in stored {
        varint::put(out, value.cast_unsigned());
    }
}

impl<'a> Run<'a> {
    /// The run without its newest version.
    fn before(self) -> Option<Run<'a>> {
        let (flags, mut input) = self.older.split_first()?;
        let usual = usual_before(&self.newest);
        let main = usual.main.wrapping_sub(varint::take_i64(&mut input).ok()?);
        let mut field = |flag: u8, usual: i64| match flags & flag {
            0 => Some(usual),
            _ => varint::take(&mut input).ok().map(u64::cast_signed),
        };
        let sub = u32::try_from(field(HAS_SUB, 0)?).ok()?;
        let age = field(HAS_CREATE, main.wrapping_sub(usual.create))?;
        let newest = Latest {
            main,
            sub,
            create: main.wrapping_sub(age),
            version: field(HAS_VERSION, usual.version)?,
            lease: field(HAS_LEASE, usual.lease)?,
            value_len: u32::try_from(field(HAS_VALUE_LEN, usual.value_len.into())?).ok()?,
            record_count: 0,
        };
        Some(Run {
            newest,
            older: input,
        })
    }

    fn shorter_runs(self) -> impl Iterator<Item = Run<'a>> {
        std::iter::successors(Some(self), |run| run.before())
    }

    /// From the newest version to the oldest.
    pub fn versions(self) -> impl Iterator<Item = Latest> + use<'a> {
        self.shorter_runs().map(|run| run.newest)
    }

    /// The differences of the versions after `cut`. The newest version must be after it.
    pub(super) fn older_after(self, cut: Revision) -> &'a [u8] {
        let kept = self
            .shorter_runs()
            .take_while(|run| run.newest.revision() > cut);
        let dropped_bytes = kept.last().map_or(0, |run| run.older.len());
        self.older.split_at(self.older.len() - dropped_bytes).0
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn encode(versions: &[Latest]) -> Vec<u8> {
        let mut older = Vec::new();
        for pair in versions.windows(2) {
            encode_difference(&pair[0], &pair[1], &mut older);
        }
        older
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]
        #[test]
        fn any_versions_are_decoded_and_cut_exactly(
            fields in vec((1..1i64 << 56, 0..3u32, 0..3i64, 0..4i64, -1..2i64, 0..3u32), 1..20),
        ) {
            let mut main = i64::MAX;
            let versions = fields.into_iter().map(|(step, sub, create, version, lease, length)| {
                main -= step;
                let (create, lease, value_len) = (create << 40, lease << 62, length << 30);
                Latest { main, sub, create, version, lease, value_len, record_count: 0 }
            });
            let versions = Vec::from_iter(versions);
            let run = Run { newest: versions[0], older: &encode(&versions) };
            assert_eq!(Vec::from_iter(run.versions()), versions);
            for (at, version) in versions.iter().enumerate().skip(1) {
                assert_eq!(run.older_after(version.revision()), encode(&versions[..at]));
            }
        }
    }
}
