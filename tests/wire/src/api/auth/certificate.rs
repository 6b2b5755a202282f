use anyhow::{Result, ensure};
use mainstay_proto::authpb::permission::Type;

use super::fixture;
use super::rpc::{self, CallResult};
use crate::api::tls::cluster::TlsCluster;
use crate::support::options::Options;

/// The common name of a client certificate is the user. If the client also sends a token, the server
/// takes the user from the token instead.
pub async fn run(options: &Options) -> Result<()> {
    let etcd = results(&TlsCluster::start_for_any_client(&options.etcd()).await?).await?;
    let subject = results(&TlsCluster::start_for_any_client(options.subject()).await?).await?;
    for (expected, found) in etcd.iter().zip(&subject) {
        ensure!(expected == found, "etcd: {expected:?}, subject: {found:?}");
    }
    let allowed = subject
        .iter()
        .filter(|(_, result)| *result == CallResult::Allowed);
    ensure!(allowed.count() >= 6, "too few allowed calls: {subject:?}");
    Ok(())
}

/// The result of each call.
async fn results(cluster: &TlsCluster) -> Result<Vec<(&'static str, CallResult)>> {
    let connect_as = async |name: &str| cluster.connect(&cluster.client_named(name)?).await;
    let admin = connect_as("root").await?;
    let steps = [
        fixture::user_without_password("root"),
        fixture::grant_role("root", "root"),
        fixture::role_add("alice"),
        fixture::grant_permission("alice", Type::Readwrite, "a", "c"),
        fixture::user_add("alice", fixture::PASSWORD),
        fixture::grant_role("alice", "alice"),
        fixture::user_add("bob", fixture::PASSWORD),
        fixture::enable(),
    ];
    rpc::expect_all_succeed(&admin, None, steps).await?;
    let alice = connect_as("alice").await?;
    let unknown_user = connect_as("unknown").await?;
    let no_common_name = connect_as("").await?;
    let token = rpc::log_in(&unknown_user, "bob", fixture::PASSWORD).await?;
    let (bob_token, bad_token) = (Some(token.as_str()), Some("bad.1"));
    let mut results = Vec::new();
    for (caller, channel, token, call) in [
        ("root", &admin, None, fixture::user_list()),
        ("alice", &alice, None, rpc::put("a")),
        ("alice", &alice, None, rpc::put("x")),
        ("alice", &alice, None, rpc::watch("a", "b")),
        ("alice", &alice, None, fixture::user_get("alice")),
        ("alice", &alice, None, fixture::user_list()),
        ("alice with bob's token", &alice, bob_token, rpc::put("a")),
        ("alice with a bad token", &alice, bad_token, rpc::put("a")),
        (
            "root with bob's token",
            &admin,
            bob_token,
            fixture::user_list(),
        ),
        ("unknown user", &unknown_user, None, rpc::put("a")),
        ("unknown user", &unknown_user, None, fixture::user_list()),
        ("unknown user", &unknown_user, None, fixture::status()),
        ("no common name", &no_common_name, None, rpc::put("a")),
        (
            "no common name",
            &no_common_name,
            None,
            fixture::user_list(),
        ),
        ("root", &admin, None, rpc::put("x")),
    ] {
        results.push((caller, rpc::call(channel, token, &call).await?.result));
    }
    Ok(results)
}
