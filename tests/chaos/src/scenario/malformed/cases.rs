//! Requests at and beyond the limits. The expected responses are those of etcd 3.7.5.

use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request as Operation};
use tonic::{
    Code, Request, Status,
    metadata::{MetadataKey, MetadataValue},
};

use crate::{
    connection::Connection,
    convert::{self, txn_of},
};

/// The expected response.
#[derive(Clone, Copy)]
enum Expected {
    Success,
    /// An error with this code and this text in its message.
    Error(Code, &'static str),
    /// Success, or an error with this code, because our own limit may be lower than etcd's.
    SuccessOr(Code),
    AnyError,
    /// Any response. The case only checks that the member survives.
    Anything,
}

struct Case {
    name: &'static str,
    expected: Expected,
    call: BoxFuture<'static, Result<(), Status>>,
}

use Expected::{AnyError, Anything, Error, Success, SuccessOr};

const MIN: i64 = i64::MIN;
const MAX: i64 = i64::MAX;

const FUTURE: Expected = out_of_range("required revision is a future revision");
const COMPACTED: Expected = out_of_range("required revision has been compacted");
const NO_LEASE: Expected = Error(Code::NotFound, "etcdserver: requested lease not found");

const TIMEOUT: Duration = Duration::from_secs(10);

const fn out_of_range(text: &'static str) -> Expected {
    Error(Code::OutOfRange, text)
}

const fn invalid(text: &'static str) -> Expected {
    Error(Code::InvalidArgument, text)
}

/// Runs all cases and returns a description of those with an unexpected response. A server may close
/// a connection after invalid metadata, so the metadata cases run last and use `metadata_connection`.
pub async fn run(
    connection: &Connection,
    metadata_connection: &Connection,
    is_etcd: bool,
) -> Vec<String> {
    let mut cases = keys_and_revisions(connection);
    cases.extend(leases(connection));
    cases.extend(members(connection));
    if !is_etcd {
        // This request crashes etcd.
        cases.push(unknown_alarm_action(connection));
    }
    cases.extend(transactions(connection));
    cases.extend(metadata(metadata_connection));
    let mut problems = Vec::new();
    for case in cases {
        let outcome = match tokio::time::timeout(TIMEOUT, case.call).await {
            Ok(outcome) => outcome,
            Err(_) => Err(Status::deadline_exceeded("no response in time")),
        };
        let matches = match (case.expected, &outcome) {
            (Anything, _) | (Success | SuccessOr(_), Ok(())) | (AnyError, Err(_)) => true,
            (Error(code, text), Err(status)) => {
                status.code() == code && status.message().contains(text)
            }
            (SuccessOr(code), Err(status)) => status.code() == code,
            _ => false,
        };
        if !matches {
            problems.push(format!("{}: {outcome:?}", case.name));
        }
    }
    problems
}

fn case<T: 'static>(
    name: &'static str,
    expected: Expected,
    call: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Case {
    Case {
        name,
        expected,
        call: async move { call.await.map(drop) }.boxed(),
    }
}

fn keys_and_revisions(connection: &Connection) -> Vec<Case> {
    let range = |name, expected, change: fn(&mut pb::RangeRequest)| {
        let (mut kv, mut request) = (connection.kv(), convert::range("a", "", 0, 0, false));
        change(&mut request);
        case(name, expected, async move { kv.range(request).await })
    };
    let compaction = |name, expected, revision| {
        let mut kv = connection.kv();
        let physical = true;
        let request = pb::CompactionRequest { revision, physical };
        case(name, expected, async move { kv.compact(request).await })
    };
    let hash = |name, expected, revision| {
        let mut maintenance = connection.maintenance();
        let request = pb::HashKvRequest { revision };
        let call = async move { maintenance.hash_kv(request).await };
        case(name, expected, call)
    };
    let no_key = invalid("etcdserver: key is not provided");
    let bad_sort = invalid("etcdserver: invalid sort option");
    vec![
        range("an empty key", no_key, |it| it.key = Bytes::new()),
        range("a key of invalid UTF-8", Success, |it| {
            it.key = b"\xff\0\xfe"[..].into();
        }),
        range("the lowest limit", Success, |it| it.limit = MIN),
        range("the lowest revision", Success, |it| it.revision = MIN),
        range("the highest revision", FUTURE, |it| it.revision = MAX),
        range("sort order 99", bad_sort, |it| it.sort_order = 99),
        range("sort target -7", bad_sort, |it| it.sort_target = -7),
        range("an inverted range", Success, |it| {
            it.range_end = b"A"[..].into();
        }),
        range("contradictory revision filters", Success, |it| {
            it.min_mod_revision = MAX;
            it.max_mod_revision = MIN;
        }),
        compaction("compaction at the lowest revision", COMPACTED, MIN),
        compaction("compaction at the highest revision", FUTURE, MAX),
        hash("a hash at the lowest revision", Success, MIN),
        hash("a hash at the highest revision", FUTURE, MAX),
        watch(connection, "a watch from the lowest revision", MIN),
        watch(connection, "a watch from the highest revision", MAX),
    ]
}

/// Creates a watch and waits for the first response.
fn watch(connection: &Connection, name: &'static str, start_revision: i64) -> Case {
    let create = pb::WatchCreateRequest {
        key: convert::text("a"),
        start_revision,
        ..Default::default()
    };
    let mut client = connection.watch();
    case(name, Success, async move {
        let requests = convert::watch(create);
        let mut responses = client.watch(requests).await?.into_inner();
        match responses.message().await? {
            Some(response) if response.created => Ok(()),
            other => Err(Status::internal(format!("not created: {other:?}"))),
        }
    })
}

fn transactions(connection: &Connection) -> Vec<Case> {
    let txn = |name, expected, request: pb::TxnRequest| {
        let mut kv = connection.kv();
        case(name, expected, async move { kv.txn(request).await })
    };
    let put = |name, expected, size| {
        let (mut kv, value) = (connection.kv(), vec![b'x'; size]);
        let put = convert::put_bytes("large", value);
        case(name, expected, async move { kv.put(put).await })
    };
    let message_too_large = Error(Code::ResourceExhausted, "received message larger than max");
    let request_too_large = invalid("etcdserver: request is too large");
    let too_many = invalid("too many operations in txn request");
    let may_fail = SuccessOr(Code::InvalidArgument);
    let unknown_enum_values = pb::Compare {
        result: 99,
        target: -3,
        key: convert::text("a"),
        ..Default::default()
    };
    let compare = pb::TxnRequest {
        compare: vec![unknown_enum_values],
        ..Default::default()
    };
    vec![
        txn("unknown enum values in a compare", may_fail, compare),
        txn("an empty operation", AnyError, txn_of([None])),
        put("a request of 2 MiB", message_too_large, 2 << 20),
        put("a value above the limit", request_too_large, 1_600_000),
        txn("129 operations", too_many, flat_txn(129)),
        txn("128 operations", Success, flat_txn(128)),
        txn("transactions 20 deep", may_fail, nested_txn(20)),
        // The decoder of this test client cannot decode a response of this depth.
        txn("transactions 95 deep", Anything, nested_txn(95)),
        txn("transactions 200 deep", AnyError, nested_txn(200)),
    ]
}

fn put_operation(key: String) -> Option<Operation> {
    Some(Operation::RequestPut(convert::put_bytes(key, "")))
}

fn flat_txn(operations: usize) -> pb::TxnRequest {
    txn_of((0..operations).map(|number| put_operation(format!("flat{number}"))))
}

fn nested_txn(depth: usize) -> pb::TxnRequest {
    let mut txn = txn_of([put_operation("deep".into())]);
    for _ in 1..depth {
        txn = txn_of([Some(Operation::RequestTxn(txn))]);
    }
    txn
}

fn leases(connection: &Connection) -> Vec<Case> {
    let grant = |name, expected, id, ttl| {
        let mut lease = connection.lease();
        let request = pb::LeaseGrantRequest { ttl, id };
        let call = async move { lease.lease_grant(request).await };
        case(name, expected, call)
    };
    let (mut kv, mut revoke_client) = (connection.kv(), connection.lease());
    let (mut renew_client, mut ttl_client) = (connection.lease(), connection.lease());
    let too_long = out_of_range("too large lease TTL");
    vec![
        grant("the longest lease", too_long, 1, MAX),
        grant("the shortest lease", Success, 2, MIN),
        grant("a lease with the lowest id", Success, MIN, 5),
        case("revoking an unknown lease", NO_LEASE, async move {
            let request = pb::LeaseRevokeRequest { id: MAX };
            revoke_client.lease_revoke(request).await
        }),
        case("a put with an unknown lease", NO_LEASE, async move {
            kv.put(convert::put("a", "", MAX - 1, false)).await
        }),
        case("renewing an unknown lease", Success, async move {
            let requests = tokio_stream::iter([pb::LeaseKeepAliveRequest { id: -1 }]);
            let mut responses = renew_client.lease_keep_alive(requests).await?.into_inner();
            let ttl = responses.message().await?.map(|response| response.ttl);
            expect_ttl(ttl, 0)
        }),
        case("the TTL of an unknown lease", Success, async move {
            let request = pb::LeaseTimeToLiveRequest { id: -1, keys: true };
            let response = ttl_client.lease_time_to_live(request).await?;
            expect_ttl(Some(response.into_inner().ttl), -1)
        }),
    ]
}

fn expect_ttl(ttl: Option<i64>, expected: i64) -> Result<(), Status> {
    match ttl == Some(expected) {
        true => Ok(()),
        false => Err(Status::internal(format!(
            "expected TTL {expected}, got {ttl:?}"
        ))),
    }
}

fn members(connection: &Connection) -> [Case; 2] {
    let (mut maintenance, mut cluster) = (connection.maintenance(), connection.cluster());
    let move_leader = async move {
        let target_id = u64::MAX;
        let request = pb::MoveLeaderRequest { target_id };
        maintenance.move_leader(request).await
    };
    let remove = async move {
        let request = pb::MemberRemoveRequest { id: u64::MAX };
        cluster.member_remove(request).await
    };
    [
        case("moving the leader to an unknown id", AnyError, move_leader),
        case("removing an unknown member", AnyError, remove),
    ]
}

fn unknown_alarm_action(connection: &Connection) -> Case {
    let mut maintenance = connection.maintenance();
    case("an unknown alarm action", AnyError, async move {
        let request = pb::AlarmRequest {
            action: 99,
            member_id: u64::MAX,
            alarm: 99,
        };
        maintenance.alarm(request).await
    })
}

fn internal(error: impl std::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

fn metadata(connection: &Connection) -> [Case; 2] {
    let range = || Request::new(convert::range("a", "", 0, 0, false));
    let (mut not_utf8, mut many_fields) = (range(), range());
    let mut kv = connection.kv();
    let not_utf8 = async move {
        let value = MetadataValue::try_from(&b"\xff\xfe\xfd"[..]).map_err(internal)?;
        not_utf8.metadata_mut().insert("client-api-version", value);
        kv.range(not_utf8).await
    };
    let mut kv = connection.kv();
    let many_fields = async move {
        for number in 0..2000 {
            let name = format!("x-{number}").parse::<MetadataKey<_>>();
            let value = MetadataValue::try_from("v".repeat(2000).as_str());
            let (name, value) = (name.map_err(internal)?, value.map_err(internal)?);
            many_fields.metadata_mut().insert(name, value);
        }
        kv.range(many_fields).await
    };
    let invalid = invalid("invalid client api version");
    [
        case("metadata that is not UTF-8", invalid, not_utf8),
        case("4 MB of metadata", Anything, many_fields),
    ]
}
