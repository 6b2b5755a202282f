//! Sorts the records of a stream whose request has a sort target but no sort order. The order is then
//! ascending, as for a Range request in etcd.
//!
//! Sorting needs all records at the same time. If they do not fit into one message, they are sent
//! in the order of keys. etcd instead sorts each chunk and continues after the last key of the sorted
//! chunk, so it sends some records twice and others never.

use bytes::Bytes;
use mainstay_mvcc::{PinnedRead, work::ReadMemory};
use mainstay_proto::etcdserverpb::{
    RangeRequest,
    range_request::{SortOrder, SortTarget},
};
use mainstay_proto::mvccpb::KeyValue;
use prost::Message;
use tonic::Status;

use crate::error::Error;
use crate::limits::STREAM_FIRST_CHUNK_KEYS;

/// The sort target, if the stream must be sorted.
pub fn target(request: &RangeRequest) -> Option<SortTarget> {
    let target = SortTarget::try_from(request.sort_target).ok()?;
    let unordered = request.sort_order == SortOrder::None as i32;
    (unordered && target != SortTarget::Key).then_some(target)
}

/// Reads up to `limit + 1` records in key order, sorts them, and returns at most `limit` of them. `count` is the number of
/// records in the range. Returns `None` if the records that were read have more than `bytes_max` bytes.
pub fn read(
    pinned: &PinnedRead,
    request: &RangeRequest,
    by: SortTarget,
    (limit, count): (usize, usize),
    bytes_max: usize,
    memory: &dyn ReadMemory,
) -> Result<Option<Vec<KeyValue>>, Status> {
    // etcd reads one record more than requested, sorts all of them, and then drops the last one.
    let records_to_read = limit.saturating_add(1).min(count);
    let without_values = request.keys_only && by != SortTarget::Value;
    let (mut found, mut size) = (Vec::new(), 0_usize);
    let (mut from, mut chunk_keys) = (request.key.clone(), STREAM_FIRST_CHUNK_KEYS);
    while found.len() < records_to_read {
        chunk_keys = chunk_keys.min(records_to_read - found.len());
        let chunk = pinned.short_chunk(
            (&from, &request.range_end),
            (chunk_keys, bytes_max),
            without_values,
            memory,
        );
        let chunk = chunk.map_err(Error::from)?;
        let Some(last) = chunk.last() else { break };
        from = PinnedRead::next_key(&last.key);
        size = size.saturating_add(chunk.iter().map(KeyValue::encoded_len).sum());
        if size > bytes_max {
            return Ok(None);
        }
        found.extend(chunk);
        chunk_keys = chunk_keys.saturating_mul(2);
    }
    sort(&mut found, by);
    found.truncate(limit);
    if request.keys_only {
        found.iter_mut().for_each(|kv| kv.value = Bytes::new());
    }
    Ok(Some(found))
}

/// Equal records stay in the order of keys.
fn sort(kvs: &mut [KeyValue], by: SortTarget) {
    match by {
        SortTarget::Key => {}
        SortTarget::Version => kvs.sort_by_key(|kv| kv.version),
        SortTarget::Create => kvs.sort_by_key(|kv| kv.create_revision),
        SortTarget::Mod => kvs.sort_by_key(|kv| kv.mod_revision),
        SortTarget::Value => kvs.sort_by(|one, other| one.value.cmp(&other.value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sort_target_without_an_order_is_used() {
        let target_of = |sort_order, sort_target| {
            target(&RangeRequest {
                sort_order,
                sort_target,
                ..Default::default()
            })
        };
        assert_eq!(target_of(0, 4), Some(SortTarget::Value));
        assert_eq!(target_of(0, 0), None);
        assert_eq!(target_of(1, 0), None);
    }

    #[test]
    fn records_are_sorted_by_each_target() {
        let kv = |key: &str, version, create_revision, mod_revision, value: &str| KeyValue {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            version,
            create_revision,
            mod_revision,
            lease: 0,
        };
        let mut kvs = [
            kv("a", 3, 4, 9, "y"),
            kv("b", 1, 7, 7, "x"),
            kv("c", 1, 3, 3, "z"),
        ];
        for (by, order) in [
            (SortTarget::Version, "bca"),
            (SortTarget::Create, "cab"),
            (SortTarget::Mod, "cba"),
            (SortTarget::Value, "bac"),
        ] {
            kvs.sort_by(|one, other| one.key.cmp(&other.key));
            sort(&mut kvs, by);
            let keys: Vec<u8> = kvs.iter().flat_map(|kv| kv.key.to_vec()).collect();
            assert_eq!(keys, order.as_bytes(), "{by:?}");
        }
    }
}
