//! A new cluster has TLS for clients, an existing one keeps its scheme, and the chart never guesses.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use xtask::release::{self, PREVIOUS, RELEASES};

use super::changes::claim;
use super::user::User;
use super::{WITH_TLS, chart};
use crate::kubernetes::Kubernetes;
use crate::programs::expect_error;

/// The last release whose chart has no TLS for clients by default.
const LAST_WITHOUT_TLS: &str = RELEASES[5];
const WITHOUT_TLS: &str = "tls.client.enabled=false";
const BOTH_VALUES: &[&str] = &[WITH_TLS, WITHOUT_TLS];

pub fn check_helm_3(server: &Kubernetes) -> Result<()> {
    check(&User::with_helm_3(server, "scheme-3")?)
}

pub fn check_helm_4(server: &Kubernetes) -> Result<()> {
    check(&User::with_helm_4(server, "scheme-4")?)
}

fn check(user: &User<'_>) -> Result<()> {
    // This comes first, because the namespace has no objects yet.
    check_life(user, "new", &chart()?, &[], "https")?;
    check_life(user, "plain", &chart()?, &[WITHOUT_TLS], "http")?;
    if release::is_available(PREVIOUS) {
        let (_folder, previous) = extract_chart(PREVIOUS)?;
        check_life(user, "previous", &previous, &[], "https")?;
        check_life(user, "previous-plain", &previous, &[WITHOUT_TLS], "http")?;
    }
    if release::is_available(LAST_WITHOUT_TLS) {
        let (_folder, old) = extract_chart(LAST_WITHOUT_TLS)?;
        check_life(user, "old", &old, &[], "http")?;
        check_life(user, "old-tls", &old, &[WITH_TLS], "https")?;
        for (name, command) in [
            ("reuse", "upgrade reuse --reuse-values"),
            ("kept", "install kept"),
        ] {
            user.helm(&format!("install {name}"), &old, &[])?;
            if command.starts_with("install") {
                uninstall_and_keep_volume(user, name)?;
            }
            expect_scheme(user, name, command, &[], "http")?;
        }
    }
    check_changes(user)?;
    check_unknown(user)?;
    check_subcharts(user)
}

fn extract_chart(commit: &str) -> Result<(TempDir, String)> {
    let folder = tempfile::tempdir()?;
    release::extract(commit, &["charts/mainstay"], folder.path())?;
    let chart = folder.path().join("charts/mainstay").display().to_string();
    Ok((folder, chart))
}

/// Runs Helm with the present chart. The members, the Jobs and the notes must all have this scheme.
fn expect_scheme(
    user: &User<'_>,
    name: &str,
    command: &str,
    values: &[&str],
    scheme: &str,
) -> Result<()> {
    let notes = user.helm(command, &chart()?, values)?;
    ensure!(
        notes.contains(&format!("connect to {scheme}://")),
        "{command}: {notes}"
    );
    let set = user
        .server
        .get(user.namespace, &format!("statefulset/{name}-mainstay"))?
        .to_string();
    ensure!(
        set.contains(&format!("--listen-client-urls={scheme}://")),
        "{command}: {set}"
    );
    let config = user.kubectl(&format!(
        "get configmap {name}-mainstay-pod -o=jsonpath={{.data}}"
    ))?;
    ensure!(
        config.contains("clientTls") == (scheme == "https"),
        "{command}: {config}"
    );
    Ok(())
}

/// No controller runs here, so this creates the claim that the StatefulSet would have created.
fn uninstall_and_keep_volume(user: &User<'_>, name: &str) -> Result<()> {
    let mut set = user
        .server
        .get(user.namespace, &format!("statefulset/{name}-mainstay"))?;
    let mut volume = set["spec"]["volumeClaimTemplates"][0].take();
    volume["metadata"]["name"] = format!("member-{name}-mainstay-0").into();
    user.server.apply(user.namespace, &[volume])?;
    user.uninstall(name)
}

fn ca_of_clients(user: &User<'_>, name: &str) -> Result<String> {
    user.kubectl(&format!(
        r"get secret {name}-mainstay-client-tls --ignore-not-found -o=jsonpath={{.data.ca\.crt}}"
    ))
}

/// Only the installation has values. No later step changes how clients connect.
fn check_life(
    user: &User<'_>,
    name: &str,
    first_chart: &str,
    values: &[&str],
    scheme: &str,
) -> Result<()> {
    user.helm(&format!("install {name}"), first_chart, values)?;
    let ca = ca_of_clients(user, name)?;
    ensure!(
        ca.is_empty() == (scheme == "http"),
        "{name} has the CA {ca:?}"
    );
    let upgrade = format!("upgrade {name} --reset-values");
    expect_scheme(user, name, &upgrade, &[], scheme)?;
    // A restore deletes the members first.
    user.kubectl(&format!("delete statefulset {name}-mainstay"))?;
    expect_scheme(user, name, &upgrade, &[], scheme)?;
    uninstall_and_keep_volume(user, name)?;
    expect_scheme(user, name, &format!("install {name}"), &[], scheme)?;
    ensure!(ca_of_clients(user, name)? == ca, "{name} has another CA");
    Ok(())
}

fn check_changes(user: &User<'_>) -> Result<()> {
    let certificate = "tls.client.requireCertificate=true";
    user.helm("install change", &chart()?, &[WITHOUT_TLS])?;
    expect_error(
        user.helm("upgrade change", &chart()?, &[certificate]),
        &[WITH_TLS],
    )?;
    expect_scheme(user, "change", "upgrade change", &[WITH_TLS], "https")?;
    expect_scheme(user, "change", "upgrade change", &[certificate], "https")?;
    expect_scheme(user, "change", "upgrade change", &[WITHOUT_TLS], "http")?;
    // Without its volumes, the next cluster of this name is new.
    user.uninstall("change")?;
    expect_scheme(user, "change", "install change", &[], "https")?;
    user.server
        .apply(user.namespace, &[claim("member-prepared-mainstay-0")])?;
    expect_scheme(user, "prepared", "install prepared", &[], "https")
}

fn check_unknown(user: &User<'_>) -> Result<()> {
    for command in [
        "template a",
        "template a --api-versions=apps/v1/StatefulSet",
    ] {
        expect_error(user.helm(command, &chart()?, &[]), BOTH_VALUES).context(command)?;
        for (value, scheme) in [(WITH_TLS, "https"), (WITHOUT_TLS, "http")] {
            let objects = user.helm(command, &chart()?, &[value])?;
            ensure!(
                objects.contains(&format!("--listen-client-urls={scheme}://")),
                "{command} with {value}"
            );
        }
    }
    user.helm("install lost", &chart()?, &[WITHOUT_TLS])?;
    uninstall_and_keep_volume(user, "lost")?;
    user.kubectl("delete configmap lost-mainstay-pod")?;
    expect_error(user.helm("install lost", &chart()?, &[]), BOTH_VALUES)?;
    expect_scheme(user, "lost", "install lost", &[WITHOUT_TLS], "http")
}

/// An upgrade of a parent chart adds a second cluster, which is new.
fn check_subcharts(user: &User<'_>) -> Result<()> {
    let parent = tempfile::tempdir()?;
    fs::create_dir(parent.path().join("charts"))?;
    std::os::unix::fs::symlink(chart()?, parent.path().join("charts/mainstay"))?;
    let upgrade = |aliases: &[&str], values: &[&str]| {
        let dependency = |alias| json!({"name": "mainstay", "version": "*", "alias": alias});
        let dependencies = Value::from_iter(aliases.iter().map(dependency));
        let about = json!({"apiVersion": "v2", "name": "p", "version": "1.0.0", "dependencies": dependencies});
        fs::write(parent.path().join("Chart.yaml"), about.to_string())?;
        user.helm(
            "upgrade --install p",
            &parent.path().display().to_string(),
            values,
        )
    };
    upgrade(
        &["one"],
        &["one.image.repository=m,one.tls.client.enabled=false"],
    )?;
    upgrade(
        &["one", "two"],
        &["one.image.repository=m,two.image.repository=m"],
    )?;
    for (name, scheme) in [("p-one", "http"), ("p-two", "https")] {
        let set = user
            .server
            .get(user.namespace, &format!("statefulset/{name}"))?
            .to_string();
        ensure!(
            set.contains(&format!("--listen-client-urls={scheme}://")),
            "{set}"
        );
    }
    Ok(())
}
