//! Chooses the next step for a full store. A compaction deletes the history, so it comes first only if it frees enough.

use mainstay_client::maintenance::Usage;

use super::limits::ROOMY_PERCENT;
use super::{Findings, Kind};
use crate::facts::{Facts, Member};
use crate::metrics;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Filler {
    History,
    LiveKeys,
    OtherStores,
    /// Only etcd has free pages.
    FreePages,
    /// The quota has room.
    IndexOrVolume,
}

/// Without the facts to choose, a finding keeps the general step of its kind.
pub fn choose_steps(facts: &Facts, found: &mut Findings) {
    let Some(filler) = filler(facts) else {
        return;
    };
    for finding in &mut found.0 {
        finding.next_step = step(finding.kind, filler).unwrap_or(finding.next_step);
    }
}

fn step(kind: Kind, filler: Filler) -> Option<&'static str> {
    Some(match (kind, filler) {
        (Kind::NoSpace, Filler::LiveKeys) => {
            "Raise the quota, and disarm the alarm. Existing keys fill the store, so a compaction helps only after you delete some of them."
        }
        (Kind::Quota, Filler::LiveKeys) => {
            "Raise the quota. Existing keys fill the store, so a compaction helps only after you delete some of them."
        }
        (Kind::NoSpace, Filler::OtherStores) => {
            "Free space in the largest store, or raise the quota, and disarm the alarm. `mainstay usage --store` shows what fills a store."
        }
        (Kind::Quota, Filler::OtherStores) => {
            "Free space in the largest store, or raise the quota. `mainstay usage --store` shows what fills a store."
        }
        (Kind::NoSpace, Filler::FreePages) => {
            "Run `etcdctl defrag` on each member, and disarm the alarm."
        }
        (Kind::Quota, Filler::FreePages) => "Run `etcdctl defrag` on each member.",
        (Kind::NoSpace, Filler::IndexOrVolume) => {
            "Make room for the index or on the volume, and disarm the alarm. The quota is not the cause."
        }
        _ => return None,
    })
}

fn filler(facts: &Facts) -> Option<Filler> {
    let percent = |member: &Member| member.percent(metrics::SIZE, metrics::QUOTA);
    let (used, fullest) = facts
        .members
        .values()
        .filter_map(|member| Some((percent(member)?, member)))
        .max_by(|a, b| a.0.total_cmp(&b.0))?;
    if used < ROOMY_PERCENT {
        let is_full = |it: &Member| it.is("mainstay_index_full") || it.is("mainstay_volume_full");
        let has_full_member = facts.members.values().any(is_full);
        return has_full_member.then_some(Filler::IndexOrVolume);
    }
    match &facts.usage {
        Some(usage) => Some(Sizes::of(usage).filler(fullest.get(metrics::QUOTA)?)),
        None => (fullest.percent(metrics::SIZE_IN_USE, metrics::QUOTA)? < ROOMY_PERCENT)
            .then_some(Filler::FreePages),
    }
}

/// What a compaction of the default store leaves, in bytes. `history_bytes` is only an estimate, but these are exact.
struct Sizes {
    live: f64,
    other_stores: f64,
}

impl Sizes {
    fn of(usage: &Usage) -> Sizes {
        Sizes {
            live: usage.root.bytes as f64,
            other_stores: usage.stores.iter().map(|it| it.store.bytes as f64).sum(),
        }
    }

    fn filler(&self, quota: f64) -> Filler {
        if 100.0 * (self.live + self.other_stores) / quota < ROOMY_PERCENT {
            Filler::History
        } else if self.other_stores > self.live {
            Filler::OtherStores
        } else {
            Filler::LiveKeys
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_comes_first_only_if_it_frees_enough() {
        for (live, other_stores, expected) in [
            (5.0, 0.0, Filler::History),
            (30.0, 30.0, Filler::History),
            (80.0, 0.0, Filler::LiveKeys),
            (99.0, 0.0, Filler::LiveKeys),
            (10.0, 80.0, Filler::OtherStores),
        ] {
            let filler = Sizes { live, other_stores }.filler(100.0);
            assert_eq!(filler, expected, "{live} and {other_stores}");
            for kind in [Kind::NoSpace, Kind::Quota] {
                let step = step(kind, filler).unwrap_or(kind.next_step().0);
                assert_eq!(step.starts_with("Compact"), filler == Filler::History);
            }
        }
    }
}
