//! Restores work wherever the backup's volume is, and stop no member before the backup is known to be good.

use std::fs;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::PersistentVolume;
use serde_json::{Value, json};

use super::site::{A1, B1, MEMBERS, STABLE, Site};
use super::store::Store;
use super::writer::Writer;
use crate::chart::terminal::section;
use crate::objects::custom_resource;
use crate::operator::backups::{CLAIM, back_up, on_volume};
use crate::operator::cluster::expect_same_pods;
use crate::operator::plugin;
use crate::provisioner::{LOCAL_CLASS, ZONAL_CLASS, placement};
use crate::{WorkerName, Zone};

const KEY: &str = "state";
const SAVED: &str = "saved";
const LATER: &str = "later";

pub fn replace_zonal(site: &Site) -> Result<()> {
    replace_data(site, ZONAL_CLASS)
}

pub fn replace_local(site: &Site) -> Result<()> {
    replace_data(site, LOCAL_CLASS)
}

/// No node can mount both the backup's volume and that of the first member.
fn replace_data(site: &Site, class: &str) -> Result<()> {
    site.add_workers(&STABLE)?;
    let db = site.create_cluster("db", class, &json!({}))?;
    site.add_claim(CLAIM, class, away_from_first_member(&db)?)?;
    db.put(KEY, SAVED)?;
    for name in ["damaged", "good"] {
        back_up(&db.cluster, name, on_volume(name), "Retain")?;
    }
    damage(site, "damaged")?;
    db.put(KEY, LATER)?;
    let restore = |backup| {
        let arguments = ["--backup", backup, "--replace-data", "--yes"];
        plugin::run(&db.cluster, "restore", &arguments)
    };

    let (pods, writer) = (db.cluster.pods()?, Writer::start(site, &db)?);
    restore("damaged")?;
    let has_failed = |object: &Value| {
        let mut conditions = object["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        conditions.any(|condition| condition["reason"] == "RestoreFailed")
    };
    db.cluster.wait_until("the restore fails", has_failed)?;
    expect_same_pods(&pods, &db.cluster.pods()?)?;
    writer.finish_without_failures()?;

    restore("good")?;
    db.wait_value(KEY, SAVED)?;
    db.cluster.wait_ready(MEMBERS).map(drop)
}

fn away_from_first_member(store: &Store) -> Result<WorkerName> {
    let first = store.worker_of(&store.cluster.pod(0))?;
    Ok(if first == A1 { B1 } else { A1 })
}

/// Changes one byte in each file in this folder of the backups' volume.
fn damage(site: &Site, folder: &str) -> Result<()> {
    let claim = format!("pvc {CLAIM}");
    let name = site.kubectl.field(&claim, "{.spec.volumeName}")?;
    let volume: PersistentVolume =
        serde_json::from_value(site.kubectl.json(&format!("pv {name}"))?)?;
    for file in fs::read_dir(placement::directory_of(&site.folder, &volume).join(folder))? {
        let path = file?.path();
        let mut content = fs::read(&path)?;
        let middle = content.len() / 2;
        *content.get_mut(middle).context("the backup is empty")? ^= 1;
        fs::write(path, content)?;
    }
    Ok(())
}

/// The archiver keeps the volume attached to one of the three nodes of its zone. Other nodes there match the volume too.
pub fn beside_archiver(site: &Site) -> Result<()> {
    site.add_workers(&STABLE)?;
    let db = site.create_cluster("db", ZONAL_CLASS, &json!({}))?;
    site.add_claim(CLAIM, ZONAL_CLASS, A1)?;
    db.put(KEY, SAVED)?;
    let spec = json!({
        "cluster": "db", "schedule": "@weekly", "destination": on_volume("db"), "continuous": {"retention": "7d"},
    });
    let schedule = custom_resource("MainstayBackupSchedule", "nightly", &spec);
    site.kubectl.apply(&[schedule])?;
    site.kubectl
        .run("wait mbs/nightly --for=condition=Archiving --timeout=4m")?;
    // The scheduler prefers these, because they are emptier than the archiver's node.
    site.add_workers(&[Zone::A.worker(8), Zone::A.worker(9)])?;
    back_up(&db.cluster, "beside", on_volume("db"), "Retain")?;
    let writer = Writer::start(site, &db)?;

    for (name, source) in [
        ("from-archive", ["--archive", "nightly"]),
        ("from-backup", ["--backup", "beside"]),
    ] {
        let copy = site.cluster(name);
        plugin::run(&copy, "restore", &source)?;
        copy.wait_ready(MEMBERS)?;
        Store::of_operator(copy.clone())?.wait_value(KEY, SAVED)?;
        site.kubectl
            .run(&format!("delete msc {name} --wait=false"))?;
    }
    site.kubectl
        .run("wait mbs/nightly --for=condition=Archiving --timeout=1m")?;
    writer.finish_without_failures()
}

/// The commands of the chart's guide, with local volumes. Two of the three members cannot mount the backup.
pub fn with_chart(site: &Site) -> Result<()> {
    site.add_workers(&STABLE)?;
    let backup = json!({"backup": {"enabled": true, "storageClass": LOCAL_CLASS}});
    let (chart, terminal) = site.install_chart(LOCAL_CLASS, &backup)?;
    chart.put(KEY, SAVED)?;
    let [save] = section("chart.md", "Back up to a volume")?;
    let log = terminal.run(&format!("{save}echo $BACKUP"))?;
    let file = log.lines().last().context("no backup")?;
    chart.put(KEY, LATER)?;

    let [trial, restore] = section("chart.md", "Restore from a volume")?;
    let (trial, nodes) = (trial.trim_end(), site.node_selector());
    terminal.run(&format!(
        "BACKUP={file}
        {trial} --set persistence.storageClass={LOCAL_CLASS} --set-json 'nodeSelector={nodes}'
        {restore}"
    ))?;
    chart.wait_members()?;
    chart.wait_value(KEY, SAVED)
}
