//! Authentication as root, with a password and with a certificate.

use anyhow::{Result, ensure};
use mainstay_harness::process::wait_until;

use crate::operator::cluster::{Cluster, LIMIT};
use crate::operator::etcdctl::Etcdctl;

/// A client is root if it has the right password or a certificate for `root`. Other clients have no
/// permissions. The certificate in `no_user_secret` belongs to no user. The certificate in `root_secret`
/// belongs to root.
pub fn check_auth_enforced(
    cluster: &Cluster,
    no_user_secret: &str,
    root_secret: &str,
    password: &str,
) -> Result<()> {
    let etcdctl = Etcdctl::with_secret(cluster, no_user_secret)?;
    let user = format!("--user=root:{password}");
    etcdctl.run(&[&user, "put", "guarded", "by a password"])?;
    etcdctl.expect_error(&["get", "guarded"], "permission denied")?;
    let wrong_login = ["--user=root:wrong", "get", "guarded"];
    etcdctl.expect_error(&wrong_login, "authentication failed")?;
    let etcdctl = Etcdctl::with_secret(cluster, root_secret)?;
    etcdctl.expect_value("guarded", "by a password")?;
    let status = etcdctl.run(&["auth", "status"])?;
    ensure!(status.contains("true"), "auth is not enabled: {status}");
    Ok(())
}

/// After the password in the Secret changes, root has the new password and the old one is invalid.
pub fn change_root_password(
    cluster: &Cluster,
    no_user_secret: &str,
    old_password: &str,
) -> Result<()> {
    let secret = format!("{}-root", cluster.name);
    cluster.set_password(&secret, "a new password")?;
    let etcdctl = Etcdctl::with_secret(cluster, no_user_secret)?;
    let old_login = format!("--user=root:{old_password}");
    // Do not poll with the new password: it is wrong at first, and members limit the number of
    // failed logins per minute.
    wait_until("the old password is invalid", LIMIT, || {
        let read = [&*old_login, "get", "guarded"];
        let result = etcdctl.expect_error(&read, "authentication failed");
        Ok(result.is_ok())
    })?;
    let new_login = "--user=root:a new password";
    etcdctl.run(&[new_login, "get", "guarded"]).map(drop)
}
