//! A tenant makes every call, first beside empty stores and then beside stores that have the same keys, leases and users. It
//! must get the same responses, and the other stores must not change.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use mainstay_client::Client;
use mainstay_client::access::Permission;
use mainstay_proto::etcdserverpb as pb;
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MethodDescriptor};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::time::timeout;
use tonic::transport::Channel;

use super::hosting::{self, Hosting, ROOT, enable_auth, expect_error};
use super::rows::{Expected, PAGES, ROWS, Row};
use crate::support::cluster::Cluster;
use crate::support::options::Options;
use crate::support::raw::RawCodec;
use crate::support::{command, plain_http, reflect};

const DENIED: &str = "permission denied";
const UNKNOWN_USER: &str = "user name not found";

#[derive(Clone, Copy, Debug)]
enum Protocol {
    Grpc,
    Json,
}

/// The first message, or the error.
type Response = Result<String, String>;

pub async fn every_call(options: &Options) -> Result<()> {
    let in_rows = BTreeSet::from_iter(ROWS.iter().map(|row| row.0.to_owned()));
    let missing = Vec::from_iter(
        reflect::methods()
            .map(|rpc| name(&rpc))
            .filter(|rpc| !in_rows.contains(rpc)),
    );
    ensure!(
        missing.is_empty(),
        "add rows to tests/wire/src/operations/stores/rows.rs for {missing:?}"
    );
    for protocol in [Protocol::Grpc, Protocol::Json] {
        let mut hosting = Hosting::start(&hosting::plan(options, 1), &["victim"]).await?;
        let alone = call_all(&mut hosting, protocol).await?;
        for owner in [ROOT, "victim"] {
            fill(&mut hosting, owner).await?;
        }
        let before = state(&mut hosting).await?;
        let beside = call_all(&mut hosting, protocol).await?;
        for ((row, alone), (_, beside)) in alone.iter().zip(&beside) {
            let is_right = match (row.3, alone, beside) {
                (Expected::Same, Ok(alone), Ok(beside)) => alone == beside,
                (Expected::Varies, Ok(_), Ok(_)) => true,
                (Expected::Denied, Err(alone), Err(beside)) => {
                    alone.contains(DENIED) && alone == beside
                }
                _ => false,
            };
            ensure!(
                is_right,
                "{protocol:?} {row:?}:\n  alone:  {alone:.600?}\n  beside: {beside:.600?}"
            );
        }
        let after = state(&mut hosting).await?;
        ensure!(
            before == after,
            "{protocol:?}: the tenant has changed\n{before}\nto\n{after}"
        );
    }
    Ok(())
}

fn name(rpc: &MethodDescriptor) -> String {
    format!("{}.{}", rpc.parent_service().name(), rpc.name())
}

/// Makes all calls in a new store, which is then deleted.
async fn call_all(hosting: &mut Hosting, protocol: Protocol) -> Result<Vec<(Row, Response)>> {
    hosting.store("create tenant --client=tenant").await?;
    let cluster = hosting.act_as("tenant")?;
    let channel = cluster.connect(0).await?.channel;
    let mut responses = Vec::new();
    for row in ROWS {
        let call = async |store| match protocol {
            Protocol::Json if !row.1.is_empty() => over_json(cluster, row, store).await,
            _ => over_grpc(&channel, row, store).await,
        };
        for store in ["victim", "default"] {
            let chosen = timeout(command::LIMIT, call(Some(store))).await??;
            ensure!(
                chosen.as_ref().is_err_and(|error| error.contains(DENIED)),
                "{protocol:?} {row:?} in the store {store}: {chosen:?}"
            );
        }
        responses.push((*row, timeout(command::LIMIT, call(None)).await??));
    }
    for (path, status) in PAGES {
        let page = plain_http::call(cluster.http_endpoint(0), "GET", path).await?;
        ensure!(
            page.status == *status && !page.body.contains("victim"),
            "{path}: {page:?}"
        );
    }
    hosting.store("delete tenant --with-data").await?;
    Ok(responses)
}

async fn over_grpc(channel: &Channel, row: &Row, store: Option<&str>) -> Result<Response> {
    let rpc = reflect::methods()
        .find(|rpc| name(rpc) == row.0)
        .context(row.0)?;
    let lenient = DeserializeOptions::new().deny_unknown_fields(row.3 != Expected::Denied);
    let mut json = serde_json::Deserializer::from_str(row.2);
    let message = DynamicMessage::deserialize_with_options(rpc.input(), &mut json, &lenient)?;
    let mut request = tonic::Request::new(tokio_stream::once(Bytes::from(message.encode_to_vec())));
    if let Some(store) = store {
        request
            .metadata_mut()
            .insert("mainstay-store", store.parse()?);
    }
    let path = format!("/{}/{}", rpc.parent_service().full_name(), rpc.name()).parse()?;
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await?;
    let first = async {
        client
            .streaming(request, path, RawCodec)
            .await?
            .into_inner()
            .message()
            .await
    };
    Ok(match first.await {
        Ok(message) => Ok(message.context("no message")?.escape_ascii().to_string()),
        Err(status) => Err(status.message().to_owned()),
    })
}

async fn over_json(cluster: &Cluster, row: &Row, store: Option<&str>) -> Result<Response> {
    let (endpoint, (_, path, body, _)) = (cluster.http_endpoint(0), row);
    let header = store.map(|store| {
        format!("Grpc-Metadata-Mainstay-Store: {store}\r\nMainstay-Store: {store}\r\n")
    });
    let (host, header, length) = (endpoint.host(), header.unwrap_or_default(), body.len());
    let mut socket = BufReader::new(endpoint.open().await?);
    // A response of HTTP/1.0 has no chunks, so each message of a stream is one line.
    let request = format!(
        "POST /v3/{path} HTTP/1.0\r\nHost: {host}\r\n{header}Content-Length: {length}\r\n\r\n{body}"
    );
    socket.write_all(request.as_bytes()).await?;
    socket.flush().await?;
    let mut lines = socket.lines();
    while let Some(line) = lines.next_line().await? {
        if line.starts_with('{') {
            return Ok(if line.contains("\"code\":") {
                Err(line)
            } else {
                Ok(line)
            });
        }
    }
    bail!("/v3/{path} has no JSON in its response")
}

/// Gives a store what the rows use, and more.
async fn fill(hosting: &mut Hosting, owner: &str) -> Result<()> {
    let (client, mut connection) = (hosting.client(owner)?, hosting.cluster.connect(0).await?);
    for (lease, key) in [(7, "k"), (7, "l/7"), (8, "l/8"), (8, "e/8"), (9, "secret")] {
        if key != "l/7" && key != "e/8" {
            connection
                .lease
                .lease_grant(pb::LeaseGrantRequest {
                    id: lease,
                    ttl: 3600,
                })
                .await?;
        }
        let put = pb::PutRequest {
            key: key.into(),
            value: "secret".into(),
            lease,
            ..Default::default()
        };
        connection.kv.put(put).await?;
    }
    let access = client.access();
    access.add_user("alice", "secret").await?;
    access.add_role("readers").await?;
    access
        .grant_permission("readers", Permission::read().prefix("secret"))
        .await?;
    access.grant_role("alice", "readers").await?;
    if owner != ROOT {
        let alarm = pb::AlarmRequest {
            action: 1,
            member_id: 1,
            alarm: pb::AlarmType::Nospace.into(),
        };
        connection.maintenance.alarm(alarm).await?;
    }
    Ok(())
}

/// All that a tenant must not change. `Hash` covers keys, leases, users and alarms.
async fn state(hosting: &mut Hosting) -> Result<String> {
    let (root, victim) = (hosting.root.clone(), hosting.client("victim")?);
    let hash = hosting
        .cluster
        .connect(0)
        .await?
        .maintenance
        .hash(pb::HashRequest {})
        .await?
        .into_inner();
    let mut default = hosting.act_as(ROOT)?.connect(0).await?;
    let members = default
        .cluster
        .member_list(pb::MemberListRequest::default())
        .await?
        .into_inner();
    let leases = default
        .lease
        .lease_leases(pb::LeaseLeasesRequest {})
        .await?
        .into_inner();
    let mut state = format!(
        "{hash:?} {members:?} {} {:?}",
        leases.leases.len(),
        root.stores().list().await?
    );
    for client in [root, victim] {
        let (maintenance, access) = (client.maintenance(), client.access());
        let parts = (
            maintenance.hash(0).await?,
            maintenance.alarms().await?,
            access.status().await?,
            access.user("alice").await?,
        );
        state.push_str(&format!("\n{parts:?}"));
    }
    Ok(state)
}

/// All stores have the user root, at the same revision of their users.
pub async fn tokens(options: &Options) -> Result<()> {
    let key = tempfile::NamedTempFile::new()?;
    std::fs::write(&key, "a secret that is long enough for this method")?;
    for kind in [
        "simple".to_owned(),
        format!("jwt,priv-key={},sign-method=HS256", key.path().display()),
    ] {
        let plan = hosting::plan(options, 1).flag(format!("--auth-token={kind}"));
        let mut hosting = Hosting::start(&plan, &["a", "b"]).await?;
        let mut logins = Vec::new();
        for (name, password) in [(ROOT, "root's password"), ("a", "of a"), ("b", "of b")] {
            if name != ROOT {
                enable_auth(&hosting.client(name)?, password).await?;
            }
            let channel = hosting.act_as(name)?.connect(0).await?.channel;
            let login = pb::AuthenticateRequest {
                name: ROOT.into(),
                password: password.into(),
            };
            let token = pb::auth_client::AuthClient::new(channel.clone())
                .authenticate(login)
                .await?
                .into_inner()
                .token;
            logins.push((name, channel, token));
        }
        for (name, channel, _) in &logins {
            for (issuer, _, token) in &logins {
                let mut request = tonic::Request::new(pb::PutRequest {
                    key: "k".into(),
                    ..Default::default()
                });
                request.metadata_mut().insert("token", token.parse()?);
                let put = pb::kv_client::KvClient::new(channel.clone())
                    .put(request)
                    .await;
                let is_invalid = put
                    .as_ref()
                    .is_err_and(|status| status.message().contains("invalid auth token"));
                ensure!(
                    if name == issuer {
                        put.is_ok()
                    } else {
                        is_invalid
                    },
                    "{kind}: the token of {issuer} in {name}: {put:?}"
                );
            }
        }
        check_strangers(&hosting.client("stranger")?).await?;
        for path in ["/metrics", "/debug/vars"] {
            let page = plain_http::call(hosting.cluster.http_endpoint(0), "GET", path).await?;
            ensure!(page.status == 403, "{path}: {page:?}");
        }
    }
    Ok(())
}

/// A certificate of no store, for example of a deleted one, reaches the default store as a user without roles.
async fn check_strangers(stranger: &Client) -> Result<()> {
    expect_error(stranger.get("k").await, DENIED)?;
    expect_error(stranger.lease(Duration::from_secs(60)).await, DENIED)?;
    for store in ["a", "missing"] {
        expect_error(stranger.in_store(store).get("k").await, UNKNOWN_USER)?;
    }
    expect_error(stranger.stores().list().await, UNKNOWN_USER)
}
