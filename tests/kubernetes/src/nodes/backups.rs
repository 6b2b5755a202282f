//! A node loses power while it takes the scheduled backups of the operator and of the chart. Later backups must still start.

use anyhow::Result;
use rand::distr::{Alphanumeric, SampleString};
use serde_json::{Value, json};

use super::site::{B1, STABLE, Site};
use super::store::Store;
use crate::objects::{custom_resource, items};
use crate::operator::backups::{CLAIM, on_volume};
use crate::operator::cluster::condition;
use crate::provisioner::ZONAL_CLASS;
use crate::{WorkerName, Zone};

const VICTIM: WorkerName = Zone::B.worker(5);
const CLAIM_OF_CHART: &str = "backups-of-chart";
const EVERY_MINUTE: &str = "* * * * *";
/// With this many values of this size, a backup on a slow worker lasts for minutes.
const VALUES: usize = 12;
const VALUE_BYTES: usize = 1_000_000;
const JOBS_OF_CHART: &str =
    "jobs -l app.kubernetes.io/instance=shop,app.kubernetes.io/component=backup";
/// The taint that the status advises for a node that is off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";

pub fn lose_node(site: &Site) -> Result<()> {
    site.add_workers(&STABLE)?;
    site.add_claim(CLAIM, ZONAL_CLASS, B1)?;
    site.add_claim(CLAIM_OF_CHART, ZONAL_CLASS, B1)?;
    let db = site.create_cluster("db", ZONAL_CLASS, &json!({}))?;
    let backup = json!({"enabled": true, "existingClaim": CLAIM_OF_CHART, "schedule": "@yearly", "timeoutSeconds": 90});
    let (chart, _terminal) = site.install_chart(ZONAL_CLASS, &json!({"backup": backup}))?;
    fill(&db)?;
    fill(&chart)?;

    start_backups_on_victim(site)?;
    site.workers.switch_off(VICTIM)?;
    site.add_workers(&[B1])?;

    let kubectl = &site.kubectl;
    let old_jobs = kubectl.json(JOBS_OF_CHART)?;
    let old_jobs = Vec::from_iter(items(&old_jobs).map(|job| job["metadata"]["uid"].clone()));
    let names_node = |backup: &Value| {
        backup["status"]
            .to_string()
            .contains(&format!("node {VICTIM}"))
    };
    let has_phase = |backup: &Value, phase: &str| backup["status"]["phase"] == phase;
    kubectl.wait_json("the backup fails, and names the node", "mbk", |list| {
        items(list).any(|backup| has_phase(backup, "Failed") && names_node(backup))
    })?;
    // The volumes are still attached to the dead node.
    kubectl.wait_json("the next backup names the next step", "mbk", |list| {
        let mut waiting = items(list).filter(|backup| !has_phase(backup, "Failed"));
        waiting.any(|backup| names_node(backup) && backup.to_string().contains(OUT_OF_SERVICE))
    })?;
    kubectl.wait_json("the chart starts a later Job", JOBS_OF_CHART, |list| {
        items(list).any(|job| !old_jobs.contains(&job["metadata"]["uid"]))
    })?;

    kubectl.run(&format!("taint node {VICTIM} {OUT_OF_SERVICE}"))?;
    kubectl.wait_json("a later backup is complete", "mbk", |list| {
        items(list).any(|backup| has_phase(backup, "Complete"))
    })?;
    kubectl.wait_json(
        "a later backup of the chart is complete",
        JOBS_OF_CHART,
        |list| items(list).any(|job| condition(job, "Complete")["status"] == "True"),
    )?;
    Ok(())
}

/// The values are random, so compression does not shorten the backup.
fn fill(store: &Store) -> Result<()> {
    (0..VALUES).try_for_each(|number| {
        let value = Alphanumeric.sample_string(&mut rand::rng(), VALUE_BYTES);
        store.put(&format!("large/{number}"), &value)
    })
}

/// Returns while both backups run. Their volumes are in the victim's zone, whose other worker takes no pod.
fn start_backups_on_victim(site: &Site) -> Result<()> {
    site.add_workers(&[VICTIM])?;
    site.avoid_worker(B1)?;
    site.workers.set_slow(VICTIM, true)?;
    let spec = json!({"cluster": "db", "schedule": EVERY_MINUTE, "destination": on_volume("db")});
    let schedule = custom_resource("MainstayBackupSchedule", "often", &spec);
    site.kubectl.apply(&[schedule])?;
    let often = json!({"spec": {"schedule": EVERY_MINUTE}});
    site.kubectl.patch("cronjob shop-etcd-backup", &often)?;
    let pods = format!("pods --field-selector=spec.nodeName={VICTIM}");
    let both_run = |list: &Value| {
        let writes_to = |claim| items(list).any(|pod| is_working(pod) && has_claim(pod, claim));
        writes_to(CLAIM) && writes_to(CLAIM_OF_CHART)
    };
    site.kubectl
        .wait_json("both backups run", &pods, both_run)
        .map(drop)
}

fn has_claim(pod: &Value, claim: &str) -> bool {
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    volumes.any(|volume| volume["persistentVolumeClaim"]["claimName"] == claim)
}

fn is_working(pod: &Value) -> bool {
    let lists =
        ["initContainerStatuses", "containerStatuses"].map(|list| pod["status"][list].as_array());
    let mut containers = lists.into_iter().flatten().flatten();
    containers.any(|container| container["state"]["running"].is_object())
}
