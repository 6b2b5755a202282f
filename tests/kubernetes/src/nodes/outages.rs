//! One lost node or zone costs seconds. Kubernetes and the operator have their default timeouts.

use std::time::Duration;

use anyhow::{Result, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::site::{A1, C1, MEMBERS, STABLE, Site};
use super::store::Store;
use super::writer::{Clients, Writer};
use crate::operator::cluster::{expect_same_pods, is_ready};
use crate::operator::install;
use crate::provisioner::{LOCAL_CLASS, ZONAL_CLASS};
use crate::{WorkerName, Zone};

/// The Services of the operator's clusters must serve again after this time.
const OUTAGE_LIMIT: Duration = Duration::from_secs(60);
/// The chart's Service has a dead member until Kubernetes notices, and gRPC gives a connection attempt 20 s.
const CHART_OUTAGE_LIMIT: Duration = Duration::from_secs(90);
/// After this many writes of new clients, a dead member behind the Service would hardly have gone unnoticed.
const VISITS: usize = 20;
/// The time that the operator gets to move the leadership away from a pod that has become unready.
const HANDOVER_LIMIT: Duration = Duration::from_secs(20);

pub fn lose_power(site: &Site) -> Result<()> {
    let workers = &site.workers;
    survive(
        site,
        |worker| workers.switch_off(worker),
        |worker| workers.switch_on(&[worker]),
    )
}

pub fn cut_zone(site: &Site) -> Result<()> {
    let workers = &site.workers;
    survive(
        site,
        |worker| workers.cut(worker.zone),
        |worker| workers.heal(worker.zone),
    )
}

/// The fault hits the worker with the active operator. It has the leaders of `db` and of the chart, and a follower of `local`.
fn survive(
    site: &Site,
    fail: impl Fn(WorkerName) -> Result<()>,
    repair: impl Fn(WorkerName) -> Result<()>,
) -> Result<()> {
    site.add_workers(&STABLE)?;
    let db = site.create_cluster("db", ZONAL_CLASS, &json!({}))?;
    let local = site.create_cluster("local", LOCAL_CLASS, &json!({}))?;
    let (chart, _terminal) = site.install_chart(ZONAL_CLASS, &json!({}))?;
    let victim = worker_of_operator(site)?;
    lead_with_label(&db, victim)?;
    lead_with_label(&local, if victim == A1 { C1 } else { A1 })?;
    chart.lead_from(victim)?;

    let staying = [
        Writer::start(site, &db)?,
        Writer::start_at(site, &db, "db-leader", Clients::Staying(1))?,
        Writer::start(site, &local)?,
    ];
    let visiting = [
        Writer::start_at(site, &db, "db-client", Clients::Visiting)?,
        Writer::start_at(site, &db, "db-leader", Clients::Visiting)?,
    ];
    let of_chart = Writer::start(site, &chart)?;

    fail(victim)?;
    let since = Timestamp::now();
    let judge = || {
        for writer in &visiting {
            writer.wait_writes_after(since + OUTAGE_LIMIT, VISITS)?;
            writer.expect_recovery(site, since, OUTAGE_LIMIT)?;
        }
        staying.iter().try_for_each(Writer::wait_served)?;
        of_chart.wait_served()?;
        db.expect_reported(victim)?;
        local.expect_reported(victim)
    };
    // The next story needs the worker, also after a failure.
    judge().and(repair(victim))?;

    db.cluster.wait_ready(MEMBERS)?;
    local.cluster.wait_ready(MEMBERS)?;
    chart.wait_members()?;
    for writer in &staying {
        writer.expect_pauses(site, OUTAGE_LIMIT)?;
    }
    of_chart.expect_pauses(site, CHART_OUTAGE_LIMIT)?;
    let mut writers = staying.into_iter().chain(visiting).chain([of_chart]);
    writers.try_for_each(Writer::finish)
}

fn worker_of_operator(site: &Site) -> Result<WorkerName> {
    let kubectl = site.kubectl.in_namespace(install::NAMESPACE);
    let pod = format!("pod {}", install::active_pod(&kubectl)?);
    kubectl.field(&pod, "{.spec.nodeName}")?.parse()
}

/// Moves the leadership, and waits until the Service for the leader selects the new one.
fn lead_with_label(store: &Store, worker: WorkerName) -> Result<()> {
    store.lead_from(worker)?;
    let pod = store.pod_on(worker)?;
    let labelled = store.cluster.wait_leader_label(|names| names == pod);
    labelled.map(drop)
}

/// The leader keeps running, but Kubernetes takes its pod out of the Services.
pub fn stop_kubelet(site: &Site) -> Result<()> {
    let victim = Zone::B.worker(3);
    site.add_workers(&[A1, victim, C1])?;
    let db = site.create_cluster("db", ZONAL_CLASS, &json!({}))?;
    lead_with_label(&db, victim)?;
    let (old_leader, pods) = (db.pod_on(victim)?, db.cluster.pods()?);
    let clients = Writer::start(site, &db)?;
    let visitors = Writer::start_at(site, &db, "db-leader", Clients::Visiting)?;

    site.workers.stop_kubelet(victim)?;
    let (pod, is_unready) = (format!("pod {old_leader}"), |pod: &Value| !is_ready(pod));
    site.kubectl
        .watch_until("the leader's pod is unready", &pod, is_unready)?;
    let since = Timestamp::now();
    visitors.wait_writes_after(since + HANDOVER_LIMIT, VISITS)?;
    visitors.expect_recovery(site, since, HANDOVER_LIMIT)?;
    ensure!(db.cluster.leader()? != old_leader, "{old_leader} leads");
    db.expect_reported(victim)?;

    site.workers.start_kubelet(victim)?;
    db.cluster.wait_ready(MEMBERS)?;
    expect_same_pods(&pods, &db.cluster.pods()?)?;
    visitors.finish()?;
    clients.finish_without_failures()
}
