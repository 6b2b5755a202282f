//! Nodes are drained, and then rebooted, replaced or erased. No write may fail.

use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::site::{A1, B1, MEMBERS, Site};
use super::store::Store;
use super::writer::Writer;
use crate::chart::terminal::section;
use crate::operator::cluster::condition;
use crate::operator::times;
use crate::provisioner::{LOCAL_CLASS, ZONAL_CLASS};
use crate::{WorkerName, Zone};

/// Each node is drained and rebooted, first that of the leaders. In zone a, the members and their volumes move to a second node.
pub fn reboot_nodes(site: &Site) -> Result<()> {
    let [first, second, third] = Zone::ALL.map(|zone| zone.worker(4));
    let spare = Zone::A.worker(5);
    site.add_workers(&[first, second, third])?;
    let db = site.create_cluster("db", ZONAL_CLASS, &json!({}))?;
    let (chart, _terminal) = site.install_chart(ZONAL_CLASS, &json!({}))?;
    site.add_workers(&[spare])?;
    db.lead_from(first)?;
    chart.lead_from(first)?;
    let claims = || site.kubectl.field("pvc", "{.items[*].metadata.uid}");
    let old_claims = claims()?;
    let writers = [Writer::start(site, &db)?, Writer::start(site, &chart)?];

    for worker in [first, spare, second, third] {
        site.drain(worker)?;
        site.workers.switch_off(worker)?;
        site.workers.switch_on(&[worker])?;
        site.kubectl.run(&format!("uncordon {worker}"))?;
    }
    db.cluster.wait_ready(MEMBERS)?;
    chart.wait_members()?;
    ensure!(claims()? == old_claims, "a member has got a new volume");
    let mut writers = writers.into_iter();
    writers.try_for_each(Writer::finish_without_failures)
}

/// An upgrade of nodes with local disks: a new node joins, and an old one is drained and deleted. The operator has its default
/// waits, which are longer than the time limit here. The chart needs the step of its guide.
pub fn replace_nodes(site: &Site) -> Result<()> {
    let (old_number, new_number) = (6, 7);
    site.add_workers(&Zone::ALL.map(|zone| zone.worker(old_number)))?;
    let db = site.create_cluster("db", LOCAL_CLASS, &json!({}))?;
    let (chart, terminal) = site.install_chart(LOCAL_CLASS, &json!({}))?;
    db.lead_from(Zone::A.worker(old_number))?;
    chart.lead_from(Zone::A.worker(old_number))?;
    let writers = [Writer::start(site, &db)?, Writer::start(site, &chart)?];
    let [repair] = section("chart.md", "A lost volume")?;

    for zone in Zone::ALL {
        let (old, new) = (zone.worker(old_number), zone.worker(new_number));
        let (member, member_of_chart) = (Member::on(&db, old)?, chart.pod_on(old)?);
        site.add_workers(&[new])?;
        site.drain(old)?;
        delete_node(site, old)?;
        let since = Instant::now();
        member.wait_replaced(&db)?;
        times::record("a member of a deleted node is replaced", since.elapsed());
        terminal.run(&repair.replace(&chart.cluster.pod(0), &member_of_chart))?;
    }
    let cluster = db.cluster.get()?;
    let colocated = condition(&cluster, "Colocated");
    ensure!(colocated["status"] == "False", "{colocated}");
    let mut writers = writers.into_iter();
    writers.try_for_each(Writer::finish_without_failures)
}

/// A node is drained, and returns under its name with an empty disk. Its old volume still matches it, but cannot be mounted.
pub fn return_empty(site: &Site) -> Result<()> {
    let victim = Zone::C.worker(2);
    site.add_workers(&[A1, B1, victim])?;
    let short_wait = json!({"recovery": {"replaceAfterSeconds": 60}});
    let db = site.create_cluster("db", LOCAL_CLASS, &short_wait)?;
    let member = Member::on(&db, victim)?;
    let writer = Writer::start(site, &db)?;

    site.drain(victim)?;
    db.expect_reported(victim)?;
    delete_node(site, victim)?;
    site.add_workers(&[victim])?;
    member.wait_replaced(&db)?;
    db.pod_on(victim)?;
    let allows_drain = |budget: &Value| budget["status"]["disruptionsAllowed"] == 1;
    site.kubectl
        .watch_until("the next drain is allowed", "pdb db", allows_drain)?;
    writer.finish_without_failures()
}

fn delete_node(site: &Site, worker: WorkerName) -> Result<()> {
    site.workers.wipe(worker)?;
    site.kubectl.run(&format!("delete node {worker}"))
}

/// The pod of a member before a drain.
struct Member {
    pod: String,
    uid: String,
}

impl Member {
    fn on(store: &Store, worker: WorkerName) -> Result<Member> {
        let pod = store.pod_on(worker)?;
        let uid = store.cluster.field("pod", &pod, "{.metadata.uid}")?;
        Ok(Member { pod, uid })
    }

    fn wait_replaced(&self, store: &Store) -> Result<()> {
        let cluster = &store.cluster;
        cluster.wait_pod_replaced(&self.pod, &self.uid, MEMBERS)
    }
}
