//! The production sample never puts a quorum into one zone, even if only that zone has a free node.

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use xtask::paths;

use super::site::{STABLE, Site};
use crate::objects::items;
use crate::operator::cluster::{condition, is_ready, merge};
use crate::{WorkerName, Zone};

const MEMBERS: u32 = 5;

pub fn place_sample(site: &Site) -> Result<()> {
    let cordoned = Zone::B.worker(2);
    site.add_workers(&STABLE)?;
    site.add_workers(&[Zone::A.worker(2), Zone::A.worker(3), cordoned])?;
    site.kubectl.run(&format!("cordon {cordoned}"))?;
    site.kubectl.apply(&sample(site)?)?;
    let cluster = site.cluster("orders");
    let pods = cluster.all("pods");

    let is_unschedulable =
        |pod: &Value| condition(pod, "PodScheduled")["reason"] == "Unschedulable";
    let placed = site
        .kubectl
        .wait_json("the scheduler has seen all pods", &pods, |list| {
            let seen = items(list).filter(|pod| worker_of(pod).is_some() || is_unschedulable(pod));
            seen.count() == MEMBERS as usize
        })?;
    expect_in_zones(&placed, [2, 1, 1])?;
    cluster.wait_until("the status says that a pod has no node", |object| {
        !is_ready(object)
            && object["status"]["conditions"]
                .to_string()
                .contains("topology spread")
    })?;

    site.kubectl.run(&format!("uncordon {cordoned}"))?;
    cluster.wait_ready(MEMBERS)?;
    expect_in_zones(&site.kubectl.json(&pods)?, [2, 2, 1])?;
    let resource = cluster.get()?;
    let colocated = condition(&resource, "Colocated");
    ensure!(colocated["status"] == "False", "{colocated}");
    Ok(())
}

/// The sample, for the workers of this story. They are too small for its requests.
fn sample(site: &Site) -> Result<Vec<Value>> {
    let text = std::fs::read_to_string(paths::checkout()?.join("deploy/samples/production.yaml"))?;
    let spec = json!({
        "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}},
        "scheduling": {"nodeSelector": site.node_selector()},
    });
    let mut objects = Vec::new();
    for document in serde_yaml::Deserializer::from_str(&text) {
        let mut object = Value::deserialize(document)?;
        if object["kind"] == "MainstayCluster" {
            merge(&mut object["spec"], &spec);
        }
        objects.push(object);
    }
    Ok(objects)
}

fn worker_of(pod: &Value) -> Option<WorkerName> {
    pod["spec"]["nodeName"].as_str()?.parse().ok()
}

fn expect_in_zones(pods: &Value, expected: [usize; 3]) -> Result<()> {
    let workers = Vec::from_iter(items(pods).filter_map(worker_of));
    let found = Zone::ALL.map(|zone| workers.iter().filter(|it| it.zone == zone).count());
    ensure!(
        found == expected,
        "the zones have {found:?} members instead of {expected:?}"
    );
    Ok(())
}
