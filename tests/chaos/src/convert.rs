//! Converts between the types of `mainstay-model` and protobuf messages.

use bytes::Bytes;
use mainstay_model::{Body, Compare, Event, EventKind, KeyValue, Relation, Request, Target, Txn};
use mainstay_proto::{
    etcdserverpb::{self as pb, request_op::Request as Operation},
    mvccpb::{self, event::EventType},
};
use tokio_stream::{Stream, StreamExt};

/// Makes values long while the history stays short: the value recorded as `v7+1000` is sent as `v7`
/// and 1000 dots.
const PADDING: &str = ".";

/// The bytes to send for a recorded value.
#[must_use]
pub fn expand(label: &str) -> Bytes {
    let parts = label.split_once('+');
    match parts.and_then(|(head, count)| Some((head, count.parse().ok()?))) {
        Some((head, count)) => format!("{head}{}", PADDING.repeat(count)).into(),
        None => text(label),
    }
}

/// The recorded form of a received value.
#[must_use]
pub fn shorten(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let head = text.trim_end_matches(PADDING);
    match text.len() - head.len() {
        0 => text.into_owned(),
        padding => format!("{head}+{padding}"),
    }
}

#[must_use]
pub fn key_value(kv: mvccpb::KeyValue) -> KeyValue {
    KeyValue {
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        value: shorten(&kv.value),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

#[must_use]
pub fn event(event: mvccpb::Event) -> Event {
    Event {
        kind: match event.r#type() {
            EventType::Put => EventKind::Put,
            EventType::Delete => EventKind::Delete,
        },
        kv: key_value(event.kv.unwrap_or_default()),
        prev_kv: event.prev_kv.map(key_value),
    }
}

#[must_use]
pub fn range(
    key: &str,
    range_end: &str,
    revision: i64,
    limit: i64,
    serializable: bool,
) -> pb::RangeRequest {
    pb::RangeRequest {
        key: text(key),
        range_end: text(range_end),
        revision,
        limit,
        serializable,
        ..Default::default()
    }
}

#[must_use]
pub fn put(key: &str, value: &str, lease: i64, prev_kv: bool) -> pb::PutRequest {
    pb::PutRequest {
        key: text(key),
        value: expand(value),
        lease,
        prev_kv,
        ..Default::default()
    }
}

/// A put without a lease.
pub fn put_bytes(key: impl Into<Bytes>, value: impl Into<Bytes>) -> pb::PutRequest {
    pb::PutRequest {
        key: key.into(),
        value: value.into(),
        ..Default::default()
    }
}

#[must_use]
pub fn delete(key: &str, range_end: &str, prev_kv: bool) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key: text(key),
        range_end: text(range_end),
        prev_kv,
    }
}

/// The request that creates a watch.
#[must_use]
pub fn create_watch(create: pb::WatchCreateRequest) -> pb::WatchRequest {
    let union = pb::watch_request::RequestUnion::CreateRequest(create);
    pb::WatchRequest {
        request_union: Some(union),
    }
}

/// The request stream of a watch, with only the create request. This stream stays open while the watch
/// runs, as it does in etcd's own client.
pub fn watch(create: pb::WatchCreateRequest) -> impl Stream<Item = pb::WatchRequest> + Send {
    tokio_stream::iter([create_watch(create)]).chain(tokio_stream::pending())
}

/// Converts a request into an operation of a transaction. `None` if a transaction cannot contain such a request.
#[must_use]
pub fn operation(request: &Request) -> Option<Operation> {
    match request {
        Request::Range(it) => {
            let (key, end) = (&it.key, &it.range_end);
            let range = range(key, end, it.revision, it.limit, it.serializable);
            Some(Operation::RequestRange(range))
        }
        Request::Put(it) => {
            let put = put(&it.key, &it.value, it.lease, it.prev_kv);
            Some(Operation::RequestPut(put))
        }
        Request::DeleteRange(it) => {
            let delete = delete(&it.key, &it.range_end, it.prev_kv);
            Some(Operation::RequestDeleteRange(delete))
        }
        Request::Txn(it) => Some(Operation::RequestTxn(txn(it))),
        _ => None,
    }
}

/// A transaction without a condition. The server rejects an operation that is `None`.
pub fn txn_of(operations: impl IntoIterator<Item = Option<Operation>>) -> pb::TxnRequest {
    let operations = operations.into_iter();
    let operations = operations.map(|request| pb::RequestOp { request });
    pb::TxnRequest {
        success: operations.collect(),
        ..Default::default()
    }
}

fn txn(txn: &Txn) -> pb::TxnRequest {
    let branch = |requests: &[Request]| txn_of(requests.iter().map(operation)).success;
    pb::TxnRequest {
        compare: txn.compare.iter().map(comparison).collect(),
        success: branch(&txn.success),
        failure: branch(&txn.failure),
    }
}

fn comparison(compare: &Compare) -> pb::Compare {
    use pb::compare::{CompareResult, CompareTarget, TargetUnion};
    let result = match compare.relation {
        Relation::Equal => CompareResult::Equal,
        Relation::Greater => CompareResult::Greater,
        Relation::Less => CompareResult::Less,
        Relation::NotEqual => CompareResult::NotEqual,
    };
    let (target, union) = match &compare.target {
        Target::Version(number) => (CompareTarget::Version, TargetUnion::Version(*number)),
        Target::Create(number) => (CompareTarget::Create, TargetUnion::CreateRevision(*number)),
        Target::Mod(number) => (CompareTarget::Mod, TargetUnion::ModRevision(*number)),
        Target::Lease(number) => (CompareTarget::Lease, TargetUnion::Lease(*number)),
        Target::Value(value) => (CompareTarget::Value, TargetUnion::Value(expand(value))),
    };
    pb::Compare {
        result: result as i32,
        target: target as i32,
        key: text(&compare.key),
        range_end: Bytes::new(),
        target_union: Some(union),
    }
}

#[must_use]
pub fn range_body(response: pb::RangeResponse) -> Body {
    Body::Range {
        kvs: response.kvs.into_iter().map(key_value).collect(),
        more: response.more,
        count: response.count,
    }
}

#[must_use]
pub fn put_body(response: pb::PutResponse) -> Body {
    Body::Put {
        prev_kv: response.prev_kv.map(key_value),
    }
}

#[must_use]
pub fn delete_body(response: pb::DeleteRangeResponse) -> Body {
    Body::DeleteRange {
        deleted: response.deleted,
        prev_kvs: response.prev_kvs.into_iter().map(key_value).collect(),
    }
}

#[must_use]
pub fn txn_body(response: pb::TxnResponse) -> Body {
    use pb::response_op::Response as Op;
    // Empty responses are dropped. The checker then finds too few responses.
    let responses = response.responses.into_iter();
    let responses = responses.filter_map(|one| match one.response? {
        Op::ResponseRange(response) => Some(range_body(response)),
        Op::ResponsePut(response) => Some(put_body(response)),
        Op::ResponseDeleteRange(response) => Some(delete_body(response)),
        Op::ResponseTxn(response) => Some(txn_body(response)),
    });
    Body::Txn {
        succeeded: response.succeeded,
        responses: responses.collect(),
    }
}

#[must_use]
pub fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expanded_value_is_shortened_to_the_same_label() {
        let bytes = expand("v7+1000");
        assert_eq!(bytes.len(), 1002);
        assert_eq!(shorten(&bytes), "v7+1000");
        assert_eq!(shorten(&expand("plain")), "plain");
    }
}
