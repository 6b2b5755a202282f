//! A real API server renews the leases of 5,000 nodes for 90 seconds. After 60 of them, the store's leader is killed.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::api_server::{ApiServer, TOKEN};
use tokio::time::sleep;
use xtask::peers;

use super::{API_SERVER, GoClient};
use crate::client::block_on;
use crate::product::RunningCluster;
use crate::readings::Readings;

const NODES: f64 = 5000.0;
const SECONDS: f64 = 90.0;

pub fn measure(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let program = peers::ensure(&["kube-apiserver"])?.join("kube-apiserver");
    let datastore = format!(
        "--etcd-servers=http://{}",
        cluster.client.endpoints.join(",http://")
    );
    let server = ApiServer::start(
        &program,
        &cluster.client.folder,
        Ipv4Addr::LOCALHOST.into(),
        &[datastore],
    )?;
    let (nodes, duration) = (
        cluster.scaled(NODES),
        Duration::from_secs_f64(SECONDS * cluster.scale),
    );
    let flags = format!("--token={TOKEN} --count={nodes} --duration={duration:?} nodes");
    let client = GoClient::prepare(&[server.address.to_string()], &flags)
        .with_context(|| server.process.log_tail())?;
    let kill_leader = async {
        let (before, time) = (cluster.cluster.cpu_time()?, duration * 2 / 3);
        sleep(time).await;
        let cores = (cluster.cluster.cpu_time()? - before).div_duration_f64(time);
        let leader = cluster.leader().await?;
        let mut members = cluster.cluster.members.iter_mut();
        members
            .find(|member| member.endpoint() == leader)
            .context("no leader")?
            .kill()?;
        Ok(cores)
    };
    let (cores, ()) =
        block_on(async { tokio::try_join!(kill_leader, client.run(readings, API_SERVER)) })?;
    readings.set(&format!("{API_SERVER}.cores"), cores);
    Ok(())
}
