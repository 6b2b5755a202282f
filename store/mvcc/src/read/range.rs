//! Range requests: bounds, filters, order, limit.

use mainstay_proto::{
    etcdserverpb::{
        RangeRequest,
        range_request::{SortOrder, SortTarget},
    },
    mvccpb::KeyValue,
};

use crate::{
    error::Error,
    index::bounds::Bounds,
    read::reader::{Hit, ReadRevision, Reader},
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
        self.inner().counters.count_range();
        let reader = Reader {
            memory,
            ..self.reader()
        };
        for _ in 0..RETRIES_MAX {
            match range(&reader, request) {
                Err(Error::Compacted) if request.revision <= 0 => {}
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
    let bounds = Bounds::new(&request.key, &request.range_end);
    let read_revision = reader.read_revision(request.revision)?;
    let mut result = RangeResult {
        revision: read_revision.current,
        ..RangeResult::default()
    };
    if request.count_only {
        result.count = reader.count(&bounds, &read_revision)? as i64;
        reader.ensure_not_compacted(&read_revision)?;
        return Ok(result);
    }
    let limit = usize::try_from(request.limit)
        .ok()
        .filter(|limit| *limit > 0);
    let order = Order::of(request);
    let needs_all_keys = order.needs_sorting() || has_filters(request);
    if let Some(limit) = limit.filter(|_| order.selects_last_keys() && !has_filters(request))
        && let Some((hits, count)) = reader.tail(&bounds, &read_revision, limit)?
    {
        result.count = count as i64;
        result.more = true;
        result.kvs = hits_to_kvs(
            reader,
            hits.into_iter().rev().collect(),
            request,
            &read_revision,
        )?;
        reader.ensure_not_compacted(&read_revision)?;
        return Ok(result);
    }
    let mut hits = match limit {
        Some(limit) if !needs_all_keys => reader.gather(&bounds, &read_revision, limit)?,
        _ => reader.gather(&bounds, &read_revision, usize::MAX)?,
    };
    result.count = match limit {
        Some(limit) if !needs_all_keys && hits.len() == limit => {
            reader.count(&bounds, &read_revision)? as i64
        }
        _ => hits.len() as i64,
    };
    hits.retain(|hit| passes_filters(request, hit));
    let matching_count = if needs_all_keys {
        hits.len() as i64
    } else {
        result.count
    };
    result.more = limit.is_some_and(|limit| matching_count > limit as i64);
    result.kvs = if order.target == SortTarget::Value {
        let mut kvs = reader.fetch(hits, &read_revision)?;
        order.sort(&mut kvs, |kv| kv.value.clone());
        kvs.truncate(limit.unwrap_or(usize::MAX));
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Default::default());
        }
        kvs
    } else {
        order.sort_hits(&mut hits);
        hits.truncate(limit.unwrap_or(usize::MAX));
        hits_to_kvs(reader, hits, request, &read_revision)?
    };
    // The list may have room for all keys of the range.
    result.kvs.shrink_to(2 * result.kvs.len());
    reader.ensure_not_compacted(&read_revision)?;
    Ok(result)
}

fn hits_to_kvs(
    reader: &Reader<'_>,
    hits: Vec<Hit>,
    request: &RangeRequest,
    read_revision: &ReadRevision,
) -> Result<Vec<KeyValue>, Error> {
    match request.keys_only {
        true => Ok(hits.into_iter().map(Hit::into_keys_only_kv).collect()),
        false => reader.fetch(hits, read_revision),
    }
}

/// Sort order of the result. Keys are read in ascending order, so a request without sort options gets
/// this order.
#[derive(Debug, Clone, Copy)]
struct Order {
    target: SortTarget,
    descending: bool,
}

impl Order {
    /// A request with a sort target but without an order sorts ascending. In this case etcd applies the
    /// limit before it sorts. We sort first, as the documentation of etcd says.
    fn of(request: &RangeRequest) -> Order {
        Order {
            target: request.sort_target(),
            descending: request.sort_order() == SortOrder::Descend,
        }
    }

    fn needs_sorting(&self) -> bool {
        self.descending || self.target != SortTarget::Key
    }

    /// Whether a limit selects the last keys of the range.
    fn selects_last_keys(&self) -> bool {
        self.descending && self.target == SortTarget::Key
    }

    fn sort_hits(&self, hits: &mut [Hit]) {
        match self.target {
            SortTarget::Key | SortTarget::Value if self.descending => hits.reverse(),
            SortTarget::Key | SortTarget::Value => {}
            SortTarget::Version => self.sort(hits, |hit| hit.latest.version),
            SortTarget::Create => self.sort(hits, |hit| hit.latest.create),
            SortTarget::Mod => self.sort(hits, |hit| hit.latest.main),
        }
    }

    /// Items that compare equal stay in key order, in both directions.
    fn sort<T, K: Ord>(&self, items: &mut [T], by: impl Fn(&T) -> K) {
        if self.descending {
            items.sort_by_cached_key(|item| std::cmp::Reverse(by(item)));
        } else {
            items.sort_by_cached_key(by);
        }
    }
}

fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

/// A minimum or maximum of zero is ignored.
fn passes_filters(request: &RangeRequest, hit: &Hit) -> bool {
    let within = |revision: i64, min: i64, max: i64| {
        (min == 0 || revision >= min) && (max == 0 || revision <= max)
    };
    within(
        hit.latest.main,
        request.min_mod_revision,
        request.max_mod_revision,
    ) && within(
        hit.latest.create,
        request.min_create_revision,
        request.max_create_revision,
    )
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Options, Store};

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
