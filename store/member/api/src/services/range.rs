//! Reads keys of the local store and encodes the response. A short read runs on the client thread, which serves
//! the connection. A long read runs on a scan thread (`list.rs`). A short read can still have a large response, which
//! `large_response.rs` encodes.

use mainstay_mvcc::{Store, work::ReadMemory};
use mainstay_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use mainstay_wire::grpc::{Encoding, Reply};
use prost::Message;
use tonic::Status;

use super::large_response;
use super::list::{self, List};
use crate::context::{Attempt, Context, Reserved, ResponseMemory};
use crate::error::Error;
use crate::header;
use crate::limits::INLINE_LIST_KEYS;

/// The number of `RangeResponse.kvs`.
const KVS_FIELD: u32 = 2;

/// Reads the keys and encodes the response.
pub async fn read_and_encode(
    context: &Context,
    request: RangeRequest,
    encoding: Encoding,
) -> Result<Reply, Status> {
    let ids = header::at(&context.node, 0);
    if is_short(&request)
        && (request.revision <= 0 || context.may_read_hidden_values_inline())
        && let Some(response) = read_inline(context.response_limits.spare_memory(), |memory| {
            read(&context.store(), &request, ids, memory)
        })
    {
        return large_response::encode(context, response?, encoding)
            .await
            .map(Reply::Whole);
    }
    let limits = context.response_limits.clone();
    let is_little = context.share.is_some() && context.tenant.range_reads_little(&request);
    let prepared = context.read_by_size(is_little, move |store, memory| {
        let records = store
            .list(&request, limits.list_format(KVS_FIELD), memory)
            .map_err(Error::from)?;
        let header = Some(ResponseHeader {
            revision: records.revision,
            ..ids
        });
        let head = RangeResponse {
            header,
            ..Default::default()
        }
        .encode_to_vec();
        let tail = RangeResponse {
            more: records.more,
            count: records.count,
            ..Default::default()
        }
        .encode_to_vec();
        List {
            head,
            records,
            tail,
        }
        .prepare(&limits, encoding, memory)
    });
    Ok(list::reply(context, Box::pin(prepared).await?))
}

/// Reads on this thread. `None` if the response does not get its memory; it must then be read again.
pub fn read_inline<A>(
    memory: ResponseMemory<'_>,
    read: impl FnOnce(&dyn ReadMemory) -> Result<A, Status>,
) -> Option<Result<Reserved<A>, Status>> {
    let result = read(&memory);
    match memory.finish(result) {
        Attempt::Done(Err(status)) if Error::ResponseTooLarge.is(&status) => None,
        Attempt::Done(result) => Some(result),
        Attempt::Needs(_) => None,
    }
}

/// `ids` is the header for the response, without the revision.
fn read(
    store: &Store,
    request: &RangeRequest,
    ids: ResponseHeader,
    memory: &dyn ReadMemory,
) -> Result<RangeResponse, Status> {
    let found = store.range_within(request, memory).map_err(Error::from)?;
    let header = Some(ResponseHeader {
        revision: found.revision,
        ..ids
    });
    let (kvs, more, count) = (found.kvs, found.more, found.count);
    Ok(RangeResponse {
        header,
        kvs,
        more,
        count,
    })
}

/// Whether a read needs only a few lookups: one key, a count at the current revision, or the first
/// few keys of a range, without sorting or filters.
pub fn is_short(request: &RangeRequest) -> bool {
    if request.range_end.is_empty() {
        return true;
    }
    if request.revision > 0 {
        return false;
    }
    if request.count_only {
        return true;
    }
    let sorted = request.sort_order != 0 || request.sort_target != 0;
    let filtered = request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0;
    !sorted && !filtered && (1..=INLINE_LIST_KEYS).contains(&request.limit)
}

/// The maximum number of keys that a short read returns.
pub fn max_keys(request: &RangeRequest) -> i64 {
    match request.range_end.is_empty() || request.count_only {
        true => 1,
        false => request.limit,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_short_reads_run_on_the_client_thread() {
        let key = RangeRequest {
            key: "k".into(),
            ..Default::default()
        };
        assert!(is_short(&key));
        assert!(is_short(&RangeRequest {
            revision: 5,
            ..key.clone()
        }));
        let all_keys = RangeRequest {
            range_end: vec![0].into(),
            ..key
        };
        assert!(!is_short(&all_keys));
        assert!(is_short(&RangeRequest {
            count_only: true,
            ..all_keys.clone()
        }));
        assert!(!is_short(&RangeRequest {
            count_only: true,
            revision: 5,
            ..all_keys.clone()
        }));
        let first_keys = RangeRequest {
            limit: 8,
            ..all_keys.clone()
        };
        assert!(is_short(&first_keys));
        assert!(!is_short(&RangeRequest {
            limit: 9,
            ..all_keys
        }));
        assert!(!is_short(&RangeRequest {
            sort_order: 2,
            ..first_keys.clone()
        }));
        assert!(!is_short(&RangeRequest {
            min_mod_revision: 1,
            ..first_keys.clone()
        }));
        assert!(!is_short(&RangeRequest {
            revision: 1,
            ..first_keys
        }));
    }
}
