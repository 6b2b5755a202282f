//! The installation, and the faults and changes that clients must survive.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::process;

use super::terminal::{Terminal, section};
use crate::operator::cluster::is_ready;
use crate::suite::fetch;

type Scenario = fn(&Terminal) -> Result<()>;

pub const SCENARIOS: [(&str, Scenario); 2] = [
    ("a killed leader", kill_leader),
    ("a lost volume", lose_volume),
];

/// Also gives the user of the client certificate the rights that the load needs.
pub fn install(terminal: &Terminal) -> Result<()> {
    let [install] = section("chart.md", "Install it as a subchart")?;
    terminal.run(&install)?;
    let output = terminal.connected(
        "env -u ETCDCTL_USER etcdctl get key 2>&1 || true
        etcdctl user add client --no-password
        etcdctl user grant-role client root
        for file in crt key; do secret shop-etcd-client-tls json.$file > json.tls.$file; done
        printf '{\"name\": \"root\", \"password\": \"%s\"}' ${ETCDCTL_USER#root:} |
            curl -fsS --cacert ca.crt --cert json.tls.crt --key json.tls.key $ETCDCTL_ENDPOINTS/v3/auth/authenticate -d @-",
    )?;
    ensure!(output.contains("permission denied"), "{output}");
    Ok(())
}

/// Deleting the pod would let the leader hand over first, so this kills its process.
fn kill_leader(terminal: &Terminal) -> Result<()> {
    let cluster = &terminal.cluster;
    for pod in (0..3).map(|ordinal| cluster.pod(ordinal)) {
        let address = cluster.field("pod", &pod, "{.status.podIP}")?;
        let metrics = fetch(&["-O", "-", &format!("http://{address}:2381/metrics")])?;
        if metrics.contains("\netcd_server_is_leader 1") {
            let id = cluster.field("pod", &pod, "{.status.containerStatuses[0].containerID}")?;
            process::kill(process_of(id.trim_start_matches("containerd://"))?);
            let (what, pod) = ("the leader has restarted", format!("pod {pod}"));
            return cluster.kubectl.watch_until(what, &pod, |pod| {
                let container = &pod["status"]["containerStatuses"][0];
                container["restartCount"] == 1 && is_ready(pod)
            });
        }
    }
    bail!("no member is the leader")
}

/// The process in the control group of this container.
fn process_of(container: &str) -> Result<u32> {
    ensure!(!container.is_empty(), "the container has no id");
    let mut processes = fs::read_dir("/proc")?.flatten();
    let found = processes.find_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let groups = fs::read_to_string(entry.path().join("cgroup")).ok()?;
        groups.contains(container).then_some(pid)
    });
    found.with_context(|| format!("the container {container} has no process"))
}

/// The volume is that of the member that has started the cluster.
fn lose_volume(terminal: &Terminal) -> Result<()> {
    let [replace] = section("chart.md", "A lost volume")?;
    terminal.run(&replace)?;
    let log = terminal.run("kubectl logs shop-etcd-0 --container prepare")?;
    ensure!(
        log.contains("removed member") && log.contains("joined cluster"),
        "{log}"
    );
    Ok(())
}

pub fn upgrade(terminal: &Terminal, log_level: &str) -> Result<()> {
    let kubectl = &terminal.cluster.kubectl;
    let secrets = || kubectl.field("secrets -l app.kubernetes.io/name=etcd", "{.items[*].data}");
    let members = "pods -l app.kubernetes.io/component=member";
    let pods = || kubectl.field(members, "{.items[*].metadata.uid}");
    let (old_secrets, old_pods) = (secrets()?, pods()?);
    let [upgrade] = section("chart.md", "Upgrade")?;
    terminal.run(&upgrade.replace("=warn", &format!("={log_level}")))?;
    ensure!(secrets()? == old_secrets, "a Secret has changed");
    let is_new = |uid: &str| !old_pods.contains(uid);
    ensure!(pods()?.split(' ').all(is_new), "a member has not restarted");
    Ok(())
}
