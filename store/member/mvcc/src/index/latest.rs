//! What the index knows of a record.

use crate::format::{record::Record, revision::Revision};

/// The record of a key that is the newest one at some revision, without its value.
///
/// Padding would cost four bytes for each key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(C, packed(4))]
pub(crate) struct Latest {
    pub main: i64,
    pub create: i64,
    /// 0 marks a tombstone.
    pub version: i64,
    pub lease: i64,
    pub sub: u32,
    /// For a tombstone in the index, the length of the deleted value, if it is known.
    pub value_len: u32,
    /// Approximate number of records of this key that are not removed yet. Only the newest version has it.
    pub record_count: u32,
}

impl Latest {
    pub fn of(record: &Record<impl AsRef<[u8]>>) -> Latest {
        Latest {
            main: record.revision.main,
            sub: record.revision.sub,
            create: record.create,
            version: if record.tombstone { 0 } else { record.version },
            lease: record.lease,
            value_len: u32::try_from(record.value.as_ref().len()).unwrap_or(u32::MAX),
            record_count: 0,
        }
    }

    pub fn tombstone(Revision { main, sub }: Revision) -> Latest {
        Latest {
            main,
            sub,
            ..Latest::default()
        }
    }

    pub fn revision(&self) -> Revision {
        Revision::new(self.main, self.sub)
    }

    pub fn is_tombstone(&self) -> bool {
        self.version == 0
    }

    /// The main revision at which the key was created, or deleted if this is a tombstone.
    pub(super) fn existence_since(&self) -> i64 {
        match self.is_tombstone() {
            true => self.main,
            false => self.create,
        }
    }

    /// This version as the successor of `before`.
    pub(super) fn after(self, before: Option<&Latest>) -> Latest {
        let deleted = before.filter(|_| self.is_tombstone());
        let records_before = before.map_or(0, |before| before.record_count);
        Latest {
            record_count: records_before.saturating_add(1),
            value_len: deleted.map_or(self.value_len, |deleted| deleted.value_len),
            ..self
        }
    }
}
