//! With both versions of Helm: a Job that is refused or deleted, `helm template`, and installations of the previous release.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use xtask::{conda, paths, release};

use super::changes::claim;
use super::{chart, flags};
use crate::helm::Helm;
use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::{manifest, programs};

struct User<'a> {
    server: &'a Kubernetes,
    helm: PathBuf,
    namespace: &'static str,
}

pub fn check_helm_3(server: &Kubernetes) -> Result<()> {
    check(&User {
        server,
        helm: paths::peer("helm")?,
        namespace: "helm-3",
    })
}

pub fn check_helm_4(server: &Kubernetes) -> Result<()> {
    let helm =
        conda::install("kubernetes-helm=4.2.0", "helm")?.context("Helm 4 needs micromamba")?;
    check(&User {
        server,
        helm,
        namespace: "helm-4",
    })
}

fn check(user: &User<'_>) -> Result<()> {
    create_restricted_namespace(user.server, user.namespace)?;
    check_missing_job(user)?;
    check_upgrade(user, "same", &chart()?)?;
    if release::is_available(release::BEFORE_MARKS) {
        let old = tempfile::tempdir()?;
        release::extract(release::BEFORE_MARKS, &["charts/mainstay"], old.path())?;
        check_upgrade(
            user,
            "old",
            &old.path().join("charts/mainstay").display().to_string(),
        )?;
    }
    Ok(())
}

impl User<'_> {
    fn helm(&self, words: &str, chart: &str, values: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.helm);
        command.envs(
            self.server
                .helm_command()
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        command
            .args(words.split(' '))
            .args([chart, "-n", self.namespace]);
        Ok(programs::run(command.args(flags(values)), "")?.stdout)
    }

    fn kubectl(&self, words: &str) -> Result<String> {
        self.server.kubectl(&Vec::from_iter(
            words.split(' ').chain(["-n", self.namespace]),
        ))
    }

    fn sync(&self, name: &str, chart: &str, values: &[&str]) -> Result<String> {
        let objects = self.helm(&format!("template {name}"), chart, values)?;
        self.server.kubectl_with(&["apply", "-f", "-"], &objects)
    }
}

fn check_missing_job(user: &User<'_>) -> Result<()> {
    let makes_job = |value: &str| {
        user.helm("upgrade --install db", &chart()?, &[value])?;
        anyhow::Ok(user.kubectl("delete jobs --all")?.contains("-init-"))
    };
    user.server
        .apply(user.namespace, &[claim("member-db-mainstay-0")])?;
    programs::expect_error(
        makes_job("jobResources.limits.memory=1Mi"),
        &["memory limit"],
    )?;
    ensure!(
        makes_job("logLevel=warn")?,
        "a refused Job has not come back"
    );
    ensure!(
        !makes_job("logLevel=warn")?,
        "a deleted Job may have started a cluster"
    );
    ensure!(
        makes_job("restore.file=a.db")?,
        "no restore while no member is ready"
    );
    ensure!(
        !makes_job("restore.file=")?,
        "a failed restore ends in an empty cluster"
    );
    ensure!(makes_job("init.again=true")?, "init.again makes no Job");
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
        &["persistence.annotations.a=b"],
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

pub fn check_named_secrets_stay(helm: &Helm) -> Result<()> {
    let generated = "auth.enabled=false,tls.client.enabled=true";
    let named = "init.enabled=false,tls.peer.existingSecret=db-mainstay-peer-tls,tls.client.existingSecret=db-mainstay-server-tls";
    let secrets = |api: &str, values: &[&str]| -> Result<BTreeMap<String, bool>> {
        let arguments = ["template", "db", &super::chart()?, "--api-versions", api];
        let objects = manifest::objects(&super::run(helm, &arguments, values)?)?;
        let secrets = objects
            .iter()
            .filter(|object| manifest::kind(object) == "Secret");
        let is_skipped =
            |secret: &Value| secret["metadata"]["annotations"]["argocd.argoproj.io/hook"] == "Skip";
        Ok(secrets
            .map(|secret| (manifest::id(secret), is_skipped(secret)))
            .collect())
    };
    let before = secrets("apps/v1/StatefulSet", &[generated])?;
    let after = secrets("apps/v1/StatefulSet", &[generated, named])?;
    ensure!(
        before.keys().eq(after.keys()) && after.values().all(|is_skipped| *is_skipped),
        "Argo CD gets {after:?}"
    );
    ensure!(
        secrets("v1", &[generated, named])?.is_empty(),
        "kubectl gets stand-ins"
    );
    Ok(())
}
