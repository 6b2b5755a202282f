//! The names of all fields, values and errors that the random requests of one run must cover. A run
//! that misses one of them fails, so a change to the generator cannot silently reduce the coverage.

use crate::support::reflect::descriptor;

/// Each field of these messages must differ from its default in at least one request.
const MESSAGES: &[&str] = &[
    "RangeRequest",
    "PutRequest",
    "DeleteRangeRequest",
    "TxnRequest",
    "RequestOp",
    "Compare",
    "CompactionRequest",
    "WatchCreateRequest",
    "WatchCancelRequest",
    "LeaseGrantRequest",
    "LeaseRevokeRequest",
    "LeaseKeepAliveRequest",
    "LeaseTimeToLiveRequest",
    "MemberListRequest",
    "AlarmRequest",
    "HashKVRequest",
    "MoveLeaderRequest",
];

/// Names of other things that `coverage` counts.
const OTHERS: &[&str] = &[
    // Messages without fields, and unset fields.
    "WatchProgressRequest",
    "LeaseLeasesRequest",
    "StatusRequest",
    "DefragmentRequest",
    "HashRequest",
    "RequestOp without request",
    "Compare without target_union",
    "WatchRequest without request_union",
    // Values of enums.
    "RangeRequest.sort_order=unknown",
    "RangeRequest.sort_target=unknown",
    "WatchCreateRequest.filters=NOPUT",
    "WatchCreateRequest.filters=NODELETE",
    "WatchCreateRequest.filters=unknown",
    "AlarmRequest.action=GET",
    "AlarmRequest.action=ACTIVATE",
    "AlarmRequest.action=DEACTIVATE",
    "AlarmRequest.alarm=NONE",
    "AlarmRequest.alarm=NOSPACE",
    "AlarmRequest.alarm=CORRUPT",
    // Metadata and paths.
    "metadata HasLeader",
    "metadata ApiVersion",
    "metadata BadApiVersion",
    "raw /etcdserverpb.KV/Nothing",
    "raw /etcdserverpb.Nothing/Range",
    "raw /nothing/at.all",
    "raw /grpc.health.v1.Health/Check",
    // Errors. Those of a watch arrive inside a response and therefore have the code Ok.
    "error InvalidArgument: etcdserver: key is not provided",
    "error InvalidArgument: etcdserver: key not found",
    "error InvalidArgument: etcdserver: value is provided",
    "error InvalidArgument: etcdserver: lease is provided",
    "error InvalidArgument: etcdserver: too many operations in txn request",
    "error InvalidArgument: etcdserver: duplicate key given in txn request",
    "error InvalidArgument: etcdserver: invalid sort option",
    "error InvalidArgument: etcdserver: request is too large",
    "error InvalidArgument: etcdserver: invalid client api version",
    "error OutOfRange: etcdserver: mvcc: required revision has been compacted",
    "error OutOfRange: etcdserver: mvcc: required revision is a future revision",
    "error OutOfRange: etcdserver: too large lease TTL",
    "error NotFound: etcdserver: requested lease not found",
    "error FailedPrecondition: etcdserver: lease already exists",
    "error FailedPrecondition: etcdserver: bad leader transferee",
    "error ResourceExhausted: etcdserver: mvcc: database space exceeded",
    "error ResourceExhausted: grpc: received message larger than max",
    "error DataLoss: etcdserver: corrupt cluster",
    "error Unimplemented: RangeStream does not support custom sort orders",
    "error Unimplemented: RangeStream does not support revision filters",
    "error Unimplemented: unknown method Nothing for service etcdserverpb.KV",
    "error Unimplemented: unknown service etcdserverpb.Nothing",
    "error NotFound: unknown service",
    "error Ok: mvcc: duplicate watch ID provided on the WatchStream",
    "error Ok: mvcc: watcher range is empty",
    "error Ok: etcdserver: mvcc: required revision has been compacted",
];

/// The names that a run must cover.
pub fn required_names() -> Vec<String> {
    let mut names: Vec<String> = OTHERS.iter().map(|name| (*name).to_owned()).collect();
    names.extend(field_names("RangeStream", "RangeRequest"));
    for message in MESSAGES {
        names.extend(field_names(message, message));
    }
    for target in ["KEY", "VERSION", "CREATE", "MOD", "VALUE"] {
        let orders = ["NONE", "ASCEND", "DESCEND"];
        names.extend(orders.map(|order| format!("RangeRequest {order} {target}")));
    }
    for target in ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"] {
        let results = ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"];
        names.extend(results.map(|result| format!("Compare {result} {target}")));
    }
    names
}

/// Returns `<counted_as>.<field>` for each field of `message`. `counted_as` is the name under which
/// `coverage` counts the message.
fn field_names(counted_as: &str, message: &str) -> Vec<String> {
    let message = descriptor(message);
    let fields = message.fields();
    fields
        .map(|field| format!("{counted_as}.{}", field.name()))
        .collect()
}
