use anyhow::{Result, ensure};
use mainstay_pki::CertFiles;
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;
use pb::request_op::Request as Op;
use prost::Message;
use serde_json::{Value, json};

use super::fixture::{self, Fixture, compare_call, root_tokens, tokens};
use super::rpc::{self, Call, CallResult};
use crate::api::tls::cluster::TlsCluster;
use crate::operations::snapshot::Product;
use crate::support::case::{Case, case};
use crate::support::options::Options;
use crate::support::plain_http;

/// Each case reproduces a security advisory of etcd, or a similar problem.
pub fn cases() -> Vec<Case> {
    vec![
        case("CVE-2026-33413", without_credentials),
        case("CVE-2026-33343", nested_txns),
        case("CVE-2026-44283", put_in_txn),
        case("GHSA-xg4h-6gfc-h4m8", watch_from_key),
        case("CVE-2023-32082", keys_of_leases),
        case("CVE-2018-16886", gateway),
        case("CVE-2021-28235", password_in_requests),
        case("explicit-empty-range-end", empty_range_end),
        case("alarm-does-not-change-permissions", alarms),
        case("revoked-permission-cancels-watch", revoked_permission),
    ]
}

const TENANT_PERMISSIONS: &[(Type, &str, &str)] = &[(Type::Readwrite, "a", "c")];

/// Without a token, requests about members, alarms, leases and status must be refused.
async fn without_credentials(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    for call in [
        Call::empty("Cluster/MemberList"),
        Call::empty("Maintenance/Alarm"),
        Call::empty("Maintenance/Status"),
        rpc::lease_grant(0),
        rpc::lease_revoke(1),
        rpc::lease_time_to_live(1, false),
        Call::empty("Lease/LeaseLeases"),
    ] {
        let result = compare_call(&fixtures, [None, None], "without a token", &call).await?;
        ensure!(result.text().contains("user name is empty"), "{result:?}");
    }
    Ok(())
}

/// Permissions apply to operations in nested txns.
async fn nested_txns(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    let tenant = fixture::add_user_to_both(&fixtures, "tenant", TENANT_PERMISSIONS).await?;
    for op in [
        Op::RequestRange(rpc::range_request("secret", "")),
        Op::RequestPut(rpc::put_request("secret")),
        Op::RequestDeleteRange(rpc::delete_request("secret", "")),
    ] {
        let mut txn = rpc::txn_of(op);
        for depth in 1..=6 {
            let name = format!("depth {depth}");
            let result = compare_call(&fixtures, tokens(&tenant), &name, &rpc::txn(&txn)).await?;
            ensure!(result.text().contains("permission denied"), "{result:?}");
            // In the next round, the operation is in the branch that is not executed.
            let inner = rpc::txn_of(Op::RequestTxn(txn));
            txn = pb::TxnRequest {
                failure: inner.success,
                ..Default::default()
            };
        }
    }
    Ok(())
}

/// In a txn, a put with `prev_kv` needs the permission to read the key, and a put with a lease
/// needs permissions for the lease's other keys.
async fn put_in_txn(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    let permissions = [(Type::Write, "a", "c")];
    let tenant = fixture::add_user_to_both(&fixtures, "tenant", &permissions).await?;
    for fixture in &fixtures {
        fixture.add_lease(5, &["secret"]).await?;
    }
    let with_prev_kv = pb::PutRequest {
        prev_kv: true,
        ..rpc::put_request("a")
    };
    let with_lease = pb::PutRequest {
        lease: 5,
        ..rpc::put_request("a")
    };
    for put in [with_prev_kv, with_lease] {
        let without_txn = Call::new("KV/Put", &put);
        let txn = rpc::txn_of(Op::RequestPut(put));
        let nested_txn = rpc::txn_of(Op::RequestTxn(txn.clone()));
        for call in [without_txn, rpc::txn(&txn), rpc::txn(&nested_txn)] {
            let result = compare_call(&fixtures, tokens(&tenant), "a put", &call).await?;
            ensure!(result.text().contains("permission denied"), "{result:?}");
        }
    }
    let plain = rpc::txn(&rpc::txn_of(Op::RequestPut(rpc::put_request("a"))));
    let result = compare_call(&fixtures, tokens(&tenant), "a plain put", &plain).await?;
    ensure!(result == CallResult::Allowed, "{result:?}");
    Ok(())
}

/// A permission for one key does not allow a watch of this key and all following keys.
async fn watch_from_key(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    let permissions = [(Type::Read, "k", "")];
    let tenant = fixture::add_user_to_both(&fixtures, "tenant", &permissions).await?;
    for end in ["\0", "l", "k\0\0"] {
        let result = compare_call(&fixtures, tokens(&tenant), end, &rpc::watch("k", end)).await?;
        let expected = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
        ensure!(result.text() == expected, "{result:?}");
    }
    for end in ["", "k\0"] {
        let result = compare_call(&fixtures, tokens(&tenant), end, &rpc::watch("k", end)).await?;
        ensure!(result == CallResult::Allowed, "{end:?}: {result:?}");
    }
    let result = compare_call(&fixtures, tokens(&tenant), "no key", &rpc::watch("", "\0")).await?;
    ensure!(
        result != CallResult::Allowed,
        "a watch of all keys was allowed"
    );
    Ok(())
}

/// A range or a delete whose empty end is on the wire. Usual encoders leave an empty field out.
#[derive(Message)]
struct WithEmptyEnd {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, optional, tag = "2")]
    range_end: Option<String>,
}

/// An empty range end selects one key. Before 3.7.5, etcd checked the permission for that key, but
/// read or deleted all following keys too.
async fn empty_range_end(options: &Options) -> Result<()> {
    let request = WithEmptyEnd {
        key: "k".to_owned(),
        range_end: Some(String::new()),
    };
    for fixture in fixture::open_both(options, &[]).await? {
        let permissions = [(Type::Readwrite, "k", "")];
        let tenant = fixture.add_user("tenant", &permissions).await?;
        fixture.add_lease(5, &["k", "secret"]).await?;
        let send = async |method| {
            let call = Call::new(method, &request);
            fixture.expect_success(Some(&tenant), &call).await
        };
        let read = pb::RangeResponse::decode(send("KV/Range").await?)?.kvs;
        let deleted = pb::DeleteRangeResponse::decode(send("KV/DeleteRange").await?)?.deleted;
        let label = fixture.cluster.label;
        ensure!(
            read.len() == 1 && deleted == 1,
            "{label} read {read:?}, and deleted {deleted} keys"
        );
    }
    Ok(())
}

/// The keys of a lease are returned only to users who may read them.
async fn keys_of_leases(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    let tenant = fixture::add_user_to_both(&fixtures, "tenant", TENANT_PERMISSIONS).await?;
    for fixture in &fixtures {
        fixture.add_lease(5, &["a", "secret"]).await?;
    }
    let with_keys = rpc::lease_time_to_live(5, true);
    let denied = compare_call(&fixtures, tokens(&tenant), "with keys", &with_keys).await?;
    ensure!(denied.text().contains("permission denied"), "{denied:?}");
    let without_keys = rpc::lease_time_to_live(5, false);
    for (name, tokens, call) in [
        ("without keys", tokens(&tenant), &without_keys),
        ("root", root_tokens(&fixtures), &with_keys),
    ] {
        let result = compare_call(&fixtures, tokens, name, call).await?;
        ensure!(result == CallResult::Allowed, "{name}: {result:?}");
    }
    Ok(())
}

/// The JSON gateway requires a token, even if the client has a certificate.
async fn gateway(options: &Options) -> Result<()> {
    gateway_with_token(options).await?;
    let (mut responses, mut without_accept) = (Vec::new(), Vec::new());
    for (binary, _) in options.servers() {
        let cluster = TlsCluster::start_for_any_client(&binary).await?;
        let channel = cluster.connect(&cluster.client).await?;
        let steps = [
            // The common name of the certificate of the test's client.
            fixture::user_without_password("client-1"),
            fixture::user_add("root", fixture::ROOT_PASSWORD),
            fixture::grant_role("root", "root"),
            fixture::grant_role("client-1", "root"),
            // The common name of the certificate with which etcd's gateway connects to its own
            // server.
            fixture::user_without_password("member"),
            fixture::grant_role("member", "root"),
            fixture::enable(),
            // For gRPC, the client's certificate is enough.
            fixture::user_list(),
        ];
        rpc::expect_all_succeed(&channel, None, steps).await?;
        let without_common_name = cluster.client_named("")?;
        let (client, list_path) = (&cluster.client, "/v3/auth/user/list");
        let list = https(&cluster, client, "", list_path, "{}").await?;
        let put = https(&cluster, client, "", "/v3/kv/put", r#"{"key":"YQ=="}"#).await?;
        let anonymous_list = https(&cluster, &without_common_name, "*/*", list_path, "{}").await?;
        responses.push((list, put, message_only(anonymous_list)));
        let anonymous_list = https(&cluster, &without_common_name, "", list_path, "{}").await?;
        without_accept.push(message_only(anonymous_list));
    }
    ensure!(responses[0] == responses[1], "{responses:?}");
    let (list, _, anonymous_list) = &responses[1];
    ensure!(list.0 == 400, "{responses:?}");
    ensure!(
        anonymous_list.1 == "etcdserver: user name is empty",
        "{responses:?}"
    );
    // etcd recognises requests of its own gateway by a header that exists only if the client sends
    // `Accept`. Without `Accept`, etcd takes the common name of the gateway's certificate as the user, and
    // allows the request. The subject must refuse it.
    ensure!(without_accept[1] == *anonymous_list, "{without_accept:?}");
    ensure!(
        without_accept[0].0 == 200,
        "etcd now refuses this request: {without_accept:?}"
    );
    Ok(())
}

/// Keeps only the message of a JSON body, because the other fields may differ.
fn message_only((status, body): (u16, Value)) -> (u16, Value) {
    (status, body["message"].clone())
}

/// Sends one HTTPS request with a client certificate, and with an `Accept` header unless `accept`
/// is empty. Returns the status and the body. A body that is not JSON is returned as text.
async fn https(
    cluster: &TlsCluster,
    certificate: &CertFiles,
    accept: &str,
    path: &str,
    body: &str,
) -> Result<(u16, Value)> {
    let mut headers = vec![("Host", "127.0.0.1"), ("Accept", accept)];
    headers.retain(|(_, value)| !value.is_empty());
    let endpoint = cluster.http_endpoint(certificate)?;
    let response = plain_http::send_with_headers(endpoint, "POST", path, &headers, body).await?;
    let body = serde_json::from_str(&response.body);
    Ok((
        response.status,
        body.unwrap_or(Value::String(response.body)),
    ))
}

/// Without certificates: logs in through the JSON gateway, and sends the token in the header
/// `Authorization`, with and without `Bearer`.
async fn gateway_with_token(options: &Options) -> Result<()> {
    let mut responses = Vec::new();
    for fixture in &fixture::open_both(options, &[]).await? {
        let endpoint = fixture.cluster.http_endpoint(0);
        let login = json!({"name": "root", "password": fixture::ROOT_PASSWORD}).to_string();
        let login = plain_http::send(&endpoint, "POST", "/v3/auth/authenticate", &login).await?;
        let login: Value = serde_json::from_str(&login.body)?;
        let token = login["token"].as_str().unwrap_or_default();
        let host = endpoint.host();
        for value in [token, &format!("Bearer {token}"), "bad.1", ""] {
            let mut headers = vec![("Host", host.as_str()), ("Authorization", value)];
            headers.retain(|(_, value)| !value.is_empty());
            let path = "/v3/auth/user/list";
            let response =
                plain_http::send_with_headers(&endpoint, "POST", path, &headers, "{}").await?;
            let body: Value = serde_json::from_str(&response.body)?;
            let (users, message) = (body["users"].clone(), body["message"].clone());
            responses.push((response.status, users, message));
        }
    }
    let (etcd, subject) = responses.split_at(responses.len() / 2);
    ensure!(etcd == subject, "etcd: {etcd:?}, subject: {subject:?}");
    let codes: Vec<u16> = subject.iter().map(|response| response.0).collect();
    ensure!(codes == [200, 200, 401, 400], "{codes:?}");
    Ok(())
}

/// Passwords do not appear on the debug and metrics pages.
async fn password_in_requests(options: &Options) -> Result<()> {
    let flags = ["--log-level=debug", "--metrics=extensive"];
    let fixture = Fixture::open(&fixture::plan(options, Product::Mainstay, &flags)).await?;
    let wrong_login = rpc::authenticate("root", "secret-guess");
    fixture.call(None, &wrong_login).await?;
    let endpoint = fixture.cluster.http_endpoint(0);
    for path in [
        "/debug/requests",
        "/debug/events",
        "/debug/vars",
        "/metrics",
    ] {
        let page = plain_http::call(&endpoint, "GET", path).await?.body;
        for secret in ["secret-guess", fixture::ROOT_PASSWORD] {
            ensure!(!page.contains(secret), "{path} contains a password");
        }
    }
    Ok(())
}

/// Permissions stay the same while an alarm is active.
async fn alarms(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    let tenant = fixture::add_user_to_both(&fixtures, "tenant", TENANT_PERMISSIONS).await?;
    for fixture in &fixtures {
        fixture.add_lease(5, &["secret"]).await?;
    }
    for alarm in [pb::AlarmType::Nospace, pb::AlarmType::Corrupt] {
        for fixture in &fixtures {
            let header = fixture.member_status().await?.header.unwrap_or_default();
            let raise = rpc::alarm(AlarmAction::Activate, header.member_id, alarm);
            fixture.call_as_root(&raise).await?;
        }
        for call in [
            fixture::disable(),
            fixture::user_add("mallory", "x"),
            fixture::grant_role("tenant", "root"),
            rpc::delete("secret", ""),
            rpc::range("secret", ""),
            rpc::lease_revoke(5),
            rpc::alarm(AlarmAction::Deactivate, 1, alarm),
        ] {
            // etcd (side 0) may report the alarm instead of the missing permission.
            for (side, fixture) in fixtures.iter().enumerate() {
                let result = fixture.call(tokens(&tenant)[side], &call).await?.result;
                let denied = result.text().contains("permission denied");
                ensure!(
                    denied || side == 0 && result != CallResult::Allowed,
                    "{} during alarm {alarm:?}: {result:?}",
                    call.path
                );
            }
        }
    }
    Ok(())
}

/// Revoking a permission cancels the watches that need it. Other watches on the same stream
/// continue.
async fn revoked_permission(options: &Options) -> Result<()> {
    let fixture = Fixture::open(&fixture::plan(options, Product::Mainstay, &[])).await?;
    let permissions = [(Type::Read, "a", "c"), (Type::Read, "k", "")];
    let token = fixture.add_user("tenant", &permissions).await?;
    let (sender, receiver) = tokio::sync::mpsc::channel(8);
    sender.send(rpc::watch_request("a", "c")).await?;
    sender.send(rpc::watch_request("k", "")).await?;
    let mut request = tonic::Request::new(tokio_stream::wrappers::ReceiverStream::new(receiver));
    request.metadata_mut().insert("token", token.parse()?);
    let mut client = pb::watch_client::WatchClient::new(fixture.channel.clone());
    let mut responses = client.watch(request).await?.into_inner();
    for _ in 0..2 {
        let created = responses.message().await?.unwrap_or_default();
        ensure!(created.created && !created.canceled, "{created:?}");
    }
    fixture.call_as_root(&rpc::put("a")).await?;
    let event = responses.message().await?.unwrap_or_default();
    ensure!(event.events.len() == 1, "{event:?}");
    let revoke = fixture::revoke_permission("tenant", "a", "c");
    fixture.call_as_root(&revoke).await?;
    let cancelled = responses.message().await?.unwrap_or_default();
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    ensure!(
        cancelled.canceled
            && cancelled.watch_id == event.watch_id
            && cancelled.cancel_reason == reason,
        "{cancelled:?}"
    );
    fixture.call_as_root(&rpc::put("a")).await?;
    fixture.call_as_root(&rpc::put("k")).await?;
    let event = responses.message().await?.unwrap_or_default();
    ensure!(event.watch_id == 1 && event.events.len() == 1, "{event:?}");
    Ok(())
}
