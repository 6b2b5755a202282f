use std::time::Duration;

use futures::StreamExt;
use mainstay_proto::etcdserverpb as pb;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::compare::normalise::{Ids, Normalise, with_real_ids};
use crate::compare::outcome::Outcome;
use crate::compare::request::{Metadata, Op, Request};
use crate::compare::sort_ties;
use crate::support::raw;
use crate::support::target::{MAX_RESPONSE, Target};

/// How long to wait for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection that adds the given [`Metadata`] to each request.
type MemberChannel = InterceptedService<Channel, Metadata>;

impl Interceptor for Metadata {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        let (name, value) = match self {
            Metadata::None => return Ok(request),
            Metadata::HasLeader => ("hasleader", &b"true"[..]),
            Metadata::ApiVersion => ("client-api-version", &b"3.7"[..]),
            Metadata::BadApiVersion => ("client-api-version", &b"3.\xff\xfe"[..]),
        };
        let value = AsciiMetadataValue::try_from(value);
        let value = value.map_err(|error| Status::internal(error.to_string()))?;
        request.metadata_mut().insert(name, value);
        Ok(request)
    }
}

/// Sends a request and normalises the response. Watch requests are not supported: they need a stream.
pub async fn perform(target: &Target, op: &Op) -> Outcome {
    // Requests to a target are sent one after another, so nothing else changes the ids.
    let mut ids = target.ids.lock().clone();
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, send(target, op, &mut ids)).await;
    *target.ids.lock() = ids;
    match response {
        Ok(outcome) => outcome,
        Err(_) => Outcome::plain(format!("no response within {RESPONSE_TIMEOUT:?}")),
    }
}

async fn send(target: &Target, op: &Op, ids: &mut Ids) -> Outcome {
    let channel = target.at(op.member).channel.clone();
    let member = InterceptedService::new(channel.clone(), op.metadata);
    let mut kv = KvClient::new(member.clone()).max_decoding_message_size(MAX_RESPONSE);
    let mut leases = LeaseClient::new(member.clone());
    match with_real_ids(&op.request, ids) {
        Request::Range(range) => {
            let mut response = kv.range(range.clone()).await;
            if let Ok(response) = &mut response {
                sort_ties::sort_range(&range, response.get_mut());
            }
            finish(response, ids)
        }
        Request::RangeStream(range) => {
            range_stream(&range, kv.range_stream(range.clone()).await, ids).await
        }
        Request::Put(put) => finish(kv.put(put).await, ids),
        Request::DeleteRange(delete) => finish(kv.delete_range(delete).await, ids),
        Request::Txn(txn) => {
            let mut response = kv.txn(txn.clone()).await;
            if let Ok(response) = &mut response {
                sort_ties::sort_txn(&txn, response.get_mut());
            }
            finish(response, ids)
        }
        Request::Compact(compact) => finish(kv.compact(compact).await, ids),
        Request::LeaseGrant(grant) => {
            let response = leases.lease_grant(grant).await;
            let lease = match &response {
                Ok(response) if grant.id == 0 => ids.add_lease(response.get_ref().id),
                _ => grant.id,
            };
            Outcome {
                lease,
                ..finish(response, ids)
            }
        }
        Request::LeaseRevoke(revoke) => finish(leases.lease_revoke(revoke).await, ids),
        Request::LeaseTimeToLive(lease) => finish(leases.lease_time_to_live(lease).await, ids),
        Request::LeaseKeepAlive(requests) => {
            let requests = futures::stream::iter(requests);
            collect(leases.lease_keep_alive(requests).await, ids).await
        }
        Request::LeaseLeases => finish(leases.lease_leases(pb::LeaseLeasesRequest {}).await, ids),
        Request::Raw { path, body } => match raw::call(channel, path, body).await {
            // Only the content of a health response is compared. Other responses contain ids, which
            // cannot be normalised in raw bytes.
            Ok(response) if path.starts_with("/grpc.health") => {
                Outcome::plain(format!("{:?}", response.into_inner()))
            }
            Ok(_) => Outcome::plain("answered"),
            Err(status) => Outcome::status(&status, ids),
        },
        request => send_management_request(member, request, ids).await,
    }
}

/// Sends a request of the services `Cluster` or `Maintenance`.
async fn send_management_request(
    member: MemberChannel,
    request: Request,
    ids: &mut Ids,
) -> Outcome {
    let mut cluster = ClusterClient::new(member.clone());
    let mut maintenance = MaintenanceClient::new(member);
    match request {
        Request::MemberList(list) => finish(cluster.member_list(list).await, ids),
        Request::MemberAdd(add) => {
            let response = cluster.member_add(add).await;
            if let Ok(response) = &response
                && let Some(member) = &response.get_ref().member
            {
                ids.add_member(member.id);
            }
            finish(response, ids)
        }
        Request::MemberRemove(remove) => finish(cluster.member_remove(remove).await, ids),
        Request::MemberUpdate(update) => finish(cluster.member_update(update).await, ids),
        Request::MemberPromote(promote) => finish(cluster.member_promote(promote).await, ids),
        Request::Alarm(alarm) => finish(maintenance.alarm(alarm).await, ids),
        Request::Status => finish(maintenance.status(pb::StatusRequest {}).await, ids),
        Request::Defragment => finish(maintenance.defragment(pb::DefragmentRequest {}).await, ids),
        Request::Hash => finish(maintenance.hash(pb::HashRequest {}).await, ids),
        Request::HashKv(hash) => finish(maintenance.hash_kv(hash).await, ids),
        Request::MoveLeader(to) => finish(maintenance.move_leader(to).await, ids),
        Request::Downgrade(downgrade) => finish(maintenance.downgrade(downgrade).await, ids),
        _ => Outcome::plain("a watch request needs a stream"),
    }
}

/// Converts a response or an error to an outcome.
fn finish<T: Normalise>(response: Result<Response<T>, Status>, ids: &mut Ids) -> Outcome {
    match response {
        Ok(response) => Outcome::response(response.into_inner(), ids),
        Err(status) => Outcome::status(&status, ids),
    }
}

type Stream<T> = Result<Response<tonic::Streaming<T>>, Status>;

/// Combines all messages of a stream, in order, and the end of the stream into one outcome.
async fn collect<T: Normalise>(response: Stream<T>, ids: &mut Ids) -> Outcome {
    let mut stream = match response {
        Ok(stream) => stream.into_inner(),
        Err(status) => return Outcome::status(&status, ids),
    };
    let mut combined = Outcome::default();
    while let Some(next) = stream.next().await {
        match next {
            Ok(message) => {
                let part = Outcome::response(message, ids);
                combined.text.push_str(&part.text);
                combined.text.push('\n');
                combined.remaining_ttls.extend(part.remaining_ttls);
                combined.revision = part.revision;
            }
            Err(status) => {
                let end = Outcome::status(&status, ids);
                combined.text.push_str(&end.text);
                combined.error = end.error;
                return combined;
            }
        }
    }
    combined.text.push_str("end");
    combined
}

/// Joins the messages of a `RangeStream` call, as a client does. The server may choose how many keys are in one
/// message, but only the last message may set the fields `header`, `count` and `more`.
async fn range_stream(
    request: &pb::RangeRequest,
    response: Stream<pb::RangeStreamResponse>,
    ids: &mut Ids,
) -> Outcome {
    let mut stream = match response {
        Ok(stream) => stream.into_inner(),
        Err(status) => return Outcome::status(&status, ids),
    };
    let mut whole = pb::RangeResponse::default();
    let mut violations = String::new();
    while let Some(next) = stream.next().await {
        let part = match next {
            Ok(part) => part.range_response.unwrap_or_default(),
            Err(status) => return Outcome::status(&status, ids),
        };
        if whole.header.is_some() {
            violations.push_str(" [a message after the one with the header]");
        }
        if part.header.is_none() && (part.more || part.count != 0 || part.kvs.is_empty()) {
            violations.push_str(" [a headerless message sets count or `more`, or has no keys]");
        }
        whole.kvs.extend(part.kvs);
        whole.header = part.header;
        whole.more = part.more;
        whole.count = part.count;
    }
    sort_ties::remove_leases(request, &mut whole);
    let mut outcome = Outcome::response(whole, ids);
    outcome.text.push_str(&violations);
    outcome
}
