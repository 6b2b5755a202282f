//! Volumes that grow, a volume that becomes full, and a StorageClass that does not allow expansion.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use mainstay_chaos::convert;
use mainstay_harness::process::wait_until;
use rand::distr::{Alphanumeric, SampleString};
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::operator::cluster::{Cluster, expect_same_pods};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::{content, plugin, times};
use crate::provisioner;

/// A volume size that is larger than the default of `Cluster::apply`.
const LARGER: &str = "512Mi";
const LARGER_BYTES: u64 = 512 << 20;
/// How many MiB the test tries to write: more than the default volume size of `Cluster::apply`.
const MIB_TO_WRITE: u32 = 300;
const FILL_TIME: Duration = Duration::from_secs(240);

/// All claims grow while the pods run, and members that are added later get volumes of the new size.
pub fn grow(cluster: &Cluster) -> Result<()> {
    let before = cluster.pods()?;
    let since = Instant::now();
    cluster.patch(&json!({"storage": {"size": LARGER}}))?;
    cluster.wait_ready(3)?;
    times::record("three volumes grown", since.elapsed());
    check_size(cluster)?;
    expect_same_pods(&before, &cluster.pods()?)
}

/// Clients fill a volume that does not grow automatically. The member refuses writes, and the status reports the reason.
/// After the user raises the size, the cluster is ready.
pub fn fill_volume(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "full");
    let storage = json!({"storageClassName": provisioner::SIZED_CLASS});
    cluster.apply_and_wait(1, &json!({"storage": storage}))?;
    plugin::check_healthy(&cluster)?;
    content::put(&cluster, "first", "written before the disk was full")?;
    // The value is random, because the database compresses repetitive text. Such text would need little space
    // on the volume, so the quota would be exceeded before the volume is full.
    let value = Alphanumeric.sample_string(&mut rand::rng(), 1 << 20);
    let mut number = 0;
    // After a refusal, the member can free some space of its log.
    wait_until("the status reports the full volume", FILL_TIME, || {
        content::with_connection(&cluster, async |connection| {
            while number < MIB_TO_WRITE {
                let put = convert::put(&format!("more/{number}"), &value, 0, false);
                match connection.kv().put(put).await {
                    Ok(_) => number += 1,
                    Err(status) if status.message().contains("space exceeded") => return Ok(()),
                    Err(status) => return Err(status.into()),
                }
            }
            bail!("writing {MIB_TO_WRITE} MiB to a volume of 256 MiB succeeded")
        })?;
        let reasons = cluster.field("msc", cluster.name, "{.status.conditions[*].reason}")?;
        Ok(reasons.contains("VolumeFull"))
    })?;
    cluster.wait_condition("Degraded", "VolumeFull", &["full-0", "storage.maxSize"])?;
    plugin::check_full_volume(&cluster)?;
    cluster.patch(&json!({"storage": {"size": LARGER}}))?;
    let took = cluster.wait_ready(1)?;
    times::record("full volume enlarged to member ready", took);
    Etcdctl::open(&cluster)?.expect_value("first", "written before the disk was full")?;
    cluster.delete()
}

/// Returns an error if a claim or the StatefulSet's claim template does not have the larger size.
fn check_size(cluster: &Cluster) -> Result<()> {
    let path = "{range .items[*]}{.status.capacity.storage}{\"\\n\"}{end}";
    let sizes = cluster.kubectl.field(&cluster.all("pvc"), path)?;
    let is_larger = |size: &str| size == LARGER || size == LARGER_BYTES.to_string();
    let are_larger = !sizes.is_empty() && sizes.lines().all(is_larger);
    ensure!(are_larger, "the sizes of the volumes are {sizes:?}");
    let path = "{.spec.volumeClaimTemplates[0].spec.resources.requests.storage}";
    let size = cluster.field("statefulset", cluster.name, path)?;
    ensure!(is_larger(&size), "the claim template has {size}");
    Ok(())
}

/// The StorageClass does not allow expansion, and the status reports this. After the user allows expansion in
/// this class, the volume grows.
pub fn check_expansion_not_allowed(cluster: &Cluster, class: &str) -> Result<()> {
    cluster.patch(&json!({"storage": {"size": LARGER}}))?;
    let expected = ["data-classless-0", "set allowVolumeExpansion"];
    cluster.wait_condition("Degraded", "GrowthRefused", &expected)?;
    let class = format!("storageclass {class}");
    let change = json!({"allowVolumeExpansion": true});
    cluster.kubectl.patch(&class, &change)?;
    cluster.wait_ready(1)?;
    check_size(cluster)
}
