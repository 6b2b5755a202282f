//! Continuous backup: a cluster is lost under writes, and the commands of the manual bring it back.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_chaos::convert;
use mainstay_harness::manual;
use serde_json::json;
use tokio::time::{sleep, timeout};
use xtask::paths;

use super::cluster::Cluster;
use super::content::{self, Content};
use super::etcdctl::Etcdctl;
use super::scenarios::manual::run_commands;
use super::{s3, times};
use crate::kubectl::Kubectl;
use crate::objects::restricted_namespace;

const NAMESPACE: &str = "disaster";
const LOSS_MAX: Duration = Duration::from_secs(10);
const WRITE_PAUSE: Duration = Duration::from_millis(20);
const WRITE_LIMIT: Duration = Duration::from_secs(2);

/// The time and the revision of each acknowledged write, by its number.
type Writes = Vec<(Instant, i64)>;

pub fn lose_and_restore(kubectl: &Kubectl, disasters: usize) -> Result<()> {
    let page = paths::read_page("docs/kubernetes/backups.md#continuous-backup")?;
    let (files, commands) = (manual::blocks(&page, "yaml"), manual::blocks(&page, "sh"));
    let ([schedule, ..], [start, get_back, restore]) = (&files[..], &commands[..]) else {
        bail!("the page has other blocks than this test runs");
    };
    kubectl.apply(&[restricted_namespace(NAMESPACE)])?;
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("nightly.yaml"), schedule)?;
    let run = |script: &str| run_commands(&cluster, folder.path(), script);
    cluster.kubectl.apply(&[s3::claim("backups")])?;
    cluster.apply_and_wait(3, &json!({}))?;
    fs::write(
        folder.path().join("db.yaml"),
        cluster.kubectl.output("get msc db -o=yaml")?,
    )?;
    run(start)?;

    let etcdctl = Etcdctl::open(&cluster)?;
    etcdctl.put("orders/1", "paid")?;
    etcdctl.run(&["del", "orders/1"])?;
    let value = run(get_back)?;
    ensure!(value.ends_with("\npaid"), "{value}");

    for disaster in 0..disasters {
        let key = format!("disaster-{disaster}");
        let writes = delete_under_writes(&cluster, &key)?;
        let since = Instant::now();
        run(restore)?;
        cluster.wait_ready(3)?;
        times::record(
            "restore from an archive, until 3/3 are ready",
            since.elapsed(),
        );
        let found = Etcdctl::open(&cluster)?.run(&["get", &key, "--print-value-only"])?;
        let number: usize = found.trim().parse().context("all writes are lost")?;
        let (last_time, last_revision) = writes.last().context("no write succeeded")?;
        // The last write may have happened without a response.
        let lost = writes
            .get(number)
            .map_or(Duration::ZERO, |(time, _)| *last_time - *time);
        times::record("writes lost with the cluster and its volumes", lost);
        ensure!(lost <= LOSS_MAX, "the writes of {lost:?} are lost");
        let revision = Content::read(&cluster)?.revision;
        ensure!(
            revision > *last_revision,
            "revision {revision} is issued again"
        );
        content::expect_compacted(&cluster, *last_revision)?;
        cluster
            .kubectl
            .run("wait mbs/nightly --for=condition=Archiving --timeout=120s")?;
    }
    cluster.kubectl.run("delete mbs,msc --all --timeout=120s")?;
    kubectl.run(&format!("delete namespace {NAMESPACE} --wait=false"))
}

/// Deletes the cluster with its volumes. The writes begin long enough before that to show a loss of
/// more than [`LOSS_MAX`].
fn delete_under_writes(cluster: &Cluster, key: &str) -> Result<Writes> {
    let is_deleted = AtomicBool::new(false);
    let destroy = || {
        let deleted = cluster.delete();
        is_deleted.store(true, Ordering::Relaxed);
        deleted
    };
    std::thread::scope(|scope| {
        content::with_connection(cluster, async |connection| {
            let (begin, mut writes, mut deletion) = (Instant::now(), Writes::new(), None);
            while !is_deleted.load(Ordering::Relaxed) {
                let put = convert::put(key, &writes.len().to_string(), 0, false);
                if let Ok(Ok(response)) = timeout(WRITE_LIMIT, connection.kv().put(put)).await {
                    let header = response.into_inner().header.unwrap_or_default();
                    writes.push((Instant::now(), header.revision));
                }
                if deletion.is_none() && begin.elapsed() > LOSS_MAX {
                    deletion = Some(scope.spawn(destroy));
                }
                sleep(WRITE_PAUSE).await;
            }
            let deletion = deletion.context("the cluster was not deleted")?;
            deletion.join().ok().context("the deletion panicked")??;
            Ok(writes)
        })
    })
}
