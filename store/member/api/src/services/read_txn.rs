//! Runs a txn that only reads. It needs no log entry, and all its reads see the same revision.

use mainstay_mvcc::{Store, work::ReadMemory};
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{
    Compare, RangeRequest, TxnRequest, TxnResponse, compare::CompareTarget, request_op::Request,
};
use tonic::Status;

use super::range::{is_short, max_keys, read_inline};
use crate::context::{Context, Reserved};
use crate::error::Error;
use crate::header;
use crate::limits::INLINE_LIST_KEYS;
use crate::metadata::RequestMetadata;

/// Runs the txn, linearizably unless all its ranges are serializable.
pub async fn run(
    context: &Context,
    metadata: &RequestMetadata,
    request: TxnRequest,
) -> Result<Reserved<TxnResponse>, Status> {
    if !is_serializable(&request) {
        context.read_barrier().await?;
    }
    let permit = context
        .permit(metadata, |check| check.txn(&request))
        .await?;
    let read = |store: &Store, request: &TxnRequest, memory: &dyn ReadMemory| {
        Ok(mainstay_apply::read_txn(store, request, memory).map_err(Error::from)?)
    };
    let inline = || {
        read_inline(context.response_limits.memory(None), |memory| {
            read(&context.store(), &request, memory)
        })
    };
    let is_inline = is_short_txn(&request)
        && (context.may_read_hidden_values_inline() || !reads_hidden_values(&request));
    let mut response = match is_inline.then(inline).flatten() {
        Some(response) => response?,
        None => Box::pin(scan(context, request, read)).await?,
    };
    context.ensure_auth_unchanged(permit)?;
    response.value.header = header::complete(&context.node, response.value.header);
    Ok(response)
}

/// Takes the memory for the response to a txn that writes. Refuses the txn if that response would be too large.
pub async fn rehearse(
    context: &Context,
    metadata: &RequestMetadata,
    request: TxnRequest,
) -> Result<Reserved<()>, Status> {
    context.read_barrier().await?;
    // The proposal refuses and audits such a txn. Its user must not learn what its compares find.
    if context
        .permit(metadata, |check| check.txn(&request))
        .await
        .is_err()
    {
        return Ok(().into());
    }
    let read = |store: &Store, request: &TxnRequest, memory: &dyn ReadMemory| {
        Ok(mainstay_apply::rehearse(store, request, memory).map_err(Error::from)?)
    };
    scan(context, request, read).await
}

async fn scan<T: Send + 'static>(
    context: &Context,
    request: TxnRequest,
    read: fn(&Store, &TxnRequest, &dyn ReadMemory) -> Result<T, Status>,
) -> Result<Reserved<T>, Status> {
    let is_little = context.share.is_some() && context.tenant.txn_reads_little(&request);
    if !is_little {
        context
            .check_allowance(|| Body::Txn(request.clone()))
            .await?;
    }
    context
        .read_by_size(is_little, move |store, memory| {
            read(store, &request, memory)
        })
        .await
}

/// Whether all ranges are serializable. This is true for an empty txn.
fn is_serializable(request: &TxnRequest) -> bool {
    ranges(request).all(|range| range.serializable)
}

/// Whether the txn is short enough for the client thread. The number of keys is limited, because each
/// key can have a value of the maximum size.
fn is_short_txn(request: &TxnRequest) -> bool {
    ranges(request).all(is_short)
        && ranges(request).map(max_keys).sum::<i64>() <= INLINE_LIST_KEYS
        && request.compare.len() as i64 <= INLINE_LIST_KEYS
        && request
            .compare
            .iter()
            .all(|compare| compare.range_end.is_empty())
}

fn reads_hidden_values(request: &TxnRequest) -> bool {
    let is_of_value = |compare: &Compare| compare.target() == CompareTarget::Value;
    request.compare.iter().any(is_of_value) || ranges(request).any(|range| range.revision > 0)
}

fn ranges(request: &TxnRequest) -> impl Iterator<Item = &RangeRequest> {
    let ops = request.success.iter().chain(&request.failure);
    ops.filter_map(|op| match &op.request {
        Some(Request::RequestRange(range)) => Some(range),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::RequestOp;

    use super::*;

    fn txn(ranges: Vec<RangeRequest>) -> TxnRequest {
        let success = ranges
            .into_iter()
            .map(|range| RequestOp {
                request: Some(Request::RequestRange(range)),
            })
            .collect();
        TxnRequest {
            success,
            ..Default::default()
        }
    }

    #[test]
    fn one_linearizable_range_makes_the_txn_linearizable() {
        let serializable = RangeRequest {
            key: "k".into(),
            serializable: true,
            ..Default::default()
        };
        let linearizable = RangeRequest {
            serializable: false,
            ..serializable.clone()
        };
        assert!(is_serializable(&txn(vec![serializable.clone()])));
        assert!(!is_serializable(&txn(vec![serializable, linearizable])));
        assert!(is_serializable(&txn(vec![])));
    }

    #[test]
    fn txns_with_long_ranges_run_outside_the_client_thread() {
        let key = RangeRequest {
            key: "k".into(),
            ..Default::default()
        };
        let all_keys = RangeRequest {
            range_end: vec![0].into(),
            ..key.clone()
        };
        assert!(is_short_txn(&txn(vec![key.clone()])));
        assert!(!is_short_txn(&txn(vec![key.clone(), all_keys.clone()])));
        let five_keys = RangeRequest {
            limit: 5,
            ..all_keys
        };
        assert!(is_short_txn(&txn(vec![five_keys.clone(), key.clone()])));
        assert!(!is_short_txn(&txn(vec![five_keys.clone(), five_keys])));
        assert!(
            !is_short_txn(&txn(vec![key.clone(); 9])),
            "nine values can have 13 MiB together, which is too much for the client thread"
        );
        let compare = Compare {
            range_end: vec![0].into(),
            ..Default::default()
        };
        assert!(!is_short_txn(&TxnRequest {
            compare: vec![compare],
            ..txn(vec![key])
        }));
    }
}
