use anyhow::{Context, Result};
use etcd_client::{
    Channel, Client, ConnectOptions, LeaderKey, LockOptions, Permission, ProclaimOptions,
    ResignOptions,
};

use super::program::PROGRAM_WAIT;
use super::{Output, users};
use crate::rust_client;
use crate::tls::client::{channel, config};
use crate::tls::cluster::TlsCluster;

/// Runs the parts of the suite `rust-client`, then tests of locks, elections and permissions. All
/// of them together must finish within `PROGRAM_WAIT`.
pub async fn run(cluster: &TlsCluster, with_users: bool) -> Output {
    let done = tokio::time::timeout(PROGRAM_WAIT, run_parts(cluster, with_users)).await;
    done.context("the script did not end")?
}

async fn run_parts(cluster: &TlsCluster, with_users: bool) -> Output {
    let root = with_users.then_some(users::ROOT);
    let mut client = connect(cluster, root).await?;
    let mut results = Vec::new();
    for part in rust_client::PARTS {
        let found = rust_client::run_part(part, &mut client).await;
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

/// Creates a client of one member over our own TLS connection. The TLS feature of `etcd-client` would also
/// enable a feature of tonic in our server, because cargo builds tonic once for both.
pub async fn connect(cluster: &TlsCluster, user: Option<(&str, &str)>) -> Result<Client> {
    let port = cluster.members.first().map_or(0, |peer| peer.client_port);
    let channel = channel(port, config(&cluster.client_ca_bundle(), None, &[b"h2"])?).await?;
    let options = user.map(|(name, password)| ConnectOptions::new().with_user(name, password));
    Ok(Client::from_channel(Channel::Tonic(channel), options).await?)
}

async fn lock(client: &mut Client) -> Result<String> {
    let mut second = client.clone();
    let mut leases = Vec::new();
    for _ in 0..2 {
        leases.push(client.lease_grant(60, None).await?.id());
    }
    let [one, two] = leases[..] else {
        anyhow::bail!("expected two leases")
    };
    let held = client.lock("rust/lock", Some(LockOptions::new().with_lease(one)));
    let held = held.await?;
    let waiting = tokio::spawn(async move {
        let options = LockOptions::new().with_lease(two);
        second.lock("rust/lock", Some(options)).await
    });
    client.unlock(held.key()).await?;
    let key = waiting.await??;
    client.unlock(key.key()).await?;
    for lease in leases {
        client.lease_revoke(lease).await?;
    }
    Ok(format!("second {}", key.key().starts_with(b"rust/lock/")))
}

async fn election(client: &mut Client) -> Output {
    let lease = client.lease_grant(60, None).await?.id();
    let none = client.leader("rust/election").await.err();
    let mut results = vec![format!("{}", none.context("no error")?)];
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
    let late = client.proclaim("late", Some(proclaim)).await.err();
    results.push(format!("{}", late.context("no error")?));
    client.lease_revoke(lease).await?;
    Ok(results)
}

/// Calls that the restricted user may not make, and the effect of a new role.
async fn permissions(cluster: &TlsCluster, root: &mut Client) -> Output {
    let mut user = connect(cluster, Some(users::USER)).await?;
    user.put("clients/rust", "v", None).await?;
    let mut results = vec![format!("{}", user.get("clients/rust", None).await?.count())];
    let wrong = connect(cluster, Some((users::USER.0, "wrong"))).await.err();
    let nobody = connect(cluster, None).await?.get("a", None).await.err();
    for error in [
        user.put("elsewhere", "v", None).await.err(),
        user.get("elsewhere", None).await.err(),
        user.user_list().await.err(),
        nobody,
    ] {
        results.push(format!("{}", error.context("no error")?));
    }
    results.push(format!("{:#}", wrong.context("no error")?));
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
    let old = user.get("elsewhere", None).await.err();
    let mut user = connect(cluster, Some(users::USER)).await?;
    let again = user.get("elsewhere", None).await.err();
    results.push(format!("{}", old.context("no error")?));
    results.push(format!("{}", again.context("no error")?));
    results.push(format!("{:?}", root.user_get(users::USER.0).await?.roles()));
    Ok(results)
}
