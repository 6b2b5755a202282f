use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;
use mainstay_proto::v3electionpb::{CampaignRequest, LeaderRequest};
use mainstay_proto::v3lockpb::LockRequest;
use pb::alarm_request::AlarmAction;
use prost::Message;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::support::raw::RawCodec;

/// How long to wait for a response.
/// A member hashes passwords at a low priority, so on busy cores a login can wait long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// The result of a call, as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallResult {
    Allowed,
    /// Code and text of the error. A watch that was cancelled at its start has the code `watch`.
    Refused(String, String),
}

impl CallResult {
    pub fn text(&self) -> &str {
        match self {
            CallResult::Allowed => "",
            CallResult::Refused(_, text) => text,
        }
    }

    /// Whether the call was refused because of authentication or permissions.
    pub fn is_auth_error(&self) -> bool {
        let texts = [
            "permission denied",
            "user name is empty",
            "invalid auth token",
        ];
        texts.iter().any(|text| self.text().contains(text))
    }
}

/// An encoded request of any RPC.
#[derive(Clone, Debug)]
pub struct Call {
    /// For example `/etcdserverpb.KV/Range`.
    pub path: String,
    body: Bytes,
}

impl Call {
    /// `method` consists of the name of the service and the name of the RPC, for example `KV/Range`.
    pub fn new(method: &str, message: &impl Message) -> Call {
        let package = match method.split('/').next() {
            Some("Lock") => "v3lockpb",
            Some("Election") => "v3electionpb",
            _ => "etcdserverpb",
        };
        Call {
            path: format!("/{package}.{method}"),
            body: message.encode_to_vec().into(),
        }
    }

    /// A call with an empty request: all its fields have their default values.
    pub fn empty(method: &str) -> Call {
        Call::new(method, &())
    }
}

/// The response to a [`Call`].
#[derive(Debug)]
pub struct CallResponse {
    pub result: CallResult,
    /// The first message that the server sent. Empty if the server sent no message.
    pub body: Bytes,
}

/// Makes a call with one message and returns the first message of the response.
pub async fn call(channel: &Channel, token: Option<&str>, call: &Call) -> Result<CallResponse> {
    let first_message = async { start(channel, token, call).await?.message().await };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, first_message).await;
    let response = response.with_context(|| format!("{} got no response", call.path))?;
    Ok(match response.map(Option::unwrap_or_default) {
        Ok(body) => CallResponse {
            result: watch_refusal(call, &body).unwrap_or(CallResult::Allowed),
            body,
        },
        Err(status) => {
            let code = format!("{:?}", status.code());
            CallResponse {
                result: CallResult::Refused(code, status.message().to_owned()),
                body: Bytes::new(),
            }
        }
    })
}

/// Sends the message of a call and returns the stream of responses.
pub async fn start(
    channel: &Channel,
    token: Option<&str>,
    call: &Call,
) -> Result<Streaming<Bytes>, Status> {
    let mut client = tonic::client::Grpc::new(channel.clone());
    let ready = client.ready().await;
    ready.map_err(|error| Status::unavailable(format!("client: {error}")))?;
    let mut request = Request::new(tokio_stream::once(call.body.clone()));
    if let Some(token) = token {
        let value = token.parse();
        let value =
            value.map_err(|_| Status::internal("client: the token is not a valid header"))?;
        request.metadata_mut().insert("token", value);
    }
    let path = call.path.parse::<PathAndQuery>();
    let path = path.map_err(|error| Status::internal(format!("client: {error}")))?;
    let responses = client.streaming(request, path, RawCodec).await?;
    Ok(responses.into_inner())
}

/// Makes a call that must succeed, and returns the first message of the response.
pub async fn expect_success(channel: &Channel, token: Option<&str>, call: &Call) -> Result<Bytes> {
    let CallResponse { result, body } = self::call(channel, token, call).await?;
    ensure!(result == CallResult::Allowed, "{}: {result:?}", call.path);
    Ok(body)
}

/// Makes several calls, which must all succeed.
pub async fn expect_all_succeed(
    channel: &Channel,
    token: Option<&str>,
    calls: impl IntoIterator<Item = Call>,
) -> Result<()> {
    for call in calls {
        expect_success(channel, token, &call).await?;
    }
    Ok(())
}

fn watch_refusal(call: &Call, body: &Bytes) -> Option<CallResult> {
    if call.path != "/etcdserverpb.Watch/Watch" {
        return None;
    }
    let response = pb::WatchResponse::decode(body.clone()).ok()?;
    let reason = response.cancel_reason;
    response
        .canceled
        .then(|| CallResult::Refused("watch".to_owned(), reason))
}

/// Logs in and returns the token.
pub async fn log_in(channel: &Channel, name: &str, password: &str) -> Result<String> {
    let body = expect_success(channel, None, &authenticate(name, password)).await;
    let body = body.with_context(|| format!("{name} cannot log in"))?;
    Ok(pb::AuthenticateResponse::decode(body)?.token)
}

pub fn authenticate(name: &str, password: &str) -> Call {
    let request = pb::AuthenticateRequest {
        name: name.to_owned(),
        password: password.to_owned(),
    };
    Call::new("Auth/Authenticate", &request)
}

pub fn range_request(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    }
}

pub fn range(key: &str, end: &str) -> Call {
    Call::new("KV/Range", &range_request(key, end))
}

pub fn put_request(key: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: "value".into(),
        ..Default::default()
    }
}

pub fn put(key: &str) -> Call {
    Call::new("KV/Put", &put_request(key))
}

/// A put that attaches the key to a lease.
pub fn leased_put(key: &str, lease: i64) -> Call {
    let request = pb::PutRequest {
        lease,
        ..put_request(key)
    };
    Call::new("KV/Put", &request)
}

pub fn delete_request(key: &str, end: &str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    }
}

pub fn delete(key: &str, end: &str) -> Call {
    Call::new("KV/DeleteRange", &delete_request(key, end))
}

pub fn txn(request: &pb::TxnRequest) -> Call {
    Call::new("KV/Txn", request)
}

/// A txn without compares that executes this request.
pub fn txn_of(request: pb::request_op::Request) -> pb::TxnRequest {
    pb::TxnRequest {
        success: vec![pb::RequestOp {
            request: Some(request),
        }],
        ..Default::default()
    }
}

pub fn watch_request(key: &str, end: &str) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    };
    pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    }
}

pub fn watch(key: &str, end: &str) -> Call {
    Call::new("Watch/Watch", &watch_request(key, end))
}

/// Grants a lease. With the id 0, the server chooses the id.
pub fn lease_grant(id: i64) -> Call {
    Call::new("Lease/LeaseGrant", &pb::LeaseGrantRequest { id, ttl: 600 })
}

pub fn lease_revoke(id: i64) -> Call {
    Call::new("Lease/LeaseRevoke", &pb::LeaseRevokeRequest { id })
}

/// Asks for the remaining time of a lease, and for its keys if `keys` is true.
pub fn lease_time_to_live(id: i64, keys: bool) -> Call {
    let request = pb::LeaseTimeToLiveRequest { id, keys };
    Call::new("Lease/LeaseTimeToLive", &request)
}

pub fn lock(name: &str, lease: i64) -> Call {
    let name = name.to_owned().into();
    Call::new("Lock/Lock", &LockRequest { name, lease })
}

pub fn campaign(name: &str, lease: i64) -> Call {
    let request = CampaignRequest {
        name: name.to_owned().into(),
        lease,
        value: "v".into(),
    };
    Call::new("Election/Campaign", &request)
}

/// A call whose response is a stream of the leaders of an election.
pub fn observe(name: &str) -> Call {
    let name = name.to_owned().into();
    Call::new("Election/Observe", &LeaderRequest { name })
}

pub fn alarm(action: AlarmAction, member_id: u64, alarm: pb::AlarmType) -> Call {
    let request = pb::AlarmRequest {
        action: action as i32,
        member_id,
        alarm: alarm as i32,
    };
    Call::new("Maintenance/Alarm", &request)
}
