//! Sends one request to one member and classifies the outcome: success, failure, or unknown.

use std::{error::Error, io, iter, time::Duration};

use mainstay_model::{Body, Outcome, Request, Response};
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request as Operation};
use tonic::{Code, Status};

use crate::{connection::Connection, convert};

const STANDBY_REFUSAL: &str = "there is no connection available";
const FENCE_REFUSAL: &str = "etcdserver: corrupt cluster";

/// Sends the request once and waits at most `timeout` for the response.
pub async fn execute(connection: &Connection, request: &Request, timeout: Duration) -> Outcome {
    let response = async {
        loop {
            let answer = match convert::operation(request) {
                Some(operation) => send_operation(connection, operation).await,
                None => send_other(connection, request).await,
            };
            match answer {
                Err(status) if was_not_taken(&status) => {
                    eprintln!("sent again after {}", describe(&status))
                }
                answer => return answer,
            }
        }
    };
    match tokio::time::timeout(timeout, response).await {
        Ok(Ok((header, body))) => Outcome::Ok(Response {
            revision: header.map_or(0, |header| header.revision),
            body,
        }),
        Ok(Err(status)) => classify(&status),
        Err(_) => Outcome::Unknown {
            message: "the client timed out".to_owned(),
        },
    }
}

type Answer = Result<(Option<pb::ResponseHeader>, Body), Status>;

async fn send_operation(connection: &Connection, operation: Operation) -> Answer {
    let mut kv = connection.kv();
    Ok(match operation {
        Operation::RequestRange(range) => {
            let response = kv.range(range).await?.into_inner();
            (response.header, convert::range_body(response))
        }
        Operation::RequestPut(put) => {
            let response = kv.put(put).await?.into_inner();
            (response.header, convert::put_body(response))
        }
        Operation::RequestDeleteRange(delete) => {
            let response = kv.delete_range(delete).await?.into_inner();
            (response.header, convert::delete_body(response))
        }
        Operation::RequestTxn(txn) => {
            let response = kv.txn(txn).await?.into_inner();
            (response.header, convert::txn_body(response))
        }
    })
}

/// Sends a request that cannot be part of a transaction.
async fn send_other(connection: &Connection, request: &Request) -> Answer {
    let mut lease = connection.lease();
    match *request {
        Request::Compact { revision } => {
            let physical = false;
            let compaction = pb::CompactionRequest { revision, physical };
            let response = connection.kv().compact(compaction).await?;
            Ok((response.into_inner().header, Body::Compact))
        }
        Request::LeaseGrant { id, ttl } => {
            let grant = pb::LeaseGrantRequest { ttl, id };
            let response = lease.lease_grant(grant).await?.into_inner();
            let (id, ttl) = (response.id, response.ttl);
            Ok((response.header, Body::LeaseGrant { id, ttl }))
        }
        Request::LeaseRevoke { id } => {
            let response = lease.lease_revoke(pb::LeaseRevokeRequest { id }).await?;
            Ok((response.into_inner().header, Body::LeaseRevoke))
        }
        Request::LeaseKeepAlive { id } => {
            let requests = tokio_stream::iter([pb::LeaseKeepAliveRequest { id }]);
            let mut responses = lease.lease_keep_alive(requests).await?.into_inner();
            let response = responses.message().await?;
            let response = response.ok_or_else(|| Status::unknown("the stream ended"))?;
            let ttl = response.ttl;
            Ok((response.header, Body::LeaseKeepAlive { ttl }))
        }
        _ => Err(Status::invalid_argument("use send_operation instead")),
    }
}

/// Two kinds of errors prove that the request had no effect: a refused connection, and a status that
/// means a rejection. The server can reject a request before the Raft proposal, or while it applies the log
/// entry. After any other error the outcome is unknown.
fn classify(status: &Status) -> Outcome {
    let message = status.message().to_owned();
    let code = match status.code() {
        code @ (Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::OutOfRange
        | Code::FailedPrecondition
        | Code::ResourceExhausted
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::Unimplemented) => format!("{code:?}"),
        Code::Unavailable if message == STANDBY_REFUSAL => "Standby".to_owned(),
        Code::DataLoss if message == FENCE_REFUSAL => "Fenced".to_owned(),
        _ if is_connection_refused(status) => "ConnectionRefused".to_owned(),
        _ => {
            let message = describe(status);
            return Outcome::Unknown { message };
        }
    };
    Outcome::Failed { code, message }
}

/// hyper cancels the calls in its queue when the connection ends, and h2 fails those that a graceful GOAWAY excludes. gRPC asks
/// clients to put both on the next connection, and Go does, but tonic does not:
/// https://github.com/grpc/proposal/blob/master/A6-client-retries.md#transparent-retries
fn was_not_taken(status: &Status) -> bool {
    let is_excluded = |error: &h2::Error| {
        error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
    };
    causes(status).any(|cause| {
        cause.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || cause.downcast_ref().is_some_and(is_excluded)
    })
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    iter::successors(status.source(), |&cause| cause.source())
}

fn describe(status: &Status) -> String {
    let cause = causes(status).last().map(|cause| format!(": {cause}"));
    format!(
        "{:?}: {}{}",
        status.code(),
        status.message(),
        cause.unwrap_or_default()
    )
}

fn is_connection_refused(status: &Status) -> bool {
    causes(status).any(|cause| {
        let kind = cause.downcast_ref::<io::Error>().map(io::Error::kind);
        kind == Some(io::ErrorKind::ConnectionRefused)
    })
}
