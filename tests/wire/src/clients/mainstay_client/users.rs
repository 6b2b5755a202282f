use std::fmt::Debug;
use std::panic::Location;

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::access::Refusal::{
    self, AuthNotEnabled, InvalidManagement, NameEmpty, PasswordTooLong, PermissionDenied,
    PermissionNotGranted, RoleExists, RoleMissing, RoleNotGranted, RootRoleMissing,
    RootUserMissing, UserExists, UserMissing,
};
use mainstay_client::access::{Access, Permission};
use mainstay_client::watch::WatchUpdate;
use mainstay_client::{Client, Error};
use tonic::Code;

use super::leases::LONG_TTL;
use super::{Fixture, put_with_retries, wait_for};

/// Adds root and a user `alice` who may read and write the keys with the prefix `a/`. Then enables authentication.
async fn enable_auth(fixture: &Fixture<'_>) -> Result<()> {
    for step in [
        "user add root:secret",
        "user grant-role root root",
        "user add alice:password",
        "role add writer",
        "role grant-permission writer readwrite a/ --prefix",
        "user grant-role alice writer",
        "auth enable",
    ] {
        let arguments: Vec<&str> = step.split(' ').collect();
        fixture.etcdctl(&arguments).await?;
    }
    Ok(())
}

/// The client gets a new token when restarted members no longer know the old one. Missing
/// permissions are reported by calls and watches.
pub async fn renewal(fixture: &mut Fixture<'_>) -> Result<()> {
    let client_as = |name: &str, password: &str| fixture.client_as(name, password);
    // A client with a user name and password also works while authentication is disabled.
    client_as("root", "secret")?.put("a/0", "0").await?;
    enable_auth(fixture).await?;
    let client = client_as("alice", "password")?;
    let mut watch = client.watch("a/").prefix().await?;
    let lease = client.lease(LONG_TTL).await?;
    client.put("a/1", "1").lease(lease.id()).await?;
    let denied = client.put("b/1", "1").await.map(drop);
    let wrong_password = client_as("alice", "wrong")?.get("a/1").await.map(drop);
    let no_user = fixture.client()?.get("a/1").await.map(drop);
    for (response, expected) in [
        (denied, Code::PermissionDenied),
        (wrong_password, Code::InvalidArgument),
        (no_user, Code::InvalidArgument),
    ] {
        let code = response.as_ref().err().and_then(Error::code);
        ensure!(code == Some(expected), "{response:?}");
    }
    let watch_error = match client.watch("b/").prefix().await {
        Ok(mut watch) => match wait_for("a refusal", watch.next()).await? {
            Some(Err(error)) => error.code(),
            other => bail!("expected an error for a watch without permission: {other:?}"),
        },
        Err(error) => error.code(),
    };
    ensure!(
        watch_error == Some(Code::PermissionDenied),
        "{watch_error:?}"
    );

    fixture.cluster.kill_all()?;
    fixture.cluster.start_all().await?;
    let put = put_with_retries(&client, "a/2", "2");
    wait_for("a write with a new token", put).await??;
    let newest_revision = client.get("a/2").await?.revision;
    let mut seen_revision = 0;
    while seen_revision < newest_revision {
        let next = wait_for("events after the restart", watch.next()).await?;
        seen_revision = match next.context("the watch ended")?? {
            WatchUpdate::Events { revision, .. } | WatchUpdate::Progress { revision } => revision,
        };
    }
    // After a whole TTL, the lease is only held if the client has renewed it with a new token.
    tokio::time::sleep(LONG_TTL).await;
    ensure!(lease.is_held() && client.get("a/1").await?.count == 1);
    Ok(())
}

/// Fails unless the call was refused for this reason.
#[track_caller]
fn expect_refusal<T: Debug>(response: Result<T, Error>, reason: Refusal) -> Result<()> {
    let line = Location::caller().line();
    match response {
        Err(error) if error.refusal() == Some(reason) => Ok(()),
        other => bail!("line {line}: {other:?}, expected {reason:?}"),
    }
}

/// Creates, reads, changes and deletes users, roles and permissions. The error of each refused call
/// must have the expected `Refusal`.
pub async fn access(fixture: &mut Fixture<'_>) -> Result<()> {
    let anonymous = fixture.client()?;
    let access = anonymous.access();
    let before = access.status().await?;
    ensure!(!before.enabled, "{before:?}");
    check_roles(&access).await?;
    let after = access.status().await?;
    ensure!(after.revision > before.revision, "{before:?} {after:?}");
    expect_refusal(access.enable().await, RootUserMissing)?;
    access.add_user("root", "secret").await?;
    let long = "p".repeat(73);
    expect_refusal(access.add_user("long", &long).await, PasswordTooLong)?;
    expect_refusal(access.change_password("root", &long).await, PasswordTooLong)?;
    expect_refusal(access.enable().await, RootRoleMissing)?;
    access.add_role("root").await?;
    access.grant_role("root", "root").await?;
    let verified = access.verify_password("root", "secret").await;
    expect_refusal(verified, AuthNotEnabled)?;
    access.enable().await?;
    let command = ["--user=root:secret", "role", "get", "orders"];
    let output = fixture.etcdctl(&command).await?;
    ensure!(output.contains("[orders/, orders0)"), "{output}");
    let root = fixture.client_as("root", "secret")?;
    check_users(fixture, &root).await?;
    let access = root.access();
    ensure!(access.status().await?.enabled);
    access.disable().await?;
    ensure!(!anonymous.access().status().await?.enabled);
    Ok(())
}

async fn check_roles(access: &Access) -> Result<()> {
    access.add_role("orders").await?;
    expect_refusal(access.add_role("orders").await, RoleExists)?;
    expect_refusal(access.add_role("").await, NameEmpty)?;
    let prefix = Permission::read().prefix("orders/");
    access.grant_permission("orders", prefix).await?;
    let wider = Permission::read_write().prefix("orders/");
    let mut expected = vec![
        wider.clone(),
        Permission::write().key("log"),
        Permission::read().range("a", "c"),
        Permission::read().onwards("z"),
    ];
    for permission in expected.clone() {
        // The first permission, `wider`, replaces the existing permission for `orders/`.
        access.grant_permission("orders", permission).await?;
    }
    let mut found = access.role("orders").await?.unwrap_or_default();
    found.sort();
    expected.sort();
    ensure!(found == expected, "{found:?}");
    let empty_range = access.grant_permission("orders", Permission::read().range("c", "a"));
    expect_refusal(empty_range.await, InvalidManagement)?;
    let unknown_role = access.grant_permission("nobody", wider).await;
    expect_refusal(unknown_role, RoleMissing)?;
    let log = Permission::read().key("log");
    access.revoke_permission("orders", &log).await?;
    let second_revoke = access.revoke_permission("orders", &log).await;
    expect_refusal(second_revoke, PermissionNotGranted)?;
    ensure!(access.role("nobody").await?.is_none());
    access.add_role("temporary").await?;
    access.delete_role("temporary").await?;
    expect_refusal(access.delete_role("temporary").await, RoleMissing)?;
    ensure!(access.roles().await? == ["orders"]);
    access.add_role("every-key").await?;
    let read = Permission::read();
    access.grant_permission("every-key", read.clone()).await?;
    let permissions = access.role("every-key").await?;
    ensure!(permissions == Some(vec![read]), "{permissions:?}");
    Ok(())
}

async fn check_users(fixture: &Fixture<'_>, root: &Client) -> Result<()> {
    let access = root.access();
    access.add_user("shop", "first").await?;
    expect_refusal(access.add_user("shop", "first").await, UserExists)?;
    access.add_user_without_password("cert").await?;
    ensure!(access.users().await? == ["cert", "root", "shop"]);
    expect_refusal(access.grant_role("shop", "nothing").await, RoleMissing)?;
    expect_refusal(access.grant_role("nobody", "orders").await, UserMissing)?;
    access.grant_role("shop", "orders").await?;
    access.grant_role("shop", "orders").await?;
    ensure!(access.user("shop").await?.as_deref() == Some(&["orders".to_owned()][..]));
    ensure!(access.user("nobody").await?.is_none());

    let shop = fixture.client_as("shop", "first")?;
    shop.put("orders/1", "one").await?;
    expect_refusal(shop.put("b", "1").await, PermissionDenied)?;
    let roles = shop.access().user("shop").await?;
    ensure!(roles.is_some_and(|roles| roles == ["orders"]));
    expect_refusal(shop.access().add_user("other", "x").await, PermissionDenied)?;

    for (name, password, expected) in [
        ("shop", "first", true),
        ("shop", "second", false),
        ("nobody", "first", false),
        ("cert", "first", false),
    ] {
        let verified = access.verify_password(name, password).await?;
        ensure!(
            verified == expected,
            "verify_password({name}, {password}) returned {verified}"
        );
    }
    access.change_password("shop", "second").await?;
    ensure!(access.verify_password("shop", "second").await?);
    ensure!(!access.verify_password("shop", "first").await?);
    access.change_password("cert", "second").await?;
    ensure!(!access.verify_password("cert", "second").await?);
    expect_refusal(access.change_password("nobody", "x").await, UserMissing)?;

    access.revoke_role("shop", "orders").await?;
    expect_refusal(access.revoke_role("shop", "orders").await, RoleNotGranted)?;
    access.delete_user("shop").await?;
    expect_refusal(access.delete_user("shop").await, UserMissing)?;
    expect_refusal(access.delete_user("root").await, InvalidManagement)
}
