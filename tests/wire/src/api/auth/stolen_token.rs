use anyhow::{Result, ensure};

use super::fixture::{self, compare_call, root_tokens, tokens};
use super::rpc::{self, Call, CallResult};
use crate::support::options::Options;

/// An attacker has stolen a signed token of root, and uses it after users have changed. Both servers
/// respond in the same way until root's password changes. Then Mainstay refuses the token, but etcd
/// still accepts it for all requests that need the role root.
pub async fn run(options: &Options) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("mainstay-jwt-").tempdir()?;
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "a secret of some length")?;
    let flag = format!(
        "--auth-token=jwt,priv-key={},sign-method=HS256",
        secret.display()
    );
    let fixtures = fixture::open_both(options, &[&flag]).await?;
    let stolen_tokens = fixtures
        .each_ref()
        .map(|fixture| fixture.root_token.clone());
    let snapshot = Call::empty("Maintenance/Snapshot");
    let change = fixture::change_password("alice", "y");
    // After a change of users, the old token loses only the access to keys.
    for (name, call) in [
        ("add a first user", fixture::user_add("alice", "x")),
        ("password of another user", change),
        ("add a second user", fixture::user_add("bob", "x")),
        ("role", fixture::role_add("r")),
        ("backup", snapshot.clone()),
        ("lease", rpc::lease_grant(0)),
        ("key", rpc::put("a")),
    ] {
        let result = compare_call(&fixtures, tokens(&stolen_tokens), name, &call).await?;
        let allowed = result == CallResult::Allowed;
        ensure!(allowed == (name != "key"), "{name}: {result:?}");
    }
    let change = fixture::change_password("root", "other");
    compare_call(&fixtures, root_tokens(&fixtures), "root", &change).await?;
    for call in [
        snapshot,
        fixture::user_add("mallory", "x"),
        fixture::user_get("alice"),
        fixture::grant_role("alice", "root"),
        rpc::lease_grant(0),
        rpc::range("a", ""),
        fixture::status(),
        fixture::disable(),
    ] {
        let result = fixtures[1]
            .call(Some(&stolen_tokens[1]), &call)
            .await?
            .result;
        let is_refused = result.text().contains("revision of auth store is old");
        ensure!(is_refused, "{} with a stolen token: {result:?}", call.path);
    }
    let new_token = rpc::log_in(&fixtures[1].channel, "root", "other").await?;
    let add = fixture::user_add("carol", "x");
    fixtures[1].expect_success(Some(&new_token), &add).await?;
    Ok(())
}
