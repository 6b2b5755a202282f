//! Encodes responses of any size: short ones on the client thread, long ones on a scan thread.

use bytes::Bytes;
use mainstay_admission::Payer;
use mainstay_proto::etcdserverpb::{
    DeleteRangeResponse, LeaseLeasesResponse, LeaseTimeToLiveResponse, PutResponse, RangeResponse,
    TxnResponse, response_op::Response,
};
use mainstay_proto::mvccpb::KeyValue;
use mainstay_proto::v3electionpb::LeaderResponse;
use mainstay_wire::grpc::{self, Encoding};
use prost::Message;
use tonic::Status;

use crate::context::{Context, Reserved};
use crate::limits::{INLINE_COMPRESSED_BYTES, INLINE_RESPONSE_BYTES};

/// The estimated size of a record in addition to its key and value.
const RECORD_BYTES: usize = 32;

/// A response that can be large.
pub trait LargeResponse: Message + 'static {
    /// Subtracts the approximate size of the response from `budget`. Returns `None` as soon as the
    /// budget is exceeded, because measuring a large response completely would take as long as
    /// encoding it.
    fn subtract_size(&self, budget: usize) -> Option<usize>;
}

/// Encodes a response.
pub async fn encode<A: LargeResponse>(
    context: &Context,
    response: Reserved<A>,
    encoding: Encoding,
) -> Result<Bytes, Status> {
    let is_short = is_short(&response.value, encoding);
    let encode = move || {
        let (response, memory) = response.split();
        Ok(memory.with(grpc::encode(&response, encoding)?).into_bytes())
    };
    match is_short {
        true => encode(),
        // Another thread encodes the response and drops it. Without the box, the future of this
        // function would be large for short responses too.
        false => Box::pin(context.scan_for(Payer::Work, move |_| encode())).await,
    }
}

fn is_short(response: &impl LargeResponse, encoding: Encoding) -> bool {
    let budget = match encoding {
        Encoding::Identity => INLINE_RESPONSE_BYTES,
        Encoding::Gzip => INLINE_COMPRESSED_BYTES,
    };
    response.subtract_size(budget).is_some()
}

fn subtract_records(kvs: &[KeyValue], budget: usize) -> Option<usize> {
    kvs.iter().try_fold(budget, |left, kv| {
        left.checked_sub(RECORD_BYTES + kv.key.len() + kv.value.len())
    })
}

impl LargeResponse for RangeResponse {
    fn subtract_size(&self, budget: usize) -> Option<usize> {
        subtract_records(&self.kvs, budget)
    }
}

impl LargeResponse for PutResponse {
    fn subtract_size(&self, budget: usize) -> Option<usize> {
        subtract_records(self.prev_kv.as_slice(), budget)
    }
}

impl LargeResponse for LeaderResponse {
    fn subtract_size(&self, budget: usize) -> Option<usize> {
        subtract_records(self.kv.as_slice(), budget)
    }
}

impl LargeResponse for DeleteRangeResponse {
    fn subtract_size(&self, budget: usize) -> Option<usize> {
        subtract_records(&self.prev_kvs, budget)
    }
}

impl LargeResponse for TxnResponse {
    fn subtract_size(&self, budget: usize) -> Option<usize> {
        self.responses.iter().try_fold(budget, |left, op| {
            let left = left.checked_sub(RECORD_BYTES)?;
            match &op.response {
                Some(Response::ResponseRange(range)) => range.subtract_size(left),
                Some(Response::ResponseDeleteRange(deleted)) => deleted.subtract_size(left),
                Some(Response::ResponsePut(put)) => put.subtract_size(left),
                Some(Response::ResponseTxn(txn)) => txn.subtract_size(left),
                None => Some(left),
            }
        })
    }
}

impl LargeResponse for LeaseLeasesResponse {
    fn subtract_size(&self, budget: usize) -> Option<usize> {
        budget.checked_sub(self.leases.len().saturating_mul(RECORD_BYTES))
    }
}

impl LargeResponse for LeaseTimeToLiveResponse {
    fn subtract_size(&self, budget: usize) -> Option<usize> {
        self.keys.iter().try_fold(budget, |left, key| {
            left.checked_sub(RECORD_BYTES + key.len())
        })
    }
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{LeaseStatus, ResponseOp};

    use super::*;

    fn kv(bytes: usize) -> KeyValue {
        KeyValue {
            value: vec![0; bytes].into(),
            ..Default::default()
        }
    }

    fn nested(response: Response, depth: usize) -> TxnResponse {
        let txn = TxnResponse {
            responses: vec![ResponseOp {
                response: Some(response),
            }],
            ..Default::default()
        };
        match depth {
            0 => txn,
            _ => nested(Response::ResponseTxn(txn), depth - 1),
        }
    }

    #[test]
    fn every_part_of_a_response_counts() {
        for (bytes, short) in [(1000, true), (INLINE_RESPONSE_BYTES, false)] {
            let kvs = || vec![kv(bytes)];
            let range = RangeResponse {
                kvs: kvs(),
                ..Default::default()
            };
            let deleted = DeleteRangeResponse {
                prev_kvs: kvs(),
                ..Default::default()
            };
            let put = PutResponse {
                prev_kv: Some(kv(bytes)),
                ..Default::default()
            };
            assert_eq!(is_short(&range, Encoding::Identity), short);
            assert_eq!(is_short(&deleted, Encoding::Identity), short);
            for response in [
                Response::ResponseRange(range),
                Response::ResponseDeleteRange(deleted),
                Response::ResponsePut(put),
            ] {
                let txn = nested(response, 3);
                assert_eq!(is_short(&txn, Encoding::Identity), short, "{txn:?}");
            }
        }
    }

    #[test]
    fn many_small_records_make_a_response_long_and_gzip_has_a_lower_limit() {
        let leases = LeaseLeasesResponse {
            leases: vec![LeaseStatus { id: 1 }; 100_000],
            ..Default::default()
        };
        assert!(!is_short(&leases, Encoding::Identity));
        let range = RangeResponse {
            kvs: vec![kv(INLINE_COMPRESSED_BYTES)],
            ..Default::default()
        };
        assert!(is_short(&range, Encoding::Identity));
        assert!(!is_short(&range, Encoding::Gzip));
    }
}
