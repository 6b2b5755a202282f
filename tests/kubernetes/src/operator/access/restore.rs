//! Restored data gets today's access rules before it serves.

use anyhow::{Result, ensure};
use mainstay_harness::process::wait_until;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::operator::backups::back_up;
use crate::operator::cluster::{Cluster, LIMIT, is_ready};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::{plugin, s3};

const BACKUP: &str = "revived-first";

/// The backup has no authentication, a user that is deleted afterwards, a role that loses a permission, and a user that loses
/// its password.
pub fn run(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "revived");
    cluster.apply_and_wait(1, &json!({}))?;
    let role = cluster.role("reader");
    let permission = |prefix| json!({"permissions": [{"access": "Read", "prefix": prefix}]});
    role.apply_and_wait(permission("private"))?;
    let [gone, kept, narrowed] = ["gone", "kept", "narrowed"].map(|name| cluster.user(name));
    for (user, when_deleted) in [(&gone, "Delete"), (&kept, "Retain"), (&narrowed, "Delete")] {
        let certificate = json!({"secretName": format!("{}-tls", user.name)});
        user.apply(
            json!({"roles": ["reader"], "certificate": certificate, "whenDeleted": when_deleted, "acceptFullAccess": true}),
        )?;
        user.wait_not_ready("AuthDisabled", "")?;
    }
    cluster.set_password("narrowed-password", "old")?;
    let mut spec = json!({"roles": ["reader"], "certificate": {"secretName": "narrowed-tls"}});
    let without_password = spec.clone();
    spec["password"] = json!({"secret": {"name": "narrowed-password"}});
    narrowed.apply(spec)?;
    narrowed.wait_not_ready("AuthDisabled", "")?;
    let root = Etcdctl::open(&cluster)?;
    root.put("private", "value")?;
    root.run(&["user", "add", "by-hand", "--no-password"])?;
    kubectl.apply(&[s3::claim(BACKUP)])?;
    back_up(
        &cluster,
        BACKUP,
        json!({"volume": {"claimName": BACKUP}}),
        "Retain",
    )?;

    let clients = [
        Etcdctl::with_secret(&cluster, "gone-tls")?,
        Etcdctl::with_secret(&cluster, "narrowed-tls")?,
    ];
    cluster.set_password("revived-root", "root's own")?;
    cluster.apply_and_wait(
        1,
        &json!({"auth": {"rootSecret": {"name": "revived-root"}}}),
    )?;
    role.apply_and_wait(permission("public"))?;
    narrowed.apply_and_wait(without_password)?;
    gone.delete()?;
    kept.delete()?;
    plugin::run(
        &cluster,
        "restore",
        &["--backup", BACKUP, "--replace-data", "--yes"],
    )?;
    cluster.wait_until("the restore begins", |it| !is_ready(it))?;
    wait_until("the restore ends", LIMIT, || {
        for client in &clients {
            let read = client.run(&[
                "get",
                "private",
                "--dial-timeout=1s",
                "--command-timeout=1s",
            ]);
            ensure!(read.is_err(), "a client has read the key");
        }
        Ok(is_ready(&cluster.get()?))
    })?;
    let users = root.run(&["user", "list"])?;
    ensure!(users == "by-hand\nkept\nnarrowed\nroot\n", "{users}");
    clients[1].run(&["get", "public"])?;
    let login = root.run(&["--user=narrowed:old", "get", "public"]);
    ensure!(login.is_err(), "the password of the backup works");
    narrowed.delete()?;
    role.delete()?;
    cluster.delete()?;
    kubectl.run(&format!(
        "delete mbk/{BACKUP} pvc/{BACKUP} secret/revived-root secret/kept-tls secret/narrowed-password --wait=false"
    ))
}
