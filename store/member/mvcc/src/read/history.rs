//! Changes between two revisions, for watchers that have fallen behind.

use std::ops::ControlFlow;

use mainstay_proto::mvccpb::KeyValue;

use crate::{
    error::Error,
    format::{record::Record, revision::Revision},
    shared::inner::Inner,
    store::Store,
};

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

impl Change {
    pub(super) fn of(record: Record, prev: Option<KeyValue>) -> Change {
        Change {
            revision: record.revision.main,
            sub: record.revision.sub.into(),
            delete: record.tombstone,
            kv: record.into_kv(),
            prev,
        }
    }
}

impl Store {
    /// Returns the changes whose main revision is in `from..=to`, in order. `to` may be above the latest
    /// revision. The result has only whole revisions. Once the total size of keys and values exceeds
    /// `bytes_max`, no further revision is added. So the result has at least one change if any exists.
    ///
    /// `want_prev` adds the previous record of each change, at the cost of one read per change. Errors:
    /// `Compacted` if `from` is below the compact revision.
    pub fn history(
        &self,
        from: i64,
        to: i64,
        bytes_max: usize,
        want_prev: bool,
    ) -> Result<Vec<Change>, Error> {
        history(self.inner(), from, to, bytes_max, want_prev)
    }

    /// Like [`Store::history`] without previous records, but passes the changes to `visit` one by
    /// one and keeps none. After the error `Compacted`, some changes may have been left out.
    pub fn visit_history(
        &self,
        from: i64,
        to: i64,
        visit: impl FnMut(Change) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        self::visit(self.inner(), from, to, visit)
    }
}

fn history(
    inner: &Inner,
    from: i64,
    to: i64,
    bytes_max: usize,
    want_prev: bool,
) -> Result<Vec<Change>, Error> {
    let compact_revision = inner.compact_revision();
    let mut changes: Vec<Change> = Vec::new();
    let mut bytes = 0;
    walk(inner, from, to, |record| {
        let is_same_revision = |last: &Change| last.revision == record.revision.main;
        if bytes > bytes_max && !changes.last().is_some_and(is_same_revision) {
            return Ok(ControlFlow::Break(()));
        }
        let prev = match want_prev {
            true => previous(inner, &record, compact_revision)?,
            false => None,
        };
        bytes += record.key.len() + record.value.len();
        bytes += prev.as_ref().map_or(0, |prev| prev.value.len());
        changes.push(Change::of(record, prev));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(changes)
}

fn visit(
    inner: &Inner,
    from: i64,
    to: i64,
    mut visit: impl FnMut(Change) -> ControlFlow<()>,
) -> Result<(), Error> {
    walk(inner, from, to, |record| {
        Ok(visit(Change::of(record, None)))
    })
}

fn walk(
    inner: &Inner,
    from: i64,
    to: i64,
    mut visit: impl FnMut(Record) -> Result<ControlFlow<()>, Error>,
) -> Result<(), Error> {
    if from < inner.compact_revision() {
        return Err(Error::Compacted);
    }
    let (first, last) = (
        Revision::new(from.max(0), 0),
        Revision::last_of(to.min(inner.revision())),
    );
    if first > last {
        return Ok(());
    }
    for record in inner.db.records(first, last) {
        if visit(record?)?.is_break() {
            break;
        }
    }
    // Check again: a compaction may have removed records during the walk.
    if from < inner.compact_revision() {
        Err(Error::Compacted)
    } else {
        Ok(())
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
