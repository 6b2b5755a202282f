//! Counts the elements of a message before it is decoded. An empty operation has 2 bytes in the
//! encoded message and about 100 after decoding, so 2 MiB could become 100 MiB.

use mainstay_wire::grpc::ElementCounter;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::error::Error;

/// The elements of a message below this size are not counted: such a message is small even after decoding.
const COUNTED_FROM_BYTES: usize = 1024;

/// Counting fails for txns with more levels than this. They could not be decoded anyway: prost
/// decodes at most 100 nested messages.
const DEPTH_MAX: usize = 100;

/// Field numbers of `TxnRequest`, and of the nested txn in `RequestOp`.
const COMPARE: u32 = 1;
const SUCCESS: u32 = 2;
const FAILURE: u32 = 3;
const REQUEST_TXN: u32 = 4;

/// What to count in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountMode {
    /// All fields. A repeated field counts once per element.
    Fields,
    /// The compares and operations of a txn. The `usize` is the maximum length of each list of a txn.
    TxnOperations(usize),
}

impl CountMode {
    pub fn counter(self) -> ElementCounter {
        match self {
            CountMode::Fields => ElementCounter {
                count: |message, _| Ok(CountMode::Fields.count(message)?),
                list_max: usize::MAX,
            },
            CountMode::TxnOperations(list_max) => ElementCounter {
                count: |message, ops_max| Ok(CountMode::TxnOperations(ops_max).count(message)?),
                list_max,
            },
        }
    }

    /// Counts the elements of an encoded message. Ignores invalid encodings: the decoder reports
    /// them.
    pub fn count(self, message: &[u8]) -> Result<usize, Error> {
        if message.len() < COUNTED_FROM_BYTES {
            return Ok(0);
        }
        let mut count = 0;
        match self {
            CountMode::Fields => each_field(message, |_, _| {
                count += 1;
                Ok(())
            })?,
            CountMode::TxnOperations(ops_max) => {
                count_txn(message, ops_max, DEPTH_MAX, &mut count)?;
            }
        }
        Ok(count)
    }
}

fn count_txn(
    message: &[u8],
    ops_max: usize,
    levels_left: usize,
    count: &mut usize,
) -> Result<(), Error> {
    let levels_left = levels_left.checked_sub(1).ok_or(Error::TooManyOps)?;
    let mut list_lengths = [0_usize; 3];
    each_field(message, |tag, content| {
        let length = match tag {
            COMPARE => &mut list_lengths[0],
            SUCCESS => &mut list_lengths[1],
            FAILURE => &mut list_lengths[2],
            _ => return Ok(()),
        };
        *length += 1;
        if *length > ops_max {
            return Err(Error::TooManyOps);
        }
        *count += 1;
        if tag == COMPARE {
            return Ok(());
        }
        each_field(content, |tag, content| match tag {
            REQUEST_TXN => count_txn(content, ops_max, levels_left, count),
            _ => Ok(()),
        })
    })
}

/// Calls `on_field` for each field, with the field number and the content. The content is empty unless
/// the field is length-delimited.
fn each_field(
    mut message: &[u8],
    mut on_field: impl FnMut(u32, &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    while !message.is_empty() {
        let Ok((tag, kind)) = decode_key(&mut message) else {
            return Ok(());
        };
        if kind != WireType::LengthDelimited {
            if skip_field(kind, tag, &mut message, DecodeContext::default()).is_err() {
                return Ok(());
            }
            on_field(tag, &[])?;
            continue;
        }
        let length = decode_varint(&mut message).ok();
        let length = length.and_then(|length| usize::try_from(length).ok());
        let Some((content, rest)) = length.and_then(|length| message.split_at_checked(length))
        else {
            return Ok(());
        };
        on_field(tag, content)?;
        message = rest;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{
        Compare, PutRequest, RequestOp, TxnRequest, request_op::Request,
    };
    use prost::Message;

    use super::*;

    fn put(bytes: usize) -> RequestOp {
        let request = PutRequest {
            key: "k".into(),
            value: vec![1; bytes].into(),
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestPut(request)),
        }
    }

    fn nest(inner: TxnRequest) -> RequestOp {
        RequestOp {
            request: Some(Request::RequestTxn(inner)),
        }
    }

    #[test]
    fn a_million_empty_operations_are_refused_at_the_limit() {
        let mode = CountMode::TxnOperations(128);
        for tag in [0x0a, 0x12, 0x1a] {
            let flood = [tag, 0].repeat(1_048_576);
            assert_eq!(mode.count(&flood), Err(Error::TooManyOps));
        }
        // The same in a nested txn. 0x22 is the tag of the field `request_txn` of `RequestOp`.
        let mut inner = vec![0x22, 0x80, 0x80, 0x04];
        inner.extend([0x12, 0].repeat(32 * 1024));
        let mut outer = vec![0x12, 0x84, 0x80, 0x04];
        outer.append(&mut inner);
        assert_eq!(mode.count(&outer), Err(Error::TooManyOps));
    }

    #[test]
    fn every_operation_is_counted_once() {
        let inner = TxnRequest {
            success: vec![put(1000), put(1)],
            failure: vec![put(1)],
            ..Default::default()
        };
        let outer = TxnRequest {
            compare: vec![Compare::default(); 3],
            success: vec![nest(inner.clone()), put(0), nest(inner)],
            ..Default::default()
        };
        let message = outer.encode_to_vec();
        assert_eq!(
            CountMode::TxnOperations(128).count(&message),
            Ok(3 + 3 + 2 * 3)
        );
        assert_eq!(CountMode::TxnOperations(3).count(&message), Ok(12));
        assert_eq!(
            CountMode::TxnOperations(2).count(&message),
            Err(Error::TooManyOps)
        );
    }

    #[test]
    fn the_depth_of_nested_txns_is_limited() {
        let mut chain = TxnRequest {
            success: vec![put(1024)],
            ..Default::default()
        };
        for _ in 0..DEPTH_MAX {
            chain = TxnRequest {
                success: vec![nest(chain)],
                ..Default::default()
            };
        }
        let message = chain.encode_to_vec();
        assert_eq!(
            CountMode::TxnOperations(128).count(&message),
            Err(Error::TooManyOps)
        );
    }

    #[test]
    fn other_messages_are_counted_by_their_fields() {
        // Empty URLs in a MemberAddRequest.
        let flood = [0x0a, 0].repeat(100_000);
        assert_eq!(CountMode::Fields.count(&flood), Ok(100_000));
        let put = PutRequest {
            key: "k".into(),
            value: vec![1; 2000].into(),
            lease: 5,
            ..Default::default()
        };
        assert_eq!(CountMode::Fields.count(&put.encode_to_vec()), Ok(3));
        assert_eq!(CountMode::Fields.count(&[0xff; 2000]), Ok(0));
    }
}
