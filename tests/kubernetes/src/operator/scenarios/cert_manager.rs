//! Tests the sample for cert-manager with the real controllers of cert-manager. While clients write and
//! read, these controllers renew certificates, and later the issuers change to another CA.

mod trust;

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, bail};
use mainstay_harness::command;
use mainstay_harness::stage::{Case, Stage};
use serde_json::json;

use super::{certificates, check_clients, samples};
use crate::folder::Folder;
use crate::kubectl::Kubectl;
use crate::node;
use crate::node_config::Program;
use crate::objects::restricted_namespace;
use crate::operator::cluster::{Cluster, expect_same_pods};
use crate::operator::load::Load;
use crate::operator::{Programs, times};
use trust::TrustMonitor;

const MODULE: &str = "github.com/cert-manager/cert-manager";
const CRDS: &[&str] = &[
    "certificaterequests",
    "certificates",
    "clusterissuers",
    "issuers",
];

/// The CAs in the sample. Like the other certificates, they are issued by cert-manager.
const CAS: &[&str] = &["mainstay-client-ca", "mainstay-peer-ca"];
/// For the cluster named `issued`, the operator requests this certificate and [`OTHER_CERTIFICATES`].
const SERVER_CERTIFICATE: &str = "issued-server-issued";
const OTHER_CERTIFICATES: &[&str] = &[
    "issued-peer-issued",
    "issued-client-issued",
    "issued-operator-issued",
];

/// Adds all cases. If the cluster does not become ready, the other cases are skipped.
pub fn add_cases(installed: &Stage<Kubectl>, folder: Folder, programs: Programs) {
    let started = installed.case("sample for cert-manager", move |kubectl| {
        let cluster = Cluster::in_namespace(kubectl, samples::NAMESPACE, "issued");
        kubectl.apply(&[restricted_namespace(samples::NAMESPACE)])?;
        install_crds(kubectl)?;
        let flag = format!("--kubeconfig={}", folder.kubeconfig().display());
        let controllers = Program::new("cert-manager", &programs.cert_manager);
        let controllers = node::spawn(&folder, controllers.arguments(&flag))?;
        let sample = samples::objects(&cluster.kubectl, &programs.checkout, "cert-manager")?;
        cluster.kubectl.apply(&sample)?;
        times::record("sample cert-manager: 3/3 ready", cluster.wait_ready(3)?);
        let load = Load::start(&cluster)?;
        load.wait_write()?;
        Ok((cluster, load, Arc::new(controllers)))
    });
    // The controllers run until the cluster is deleted.
    let created = started.map(|(cluster, _, controllers)| (cluster.clone(), controllers.clone()));
    for &(name, scenario) in SCENARIOS {
        started.case(name, move |(cluster, load, _)| {
            load.during(name, || scenario(cluster))
        });
    }
    started.finish(
        "the client history with cert-manager is linearizable",
        |(_, load, _)| check_clients(load),
    );
    created.case(
        "delete the cluster of cert-manager's sample",
        |(cluster, _)| samples::delete(cluster),
    );
}

const SCENARIOS: &[(&str, Case<Cluster>)] = &[
    ("cert-manager renews certificates", check_renewal),
    ("issuers of cert-manager use another CA", change_ca),
];

/// Members load renewed certificates of the same CA without a restart.
fn check_renewal(cluster: &Cluster) -> Result<()> {
    let before = cluster.pods()?;
    let mut monitor = TrustMonitor::open(cluster)?;
    let since = Instant::now();
    renew(
        &cluster.kubectl,
        &[&[SERVER_CERTIFICATE], OTHER_CERTIFICATES].concat(),
    )?;
    monitor.wait_replaced(before.len())?;
    times::record("cert-manager renews four certificates", since.elapsed());
    cluster.wait_ready(3)?;
    expect_same_pods(&before, &cluster.pods()?)
}

/// cert-manager does not renew certificates when the CA of their issuer changes. So for a while, some
/// certificates are from the old CA and some from the new one. A member that starts during this time must
/// trust both CAs.
fn change_ca(cluster: &Cluster) -> Result<()> {
    let mut monitor = TrustMonitor::open(cluster)?;
    let since = Instant::now();
    renew(&cluster.kubectl, CAS)?;
    renew(&cluster.kubectl, &[SERVER_CERTIFICATE])?;
    monitor.wait_replaced(3)?;
    let leader = cluster.leader()?;
    let uid = cluster.kill(&leader)?;
    cluster.wait_pod_replaced(&leader, &uid, 3)?;
    let before = cluster.pods()?;
    renew(&cluster.kubectl, OTHER_CERTIFICATES)?;
    // Without this annotation, members would trust the old client CA for another thirty days.
    cluster.annotate("rotate-ca", "now")?;
    monitor.wait_replaced(before.len())?;
    if monitor.is_old_ca_trusted() {
        bail!("the members still trust an old CA");
    }
    times::record("issuers of cert-manager use another CA", since.elapsed());
    cluster.wait_ready(3)?;
    expect_same_pods(&before, &cluster.pods()?)
}

/// Requests new certificates, like `cmctl renew`, and waits until cert-manager has issued them.
fn renew(kubectl: &Kubectl, certificates: &[&str]) -> Result<()> {
    let path = "{.status.revision}";
    let mut revisions = Vec::new();
    for name in certificates {
        let certificate = format!("certificate {name}");
        let revision = kubectl.field(&certificate, path)?;
        let condition = json!({
            "type": "Issuing", "status": "True", "reason": "ManuallyTriggered",
            "message": "renewed by the test", "lastTransitionTime": jiff::Timestamp::now(),
        });
        let patch = json!([{"op": "add", "path": "/status/conditions/-", "value": condition}]);
        let command = format!("patch {certificate} --subresource=status --type=json");
        let mut command = kubectl.command(&command);
        command::output(command.arg(format!("--patch={patch}")))?;
        revisions.push((certificate, revision));
    }
    for (certificate, before) in revisions {
        kubectl.wait_field(&certificate, path, |revision| revision != before)?;
    }
    Ok(())
}

fn install_crds(kubectl: &Kubectl) -> Result<()> {
    // `tests/peers/definitions` pins the same version as `tests/peers/cert-manager`.
    let folder = xtask::go::definitions(MODULE)?;
    for name in CRDS {
        let path = format!(
            "{}/deploy/crds/cert-manager.io_{name}.yaml",
            folder.display()
        );
        kubectl.run(&format!("apply --server-side -f {path}"))?;
        let crd = format!("crd/{name}.cert-manager.io");
        let wait = format!("wait --for=condition=Established --timeout=240s {crd}");
        kubectl.run(&wait)?;
    }
    Ok(())
}
