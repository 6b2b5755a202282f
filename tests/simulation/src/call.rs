//! Carries out a request of `mainstay-model` on a member, as `store/member/api` does.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use mainstay_apply::{AppliedState, ApplyError, Outcome as Applied};
use mainstay_model::{Body, KeyValue, Outcome, Request, Response};
use mainstay_mvcc::DEFAULT_STORE;
use mainstay_proto::entry::{self, command::Body as Command};
use mainstay_proto::{etcdserverpb as pb, mvccpb};
use mainstay_raft::{Node, Refusal, WriteError};
use tokio::time::Instant;

/// The history has only a label of each value. The label `7+1000` is sent with 1000 random bytes, and `7*1000` with 1000
/// zeros. A space ends the label.
pub const RANDOM_FILLING: char = '+';
pub const ZERO_FILLING: char = '*';

static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    // `rand` is not optimised in this build, and would take a tenth of a run.
    let mut state = 1_u64;
    let mut noise = Vec::new();
    while noise.len() < 3 << 19 {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        noise.extend_from_slice(&state.to_le_bytes());
    }
    noise
});

pub async fn call(node: Node, state: AppliedState, request: Request, limit: Duration) -> Outcome {
    let deadline = Instant::now() + limit;
    let result = match request {
        Request::Range(range) => read(&node, &state, range.key, deadline).await,
        Request::LeaseKeepAlive { id } => {
            let ttl = node
                .lease_renew(DEFAULT_STORE, &[id], deadline)
                .await
                .map(|ttls| ttls[0]);
            let revision = state.store().revision();
            ttl.map(|ttl| (revision, Body::LeaseKeepAlive { ttl }))
                .map_err(unknown)
        }
        write => propose(&node, write, deadline).await,
    };
    match result {
        Ok((revision, body)) => Outcome::Ok(Response { revision, body }),
        Err(outcome) => outcome,
    }
}

pub fn unknown(error: impl ToString) -> Outcome {
    let message = error.to_string();
    Outcome::Unknown { message }
}

fn failed(message: impl ToString) -> Outcome {
    Outcome::Failed {
        code: String::new(),
        message: message.to_string(),
    }
}

/// True if the request has passed through the log, or was a read that succeeded.
pub fn is_served(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(_)) || *outcome == failed(ApplyError::NoSpace)
}

/// True for the outcomes that `store/member/api` turns into an error after which etcd's Go client sends the write again
/// (`docs/internals/requests.md#failed-writes-and-retries`).
pub fn is_repeated(outcome: &Outcome) -> bool {
    [Refusal::NoLeader, Refusal::TryAnotherMember]
        .map(failed)
        .contains(outcome)
}

async fn read(
    node: &Node,
    state: &AppliedState,
    key: String,
    deadline: Instant,
) -> Result<(i64, Body), Outcome> {
    node.read_barrier(deadline).await.map_err(unknown)?;
    let request = pb::RangeRequest {
        key: key.into(),
        ..Default::default()
    };
    let found = state.store().range(&request).map_err(unknown)?;
    let body = Body::Range {
        kvs: found.kvs.into_iter().map(key_value).collect(),
        more: found.more,
        count: found.count,
    };
    Ok((found.revision, body))
}

async fn propose(node: &Node, request: Request, deadline: Instant) -> Result<(i64, Body), Outcome> {
    let revision_of = |header: Option<pb::ResponseHeader>| header.unwrap_or_default().revision;
    match node.propose(command(request), deadline).await {
        Ok(Applied::Put(put)) => Ok((revision_of(put.header), Body::Put { prev_kv: None })),
        Ok(Applied::Compact { revision }) => Ok((revision, Body::Compact)),
        Ok(Applied::LeaseGrant(pb::LeaseGrantResponse {
            header, id, ttl, ..
        })) => Ok((revision_of(header), Body::LeaseGrant { id, ttl })),
        Ok(Applied::LeaseRevoke { revision }) => Ok((revision, Body::LeaseRevoke)),
        Ok(other) => panic!("got the result of another request: {other:?}"),
        Err(WriteError::NotApplied(Refusal::Apply(ApplyError::LeaseNotFound))) => {
            Err(failed("lease not found"))
        }
        Err(WriteError::NotApplied(refusal)) => Err(failed(refusal)),
        Err(WriteError::Unknown(doubt)) => Err(unknown(doubt)),
    }
}

fn command(request: Request) -> Command {
    match request {
        Request::Put(put) => Command::Put(pb::PutRequest {
            key: put.key.into(),
            value: value(&put.value),
            lease: put.lease,
            ..Default::default()
        }),
        Request::Compact { revision } => Command::Compact(pb::CompactionRequest {
            revision,
            physical: false,
        }),
        Request::LeaseGrant { id, ttl } => Command::LeaseGrant(pb::LeaseGrantRequest { id, ttl }),
        Request::LeaseRevoke { id } => Command::LeaseRevoke(entry::LeaseRevoke {
            id,
            expired_in_term: 0,
        }),
        other => unreachable!("the load sends no {other:?}"),
    }
}

fn value(label: &str) -> Bytes {
    let mut value = format!("{label} ").into_bytes();
    value.extend_from_slice(&NOISE[..filling_bytes(label, RANDOM_FILLING)]);
    value.extend_from_slice(&vec![0; filling_bytes(label, ZERO_FILLING)]);
    value.into()
}

fn filling_bytes(label: &str, filling: char) -> usize {
    let length = label.split_once(filling).map(|(_, length)| length.parse());
    length.and_then(Result::ok).unwrap_or(0)
}

/// The size of the value. 0 for other requests than a put.
pub fn put_bytes(request: &Request) -> u64 {
    let Request::Put(put) = request else {
        return 0;
    };
    let fillings = [RANDOM_FILLING, ZERO_FILLING].map(|it| filling_bytes(&put.value, it));
    (put.value.len() + fillings.iter().sum::<usize>()) as u64
}

pub fn key_value(kv: mvccpb::KeyValue) -> KeyValue {
    let label = kv
        .value
        .split(|byte| *byte == b' ')
        .next()
        .unwrap_or_default();
    KeyValue {
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        value: String::from_utf8_lossy(label).into_owned(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}
