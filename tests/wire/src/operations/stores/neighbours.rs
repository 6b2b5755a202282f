//! Requests with which one tenant could delay all others, or fill the memory of a member.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use mainstay_proto::etcdserverpb::{
    self as pb, auth_client::AuthClient, request_op::Request, response_op::Response,
};
use pb::watch_request::RequestUnion;

use super::hosting::{self, Hosting, expect_error};
use super::search::data::{op, put_many};
use crate::support::options::Options;
use crate::support::target::Connection;

const KEYS: usize = 20_000;

fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    }
}

pub fn put(key: &str, ignore_value: bool) -> pb::RequestOp {
    op(Request::RequestPut(pb::PutRequest {
        key: key.to_owned().into(),
        ignore_value,
        ..Default::default()
    }))
}

pub fn txn(compare: Vec<pb::Compare>, success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest {
        compare,
        success,
        failure: Vec::new(),
    }
}

pub fn expect_status<T>(result: Result<T, tonic::Status>, text: &str) -> Result<()> {
    let status = result
        .err()
        .with_context(|| format!("a success instead of {text:?}"))?;
    ensure!(
        status.message().contains(text),
        "{status} instead of {text:?}"
    );
    Ok(())
}

async fn filled(options: &Options, keys: usize, lease: i64) -> Result<(Hosting, Connection)> {
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a"]).await?;
    let mut a = hosting.act_as("a")?.connect(0).await?;
    if lease != 0 {
        a.lease
            .lease_grant(pb::LeaseGrantRequest {
                id: lease,
                ttl: 3600,
            })
            .await?;
    }
    put_many(&a, "k", 0..keys, 100, lease).await?;
    a.kv = a.kv.max_decoding_message_size(usize::MAX);
    Ok((hosting, a))
}

pub async fn costly_requests(options: &Options) -> Result<()> {
    let (mut hosting, mut a) = filled(options, KEYS, 0).await?;
    put_many(&a, "v", 0..20, 1 << 20, 0).await?;
    let compare = |key: &'static str,
                   range_end: &'static str,
                   target: pb::compare::CompareTarget| pb::Compare {
        key: key.into(),
        range_end: range_end.into(),
        target: target.into(),
        result: pb::compare::CompareResult::Greater.into(),
        target_union: None,
    };
    let versions = compare("k", "l", pb::compare::CompareTarget::Version);
    let value = compare("v0000001", "", pb::compare::CompareTarget::Value);
    let delete = op(Request::RequestDeleteRange(pb::DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: false,
    }));
    let nested = op(Request::RequestTxn(txn(
        vec![versions.clone(); 100],
        Vec::new(),
    )));
    for costly in [
        txn(vec![versions.clone(); 128], vec![put("z", false)]),
        txn(vec![versions.clone(); 128], Vec::new()),
        txn(vec![value; 128], vec![put("z", false)]),
        txn(Vec::new(), vec![nested]),
        txn(Vec::new(), vec![delete; 10]),
        txn(
            Vec::new(),
            (0..20)
                .map(|number| put(&format!("v{number:07}"), true))
                .collect(),
        ),
    ] {
        expect_status(
            a.kv.txn(costly).await,
            "more keys or values than its store allows",
        )?;
    }
    ensure!(
        a.kv.txn(txn(vec![versions.clone(); 8], vec![put("z", false)]))
            .await?
            .into_inner()
            .succeeded
    );
    hosting.store("update a --memory=1GiB").await?;
    ensure!(
        a.kv.txn(txn(vec![versions; 128], vec![put("z", false)]))
            .await?
            .into_inner()
            .succeeded
    );
    Ok(())
}

pub async fn late_reads(options: &Options) -> Result<()> {
    let (_hosting, mut a) = filled(options, KEYS, 0).await?;
    let list = op(Request::RequestRange(all_keys()));
    let around = txn(
        Vec::new(),
        vec![list.clone(), put("kz", false), list.clone()],
    );
    let responses = a.kv.txn(around).await?.into_inner().responses.into_iter();
    let counts = responses.filter_map(|op| match op.response {
        Some(Response::ResponseRange(range)) => Some(range.kvs.len()),
        _ => None,
    });
    ensure!(Vec::from_iter(counts) == [KEYS, KEYS + 1]);

    let lists = vec![list; 100];
    expect_status(
        a.kv.txn(txn(Vec::new(), lists.clone())).await,
        "the response is too large",
    )?;
    expect_status(
        a.kv.txn(txn(Vec::new(), [vec![put("ky", false)], lists].concat()))
            .await,
        "the response is too large",
    )?;
    let delete = pb::DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: true,
    };
    let deleted = a.kv.delete_range(delete).await?.into_inner().prev_kvs;
    ensure!(deleted.len() == KEYS + 1 && deleted[0].value.len() == 100);
    Ok(())
}

/// The watches cannot get the revision together. Each must get all of it in one response.
pub async fn many_watches(options: &Options) -> Result<()> {
    const WATCHES: usize = 20;
    for keys in [15_000, KEYS] {
        let (_hosting, mut a) = filled(options, keys, 7).await?;
        put_many(&a, "k0000005-", 0..1, 1, 0).await?;
        let create = pb::WatchCreateRequest {
            key: "k".into(),
            range_end: "l".into(),
            ..Default::default()
        };
        let requests = vec![
            pb::WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create))
            };
            WATCHES
        ];
        let mut responses = a
            .watch
            .watch(tokio_stream::iter(requests))
            .await?
            .into_inner();
        for _ in 0..WATCHES {
            ensure!(
                responses
                    .message()
                    .await?
                    .is_some_and(|response| response.created)
            );
        }
        a.lease
            .lease_revoke(pb::LeaseRevokeRequest { id: 7 })
            .await?;
        let mut ids = std::collections::BTreeSet::new();
        while ids.len() < WATCHES {
            let response = responses.message().await?.context("the stream has ended")?;
            ensure!(
                response.events.len() == keys && ids.insert(response.watch_id),
                "{} events",
                response.events.len()
            );
        }
        ensure!(
            a.kv.range(all_keys()).await?.into_inner().count == 1,
            "only the key without a lease stays"
        );
    }
    Ok(())
}

pub async fn passwords(options: &Options) -> Result<()> {
    let plan = hosting::plan(options, 1).flag("--max-store-password-cost=13");
    let mut hosting = Hosting::start(&plan, &["a"]).await?;
    let a = hosting.client("a")?;
    a.access().add_user("u", "password").await?;
    let set = async |hosting: &mut Hosting, cost: u32| {
        let hashed_password =
            base64::prelude::BASE64_STANDARD.encode(format!("$2a${cost}${}", ".".repeat(53)));
        let request = pb::AuthUserChangePasswordRequest {
            name: "u".into(),
            hashed_password,
            ..Default::default()
        };
        let channel = hosting.act_as("a")?.connect(0).await?.channel;
        anyhow::Ok(AuthClient::new(channel).user_change_password(request).await)
    };
    expect_status(set(&mut hosting, 24).await?, "costs more")?;
    set(&mut hosting, 13).await??;
    hosting::enable_auth(&a, "password").await?;
    hosting.cluster.members[0].drop_flag("--max-store-password-cost");
    hosting.crash().await?;
    ensure!(hosting.store("list").await?.contains("COSTLY-PASSWORD"));
    let login = pb::AuthenticateRequest {
        name: "u".into(),
        password: "x".into(),
    };
    let channel = hosting.act_as("a")?.connect(0).await?.channel;
    expect_status(
        AuthClient::new(channel).authenticate(login).await,
        "costs more",
    )
}

pub async fn cut_off(options: &Options) -> Result<()> {
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a", "b"]).await?;
    hosting.client("b")?.put("k", vec![7; 100_000]).await?;
    hosting.store("update a --no-clients").await?;
    let mut root = hosting.act_as(hosting::ROOT)?.connect(0).await?.maintenance;
    let mut status = async || anyhow::Ok(root.status(pb::StatusRequest {}).await?.into_inner());
    let (before, a) = (status().await?, hosting.client("a")?);
    for bytes in [0, 1 << 20] {
        expect_error(a.put("k", vec![7; bytes]).await, "permission denied")?;
    }
    expect_error(a.delete("").prefix().await, "permission denied")?;
    ensure!(a.maintenance().alarms().await?.is_empty());
    let mut leases = hosting.act_as("a")?.connect(0).await?.lease;
    expect_status(
        leases.lease_leases(pb::LeaseLeasesRequest {}).await,
        "permission denied",
    )?;
    ensure!(
        status().await?.raft_index == before.raft_index,
        "the log has grown"
    );
    let cluster = hosting.act_as("a")?;
    let seen = cluster
        .connect(0)
        .await?
        .maintenance
        .status(pb::StatusRequest {})
        .await?
        .into_inner();
    ensure!(
        seen.db_size < before.db_size && seen.raft_index < before.raft_index,
        "{seen:?}"
    );
    ensure!(
        crate::support::plain_http::call(cluster.http_endpoint(0), "GET", "/member")
            .await?
            .status
            == 403
    );
    Ok(())
}
