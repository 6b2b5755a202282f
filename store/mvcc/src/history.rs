//! Changes between two revisions, for watchers that have fallen behind.

use mainstay_proto::mvccpb::KeyValue;

use crate::{Error, record::Record, revision::Revision, store::Inner};

/// One change of one key.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    pub revision: i64,
    pub sub: i64,
    pub delete: bool,
    /// For a delete only `key` and `mod_revision` are set, as in etcd's events.
    pub kv: KeyValue,
    /// The previous record of the key, if it was requested, exists and is not compacted.
    pub prev: Option<KeyValue>,
}

pub(crate) fn history(
    inner: &Inner,
    from: i64,
    to: i64,
    bytes_max: usize,
    want_prev: bool,
) -> Result<Vec<Change>, Error> {
    let compact_revision = inner.compact_revision();
    if from < compact_revision {
        return Err(Error::Compacted);
    }
    let (first, last) = (
        Revision::new(from.max(0), 0),
        Revision::last_of(to.min(inner.revision())),
    );
    let mut changes: Vec<Change> = Vec::new();
    let (mut bytes, mut previous_main) = (0, 0);
    if first > last {
        return Ok(changes);
    }
    for record in inner.db.records(first, last) {
        let record = record?;
        if record.revision.main != previous_main && bytes > bytes_max {
            break;
        }
        previous_main = record.revision.main;
        bytes += record.key.len() + record.value.len();
        let prev = match want_prev {
            true => previous(inner, &record, compact_revision)?,
            false => None,
        };
        changes.push(Change {
            revision: record.revision.main,
            sub: record.revision.sub.into(),
            delete: record.tombstone,
            kv: record.into_kv(),
            prev,
        });
    }
    // Check again: a compaction may have removed records during the walk.
    if from < inner.compact_revision() {
        Err(Error::Compacted)
    } else {
        Ok(changes)
    }
}

/// The previous record of the key. For a change at the compact revision, the previous record counts
/// as compacted, even if it is not removed yet.
fn previous(
    inner: &Inner,
    record: &Record,
    compact_revision: i64,
) -> Result<Option<KeyValue>, Error> {
    let Some(prev) = record.prev.filter(|_| record.follows_value()) else {
        return Ok(None);
    };
    if record.revision.main <= compact_revision {
        return Ok(None);
    }
    match inner.db.record(prev)? {
        Some(before) if before.key == record.key => Ok(Some(before.into_kv())),
        Some(_) => Err(Error::corrupt(format!("record {prev:?} is of another key"))),
        None if inner.compact_revision() >= record.revision.main => Ok(None),
        None => Err(Error::corrupt(format!("record {prev:?} is missing"))),
    }
}
