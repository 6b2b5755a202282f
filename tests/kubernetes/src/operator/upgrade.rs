//! The operator of the previous release runs clusters of three releases. Then this operator takes them to this release.

use anyhow::{Result, ensure};
use mainstay_harness::stage::Stage;
use mainstay_intent::reason::OLDER_MEMBER;
use serde_json::json;
use tempfile::TempPath;
use xtask::release::{self, BEFORE_PREVIOUS, FIRST, PREVIOUS};

use super::cluster::{Cluster, expect_same_pods};
use super::content::{self, Content};
use super::etcdctl::Etcdctl;
use super::install::Release;
use super::load::Load;
use super::plugin;
use crate::image;
use crate::kubectl::Kubectl;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const MEMBERS: u32 = 3;
/// A user that has got a certificate from the previous operator, in a cluster without authentication.
const USER: &str = "application";
const USER_SECRET: &str = "application-tls";

/// The operator would refuse a rollout from the version of [`BEFORE_PREVIOUS`]. So that tag is no version, and only the
/// members notice.
fn tag(commit: &str) -> Result<String> {
    Ok(match commit {
        BEFORE_PREVIOUS => commit.to_owned(),
        _ => format!("{}-{commit}", release::version(commit)?),
    })
}

pub fn write_images() -> Result<Vec<TempPath>> {
    let programs = [
        (PREVIOUS, "mainstay-operator"),
        (PREVIOUS, "mainstay"),
        (BEFORE_PREVIOUS, "mainstay"),
        (FIRST, "mainstay"),
    ];
    let write = |(commit, name)| {
        image::program(name, &tag(commit)?, &release::program(commit, name)?)?.write_temporary()
    };
    programs.into_iter().map(write).collect()
}

pub fn install_previous(operator: &Release) -> Result<()> {
    operator.install_older(PREVIOUS, &tag(PREVIOUS)?)
}

pub fn add_cases(installed: &Stage<Kubectl>, operator: Release) {
    let to_upgrade = operator.clone();
    let upgraded = installed.step("upgrade the operator", move |kubectl| {
        upgrade_operator(kubectl, &to_upgrade)
    });
    upgraded.case("an issued certificate keeps working", |[it, ..]| {
        keep_certificate(it)
    });
    upgraded.case("the previous release rolls, and goes back", |[it, ..]| {
        roll_and_go_back(it)
    });
    upgraded.case("a stuck rollout has two ways out", |[_, it, _]| {
        leave_stuck_rollout(it)
    });
    upgraded.case("the first release skips versions", |[.., it]| {
        skip_versions(it)
    });
    upgraded.case("the operator is rolled back", move |[cluster, ..]| {
        let pods = cluster.pods()?;
        operator.replace_pods(Release::roll_back)?;
        wait_reconciled(cluster, 602)?;
        expect_same_pods(&pods, &cluster.pods()?)?;
        cluster.delete()
    });
}

/// Returns the clusters, the newest release first. The new operator restarts none of their members.
fn upgrade_operator(kubectl: &Kubectl, operator: &Release) -> Result<[Cluster; 3]> {
    let clusters = ["previous", "before-previous", "first"].map(|name| Cluster::new(kubectl, name));
    let mut pods = Vec::new();
    for (cluster, commit) in clusters.iter().zip([PREVIOUS, BEFORE_PREVIOUS, FIRST]) {
        cluster.apply_and_wait(MEMBERS, &json!({"version": tag(commit)?}))?;
        pods.push(cluster.pods()?);
    }
    let [previous, ..] = &clusters;
    let user = previous.user(USER);
    user.apply(json!({"certificate": {"secretName": USER_SECRET}, "acceptFullAccess": true}))?;
    user.wait_not_ready("AuthDisabled", "")?;
    let certificate = previous.secret(USER_SECRET)?;
    operator.replace_pods(|operator| operator.apply_chart("upgrade"))?;
    // Like a user from before this field, it now has a certificate but no consent.
    user.apply(json!({"certificate": {"secretName": USER_SECRET}}))?;
    user.wait_not_ready("AuthDisabled", "spec.acceptFullAccess")?;
    ensure!(
        previous.secret(USER_SECRET)? == certificate,
        "the Secret of the user has changed"
    );
    for (cluster, pods) in clusters.iter().zip(pods) {
        wait_reconciled(cluster, 601)?;
        expect_same_pods(&pods, &cluster.pods()?)?;
    }
    Ok(clusters)
}

/// Changes a field that is not in the pods' template. Only the present operator can report on that generation of the spec.
fn wait_reconciled(cluster: &Cluster, new_seconds: u32) -> Result<()> {
    cluster.patch(&json!({"recovery": {"replaceAfterSeconds": new_seconds}}))?;
    cluster.wait_ready(MEMBERS).map(drop)
}

fn keep_certificate(cluster: &Cluster) -> Result<()> {
    // Not a write: the next case checks the history of this cluster from its first revision.
    let read = || Etcdctl::with_secret(cluster, USER_SECRET)?.run(&["get", "key"]);
    read()?;
    let user = cluster.user(USER);
    cluster
        .kubectl
        .run(&format!("delete secret {USER_SECRET}"))?;
    user.wait_not_ready("AuthDisabled", "no certificate is issued")?;
    user.apply(json!({"certificate": {"secretName": USER_SECRET}, "acceptFullAccess": true}))?;
    user.wait_not_ready("AuthDisabled", "")?;
    read()?;
    user.delete()
}

fn roll_and_go_back(cluster: &Cluster) -> Result<()> {
    let mut load = Load::start(cluster)?;
    load.wait_write()?;
    for (name, version) in [("upgrade", VERSION), ("way back", &tag(PREVIOUS)?)] {
        load.during(name, || {
            cluster.patch(&json!({"version": version}))?;
            wait_runs(cluster, version)
        })?;
        load.wait_write()?;
    }
    load.finish().map(drop)
}

fn leave_stuck_rollout(cluster: &Cluster) -> Result<()> {
    let (old, members) = (tag(BEFORE_PREVIOUS)?, identities(cluster)?);
    content::put(cluster, "before", "value")?;
    let get_stuck = |key: &str| {
        cluster.patch(&json!({"version": VERSION}))?;
        cluster.wait_condition("Stalled", "OlderMember", &[OLDER_MEMBER, "spec.hibernated"])?;
        plugin::expect(cluster, "doctor", &[OLDER_MEMBER, r#""hibernated":true"#])?;
        // The new member lacks this write.
        content::put(cluster, key, "value")?;
        expect_pods(cluster, VERSION, 1)?;
        Content::read(cluster)
    };
    let written = get_stuck("cancelled")?;
    cluster.patch(&json!({"version": old}))?;
    wait_runs(cluster, &old)?;
    ensure!(Content::read(cluster)? == written, "the keys have changed");

    let written = get_stuck("finished")?;
    stop_and_start(cluster, VERSION)?;
    ensure!(Content::read(cluster)? == written, "the keys have changed");
    ensure!(identities(cluster)? == members, "a member was replaced");
    cluster.delete()
}

fn skip_versions(cluster: &Cluster) -> Result<()> {
    content::fill(cluster)?;
    let written = Content::read(cluster)?;
    let (pods, members) = (cluster.pods()?, identities(cluster)?);
    cluster.patch(&json!({"version": VERSION}))?;
    cluster.wait_condition("Degraded", "VersionRefused", &["spec.hibernated"])?;
    expect_same_pods(&pods, &cluster.pods()?)?;
    cluster.patch(&json!({"version": tag(FIRST)?}))?;
    cluster.wait_ready(MEMBERS)?;

    stop_and_start(cluster, VERSION)?;
    ensure!(Content::read(cluster)? == written, "the keys have changed");
    ensure!(identities(cluster)? == members, "a member was replaced");
    cluster.delete()
}

fn stop_and_start(cluster: &Cluster, version: &str) -> Result<()> {
    cluster.patch(&json!({"hibernated": true, "version": version}))?;
    cluster.wait_until("the cluster is hibernated", |object| {
        object["status"]["phase"] == "Hibernated"
    })?;
    cluster.patch(&json!({"hibernated": false}))?;
    wait_runs(cluster, version)
}

fn wait_runs(cluster: &Cluster, version: &str) -> Result<()> {
    cluster.wait_until(&format!("the version is {version}"), |object| {
        object["status"]["version"] == version
    })?;
    cluster.wait_ready(MEMBERS)?;
    expect_pods(cluster, version, MEMBERS)
}

/// Exactly `count` pods must have this version.
fn expect_pods(cluster: &Cluster, version: &str, count: u32) -> Result<()> {
    let path = "{.items[*].spec.containers[0].image}";
    let images = cluster.kubectl.field(&cluster.all("pods"), path)?;
    let found = images.split(' ').filter(|image| image.ends_with(version));
    ensure!(found.count() == count as usize, "the pods run {images}");
    Ok(())
}

/// The ids of the cluster and of its members.
fn identities(cluster: &Cluster) -> Result<String> {
    let path = "{.status.clusterID} {.status.members[*].id}";
    cluster.field("msc", cluster.name, path)
}
