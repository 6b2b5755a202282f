//! A revision with too many events for the memory. Each watch reads its own from the store while it sends them.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use mainstay_mvcc::{Change, KeptRecords};

use crate::{
    error::Error,
    keeper::Keeper,
    matcher::Matcher,
    unread::{Source, UnreadEvents},
    wanted::Wanted,
};

/// The number of changes in each section but the last.
const SECTION_CHANGES: usize = 512;

/// Tells a stream which sections of the revision it need not read.
#[derive(Debug)]
pub(crate) struct Outline {
    main: i64,
    sections: Vec<Section>,
}

#[derive(Debug)]
struct Section {
    first_sub: u32,
    /// From the lowest of its keys to the highest.
    keys: RangeInclusive<Vec<u8>>,
}

impl Outline {
    pub(crate) fn read(kept: &KeptRecords, main: i64) -> Result<Outline, Error> {
        let mut changes = kept.changes(main, 0)?;
        let mut sections = Vec::new();
        while let Some(first) = changes.next().transpose()? {
            let mut lowest = first.kv.key.clone();
            let mut highest = first.kv.key;
            for change in changes.by_ref().take(SECTION_CHANGES - 1) {
                let key = change?.kv.key;
                lowest = lowest.min(key.clone());
                highest = highest.max(key);
            }
            sections.push(Section {
                first_sub: first.sub as u32,
                keys: lowest.to_vec()..=highest.to_vec(),
            });
        }
        Ok(Outline { main, sections })
    }

    pub(crate) fn bytes(&self) -> usize {
        let bytes = |section: &Section| {
            size_of::<Section>() + section.keys.start().len() + section.keys.end().len()
        };
        self.sections.iter().map(bytes).sum()
    }

    fn sections_of(&self, watches: &[Wanted]) -> impl Iterator<Item = &Section> {
        self.sections.iter().filter(|section| {
            watches.iter().any(|Wanted { scope, .. }| {
                let first = scope.range().0.max(section.keys.start());
                *first <= section.keys.end()[..] && scope.contains(first)
            })
        })
    }

    /// Finds where the events of each watch begin, and counts them.
    pub(crate) fn locate(
        &self,
        kept: Arc<KeptRecords>,
        watches: &[Wanted],
    ) -> Result<Vec<UnreadEvents>, Error> {
        let keeper = Keeper::new(kept.clone());
        let mut by_scope = Matcher::<Vec<&Wanted>>::default();
        for wanted in watches {
            by_scope.entry(&wanted.scope).push(wanted);
        }
        let mut found = BTreeMap::new();
        let mut count = |change: Change| {
            by_scope.visit(&change.kv.key, |watches| {
                for &wanted in watches.iter().filter(|wanted| wanted.has_kind(&change)) {
                    let begin = || UnreadEvents {
                        watch_id: wanted.watch_id,
                        revision: self.main,
                        fragment: wanted.fragment,
                        source: Source::Stored(Arc::new(wanted.clone())),
                        position: change.sub as usize,
                        left: 0,
                        rest: 0,
                        keeper: Some(keeper.clone()),
                    };
                    found.entry(wanted.watch_id).or_insert_with(begin).left += 1;
                }
            });
        };
        for section in self.sections_of(watches) {
            for change in kept
                .changes(self.main, section.first_sub)?
                .take(SECTION_CHANGES)
            {
                count(change?);
            }
        }
        Ok(found.into_values().collect())
    }
}
