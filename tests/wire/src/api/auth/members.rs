use anyhow::{Context, Result, ensure};
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb as pb;
use prost::Message;
use tonic::transport::Channel;

use super::fixture;
use super::rpc::{self, Call, CallResponse, CallResult, expect_success};
use crate::operations::snapshot::Product;
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

/// Number of rounds. In each round, root changes roles while another user writes keys.
const ROUNDS: usize = 15;

/// Starts three members and checks that a token is valid on all of them. Then changes permissions under load. Meanwhile, one
/// member is killed and restarted. In the end, users, roles and keys must be the same on all members.
pub async fn run(options: &Options) -> Result<()> {
    let plan = Plan {
        size: 3,
        ..fixture::plan(options, Product::Mainstay, &[])
    };
    let mut cluster = Cluster::start(&plan).await?;
    let mut channels = connect(&cluster).await?;
    // Put the leader first. The test later kills the last member. That is a follower, so the load continues
    // without an election.
    let leader_at = leader_index(&channels).await?;
    cluster.members.swap(0, leader_at);
    channels.swap(0, leader_at);
    let steps = [
        fixture::user_add("root", fixture::ROOT_PASSWORD),
        fixture::grant_role("root", "root"),
        fixture::role_add("tenant"),
        fixture::grant_permission("tenant", Type::Readwrite, "a", "c"),
        fixture::user_add("alice", fixture::PASSWORD),
        fixture::grant_role("alice", "tenant"),
        fixture::enable(),
    ];
    rpc::expect_all_succeed(&channels[0], None, steps).await?;
    let root = rpc::log_in(&channels[0], "root", fixture::ROOT_PASSWORD).await?;
    let alice = rpc::log_in(&channels[1], "alice", fixture::PASSWORD).await?;
    // Use the tokens immediately, also on members that may not have applied the login yet.
    for channel in &channels {
        expect_success(channel, Some(&alice), &rpc::put("a")).await?;
        expect_success(channel, Some(&root), &fixture::user_list()).await?;
    }
    for round in 0..ROUNDS {
        if round == 5 {
            cluster.members[2].kill()?;
        }
        let role = format!("role{round}");
        let (changed, written) = tokio::join!(
            change_roles(&channels[0], &root, &role),
            write_keys(&channels[1], &alice, round)
        );
        changed?;
        written?;
        if round == 9 {
            cluster.members[2].start()?;
        }
    }
    cluster.wait_ready().await?;
    channels = connect(&cluster).await?;
    // A restarted member does not know old tokens. Users must log in again.
    let stale = rpc::call(&channels[2], Some(&alice), &rpc::range("a", "")).await?;
    let text = stale.result.text();
    ensure!(
        text.contains("invalid auth token"),
        "expected the refusal of the old token, got {text}"
    );
    compare_members(&channels).await
}

async fn connect(cluster: &Cluster) -> Result<Vec<Channel>> {
    let mut channels = Vec::new();
    for member in 0..cluster.members.len() {
        channels.push(cluster.connect(member).await?.channel);
    }
    Ok(channels)
}

/// The index of the leader in `channels`.
async fn leader_index(channels: &[Channel]) -> Result<usize> {
    let status = Call::empty("Maintenance/Status");
    for (at, channel) in channels.iter().enumerate() {
        let response = pb::StatusResponse::decode(expect_success(channel, None, &status).await?)?;
        let own_id = response.header.unwrap_or_default().member_id;
        if response.leader == own_id {
            return Ok(at);
        }
    }
    anyhow::bail!("there is no leader")
}

async fn change_roles(channel: &Channel, root: &str, role: &str) -> Result<()> {
    let steps = [
        fixture::role_add(role),
        fixture::grant_permission(role, Type::Read, "x", "\0"),
        fixture::grant_role("alice", role),
        fixture::revoke_permission(role, "x", "\0"),
        fixture::revoke_role("alice", role),
    ];
    rpc::expect_all_succeed(channel, Some(root), steps).await
}

/// A put of a permitted key succeeds, or is refused because the auth revision has changed. A put of
/// another key is always refused.
async fn write_keys(channel: &Channel, alice: &str, round: usize) -> Result<()> {
    for number in 0..20 {
        let key = format!("a{round}-{number}");
        let CallResponse { result, .. } = rpc::call(channel, Some(alice), &rpc::put(&key)).await?;
        let is_outdated = result.text().contains("revision of auth store is old");
        ensure!(result == CallResult::Allowed || is_outdated, "{result:?}");
        let denied = rpc::call(channel, Some(alice), &rpc::put("z")).await?;
        ensure!(denied.result != CallResult::Allowed, "a put of z succeeded");
    }
    Ok(())
}

/// Compares users, roles and the hash of the keys on all members.
async fn compare_members(channels: &[Channel]) -> Result<()> {
    let mut states = Vec::new();
    for channel in channels {
        let root = rpc::log_in(channel, "root", fixture::ROOT_PASSWORD).await?;
        let root = Some(root.as_str());
        let status = expect_success(channel, root, &fixture::status()).await?;
        let status = pb::AuthStatusResponse::decode(status)?;
        let users = expect_success(channel, root, &fixture::user_list()).await?;
        let users = pb::AuthUserListResponse::decode(users)?.users;
        let alice = expect_success(channel, root, &fixture::user_get("alice")).await?;
        let alices_roles = pb::AuthUserGetResponse::decode(alice)?.roles;
        let roles = expect_success(channel, root, &fixture::role_list()).await?;
        let roles = pb::AuthRoleListResponse::decode(roles)?.roles;
        let permissions = expect_success(channel, root, &fixture::role_get("tenant")).await?;
        let permissions = pb::AuthRoleGetResponse::decode(permissions)?.perm;
        let hash = expect_success(channel, root, &Call::empty("Maintenance/HashKV")).await?;
        let hash = pb::HashKvResponse::decode(hash)?.hash;
        states.push((
            status.auth_revision,
            users,
            alices_roles,
            roles,
            permissions,
            hash,
        ));
    }
    let first = states.first().context("no member")?;
    ensure!(
        states.iter().all(|other| other == first),
        "members differ: {states:?}"
    );
    Ok(())
}
