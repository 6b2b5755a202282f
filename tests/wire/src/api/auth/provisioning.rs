//! What scripts and old clients do to a user, without a change of its rights.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb as pb;
use prost::Message;

use super::fixture::{self, Fixture, PASSWORD};
use super::rpc::{self, Call};
use crate::operations::snapshot::Product;
use crate::support::options::Options;

/// A watch goes on through the same password and a permission that is granted again. Another password ends it.
pub async fn watch_goes_on(options: &Options) -> Result<()> {
    let fixture = Fixture::open(&fixture::plan(options, Product::Mainstay, &[])).await?;
    let token = fixture.add_user("app", &[(Type::Read, "a", "c")]).await?;
    let mut responses = rpc::start(&fixture.channel, Some(&token), &rpc::watch("a", "c")).await?;
    let mut next = async || {
        anyhow::Ok(pb::WatchResponse::decode(
            responses.message().await?.context("no response")?,
        )?)
    };
    ensure!(next().await?.created);
    for calls in [
        vec![fixture::change_password("app", PASSWORD), rpc::put("a")],
        vec![
            fixture::revoke_permission("app", "a", "c"),
            rpc::put("a"),
            fixture::grant_permission("app", Type::Read, "a", "c"),
        ],
        vec![
            fixture::revoke_role("app", "app"),
            fixture::grant_role("app", "app"),
            rpc::put("a"),
        ],
    ] {
        for call in &calls {
            fixture.call_as_root(call).await?;
        }
        let response = next().await?;
        ensure!(
            response.events.len() == 1,
            "{}: {response:?}",
            calls[0].path
        );
    }
    fixture
        .call_as_root(&fixture::change_password("app", "another"))
        .await?;
    fixture.call_as_root(&rpc::put("a")).await?;
    let response = next().await?;
    ensure!(
        response.canceled && response.events.is_empty(),
        "{response:?}"
    );
    Ok(())
}

/// Behind a proxy, a client with an old password has the address of all others.
pub async fn old_password(options: &Options) -> Result<()> {
    let plan = fixture::plan(
        options,
        Product::Mainstay,
        &["--auth-attempts-per-minute=3"],
    );
    let fixture = Fixture::open(&plan).await?;
    fixture.add_user("app", &[]).await?;
    let mut last = String::new();
    for _ in 0..20 {
        let response = fixture.call(None, &rpc::authenticate("app", "old")).await?;
        last = response.result.text().to_owned();
    }
    ensure!(last.contains("too many requests"), "{last}");
    fixture.log_in("app").await?;
    fixture
        .call_as_root(&fixture::change_password("app", "old"))
        .await?;
    rpc::log_in(&fixture.channel, "app", "old").await.map(drop)
}

/// etcd 3.6 takes any bytes as a password.
pub async fn binary_password(options: &Options) -> Result<()> {
    let fixture = Fixture::open(&fixture::plan(options, Product::Mainstay, &[])).await?;
    // This message has bytes in its first two fields.
    let call = |method, password| {
        let (key, value) = ("app".into(), Bytes::from_static(password));
        Call::new(
            method,
            &pb::PutRequest {
                key,
                value,
                ..Default::default()
            },
        )
    };
    fixture
        .call_as_root(&call("Auth/UserAdd", b"\xff1"))
        .await?;
    fixture
        .expect_success(None, &call("Auth/Authenticate", b"\xff1"))
        .await?;
    fixture
        .call_as_root(&call("Auth/UserChangePassword", b"\xfe1"))
        .await?;
    fixture
        .expect_success(None, &call("Auth/Authenticate", b"\xfe1"))
        .await?;
    let old = fixture
        .call(None, &call("Auth/Authenticate", b"\xff1"))
        .await?
        .result;
    ensure!(old.text().contains("authentication failed"), "{old:?}");
    Ok(())
}
