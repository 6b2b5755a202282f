//! A release with a bucket: copies of its namespace, a survivor that is older than the archive, and the loss of all its volumes.

use anyhow::{Result, ensure};
use mainstay_pki::Authority;

use super::disasters::outlive_majority;
use super::terminal::{Terminal, section};
use crate::copy;
use crate::operator::{cluster::NAMESPACE, s3};

const OWN: &str = "-l app.kubernetes.io/instance=store";
const UPGRADE: &str = "helm upgrade store charts/mainstay --values store.yaml";
const READ: &str = "etcdctl get key --print-value-only";

pub fn run(terminal: &Terminal, is_long: bool) -> Result<()> {
    let kubectl = &terminal.cluster.kubectl;
    let authority = Authority::new("bucket")?;
    s3::start(&kubectl.in_namespace(NAMESPACE), &authority)?;
    kubectl.apply(&[s3::variables("bucket", &authority)])?;
    kubectl.run("label secret bucket app.kubernetes.io/instance=store")?;
    let [_secret, install, verify] = section("chart.md", "Back up to a bucket")?;
    let [restore] = section("chart.md", "Restore from the bucket")?;
    let [drill] = section("chart.md", "Rehearse")?;
    terminal.run(&install)?;
    let get = verify.trim().replace("verify", "get key");
    let archive = |value: &str| {
        let wait = format!("until test \"$({get})\" = {value}; do sleep 1; done");
        terminal.connected_to("store", &format!("etcdctl put key {value}\n{wait}"))
    };
    terminal.connected_to(
        "store",
        "etcdctl put key saved
        kubectl create job saved --from cronjob/store-mainstay-backup
        kubectl wait job/saved --for condition=Complete --timeout 2m",
    )?;
    archive("archived")?;
    copy_namespace(terminal, "empty-copy", "")?;
    if is_long {
        copy_namespace(terminal, "full-copy", "pvc,")?;
        terminal.run(&drill)?;
        expect_value(terminal, "drill", "saved")?;
    }
    terminal.run(&verify)?;

    let [continue_alone, _] = section("chart.md", "A lost majority")?;
    let continue_alone = continue_alone.replace("shop-etcd", "store-mainstay");
    outlive_majority(terminal, "store-mainstay", || archive("missed"))?;
    terminal.expect_refusal(&continue_alone, "is newer than store-mainstay-2")?;

    let members = format!("{OWN},app.kubernetes.io/component=member");
    let pods = kubectl.field(&format!("pods {members}"), "{.items[*].metadata.name}")?;
    kubectl.run(&format!("delete pvc {members} --wait=false"))?;
    kubectl.delete_pods_together(&Vec::from_iter(pods.split(' ').map(str::to_owned)))?;
    terminal.run(&format!("{UPGRADE} --set init.again=true"))?;
    let log = format!("logs {OWN},app.kubernetes.io/component=init");
    kubectl.wait_until("the Job refuses", &log, |log| {
        log.contains("there are backups")
    })?;
    terminal.run(&restore)?;
    expect_value(terminal, "store", "missed")
}

/// Also uninstalls the release.
fn expect_value(terminal: &Terminal, release: &str, expected: &str) -> Result<()> {
    let value = terminal.connected_to(release, READ)?;
    ensure!(value.trim() == expected, "{release} has {value:?}");
    terminal.run(&format!("helm uninstall {release}")).map(drop)
}

fn copy_namespace(terminal: &Terminal, to: &str, claims: &str) -> Result<()> {
    let members = || terminal.connected_to("store", "etcdctl member list");
    let before = members()?;
    let objects = format!("{claims}secret,configmap,service,statefulset,deployment,cronjob {OWN}");
    let drill = copy::namespace(&terminal.cluster.kubectl, &objects, to)?;
    drill.run("create job backup --from cronjob/store-mainstay-backup")?;
    for pod in [
        "store-mainstay-0 -c prepare",
        "store-mainstay-2 -c prepare",
        "job/backup",
        "deployment/store-mainstay-archiver",
    ] {
        drill.wait_until("the copy refuses", &format!("logs {pod}"), |log| {
            log.contains("is a copy from")
        })?;
    }
    ensure!(members()? == before, "the members have changed");
    drill.run(&format!("delete namespace {to} --wait=false"))
}
