//! Counts the keys of a range, if possible without visiting them.

use std::ops::ControlFlow;

use super::{ReadRevision, Reader};
use crate::{error::Error, format::revision::Revision, index::bounds::Bounds, work};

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
        let (count, newest_indexed, is_newest) = {
            let shared = self.inner.shared.read();
            (
                shared.index.count(bounds),
                shared.newest_indexed,
                shared.is_newest(upto),
            )
        };
        self.inner.ensure_index()?;
        if is_newest {
            return Ok(count);
        }
        match bounds {
            Bounds::Empty => Ok(0),
            // If there are fewer changes since `upto` than keys, read the changes instead of the keys.
            Bounds::Span { .. } if newest_indexed.main.abs_diff(upto.main) < count => {
                self.count_back(bounds, upto, count, newest_indexed)
            }
            _ => {
                let mut count = 0;
                self.scan(bounds, upto, usize::MAX, |_| {
                    count += 1;
                    Ok(ControlFlow::Continue(()))
                })?;
                Ok(count)
            }
        }
    }

    /// Computes the number of keys at `upto`. Starts with `count`, the number of keys at the
    /// revision `newest`, and undoes the changes between the two revisions.
    fn count_back(
        &self,
        bounds: &Bounds<'_>,
        upto: Revision,
        count: u64,
        newest: Revision,
    ) -> Result<u64, Error> {
        let mut count = count as i64;
        for record in self.inner.db.records(upto.next(), newest) {
            let record = record?;
            self.memory.visit(work::of_record(record.value.len()))?;
            if bounds.contains(&record.key) {
                let (existed, exists) = (record.follows_value(), !record.tombstone);
                count += i64::from(existed) - i64::from(exists);
            }
        }
        // `count` can be negative only if a compaction has removed records. `ensure_not_compacted` detects
        // such a compaction at the end of the read.
        Ok(u64::try_from(count).unwrap_or(0))
    }
}
