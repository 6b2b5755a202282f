//! A `MainstayCluster` with a user and a role, under Argo CD.

use std::fs;

use anyhow::{Context, Result, ensure};
use mainstay_harness::manual;
use serde_json::{Value, json};
use xtask::paths;
use xtask::release::PREVIOUS;

use super::application::Application;
use super::argo_cd::ArgoCd;
use crate::objects::custom_resource;
use crate::operator::cluster::Cluster;
use crate::operator::install::Release;
use crate::operator::load::Load;

const CLUSTER: &str = "app/db.json";
const USER: &str = "app/user.yaml";

/// The cluster has the protecting fields of the manual. An object in a later wave makes each sync wait for its health.
fn install(
    argo: &ArgoCd,
    name: &str,
    spec: &Value,
    sync_policy: &Value,
) -> Result<(Application, Cluster)> {
    let app = Application::prepare(argo, name)?;
    let page = paths::read_page("docs/kubernetes/gitops.md#clusters-of-the-operator")?;
    let protection = manual::blocks(&page, "yaml").pop().context("no fields")?;
    app.edit(CLUSTER, &custom_resource("MainstayCluster", "db", spec))?;
    app.edit(CLUSTER, &serde_yaml::from_str(&protection)?)?;
    app.edit(
        CLUSTER,
        &json!({"spec": {"auth": {"rootSecret": {"name": "db-root"}}}}),
    )?;
    let root = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db-root"}, "stringData": {"password": "a"}});
    app.edit("app/root.json", &root)?;
    let metadata = json!({"name": "later", "annotations": {"argocd.argoproj.io/sync-wave": "1"}});
    app.edit(
        "app/later.json",
        &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}),
    )?;
    fs::write(
        app.repository.join(USER),
        paths::read("deploy/samples/user.yaml")?,
    )?;
    app.create(&json!({"syncPolicy": sync_policy}))?;
    let cluster = Cluster::in_namespace(&app.kubectl, name, "db");
    Ok((app, cluster))
}

fn credentials(app: &Application) -> Result<[String; 2]> {
    Ok([
        app.secret("shop-password", "password")?,
        app.secret("shop-tls", "ca.crt")?,
    ])
}

fn discard(app: &Application, cluster: &Cluster) -> Result<()> {
    app.discard()?;
    cluster.patch(&json!({"hibernated": true}))
}

/// Leaves the operator of today installed.
pub fn upgrade(argo: &ArgoCd, operator: &Release) -> Result<()> {
    operator.install_older(PREVIOUS, PREVIOUS)?;
    let spec = json!({"replicas": 1, "version": PREVIOUS});
    let (app, cluster) = install(argo, "previous-operator", &spec, &json!({}))?;
    let (first_credentials, load) = (credentials(&app)?, Load::start(&cluster)?);
    load.wait_write()?;
    operator.apply_chart("upgrade")?;
    app.edit(CLUSTER, &json!({"spec": {"server": {"logLevel": "warn"}}}))?;
    app.commit()?;
    load.wait_write()?;
    load.finish()?;
    ensure!(
        credentials(&app)? == first_credentials,
        "a Secret has changed"
    );
    discard(&app, &cluster)
}

pub fn life(argo: &ArgoCd, options: &[&str]) -> Result<()> {
    let name = format!("resources-{}", options.len());
    let (app, cluster) = install(
        argo,
        &name,
        &json!({"replicas": 3}),
        &json!({"syncOptions": options}),
    )?;
    let (first_credentials, load) = (credentials(&app)?, Load::start(&cluster)?);
    app.commit()?;
    for spec in [
        json!({"server": {"logLevel": "warn"}}),
        json!({"replicas": 5}),
    ] {
        app.edit(CLUSTER, &json!({"spec": spec}))?;
        app.commit()?;
    }
    app.revert()?;
    app.git("rm --quiet app/db.json app/root.json app/user.yaml")?;
    app.push()?;
    let refusal = app.wait_failure()?;
    ensure!(refusal.contains("deletion protection"), "{refusal}");
    app.kubectl
        .run("get mainstayuser/shop mainstayrole/orders secret/db-root")?;
    app.revert()?;
    app.force()?;
    ensure!(
        credentials(&app)? == first_credentials,
        "a Secret has changed"
    );
    cluster.wait_ready(3)?;
    load.wait_write()?;
    load.finish()?;
    // The end of access does not wait for the health of anything else.
    app.git(&format!("rm --quiet {USER}"))?;
    app.edit(
        CLUSTER,
        &json!({"spec": {"maintenanceWindow": {"schedule": "0 24 * * 6"}}}),
    )?;
    app.push()?;
    app.kubectl.wait_deleted("mainstayusers,mainstayroles")?;
    discard(&app, &cluster)
}
