//! The chart without the operator, under Argo CD.

use std::fs;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command::copy_directory;
use mainstay_harness::manual;
use mainstay_harness::stage::Case;
use serde_json::{Value, json};
use xtask::paths;
use xtask::release::{self, BEFORE_PREVIOUS, PREVIOUS, RELEASES};

use super::application::Application;
use super::argo_cd::ArgoCd;
use super::writer::Writer;
use super::{with_both, with_both_applies};
use crate::expect::expect_error;
use crate::operator::cluster::merge;

pub const UPGRADE: &str = "chart: an upgrade in place";
/// The last chart whose Secrets Helm generates under Argo CD.
const WITHOUT_HOOK: &str = RELEASES[4];

pub const CASES: &[(&str, Case<ArgoCd>)] = &[
    ("chart: a life of commits", |argo| {
        with_both_applies(|options| life(argo, options))
    }),
    (UPGRADE, |argo| {
        let server_side = &["ServerSideApply=true"][..];
        with_both(
            [
                (WITHOUT_HOOK, BEFORE_PREVIOUS, &[][..]),
                (PREVIOUS, PREVIOUS, server_side),
            ],
            |(chart, image, options)| upgrade(argo, chart, image, options),
        )
    }),
    ("chart: lost volumes, and no Role", |argo| {
        let cases: [fn(&ArgoCd) -> Result<()>; 2] = [lose_volumes, live_without_role];
        with_both(cases, |case| case(argo))
    }),
    ("chart: a deleted Application, and no room", |argo| {
        let cases: [fn(&ArgoCd) -> Result<()>; 2] = [delete_application, lower_before_start];
        with_both(cases, |case| case(argo))
    }),
];

const VALUES: &str = "values.json";

fn prepare(argo: &ArgoCd, name: &str, values: &Value) -> Result<Application> {
    let app = Application::prepare(argo, name)?;
    copy_chart(&app)?;
    let required =
        json!({"image": {"repository": "mainstay"}, "tls": {"client": {"enabled": false}}});
    app.edit(VALUES, &required)?;
    app.edit(VALUES, values).map(|()| app)
}

fn copy_chart(app: &Application) -> Result<()> {
    let folder = app.repository.join("app");
    fs::remove_dir_all(&folder)?;
    copy_directory(&paths::checkout()?.join("charts/mainstay"), &folder)
}

fn helm_source() -> Value {
    json!({"source": {"helm": {"releaseName": "db", "valueFiles": ["/values.json"]}}})
}

fn create(app: &Application, more: &Value) -> Result<()> {
    let mut spec = helm_source();
    merge(&mut spec, more);
    app.create(&spec)
}

fn change(app: &Application, values: &Value) -> Result<()> {
    app.edit(VALUES, values)?;
    app.commit()
}

fn secrets(app: &Application) -> Result<[String; 2]> {
    Ok([
        app.secret("db-mainstay-root", "password")?,
        app.secret("db-mainstay-peer-tls", "ca.crt")?,
    ])
}

fn life(argo: &ArgoCd, options: &[&str]) -> Result<()> {
    let app = prepare(argo, &format!("life-{}", options.len()), &json!({}))?;
    create(&app, &json!({"syncPolicy": {"syncOptions": options}}))?;
    let (first_secrets, writer) = (secrets(&app)?, Writer::start(&app)?);
    app.commit()?;
    change(&app, &json!({"logLevel": "warn"}))?;
    change(&app, &json!({"replicaCount": 5}))?;
    app.revert()?;
    fs::remove_dir_all(app.repository.join("app/templates"))?;
    app.commit()?;
    app.kubectl.wait_deleted("statefulsets,pods")?;
    app.revert()?;
    app.force()?;
    ensure!(secrets(&app)? == first_secrets, "a Secret has changed");
    writer.finish(&app, 3)?;
    app.discard()
}

/// First the chart of the commit `chart` is upgraded, and then the image. Then the client's CA must sign a certificate, also
/// if Helm has generated it, as it does in the chart of [`WITHOUT_HOOK`]. The only member meets no other release.
fn upgrade(argo: &ArgoCd, chart: &str, image: &str, options: &[&str]) -> Result<()> {
    let values = json!({"replicaCount": 1, "image": {"tag": image}});
    let app = prepare(argo, &format!("older-{}", options.len()), &values)?;
    let older = tempfile::tempdir()?;
    release::extract(chart, &["charts/mainstay"], older.path())?;
    fs::remove_dir_all(app.repository.join("app"))?;
    copy_directory(
        &older.path().join("charts/mainstay"),
        &app.repository.join("app"),
    )?;
    create(&app, &json!({"syncPolicy": {"syncOptions": options}}))?;
    let (first_secrets, writer) = (secrets(&app)?, Writer::start(&app)?);
    copy_chart(&app)?;
    app.commit()?;
    change(&app, &json!({"image": {"tag": ""}}))?;
    writer.finish(&app, 1)?;
    change(&app, &json!({"tls": {"client": {"enabled": true}}}))?;
    let server = |key| app.secret("db-mainstay-server-tls", key);
    let (ca, certificate) = (server("ca.crt")?, server("tls.crt")?);
    app.force()?;
    ensure!(server("tls.crt")? == certificate, "a sync has renewed it");
    change(
        &app,
        &json!({"tls": {"client": {"extraHosts": ["db.example"]}}}),
    )?;
    let hosts = mainstay_transport::issue::hosts_of(&server("tls.crt")?).unwrap_or_default();
    ensure!(hosts.iter().any(|it| it == "db.example"), "{hosts:?}");
    ensure!(server("ca.crt")? == ca, "the CA for clients has changed");
    ensure!(secrets(&app)? == first_secrets, "a Secret has changed");
    app.discard()
}

/// Neither a lower count nor a new Job may hide that the data is lost.
fn lose_volumes(argo: &ArgoCd) -> Result<()> {
    let app = prepare(argo, "lost", &json!({}))?;
    create(&app, &json!({}))?;
    // Argo CD would create a deleted Job again, without a sync that could record this.
    let record = app
        .kubectl
        .field("configmap db-mainstay-earlier", "{.data.earlier}")?;
    ensure!(record.contains(r#""finished":"""#), "{record}");
    let kubectl = &app.kubectl;
    let lose = |ordinals: &[u32]| {
        for name in ordinals.iter().map(|it| format!("db-mainstay-{it}")) {
            kubectl.run(&format!("delete pvc member-{name} --wait=false"))?;
        }
        let pods = Vec::from_iter(ordinals.iter().map(|it| format!("db-mainstay-{it}")));
        kubectl.delete_pods_together(&pods)
    };
    lose(&[0, 1])?;
    app.edit(VALUES, &json!({"replicaCount": 1}))?;
    app.push()?;
    app.wait_failure()?;
    let replicas = kubectl.field("statefulset db-mainstay", "{.spec.replicas}")?;
    ensure!(
        replicas == "3",
        "the only member with data has lost its pod"
    );
    lose(&[2])?;
    app.edit(
        VALUES,
        &json!({"replicaCount": 3, "jobResources": {"requests": {"cpu": "51m"}}}),
    )?;
    app.push()?;
    let log = "logs -l app.kubernetes.io/component=init";
    kubectl.wait_until("the Job refuses", log, |log| log.contains("set init.again"))?;
    change(&app, &json!({"init": {"again": true}}))?;
    app.discard()
}

/// The alternative of the manual.
fn live_without_role(argo: &ArgoCd) -> Result<()> {
    let page = paths::read_page("docs/kubernetes/gitops.md#the-chart-without-the-operator")?;
    let blocks = manual::blocks(&page, "yaml");
    let block = |text: &str| {
        let found = blocks.iter().find(|block| block.contains(text));
        anyhow::Ok(serde_yaml::from_str::<Value>(
            found.context("no such block")?,
        )?)
    };
    let app = prepare(argo, "no-role", &block("rbac")?)?;
    app.edit(VALUES, &json!({"replicaCount": 1}))?;
    create(&app, &block("ignoreDifferences")?["spec"])?;
    let (first_secrets, writer) = (secrets(&app)?, Writer::start(&app)?);
    change(&app, &json!({"replicaCount": 3}))?;
    app.revert()?;
    app.force()?;
    ensure!(secrets(&app)? == first_secrets, "a Secret has changed");
    writer.finish(&app, 1)?;
    app.discard()
}

/// With tracking by label, Argo CD takes the claims for its own if the release has the name of the Application.
fn delete_application(argo: &ArgoCd) -> Result<()> {
    let track = |method: Value| {
        let data = json!({"data": {"application.resourceTrackingMethod": method}});
        argo.kubectl.patch("configmap argocd-cm", &data)
    };
    track("label".into())?;
    let values = json!({"replicaCount": 1, "fullnameOverride": "db-mainstay"});
    let app = prepare(argo, "deleted", &values)?;
    let release = json!({"source": {"helm": {"releaseName": app.name}}});
    create(&app, &release)?;
    let writer = Writer::start(&app)?;
    change(&app, &json!({"replicaCount": 3}))?;
    app.delete()?;
    app.edit(VALUES, &json!({"replicaCount": 1}))?;
    expect_error(create(&app, &release), "may have data")?;
    change(&app, &json!({"replicaCount": 3}))?;
    writer.finish(&app, 3)?;
    app.discard()?;
    track(Value::Null)
}

/// No cluster has been started, so no data can be lost.
fn lower_before_start(argo: &ArgoCd) -> Result<()> {
    let app = prepare(
        argo,
        "no-room",
        &json!({"resources": {"requests": {"cpu": "999"}}}),
    )?;
    app.begin(&helm_source())?;
    app.kubectl
        .wait_field("pod db-mainstay-2", "{.status.phase}", |it| it == "Pending")?;
    app.edit(
        VALUES,
        &json!({"replicaCount": 1, "resources": {"requests": {"cpu": "100m"}}}),
    )?;
    app.commit()?;
    app.discard()
}
