use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::process::Command;

use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

/// The check writes for 60 seconds and then deletes its keys.
const CHECK_WAIT: Duration = Duration::from_secs(150);

/// `check perf` with the smallest load must pass on the subject. It is not compared with etcd.
pub async fn run(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    let mut command = Command::new(options.program("etcdctl")?);
    command.args(["check", "perf", "--load=s", "--endpoints"]);
    command.arg(cluster.endpoints());
    let output = command::run(&mut command, "", CHECK_WAIT).await?;
    let mut verdicts: Vec<&str> = output.stdout.lines().collect();
    verdicts.retain(|line| line.contains("PASS") || line.contains("FAIL"));
    let verdicts = verdicts.join("\n");
    println!("{verdicts}");
    ensure!(output.success(), "{}: {verdicts}", output.status);
    Ok(())
}
