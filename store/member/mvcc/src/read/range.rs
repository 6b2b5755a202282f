//! Range requests whose whole result is in memory.

use mainstay_proto::{etcdserverpb::RangeRequest, mvccpb::KeyValue};

use crate::{
    error::Error,
    read::reader::{Hit, Reader},
    read::selection::{Selected, Selection},
    store::Store,
    work::{KEY_MEMORY, ReadMemory, Uncounted},
};

/// Maximum attempts to read at the latest revision. The read is retried if that revision was compacted
/// during the read. That happens only if new writes and a compaction are committed within one read, so a
/// second retry is rare.
const RETRIES_MAX: usize = 16;

/// Response to a range request.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RangeResult {
    pub kvs: Vec<KeyValue>,
    /// Number of keys in the range at the requested revision, before limit and filters.
    pub count: i64,
    /// Whether keys were omitted because of the limit.
    pub more: bool,
    /// Revision of the store, not the requested one.
    pub revision: i64,
}

impl Store {
    /// Executes a range request. Supports every field except `serializable`.
    ///
    /// Errors: `Compacted`, `FutureRevision`, and failures of the store.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        self.range_within(request, &Uncounted)
    }

    /// Like [`Store::range`]. The result stays counted in `memory`.
    pub fn range_within(
        &self,
        request: &RangeRequest,
        memory: &dyn ReadMemory,
    ) -> Result<RangeResult, Error> {
        self.read_range(request, memory, |reader| range(reader, request))
    }

    pub(super) fn read_range<T>(
        &self,
        request: &RangeRequest,
        memory: &dyn ReadMemory,
        read: impl Fn(&Reader<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.inner().counters.count_range();
        let before = memory.taken();
        let reader = Reader {
            memory,
            ..self.reader()
        };
        for _ in 0..RETRIES_MAX {
            match read(&reader) {
                Err(Error::Compacted) if request.revision <= 0 => memory.keep(before),
                result => return result,
            }
        }
        Err(Error::Compacted)
    }
}

/// Executes a range request.
pub(crate) fn range(reader: &Reader<'_>, request: &RangeRequest) -> Result<RangeResult, Error> {
    // Lets the owner of the memory end a long series of ranges.
    reader.memory.take(0)?;
    let before = reader.memory.taken();
    let result = read(reader, request);
    let kvs = result.iter().flat_map(|result| &result.kvs);
    let bytes: usize = kvs
        .map(|kv| KEY_MEMORY + kv.key.len() + kv.value.len())
        .sum();
    reader.memory.keep(before + bytes);
    result
}

fn read(reader: &Reader<'_>, request: &RangeRequest) -> Result<RangeResult, Error> {
    let read_revision = reader.read_revision(request.revision)?;
    let selection = Selection::new(reader, request, &read_revision);
    let Selected { items, count, more } = selection.run(|hit| match request.keys_only {
        true => Ok(hit.without_value()),
        false => Ok(hit),
    })?;
    let mut kvs: Vec<KeyValue> = match request.keys_only {
        true => items.into_iter().map(Hit::into_keys_only_kv).collect(),
        false => reader.fetch(items, &read_revision)?,
    };
    kvs.shrink_to(2 * kvs.len());
    reader.ensure_not_compacted(&read_revision)?;
    Ok(RangeResult {
        kvs,
        count,
        more,
        revision: read_revision.current,
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Options, Store, index::bounds::Bounds};

    #[test]
    fn bounds_follow_etcds_rules() {
        assert_eq!(Bounds::new(b"a", b""), Bounds::One(b"a"));
        assert_eq!(
            Bounds::new(b"a", b"\0"),
            Bounds::Span {
                from: b"a",
                end: None
            }
        );
        assert_eq!(Bounds::new(b"b", b"a"), Bounds::Empty);
        assert_eq!(Bounds::new(b"b", b"b"), Bounds::Empty);
        let span = Bounds::new(b"a", b"c");
        assert!(span.contains(b"a") && span.contains(b"bz") && !span.contains(b"c"));
    }

    #[test]
    fn keys_get_the_right_values_although_they_were_not_written_in_key_order() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        let mut batch = writer.begin();
        for number in 0..100 {
            let key = format!("{:02}", number * 37 % 100);
            let mut mutation = batch.mutate();
            mutation
                .put(key.as_bytes(), key.clone().into(), 0, false)
                .unwrap();
            mutation.finish();
        }
        batch.commit(Bytes::new()).unwrap();
        let all = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            ..RangeRequest::default()
        };
        let kvs = store.range(&all).unwrap().kvs;
        assert_eq!(kvs.len(), 100);
        assert!(kvs.is_sorted_by_key(|kv| &kv.key));
        assert!(kvs.iter().all(|kv| kv.key == kv.value));
    }
}
