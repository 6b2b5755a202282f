//! Restores, lost majorities and old volumes. The members must never start a cluster by themselves.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use serde_json::Value;
use xtask::paths;

use super::terminal::{Terminal, section};

const READ_ALL: &str = "etcdctl get '' --prefix --write-out json";
const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";
const UPGRADE: &str = "helm upgrade shop ./shop --reuse-values";

/// All keys with their values and revisions.
fn keys(output: &str) -> Result<Value> {
    Ok(serde_json::from_str::<Value>(output)?["kvs"].take())
}

/// Writes a key first, so that the result is never empty.
fn write_and_read(terminal: &Terminal) -> Result<Value> {
    keys(&terminal.connected(&format!("etcdctl put last write >&2; {READ_ALL}"))?)
}

fn expect_keys(terminal: &Terminal, expected: &Value) -> Result<()> {
    let found = keys(&terminal.connected(READ_ALL)?)?;
    ensure!(found == *expected, "expected {expected}, found {found}");
    Ok(())
}

pub fn restore(terminal: &Terminal) -> Result<()> {
    let saved = write_and_read(terminal)?;
    let [save] = section("chart.md", "Back up to a volume")?;
    let [try_out, replace] = section("chart.md", "Restore from a volume")?;
    // Two of three backups stay.
    let log = terminal.run(&format!(
        "{save}{save}{save}kubectl logs $JOB; echo $BACKUP"
    ))?;
    ensure!(log.matches("Deleted ").count() == 1, "{log}");
    let set_backup = format!("BACKUP={}\n", log.lines().last().unwrap_or_default());
    let [fetch] = section("chart.md", "List and fetch backups")?;
    terminal.run(&format!("{set_backup}{fetch}"))?;
    let name = log.lines().last().unwrap_or_default();
    let fetched = terminal.folder.path().join(name);
    ensure!(
        fs::read(&fetched)?.starts_with(ZSTD_MAGIC),
        "{name} is not compressed"
    );
    let mut status = Command::new(paths::debug_program("mainstay")?);
    command::output(status.args(["snapshot", "status"]).arg(fetched))?;
    terminal.connected("etcdctl put after-the-backup lost")?;

    let onto_data = format!("{set_backup}{UPGRADE} --set etcd.restore.file=$BACKUP");
    terminal.expect_refusal(&onto_data, "restore.file is only for a new cluster")?;
    terminal.run(&format!("{set_backup}{try_out}"))?;
    let found = keys(&terminal.connected_to("trial", READ_ALL)?)?;
    ensure!(found == saved, "expected {saved}, found {found}");
    terminal.run(&format!("{set_backup}{replace}"))?;
    expect_keys(terminal, &saved)
}

/// The members are deleted for a restore, and then the Job of the installation runs again.
pub fn roll_back(terminal: &Terminal) -> Result<()> {
    let saved = write_and_read(terminal)?;
    let [save] = section("chart.md", "Back up to a volume")?;
    let [_, replace] = section("chart.md", "Restore from a volume")?;
    let (delete, restore) = replace.split_once("\nhelm").context("no upgrade")?;
    let log = terminal.run(&format!(
        "{save}{delete}\nhelm rollback shop 1; echo $BACKUP"
    ))?;
    let job = "logs -l app.kubernetes.io/instance=shop,app.kubernetes.io/component=init";
    let is_refused = |log: &str| log.contains("no empty cluster was started");
    let kubectl = &terminal.cluster.kubectl;
    kubectl.wait_until("the Job refuses", job, is_refused)?;
    let backup = log.lines().last().unwrap_or_default();
    terminal.run(&format!("BACKUP={backup}\nhelm{restore}"))?;
    expect_keys(terminal, &saved)
}

/// Deletes volumes at once, and waits until their new pods have failed to join.
fn lose(terminal: &Terminal, ordinals: &[u32]) -> Result<()> {
    let pods = Vec::from_iter(ordinals.iter().map(|it| terminal.cluster.pod(*it)));
    let (kubectl, list) = (&terminal.cluster.kubectl, pods.join(" "));
    let claims = list.replace("shop-", "member-shop-");
    kubectl.run(&format!("delete pvc {claims} --wait=false"))?;
    kubectl.delete_pods_together(&pods)?;
    for pod in &pods {
        let log = format!("logs {pod} --container prepare");
        kubectl.wait_until("the member waits", &log, |log| log.contains("cannot join"))?;
    }
    Ok(())
}

/// The first pod is not ready, because its member was removed.
pub fn upgrade_without_a_member(terminal: &Terminal) -> Result<()> {
    let [replace] = section("chart.md", "A lost volume")?;
    terminal.connected(
        "id=$(etcdctl member list | grep ', shop-etcd-0,' | cut -d, -f1)
        until etcdctl member remove $id || ! etcdctl member list | grep -q $id; do sleep 1; done
        kubectl wait statefulset/shop-etcd --for 'jsonpath={.status.readyReplicas}=2' --timeout 2m",
    )?;
    let restart = format!("{UPGRADE} --set etcd.logLevel=error");
    terminal.expect_refusal(&restart, "shop-etcd-2 would end the quorum")?;
    terminal.run(&format!(
        "{restart} --set etcd.allowOutage=true --dry-run=server
        {UPGRADE} --set etcd.backup.timeoutSeconds=1000
        {replace}"
    ))?;
    expect_members(terminal, 3)
}

pub fn lose_majority(terminal: &Terminal) -> Result<()> {
    let [continue_alone, _] = section("chart.md", "A lost majority")?;
    terminal.expect_refusal(&continue_alone, "can still form a quorum")?;
    // The read shows that the remaining member has the write.
    let written = write_and_read(terminal)?;
    terminal.connected(
        "kubectl port-forward pod/shop-etcd-2 12380:2379 > /dev/null &
        ETCDCTL_ENDPOINTS=https://127.0.0.1:12380 etcdctl get last --dial-timeout 20s",
    )?;
    let [save] = section("chart.md", "Back up to a volume")?;
    let before = terminal.run(&format!("{save}echo $BACKUP"))?;
    lose(terminal, &[0, 1])?;
    let restore =
        "kubectl exec shop-etcd-0 -c prepare -- mainstay pod init --restore - < /dev/null";
    terminal.expect_refusal(restore, "shop-etcd-2 has data")?;
    let unchecked = "kubectl exec shop-etcd-2 -c mainstay -- mainstay pod continue-alone";
    terminal.expect_refusal(unchecked, "--ignore-backups")?;
    terminal.run(&continue_alone)?;
    // The survivor has the writes of that backup, and proves it.
    let log = terminal.run(&format!("{save}{save}kubectl logs $JOB"))?;
    let before = before.lines().last().context("no backup")?;
    ensure!(log.contains(&format!("Deleted {before}")), "{log}");
    expect_keys(terminal, &written)
}

/// The survivor was down during a write that a backup has.
pub fn refuse_old_survivor(terminal: &Terminal) -> Result<()> {
    let [continue_alone, _] = section("chart.md", "A lost majority")?;
    let [save] = section("chart.md", "Back up to a volume")?;
    outlive_majority(terminal, "shop-etcd", || {
        terminal.connected(&format!("etcdctl put missed write\n{save}"))
    })?;
    terminal.expect_refusal(&continue_alone, "is newer than shop-etcd-2")?;
    terminal.run(&continue_alone.replace("--newest-backup", "--ignore-backups --newest-backup"))?;
    let missed = terminal.connected("etcdctl get missed")?;
    ensure!(missed.is_empty(), "the survivor has {missed:?}");
    Ok(())
}

/// The third member is down while `write` runs. Then the others lose their volumes, and it returns.
pub fn outlive_majority(
    terminal: &Terminal,
    name: &str,
    write: impl FnOnce() -> Result<String>,
) -> Result<()> {
    terminal.run(&format!(
        "kubectl scale statefulset {name} --replicas 2
        kubectl wait pod/{name}-2 --for delete --timeout 2m"
    ))?;
    write()?;
    terminal.run(&format!(
        "kubectl delete pvc member-{name}-0 member-{name}-1 --wait=false
        kubectl delete pod {name}-0 {name}-1
        kubectl scale statefulset {name} --replicas 3"
    ))?;
    let survivor = format!("pod {name}-2");
    let kubectl = &terminal.cluster.kubectl;
    let phase = kubectl.wait_field(&survivor, "{.status.phase}", |it| it == "Running");
    phase.map(drop)
}

/// `restore.file` may still be set. Neither it nor an upgrade starts a cluster.
pub fn lose_all(terminal: &Terminal) -> Result<()> {
    let [_, start_empty] = section("chart.md", "A lost majority")?;
    lose(terminal, &[0, 1, 2])?;
    terminal.run(UPGRADE)?;
    let job = "logs -l app.kubernetes.io/instance=shop,app.kubernetes.io/component=init";
    let kubectl = &terminal.cluster.kubectl;
    kubectl.wait_until("the Job refuses", job, |log| log.contains("set init.again"))?;
    let damaged = "head -c 4128 /dev/zero | kubectl exec -i shop-etcd-0 -c prepare -- mainstay pod init --restore -";
    terminal.expect_refusal(damaged, "cannot restore the backup")?;
    terminal.run(&start_empty)?;
    expect_keys(terminal, &Value::Null)
}

/// The first member's volume is lost while the chart is not installed.
pub fn reinstall(terminal: &Terminal) -> Result<()> {
    let written = write_and_read(terminal)?;
    terminal.run("helm uninstall shop --wait; kubectl delete pvc member-shop-etcd-0")?;
    let smaller = "helm install shop ./shop --set etcd.replicaCount=1";
    terminal.expect_refusal(smaller, "the volume member-shop-etcd-1 exists")?;
    terminal.run("helm install shop ./shop --wait --wait-for-jobs")?;
    expect_keys(terminal, &written)
}

fn expect_members(terminal: &Terminal, count: usize) -> Result<()> {
    let list = terminal.connected("etcdctl member list")?;
    let started = list.matches(", started,").count();
    ensure!(started == count && list.lines().count() == count, "{list}");
    Ok(())
}

pub fn grow(terminal: &Terminal) -> Result<()> {
    terminal.run(&format!("{UPGRADE} --set etcd.replicaCount=5 --wait"))?;
    expect_members(terminal, 5)
}

/// Three of five volumes are lost, and one of the other two members is only down.
pub fn miss_survivor(terminal: &Terminal) -> Result<()> {
    let written = write_and_read(terminal)?;
    terminal.run(
        "kubectl scale statefulset shop-etcd --replicas 4
        kubectl wait pod/shop-etcd-4 --for delete --timeout 2m",
    )?;
    lose(terminal, &[0, 1, 2])?;
    let continue_alone = "kubectl exec shop-etcd-3 -c mainstay -- mainstay pod continue-alone";
    terminal.expect_refusal(continue_alone, "no answer from shop-etcd-4")?;
    terminal.run(&format!(
        "{continue_alone} --without shop-etcd-4 --ignore-backups
        kubectl delete pvc member-shop-etcd-4
        kubectl scale statefulset shop-etcd --replicas 5
        kubectl rollout status statefulset shop-etcd"
    ))?;
    expect_members(terminal, 5)?;
    expect_keys(terminal, &written)
}

/// From five members to three while one that leaves is down, so that it does not learn of its removal. Then back to five.
pub fn shrink(terminal: &Terminal) -> Result<()> {
    let written = write_and_read(terminal)?;
    let [smaller] = section("chart.md", "Fewer members")?;
    terminal.run(&format!(
        "kubectl scale statefulset shop-etcd --replicas 4
        kubectl wait pod/shop-etcd-4 --for delete --timeout 2m
        {smaller}"
    ))?;
    expect_members(terminal, 3)?;
    grow(terminal)?;
    terminal.run(&smaller)?;
    expect_members(terminal, 3)?;
    expect_keys(terminal, &written)
}
