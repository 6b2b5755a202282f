use anyhow::{Context, Result};
use etcd_client::{
    Channel, Client, ConnectOptions, LeaderKey, LockOptions, Permission, ProclaimOptions,
    ResignOptions,
};

use super::program::PROGRAM_WAIT;
use super::{Output, users};
use crate::api::tls::client::{channel, config};
use crate::api::tls::cluster::TlsCluster;
use crate::clients::etcd_client_crate;

/// Runs the parts of the suite `etcd-client-crate`, then tests of locks, elections and permissions. All
/// of them together must finish within `PROGRAM_WAIT`.
pub async fn run(cluster: &TlsCluster, with_users: bool) -> Output {
    let result = tokio::time::timeout(PROGRAM_WAIT, run_parts(cluster, with_users)).await;
    result.context("the tests of the Rust client timed out")?
}

async fn run_parts(cluster: &TlsCluster, with_users: bool) -> Output {
    let root = with_users.then_some(users::ROOT);
    let mut client = connect(cluster, root).await?;
    let mut results = Vec::new();
    for part in etcd_client_crate::PARTS {
        let found = etcd_client_crate::run_part(part, &mut client).await;
        results.extend(found.context(part)?);
    }
    results.push(lock(&mut client).await.context("lock")?);
    results.extend(election(&mut client).await.context("election")?);
    if with_users {
        let found = permissions(cluster, &mut client).await;
        results.extend(found.context("permissions")?);
    }
    Ok(results)
}

/// Creates a client of one member over our own TLS connection. We avoid the TLS feature of `etcd-client`, because
/// it enables a feature of tonic. Cargo builds tonic only once, so our server would get that feature too.
pub async fn connect(cluster: &TlsCluster, user: Option<(&str, &str)>) -> Result<Client> {
    let port = cluster.members.first().map_or(0, |peer| peer.client_port);
    let channel = channel(port, config(&cluster.client_ca_bundle(), None, &[b"h2"])?).await?;
    let options = user.map(|(name, password)| ConnectOptions::new().with_user(name, password));
    Ok(Client::from_channel(Channel::Tonic(channel), options).await?)
}

async fn lock(client: &mut Client) -> Result<String> {
    let mut second_client = client.clone();
    let mut leases = Vec::new();
    for _ in 0..2 {
        leases.push(client.lease_grant(60, None).await?.id());
    }
    let [one, two] = leases[..] else {
        anyhow::bail!("expected two leases")
    };
    let first_lock = client.lock("rust/lock", Some(LockOptions::new().with_lease(one)));
    let first_lock = first_lock.await?;
    let lock_task = tokio::spawn(async move {
        let options = LockOptions::new().with_lease(two);
        second_client.lock("rust/lock", Some(options)).await
    });
    client.unlock(first_lock.key()).await?;
    let second_lock = lock_task.await??;
    client.unlock(second_lock.key()).await?;
    for lease in leases {
        client.lease_revoke(lease).await?;
    }
    Ok(format!(
        "second {}",
        second_lock.key().starts_with(b"rust/lock/")
    ))
}

async fn election(client: &mut Client) -> Output {
    let lease = client.lease_grant(60, None).await?.id();
    let no_leader_error = client.leader("rust/election").await.err();
    let mut results = vec![no_leader_error.context("expected an error")?.to_string()];
    let campaign = client.campaign("rust/election", "first", lease).await?;
    let key: LeaderKey = campaign.leader().context("no key")?.clone();
    let proclaim = ProclaimOptions::new().with_leader(key.clone());
    client.proclaim("again", Some(proclaim.clone())).await?;
    let mut leaders = client.observe("rust/election").await?;
    let response = leaders.message().await?.context("there is no leader")?;
    let value = response.kv().map(|kv| kv.value().to_vec());
    results.push(format!("{:?}", value.map(String::from_utf8)));
    let resign = ResignOptions::new().with_leader(key);
    client.resign(Some(resign)).await?;
    let proclaim_error = client.proclaim("late", Some(proclaim)).await.err();
    results.push(format!("{}", proclaim_error.context("expected an error")?));
    client.lease_revoke(lease).await?;
    Ok(results)
}

/// Calls that the restricted user may not make, and the effect of a new role.
async fn permissions(cluster: &TlsCluster, root: &mut Client) -> Output {
    let mut user = connect(cluster, Some(users::USER)).await?;
    user.put("clients/rust", "v", None).await?;
    let mut results = vec![format!("{}", user.get("clients/rust", None).await?.count())];
    let wrong_password_error = connect(cluster, Some((users::USER.0, "wrong"))).await.err();
    let anonymous_error = connect(cluster, None).await?.get("a", None).await.err();
    for error in [
        user.put("elsewhere", "v", None).await.err(),
        user.get("elsewhere", None).await.err(),
        user.user_list().await.err(),
        anonymous_error,
    ] {
        results.push(format!("{}", error.context("expected an error")?));
    }
    let wrong_password_error = wrong_password_error.context("expected an error")?;
    results.push(format!("{wrong_password_error:#}"));
    root.role_add("rust").await?;
    let permission = Permission::read("elsewhere").with_prefix();
    root.role_grant_permission("rust", permission).await?;
    root.user_grant_role(users::USER.0, "rust").await?;
    // A signed token contains the auth revision, which has just changed. So the user needs a new token.
    let mut user = connect(cluster, Some(users::USER)).await?;
    let count = user.get("elsewhere", None).await?.count();
    let refused = user.put("elsewhere", "v", None).await.is_err();
    results.push(format!("{count} {refused}"));
    root.role_delete("rust").await?;
    let old_token_error = user.get("elsewhere", None).await.err();
    let mut user = connect(cluster, Some(users::USER)).await?;
    let new_token_error = user.get("elsewhere", None).await.err();
    results.push(format!("{}", old_token_error.context("expected an error")?));
    results.push(format!("{}", new_token_error.context("expected an error")?));
    results.push(format!("{:?}", root.user_get(users::USER.0).await?.roles()));
    Ok(results)
}
