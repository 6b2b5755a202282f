//! Counts the keys of a range, if possible without visiting them.

use std::ops::ControlFlow;

use super::{ReadRevision, Reader};
use crate::{
    error::Error,
    format::revision::Revision,
    index::{
        bounds::Bounds,
        tree::{Counted, Span},
    },
    work,
};

impl Reader<'_> {
    /// Number of existing keys in the bounds.
    pub fn count(&self, bounds: &Bounds<'_>, read_revision: &ReadRevision) -> Result<u64, Error> {
        let (writes, upto) = self.uncommitted_writes(bounds, read_revision);
        let mut count = self.count_committed(bounds, upto)?;
        for write in writes {
            let shared = self.inner.shared.read();
            let existed = shared
                .index
                .get(&write.record.key)
                .is_some_and(|l| !l.is_tombstone());
            count = count + u64::from(!write.latest.is_tombstone()) - u64::from(existed);
        }
        Ok(count)
    }

    fn count_committed(&self, bounds: &Bounds<'_>, upto: Revision) -> Result<u64, Error> {
        let (mut count, mut next_key) = (0, None::<Vec<u8>>);
        loop {
            let rest = bounds.continued(next_key.as_deref());
            let step = self.count_in_index(&rest, upto);
            self.inner.ensure_index()?;
            let Some(step) = step else {
                return Ok(count + self.count_from_records(&rest, upto)?);
            };
            self.count_visits(step.visited as u64, 0)?;
            count += step.keys;
            next_key = step.next_key;
            if next_key.is_none() {
                return Ok(count);
            }
        }
    }

    /// Counts the first keys of the bounds. `None` for a single key, and if the index has forgotten the revision.
    fn count_in_index(&self, bounds: &Bounds<'_>, upto: Revision) -> Option<Counted> {
        let shared = self.inner.shared.read();
        match *bounds {
            _ if shared.is_newest(upto) => Some(Counted {
                keys: shared.index.count(bounds),
                ..Counted::default()
            }),
            Bounds::Span { from, end } if shared.index.knows(upto) => {
                Some(shared.index.tree.count_at(Span { from, end }, upto))
            }
            _ => None,
        }
    }

    /// Undoes the later records if they are probably fewer than the keys. Otherwise looks at each key.
    fn count_from_records(&self, bounds: &Bounds<'_>, upto: Revision) -> Result<u64, Error> {
        let (newest_count, newest) = {
            let shared = self.inner.shared.read();
            (shared.index.count(bounds), shared.newest_indexed)
        };
        self.inner.ensure_index()?;
        let is_span = matches!(bounds, Bounds::Span { .. });
        if !is_span || newest.main.abs_diff(upto.main) >= newest_count {
            let mut count = 0;
            self.scan(bounds, upto, usize::MAX, |_| {
                count += 1;
                Ok(ControlFlow::Continue(()))
            })?;
            return Ok(count);
        }
        let (mut count, mut records) =
            (newest_count as i64, self.inner.db.scan(upto.next(), newest));
        while let Some(record) = records.next_record()? {
            self.memory.visit(work::of_record(record.value.len()))?;
            if bounds.contains(record.key) {
                count += i64::from(record.follows_value()) - i64::from(!record.tombstone);
            }
        }
        // Only a compaction can make it negative, and `ensure_not_compacted` detects that at the end of the read.
        Ok(u64::try_from(count).unwrap_or(0))
    }
}
