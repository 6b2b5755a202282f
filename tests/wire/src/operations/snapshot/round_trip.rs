//! Restores a backup of etcd in Mainstay, and then a backup of Mainstay in etcd. The data has many keys,
//! leases and users. The contents must always be the same, and users must be able to log in.

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Error, LeaseGrantOptions, PutOptions};
use tonic::Code;

use super::contents::Contents;
use super::tools::Tools;
use super::{Product, connect, fill, start_restored};
use crate::support::cluster::Cluster;

const USERS: [(&str, &str); 2] = [("root", "root's password"), ("alice", "alice's password")];
const LEASES: i64 = 20;
/// TTL of the leases in seconds. They do not expire during the test.
const TTL: i64 = 36_000;

pub async fn run(tools: &Tools, keys: usize) -> Result<()> {
    let first = Cluster::start(&Product::Etcd.plan(tools, 1)).await?;
    fill::write_keys(&first, keys).await?;
    create_leases(&first).await?;
    create_users(&first).await?;
    check_logins(&first).await.context("etcd")?;
    let before = Contents::read(&first).await?;
    ensure!(
        before.count >= keys as i64,
        "etcd has only {} of {keys} keys",
        before.count
    );
    let etcd_backup = first.dir().join("out.db");
    tools.save(&first, &etcd_backup).await?;
    tools.compare_status(&etcd_backup, &before).await?;

    let second = start_restored(tools, Product::Mainstay, 1, &etcd_backup).await?;
    before.compare_with(&second, "in Mainstay").await?;
    check_logins(&second).await.context("Mainstay")?;
    let our_backup = second.dir().join("back.db");
    tools.save(&second, &our_backup).await?;
    tools.compare_status(&our_backup, &before).await?;

    let third = start_restored(tools, Product::Etcd, 1, &our_backup).await?;
    before.compare_with(&third, "back in etcd").await?;
    check_logins(&third).await.context("etcd again")
}

/// Grants leases, each with a key.
async fn create_leases(cluster: &Cluster) -> Result<()> {
    let mut client = connect(cluster, None).await?;
    for id in 1..=LEASES {
        let options = LeaseGrantOptions::new().with_id(id);
        client.lease_grant(TTL, Some(options)).await?;
        let (key, options) = (format!("leased/{id}"), PutOptions::new().with_lease(id));
        client.put(key, "v", Some(options)).await?;
    }
    Ok(())
}

pub async fn create_users(cluster: &Cluster) -> Result<()> {
    let mut client = connect(cluster, None).await?;
    for (name, password) in USERS {
        client.user_add(name, password, None).await?;
        client.role_add(name).await?;
        client.user_grant_role(name, name).await?;
    }
    Ok(())
}

/// Enables authentication and checks that every user can log in with the right password, but not with a
/// wrong one. Then disables authentication again, so that the contents can be compared.
pub async fn check_logins(cluster: &Cluster) -> Result<()> {
    connect(cluster, None).await?.auth_enable().await?;
    for (name, password) in USERS {
        let user = Some((name, password));
        connect(cluster, user).await.context(name)?;
        match connect(cluster, Some((name, "wrong"))).await.err() {
            Some(Error::GRpcStatus(status)) if status.code() == Code::InvalidArgument => {}
            other => bail!("expected InvalidArgument for a wrong password of {name}: {other:?}"),
        }
    }
    let mut root = connect(cluster, Some(USERS[0])).await?;
    root.auth_disable().await?;
    Ok(())
}
