//! With both versions of Helm: what the first Job learns, `helm template`, and installations of an earlier release.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use xtask::release;

use super::changes::job_variable;
use super::user::User;
use super::{WITH_TLS, chart};
use crate::helm::Helm;
use crate::kubernetes::Kubernetes;
use crate::{manifest, programs};

pub fn check_helm_3(server: &Kubernetes) -> Result<()> {
    check(&User::with_helm_3(server, "helm-3")?)
}

pub fn check_helm_4(server: &Kubernetes) -> Result<()> {
    check(&User::with_helm_4(server, "helm-4")?)
}

fn check(user: &User<'_>) -> Result<()> {
    /// The first release that has this chart.
    const FIRST_CHART: &str = release::RELEASES[3];
    check_facts_for_job(user)?;
    check_who_gets_a_role(user)?;
    check_upgrade(user, "same", &chart()?)?;
    if release::is_available(FIRST_CHART) {
        let old = tempfile::tempdir()?;
        release::extract(FIRST_CHART, &["charts/mainstay"], old.path())?;
        check_upgrade(
            user,
            "old",
            &old.path().join("charts/mainstay").display().to_string(),
        )?;
    }
    Ok(())
}

/// No Job runs here, so each one is unfinished until it is deleted.
fn check_facts_for_job(user: &User<'_>) -> Result<()> {
    for (is_deleted, value, earlier) in [
        (false, "logLevel=info", "{}"),
        (false, "logLevel=warn", r#"{"restore":""}"#),
        (true, "logLevel=warn", r#"{"finished":"","restore":""}"#),
        (
            false,
            "restore.file=s3://a",
            r#"{"finished":"","restore":""}"#,
        ),
        (
            false,
            "restore.file=s3://a",
            r#"{"finished":"","restore":"s3://a"}"#,
        ),
        (
            true,
            "restore.file=s3://a",
            r#"{"finished":"s3://a","restore":"s3://a"}"#,
        ),
        (
            false,
            "init.again=true",
            r#"{"finished":"s3://a","restore":"s3://a"}"#,
        ),
    ] {
        if is_deleted {
            user.kubectl("delete jobs --all")?;
        }
        user.helm("upgrade --install db", &chart()?, &[value])?;
        let found = job_variable(user.server, user.namespace, "MAINSTAY_EARLIER")?;
        ensure!(found == earlier, "{value}: {found}");
    }
    Ok(())
}

fn check_who_gets_a_role(user: &User<'_>) -> Result<()> {
    let like_argo_cd = "template a --api-versions=apps/v1/StatefulSet";
    for (command, value, expected) in [
        (like_argo_cd, "rbac.create=true", true),
        (like_argo_cd, "rbac.create=false", false),
        ("template a", "rbac.create=true", false),
        ("template a --validate", "rbac.create=true", false),
        ("template a --dry-run=server", "rbac.create=true", false),
    ] {
        let has_role = user
            .helm(command, &chart()?, &[WITH_TLS, value])?
            .contains("kind: Role");
        ensure!(has_role == expected, "{command} with {value}");
    }
    Ok(())
}

fn check_upgrade(user: &User<'_>, name: &str, first_chart: &str) -> Result<()> {
    let values = ["backup.enabled=true,tls.client.enabled=true"];
    user.helm(&format!("install {name}-helm"), first_chart, &values)?;
    user.helm(
        &format!("upgrade {name}-helm --reuse-values"),
        &chart()?,
        &[],
    )?;

    let secrets = || {
        let read = |end| {
            anyhow::Ok(
                user.server
                    .get(user.namespace, &format!("secret/{name}-mainstay-{end}"))?["data"]
                    .take(),
            )
        };
        Result::<Vec<_>>::from_iter(
            ["root", "ca", "peer-tls", "server-tls", "client-tls"].map(read),
        )
    };
    user.sync(name, first_chart, &values)?;
    let before = secrets()?;
    programs::expect_error(user.sync(name, &chart()?, &values), &["set-existingSecret"])?;
    let kept = format!(
        "auth.existingSecret={name}-mainstay-root,tls.peer.existingSecret={name}-mainstay-peer-tls,\
         tls.client.existingSecret={name}-mainstay-server-tls"
    );
    user.sync(name, &chart()?, &[values[0], &kept])?;
    ensure!(secrets()? == before, "a Secret has changed");

    let named = format!("tls.peer.existingSecret={name}-helm-mainstay-peer-tls");
    user.helm(
        &format!("upgrade {name}-helm --reuse-values"),
        &chart()?,
        &[&named],
    )?;
    user.kubectl(&format!("get secret {name}-helm-mainstay-peer-tls"))?;

    user.sync(
        &format!("{name}-argo"),
        &chart()?,
        &[WITH_TLS, "persistence.annotations.a=b"],
    )?;
    let set = user
        .server
        .get(user.namespace, &format!("statefulset/{name}-argo-mainstay"))?;
    let annotations = &set["spec"]["volumeClaimTemplates"][0]["metadata"]["annotations"];
    ensure!(annotations["a"] == json!("b"), "{annotations}");
    Ok(())
}

/// Values that are left from a move never hide the cluster's own backups.
pub fn check_guarded_claims(helm: &Helm) -> Result<()> {
    let own = "db-mainstay-backups";
    let cases: [(&str, &[&str]); 5] = [
        ("restore.existingClaim=old", &[own, "old"]),
        ("restore.existingClaim=old,restore.file=a.db", &[own]),
        ("restore.file=s3://b/a.db", &[own]),
        ("restore.file=a.db", &[]),
        ("restore.existingClaim=old,init.ignoreBackups=true", &[]),
    ];
    for (values, expected) in cases {
        let objects = super::template(helm, "db", &["backup.enabled=true", values])?;
        let job = objects
            .iter()
            .find(|object| manifest::name(object).contains("-init-"));
        let pod = &job.context("no first Job")?["spec"]["template"]["spec"];
        let arguments = pod["containers"][0]["args"].to_string();
        let mut guarded = Vec::new();
        for volume in pod["volumes"].as_array().into_iter().flatten() {
            if arguments.contains(&format!(
                "--unless-backups-in=/{}\"",
                manifest::text(volume, "name")?
            )) {
                guarded.push(volume["persistentVolumeClaim"]["claimName"].clone());
            }
        }
        ensure!(guarded == expected, "{values} guards {guarded:?}");
    }
    Ok(())
}
