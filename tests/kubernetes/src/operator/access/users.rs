//! Tests of MainstayUser and MainstayRole. Later cases use the objects that earlier ones created.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use mainstay_harness::process::wait_until;
use mainstay_harness::stage::{Case, Stage};
use serde_json::{Value, json};

use crate::expect::expect_error;
use crate::operator::cluster::{Cluster, LIMIT, condition, is_ready};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::{scenarios, times};

// Errors of the cluster, as etcdctl prints them.
const PERMISSION_DENIED: &str = "permission denied";
const AUTH_FAILED: &str = "authentication failed";
const NO_USER: &str = "user name not found";
const NO_ROLE: &str = "role name not found";

pub fn add_cases(cluster: &Stage<Cluster>) {
    cluster.cases(INDEPENDENT_CASES);
    let created = cluster.case("users log in with a certificate or a password", |cluster| {
        create_users(cluster)?;
        Ok(cluster.clone())
    });
    created.cases(CASES);
}

/// These cases do not need the objects of [`create_users`].
const INDEPENDENT_CASES: &[(&str, Case<Cluster>)] = &[
    ("invalid users and roles are rejected", check_invalid_specs),
    (
        "a user waits for a Secret and a role",
        check_missing_references,
    ),
];

/// These cases use the objects of [`create_users`].
const CASES: &[(&str, Case<Cluster>)] = &[
    ("a role gets other permissions", change_permissions),
    ("changes by etcdctl are corrected", check_drift_corrected),
    ("a password changes", change_password),
    ("a user gets a certificate from a new CA", rotate_ca),
    ("two resources claim the same user", check_conflict),
    ("a user gets and loses a password", add_and_remove_password),
    ("deletion removes or retains users", delete_users_and_roles),
];

/// The flag `--user` of etcdctl with the user's name and its current password from the Secret.
fn login_flag(cluster: &Cluster, name: &str) -> Result<String> {
    let mut data = cluster.secret(&format!("{name}-password"))?;
    let password = data.remove("password");
    let password = password.context("the Secret has no password")?;
    Ok(format!("--user={name}:{}", String::from_utf8(password)?))
}

/// The field `password` of a user. If `generate` is true, the operator creates the Secret.
fn password_spec(secret: &str, generate: bool) -> Value {
    json!({"secret": {"name": secret}, "generate": generate})
}

fn certificate_spec(secret: &str) -> Value {
    json!({"secretName": secret})
}

fn shop_spec() -> Value {
    let password = password_spec("shop-password", true);
    json!({"roles": ["orders"], "password": password, "certificate": certificate_spec("shop-tls")})
}

fn orders_spec() -> Value {
    json!({"permissions": [
        {"access": "ReadWrite", "prefix": "orders/"},
        {"access": "Read", "key": "catalog"},
    ]})
}

/// While authentication is disabled, the operator creates a user. The MainstayUser reports that the user
/// has no effect yet, and gets a certificate only if it accepts full access.
pub fn create_user_before_auth(cluster: &Cluster) -> Result<()> {
    let first = cluster.user("first");
    let password = password_spec("first-password", true);
    first.apply(json!({"password": password, "certificate": certificate_spec("first-tls")}))?;
    first.wait_not_ready(
        "AuthDisabled",
        "enable it in spec.auth; no certificate is issued",
    )?;
    Etcdctl::open(cluster)?.run(&["user", "get", "first"])?;
    ensure!(
        cluster.secret("first-tls").is_err(),
        "the user has a certificate"
    );
    let open = cluster.user("open");
    open.apply(json!({"certificate": certificate_spec("open-tls"), "acceptFullAccess": true}))?;
    open.wait_not_ready("AuthDisabled", "enable it in spec.auth")?;
    Etcdctl::with_secret(cluster, "open-tls")?.put("anything", "by anybody")?;
    open.delete()
}

/// After authentication is enabled, the cluster checks the permissions of the user that
/// [`create_user_before_auth`] has created.
pub fn check_user_after_auth(cluster: &Cluster) -> Result<()> {
    let first = cluster.user("first");
    first.wait_ready()?;
    let etcdctl = Etcdctl::with_secret(cluster, "first-tls")?;
    etcdctl.expect_error(&["get", "anything"], PERMISSION_DENIED)?;
    let login = login_flag(cluster, "first")?;
    etcdctl.run(&[&login, "user", "get", "first"])?;
    ensure!(first.drifts()? == 0, "unexpected drift in the status");
    first.delete()
}

/// The API server rejects invalid resources with the message of the violated rule.
fn check_invalid_specs(cluster: &Cluster) -> Result<()> {
    let secret = json!({"secret": {"name": "x"}});
    cluster.user("bad").expect_rejected(json!([
        [{"userName": "root", "password": secret}, "the user root is configured in spec.auth"],
        [{"roles": ["a"]}, "a password, a certificate or both"],
        [
            {"password": secret, "certificate": {"secretName": "x"}},
            "password and certificate need different Secrets",
        ],
    ]))?;
    let permission = |permission: Value| json!({"permissions": [permission]});
    let both = permission(json!({"access": "Read", "key": "a", "prefix": "a"}));
    let neither = permission(json!({"access": "Read"}));
    let reversed = permission(json!({"access": "Read", "from": "b", "to": "a"}));
    cluster.role("bad").expect_rejected(json!([
        [both, "exactly one of the fields `key`, `prefix`"],
        [neither, "exactly one of the fields `key`, `prefix`"],
        [reversed, "`to` must be greater than `from`"],
        [{"roleName": "root"}, "the role root always has all permissions"],
    ]))
}

/// The resources refer to a cluster, a Secret and a role that do not exist. The Secret and the role
/// are created later.
fn check_missing_references(cluster: &Cluster) -> Result<()> {
    let orphan_role = cluster.role("lost");
    orphan_role.apply(json!({"cluster": "nowhere"}))?;
    orphan_role.wait_not_ready("ClusterMissing", "nowhere")?;
    let user = cluster.user("early");
    user.apply(json!({"roles": ["late"], "password": password_spec("early-password", false)}))?;
    user.wait_not_ready("SecretMissing", "early-password")?;
    let root = Etcdctl::open(cluster)?;
    root.expect_error(&["user", "get", "early"], NO_USER)?;
    cluster.set_password("early-password", "created later")?;
    user.wait_not_ready("RoleMissing", "late")?;
    let role = cluster.role("late");
    role.apply_and_wait(orders_spec())?;
    user.wait_ready()?;
    let output = root.run(&["user", "get", "early"])?;
    ensure!(output.contains("late"), "{output}");
    for resource in [orphan_role, user, role] {
        resource.delete()?;
    }
    root.expect_error(&["user", "get", "early"], NO_USER)?;
    root.expect_error(&["role", "get", "late"], NO_ROLE)?;
    // The operator did not create this Secret, so it does not delete it.
    cluster.kubectl.run("delete secret early-password")
}

/// Creates a role and two users, and checks their permissions.
fn create_users(cluster: &Cluster) -> Result<()> {
    let since = Instant::now();
    let (orders_role, shop_user) = (cluster.role("orders"), cluster.user("shop"));
    orders_role.apply(orders_spec())?;
    shop_user.apply(shop_spec())?;
    let report_user = cluster.user("report");
    report_user
        .apply(json!({"roles": ["orders"], "password": password_spec("report-password", true)}))?;
    for resource in [&orders_role, &shop_user, &report_user] {
        resource.wait_ready()?;
    }
    times::record("create a role and two users until ready", since.elapsed());

    let etcdctl = Etcdctl::with_secret(cluster, "shop-tls")?;
    etcdctl.put("orders/1", "by a certificate")?;
    etcdctl.run(&["get", "catalog"])?;
    etcdctl.expect_error(&["put", "catalog", "x"], PERMISSION_DENIED)?;
    etcdctl.expect_error(&["get", "other"], PERMISSION_DENIED)?;
    etcdctl.expect_error(&["user", "get", "report"], PERMISSION_DENIED)?;
    // Every client needs a certificate. If it also logs in with a password, the password decides
    // which user it is.
    let report_login = login_flag(cluster, "report")?;
    etcdctl.run(&[&report_login, "user", "get", "report"])?;
    etcdctl.run(&[&report_login, "put", "orders/2", "by a password"])?;
    etcdctl.expect_error(&[&report_login, "get", "other"], PERMISSION_DENIED)?;
    let shop_login = login_flag(cluster, "shop")?;
    etcdctl.run(&[&shop_login, "get", "orders/2"])?;
    etcdctl.expect_error(&["--user=report:wrong", "get", "orders/2"], AUTH_FAILED)?;
    let status = shop_user.get()?["status"].clone();
    ensure!(!status["certificateUntil"].is_null(), "{status:#}");
    Ok(())
}

fn change_permissions(cluster: &Cluster) -> Result<()> {
    let orders_role = cluster.role("orders");
    orders_role.apply_and_wait(json!({"permissions": [
        {"access": "Read", "prefix": "orders/"},
        {"access": "Write", "from": "log/", "to": "log0"},
    ]}))?;
    let shop = Etcdctl::with_secret(cluster, "shop-tls")?;
    shop.expect_value("orders/1", "by a certificate")?;
    shop.expect_error(&["put", "orders/1", "x"], PERMISSION_DENIED)?;
    shop.expect_error(&["get", "catalog"], PERMISSION_DENIED)?;
    shop.put("log/1", "x")?;
    orders_role.apply_and_wait(orders_spec())?;
    ensure!(orders_role.drifts()? == 0, "unexpected drift in the status");
    shop.put("orders/1", "by a certificate")
}

/// The test uses etcdctl to change the permissions of a role and the roles of a user. It also deletes a
/// second user and creates that user again with another password. The operator corrects all these changes.
fn check_drift_corrected(cluster: &Cluster) -> Result<()> {
    let root = Etcdctl::open(cluster)?;
    let since = Instant::now();
    for command in [
        "role grant-permission orders readwrite secret/ --prefix",
        "role revoke-permission orders catalog",
        "user revoke-role shop orders",
        "user grant-role shop root",
        "user delete report",
    ] {
        root.run(&command.split(' ').collect::<Vec<_>>())?;
    }
    let added = root.run(&["user", "add", "report:another-password"]);
    if added.is_err() {
        // The operator has already created the deleted user again.
        expect_error(added, "already exists")?;
    }
    let shop = Etcdctl::with_secret(cluster, "shop-tls")?;
    let report_login = login_flag(cluster, "report")?;
    wait_until("all changes are corrected", LIMIT, || {
        let output = root.run(&["role", "get", "orders"])?;
        Ok(!output.contains("secret/")
            && output.contains("catalog")
            && shop.run(&["user", "get", "report"]).is_err()
            && shop.run(&["put", "orders/3", "x"]).is_ok()
            && shop.run(&[&report_login, "put", "orders/4", "x"]).is_ok())
    })?;
    times::record("correction of changes by etcdctl", since.elapsed());
    let other_login = "--user=report:another-password";
    shop.expect_error(&[other_login, "get", "orders/4"], AUTH_FAILED)?;
    for (resource, expected) in [
        (cluster.role("orders"), "was granted again"),
        (cluster.user("shop"), "the role root was revoked"),
        (cluster.user("report"), " again"),
    ] {
        resource.wait_until("the drift is counted", |object| {
            is_ready(object) && object["status"]["drifts"].as_u64() >= Some(1)
        })?;
        let get_events = format!(
            "get events -o=json --field-selector=reason=Drifted,\
             involvedObject.kind={},involvedObject.name={}",
            resource.kind, resource.name
        );
        let what = "an event reports the drift";
        let is_expected = |text: &str| text.contains(expected);
        cluster.kubectl.wait_until(what, &get_events, is_expected)?;
    }
    Ok(())
}

/// The password in the Secret changes. The old password becomes invalid, and the user stays ready.
fn change_password(cluster: &Cluster) -> Result<()> {
    let report_user = cluster.user("report");
    let (old_login, before) = (login_flag(cluster, "report")?, report_user.get()?);
    cluster.set_password("report-password", "a new password")?;
    let since = Instant::now();
    let new_login = login_flag(cluster, "report")?;
    let shop = Etcdctl::with_secret(cluster, "shop-tls")?;
    wait_until("the old password is invalid", LIMIT, || {
        let read = [&*old_login, "get", "orders/1"];
        Ok(shop.expect_error(&read, AUTH_FAILED).is_ok())
    })?;
    let what = "change the password in the Secret until the old one is invalid";
    times::record(what, since.elapsed());
    let read = [&*new_login, "get", "orders/1"];
    shop.run(&read)?;
    let version = &before["status"]["passwordVersion"];
    report_user.wait_until("the status has the new version", |object| {
        object["status"]["passwordVersion"] != *version
    })?;
    let after = report_user.get()?;
    let ready_since = |object: &Value| condition(object, "Ready")["lastTransitionTime"].clone();
    ensure!(
        ready_since(&before) == ready_since(&after)
            && after["status"]["drifts"] == before["status"]["drifts"],
        "the user was not ready for a while, or the operator counts a drift: {after:#}"
    );
    // If the new password is too long, the user keeps the current one.
    cluster.set_password("report-password", &"x".repeat(73))?;
    report_user.wait_not_ready("PasswordTooLong", "73 bytes")?;
    shop.run(&read)?;
    cluster.set_password("report-password", "a new password")?;
    report_user.wait_ready()?;
    shop.run(&read).map(drop)
}

fn rotate_ca(cluster: &Cluster) -> Result<()> {
    let [_, old_certificate, _] = cluster.credentials("shop-tls")?;
    scenarios::rotate_authorities(cluster)?;
    let what = "the Secret has a new certificate and the new CA";
    wait_until(what, LIMIT, || {
        let [bundle, certificate, _] = cluster.credentials("shop-tls")?;
        let [trusted, ..] = cluster.credentials(&cluster.administrator_secret())?;
        Ok(certificate != old_certificate && bundle == trusted)
    })?;
    cluster.user("shop").wait_ready()?;
    let shop = Etcdctl::with_secret(cluster, "shop-tls")?;
    shop.put("orders/1", "by another certificate")?;
    shop.expect_error(&["get", "other"], PERMISSION_DENIED)
}

fn check_conflict(cluster: &Cluster) -> Result<()> {
    let second = cluster.user("second");
    second
        .apply(json!({"userName": "shop", "password": password_spec("second-password", true)}))?;
    second.wait_not_ready("Conflict", "MainstayUser shop is older")?;
    cluster.user("shop").wait_ready()?;
    second.delete()?;
    let root = Etcdctl::open(cluster)?;
    let output = root.run(&["user", "get", "shop"])?;
    ensure!(output.contains("orders"), "{output}");
    // When the older resource is deleted, the younger one takes over the user.
    let successor = cluster.user("successor");
    successor
        .apply(json!({"userName": "report", "certificate": certificate_spec("successor-tls")}))?;
    successor.wait_not_ready("Conflict", "MainstayUser report is older")?;
    cluster.user("report").delete()?;
    successor.wait_ready()?;
    cluster.kubectl.wait_deleted("secret report-password")?;
    let output = root.run(&["user", "get", "report"])?;
    ensure!(!output.contains("orders"), "{output}");
    Ok(())
}

/// A user that has only a certificate cannot log in with a password. Then the test gives the user a
/// password, and removes it again.
fn add_and_remove_password(cluster: &Cluster) -> Result<()> {
    let successor = cluster.user("successor");
    let shop = Etcdctl::with_secret(cluster, "shop-tls")?;
    let by_certificate = Etcdctl::with_secret(cluster, "successor-tls")?;
    by_certificate.run(&["user", "get", "report"])?;
    shop.expect_error(&["--user=report:x", "user", "get", "report"], AUTH_FAILED)?;
    cluster.set_password("report-password", "a first password")?;
    let without_password = json!({
        "userName": "report", "certificate": certificate_spec("successor-tls"), "roles": ["orders"],
    });
    let mut spec = without_password.clone();
    spec["password"] = password_spec("report-password", false);
    successor.apply_and_wait(spec)?;
    let login = login_flag(cluster, "report")?;
    shop.run(&[&login, "put", "orders/1", "by a first password"])?;
    by_certificate.put("orders/1", "by a certificate")?;
    successor.apply_and_wait(without_password)?;
    shop.expect_error(&[&login, "get", "orders/1"], AUTH_FAILED)?;
    by_certificate.put("orders/1", "by a certificate")?;
    ensure!(successor.drifts()? == 0, "unexpected drift in the status");
    // The operator does not overwrite a Secret that it did not create.
    let certificate = certificate_spec("report-password");
    successor.apply(json!({"userName": "report", "certificate": certificate}))?;
    successor.wait_not_ready("SecretForeign", "report-password")?;
    successor.delete()?;
    cluster.kubectl.run("delete secret report-password")
}

fn delete_users_and_roles(cluster: &Cluster) -> Result<()> {
    let root = Etcdctl::open(cluster)?;
    root.expect_error(&["user", "get", "report"], NO_USER)?;
    cluster.kubectl.wait_deleted("secret successor-tls")?;
    let shop = cluster.user("shop");
    let mut spec = shop_spec();
    spec["whenDeleted"] = json!("Retain");
    shop.apply_and_wait(spec)?;
    shop.delete()?;
    // The user remains, with its certificate and password.
    let etcdctl = Etcdctl::with_secret(cluster, "shop-tls")?;
    etcdctl.put("orders/1", "without a resource")?;
    let login = login_flag(cluster, "shop")?;
    etcdctl.run(&[&login, "get", "orders/1"])?;
    cluster.role("orders").delete()?;
    root.expect_error(&["role", "get", "orders"], NO_ROLE)?;
    etcdctl.expect_error(&["get", "orders/1"], PERMISSION_DENIED)?;
    let delete = "delete secret shop-tls shop-password";
    cluster.kubectl.run(delete)
}
