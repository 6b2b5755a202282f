//! The uncommitted writes of a batch, indexed so that reads through the batch see them.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;

use crate::{
    format::record::Record,
    index::{Latest, bounds::Bounds},
};

#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub record: Record,
    pub latest: Latest,
    /// The previous record with its value, if it was requested.
    pub before: Option<KeyValue>,
    /// Position of the previous write of the same key in the batch.
    previous_position: Option<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Pending {
    writes: Vec<PendingWrite>,
    /// Position of the newest write of each key.
    newest_positions: BTreeMap<Bytes, usize>,
}

impl Pending {
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    pub fn writes(&self) -> &[PendingWrite] {
        &self.writes
    }

    pub fn into_writes(self) -> Vec<PendingWrite> {
        self.writes
    }

    pub fn push(&mut self, record: Record, before: Option<KeyValue>) {
        let previous_position = self
            .newest_positions
            .insert(record.key.clone(), self.writes.len());
        let latest = Latest::of(&record);
        self.writes.push(PendingWrite {
            record,
            latest,
            before,
            previous_position,
        });
    }

    /// Keeps the first `len` writes and discards the others.
    pub fn truncate(&mut self, len: usize) {
        while self.writes.len() > len
            && let Some(write) = self.writes.pop()
        {
            match write.previous_position {
                Some(position) => self.newest_positions.insert(write.record.key, position),
                None => self.newest_positions.remove(&write.record.key),
            };
        }
    }

    /// The newest write of a key.
    pub fn latest(&self, key: &[u8]) -> Option<&PendingWrite> {
        self.writes.get(*self.newest_positions.get(key)?)
    }

    /// For each key in the bounds, its newest write up to revision `main`, in key order.
    pub fn within(&self, bounds: &Bounds<'_>, main: i64) -> Vec<&PendingWrite> {
        let visible_write = |at: &usize| {
            let mut write = self.writes.get(*at)?;
            while write.record.revision.main > main {
                write = self.writes.get(write.previous_position?)?;
            }
            Some(write)
        };
        match bounds {
            Bounds::Empty => Vec::new(),
            Bounds::One(key) => self
                .newest_positions
                .get(*key)
                .and_then(visible_write)
                .into_iter()
                .collect(),
            Bounds::Span { from, end } => {
                let end = end.map_or(Bound::Unbounded, Bound::Excluded);
                let keys = self
                    .newest_positions
                    .range::<[u8], _>((Bound::Included(*from), end));
                keys.filter_map(|(_, at)| visible_write(at)).collect()
            }
        }
    }
}
