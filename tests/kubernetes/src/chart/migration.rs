//! The page for users of Bitnami's chart, with the data of a real etcd.

use anyhow::{Result, ensure};
use mainstay_harness::cluster::{Cluster, ClusterConfig};
use mainstay_harness::ports::free_port;

use super::terminal::{Terminal, section};
use crate::operator::cluster::LIMIT;

/// In etcd, root has another password than in the new release.
const FILL: &str = "
    etcdctl put /apisix/routes/1 hello
    etcdctl user add root:old; etcdctl user grant-role root root
    etcdctl role add reader; etcdctl role grant-permission reader read /apisix/ --prefix
    etcdctl user add app:secret; etcdctl user grant-role app reader
    etcdctl auth enable
    export ETCDCTL_USER=root:old";

pub fn move_data(terminal: &Terminal) -> Result<()> {
    let [save, install] = section("migrate.md", "Move the data")?;
    let mut etcd = Cluster::start(&ClusterConfig {
        program: terminal.peers.join("etcd"),
        folder: terminal.folder.path().join("etcd"),
        ports: vec![(free_port()?, free_port()?)],
        token: "old".into(),
        secure: false,
        flags: Vec::new(),
    })?;
    etcd.wait_until_serving(LIMIT)?;
    let endpoint = etcd.endpoints().join(",");
    terminal.run(&format!(
        "export ETCDCTL_ENDPOINTS={endpoint}{FILL}\n{save}{install}"
    ))?;
    let read = "etcdctl get /apisix/routes/1 --print-value-only";
    let values = terminal.connected_to("db", &format!("{read}; ETCDCTL_USER=app:secret {read}"))?;
    ensure!(values == "hello\nhello\n", "{values}");
    Ok(())
}
