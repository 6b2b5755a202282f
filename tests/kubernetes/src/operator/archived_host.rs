//! A host of stores with an archive is lost.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::manual;
use serde_json::json;
use xtask::paths;

use super::cluster::{Cluster, LIMIT};
use super::etcdctl::Etcdctl;
use super::scenarios::manual::run_commands;
use super::{s3, times};
use crate::kubectl::{Kubectl, wait_output};
use crate::objects::{custom_resource, restricted_namespace};

const TEAMS: [&str; 3] = ["team-a", "team-b", "team-c"];
const SECRET: &str = "control-plane-etcd";
const LOSS_MAX: Duration = Duration::from_secs(10);
const IN_ARCHIVER: &str = "exec deployment/nightly-archiver -- mainstay-operator agent archive";

/// The cluster `db` with a store for each team, and the schedule of the manual. `folder` gets their manifests.
fn create(kubectl: &Kubectl, namespace: &str, folder: &Path) -> Result<Cluster> {
    let page = paths::read_page("docs/kubernetes/backups.md#continuous-backup")?;
    let (files, commands) = (manual::blocks(&page, "yaml"), manual::blocks(&page, "sh"));
    let ([schedule, ..], [start, ..]) = (&files[..], &commands[..]) else {
        bail!("the page has other blocks than this test runs");
    };
    kubectl.apply(&Vec::from_iter(
        [namespace]
            .into_iter()
            .chain(TEAMS)
            .map(restricted_namespace),
    ))?;
    let host = Cluster::in_namespace(kubectl, namespace, "db");
    host.kubectl.apply(&[s3::claim("backups")])?;
    host.set_password("db-root", "root's own")?;
    host.apply_and_wait(
        3,
        &json!({"auth": {"rootSecret": {"name": "db-root"}}, "stores": {"namespaces": TEAMS}}),
    )?;
    for team in TEAMS {
        let spec = json!({"cluster": "db", "clusterNamespace": namespace, "certificate": {"secretName": SECRET}});
        kubectl.in_namespace(team).apply(&[custom_resource(
            "MainstayStore",
            "control-plane",
            &spec,
        )])?;
        kubectl
            .in_namespace(team)
            .run("wait mainstaystores --all --for=condition=Ready --timeout=120s")?;
    }
    fs::write(
        folder.join("db.yaml"),
        host.kubectl.output("get msc db -o=yaml")?,
    )?;
    fs::write(folder.join("nightly.yaml"), schedule)?;
    run_commands(&host, folder, start).map(|_| host)
}

fn remove(host: &Cluster) -> Result<()> {
    host.kubectl.run(&format!(
        "delete namespace {} --timeout=120s",
        TEAMS.join(" ")
    ))?;
    host.kubectl.run("delete mbs,msc --all --timeout=120s")?;
    host.kubectl
        .run(&format!("delete namespace {} --wait=false", host.namespace))
}

fn connect(host: &Cluster) -> Result<Vec<Etcdctl>> {
    let of_team = |team| {
        Etcdctl::for_address(
            &Cluster::in_namespace(&host.kubectl, team, "db"),
            SECRET,
            host.client_address()?,
        )
    };
    TEAMS.into_iter().map(of_team).collect()
}

/// The host and its volumes are deleted under writes, and the commands of "After a disaster" bring it back.
pub fn lose(kubectl: &Kubectl) -> Result<()> {
    let commands = manual::blocks(
        &paths::read_page("docs/continuous-backup.md#after-a-disaster")?,
        "sh",
    );
    let [_, _, _, keep_ca, restore, check, one_store, _] = &commands[..] else {
        bail!("the page has other blocks than this test runs");
    };
    let folder = tempfile::tempdir()?;
    let host = create(kubectl, "lost-host", folder.path())?;
    let run = |script: &str| run_commands(&host, folder.path(), script);
    run(keep_ca)?;
    let (mut tenants, mut writes, began) = (connect(&host)?, Vec::new(), Instant::now());
    std::thread::scope(|scope| {
        let mut deletion = None;
        while tenants
            .iter()
            .all(|tenant| tenant.try_put("k", &writes.len().to_string()))
            || deletion.is_none()
        {
            writes.push(Instant::now());
            if deletion.is_none() && began.elapsed() > LOSS_MAX {
                deletion = Some(scope.spawn(|| host.delete()));
            }
        }
        deletion
            .context("no deletion")?
            .join()
            .ok()
            .context("the deletion panicked")?
    })?;
    run(&format!("{restore}{check}"))?;

    let last = writes.last().context("no write succeeded")?;
    for (team, tenant) in TEAMS.iter().zip(&mut tenants) {
        tenant.redirect(host.client_address()?)?;
        let found = wait_output(
            team,
            LIMIT,
            || tenant.run(&["get", "k", "--print-value-only"]),
            |_| true,
        )?;
        let number: usize = found
            .trim()
            .parse()
            .with_context(|| format!("all writes of {team} are lost"))?;
        let lost = writes
            .get(number)
            .map_or(Duration::ZERO, |time| *last - *time);
        times::record("writes of a store lost with its host", lost);
        ensure!(lost <= LOSS_MAX, "{team} has lost the writes of {lost:?}");
        tenant.put("k", "after the disaster")?;
    }
    wait_archived(&host, "after the disaster")?;
    run(one_store)?;
    ensure!(fs::metadata(folder.path().join("store.db"))?.len() > 0);
    host.kubectl.run(&format!("{IN_ARCHIVER} verify"))?;
    remove(&host)
}

fn wait_archived(host: &Cluster, value: &str) -> Result<()> {
    let get = format!("{IN_ARCHIVER} history k --store=team-c.control-plane --timeline=2");
    let has_value = |history: &str| history.contains(&format!("put {} bytes", value.len()));
    host.kubectl
        .wait_until("the last write is archived", &get, has_value)
        .map(drop)
}
