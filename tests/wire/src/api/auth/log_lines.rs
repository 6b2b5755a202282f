//! The log says who changed what, and who was denied. It contains no value, password or token.

use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use prost::Message;

use super::fixture::{self, Fixture, PASSWORD, ROOT_PASSWORD};
use super::rpc::{self, Call};
use crate::from_etcd::drop_in::log_texts::wait_for_line;
use crate::operations::snapshot::Product;
use crate::support::case::{Case, case};
use crate::support::options::Options;

const CLIENT: &str = r#""remote":"127.0.0.1:"#;
const ALICE: &str = r#""user":"alice""#;

pub fn cases() -> Vec<Case> {
    vec![case("log-changes", changes), case("log-denials", denials)]
}

async fn open(options: &Options, flags: &[&str]) -> Result<Fixture> {
    Fixture::open(&fixture::plan(options, Product::Mainstay, flags)).await
}

async fn changes(options: &Options) -> Result<()> {
    let fixture = open(options, &[]).await?;
    let member = &fixture.cluster.members[0];
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec![format!("http://127.0.0.1:{}", free_port()?)],
        is_learner: true,
    };
    let add = Call::new("Cluster/MemberAdd", &add);
    let added = pb::MemberAddResponse::decode(fixture.call_as_root(&add).await?)?;
    let id = added.member.unwrap_or_default().id;
    let hex = format!("{id:x}");
    wait_for_line(member, &["added member", &hex, r#""learner":true"#]).await?;
    let peer_ur_ls = vec![format!("http://127.0.0.1:{}", free_port()?)];
    let update = Call::new(
        "Cluster/MemberUpdate",
        &pb::MemberUpdateRequest { id, peer_ur_ls },
    );
    let remove = Call::new("Cluster/MemberRemove", &pb::MemberRemoveRequest { id });
    let alarm = |action| rpc::alarm(action, id, pb::AlarmType::Nospace);
    let by_root = r#""by":"root""#;
    let steps: [(Call, &[&str]); _] = [
        (update, &["updated member", &hex]),
        (remove, &["removed member", &hex]),
        (alarm(AlarmAction::Activate), &["alarm raised", &hex]),
        (alarm(AlarmAction::Deactivate), &["alarm disarmed", &hex]),
        (
            fixture::user_add("bob", PASSWORD),
            &["added a user", "bob", by_root],
        ),
        (
            fixture::change_password("bob", PASSWORD),
            &["changed a password", "bob"],
        ),
        (
            fixture::role_add("team"),
            &["created a role", "team", by_root],
        ),
        (
            fixture::grant_role("bob", "team"),
            &["granted a role", "bob", "team"],
        ),
        (
            fixture::grant_permission("team", Type::Write, "/a", "/b"),
            &["granted/updated a permission", "team", "WRITE", "/a", "/b"],
        ),
        (
            fixture::revoke_permission("team", "/a", "/b"),
            &["revoked a permission", "/a"],
        ),
        (
            fixture::revoke_role("bob", "team"),
            &["revoked a role", "bob", "team"],
        ),
        (fixture::role_delete("team"), &["deleted a role", "team"]),
        (fixture::user_delete("bob"), &["deleted a user", "bob"]),
        (fixture::disable(), &["disabled authentication", by_root]),
    ];
    // A change that fails is not logged as a change.
    let failing = fixture::user_delete("nobody");
    fixture.call(Some(&fixture.root_token), &failing).await?;
    for (call, line) in steps {
        fixture.call_as_root(&call).await?;
        wait_for_line(member, line).await?;
    }
    wait_for_line(member, &["enabled authentication"]).await?;
    let who = [
        "administrative",
        "MemberRemove",
        &hex,
        r#""user":"root""#,
        CLIENT,
    ];
    wait_for_line(member, &who).await?;
    let wrong = member.log_lines(|line| line.contains("deleted a user") && line.contains("nobody"));
    ensure!(wrong.is_empty(), "{wrong:?}");
    Ok(())
}

async fn denials(options: &Options) -> Result<()> {
    // Every request counts as slow, so that every request is in the log.
    let flags = [
        "--warning-unary-request-duration=1ns",
        "--warning-apply-duration=1ns",
    ];
    let fixture = open(options, &flags).await?;
    let member = &fixture.cluster.members[0];
    let token = fixture
        .add_user("alice", &[(Type::Readwrite, "/own", "")])
        .await?;
    let put = |key: &str| pb::PutRequest {
        value: "secret-value".into(),
        ..rpc::put_request(key)
    };
    let txn = |key| rpc::txn(&rpc::txn_of(pb::request_op::Request::RequestPut(put(key))));
    let long_key = format!("/long\n{}", "k".repeat(100_000));
    for (call, key) in [
        (Call::new("KV/Put", &put("/put")), "/put"),
        (Call::new("KV/Put", &put(&long_key)), "(100006 bytes)"),
        (rpc::range("/from", "/to"), "/to"),
        (rpc::delete("/delete", ""), "/delete"),
        (txn("/txn"), "/txn"),
        (rpc::watch("/watch", ""), "/watch"),
        (
            Call::new("KV/RangeStream", &rpc::range_request("/stream", "")),
            "/stream",
        ),
        (rpc::lock("/lock", 0), "/lock"),
        (fixture::user_add("mallory", PASSWORD), "mallory"),
    ] {
        fixture.call(Some(&token), &call).await?;
        wait_for_line(member, &["request denied", ALICE, CLIENT, key]).await?;
    }
    for (token, reason) in [
        (None, "no credentials"),
        (Some("secret-token.1"), "invalid auth token"),
    ] {
        fixture.call(token, &rpc::put("/own")).await?;
        wait_for_line(member, &["request denied", reason, CLIENT]).await?;
    }
    fixture
        .call(None, &rpc::authenticate("alice", "secret-guess"))
        .await?;
    wait_for_line(member, &["login failed", ALICE, CLIENT]).await?;

    fixture.expect_success(Some(&token), &txn("/own")).await?;
    wait_for_line(member, &["request stats", "KV/Txn", "/own", ALICE, CLIENT]).await?;
    wait_for_line(
        member,
        &["apply request took too long", "Txn:", "/own", "alice"],
    )
    .await?;
    fixture
        .expect_success(Some(&token), &rpc::range("/own", ""))
        .await?;
    wait_for_line(member, &["took too long", "read-only range", "/own", ALICE]).await?;

    let mut watch = rpc::start(&fixture.channel, Some(&token), &rpc::watch("/own", "")).await?;
    watch.message().await?;
    fixture
        .call_as_root(&fixture::revoke_role("alice", "alice"))
        .await?;
    wait_for_line(member, &["ended a watch", "/own", ALICE, CLIENT]).await?;

    // The report comes although the flood has ended.
    for _ in 0..400 {
        fixture.call(None, &rpc::range("/flood", "")).await?;
    }
    wait_for_line(
        member,
        &["lines were left out", "request denied", "no credentials"],
    )
    .await?;

    let secrets = [
        "secret-",
        PASSWORD,
        ROOT_PASSWORD,
        &token,
        &fixture.root_token,
    ];
    let wrong = member.log_lines(|line| {
        line.len() > 4096
            || !line.starts_with('{')
            || secrets.iter().any(|text| line.contains(text))
    });
    ensure!(wrong.is_empty(), "{wrong:?}");
    Ok(())
}
