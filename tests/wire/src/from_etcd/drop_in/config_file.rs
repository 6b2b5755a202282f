//! Configuration files, and the commands of etcd's binary that do not start a member.

use anyhow::{Result, ensure};
use tokio::process::Command;

use super::restart::{compare_starts, try_start};
use crate::support::cluster::{Cluster, stop};
use crate::support::command;
use crate::support::options::Options;

/// The test writes one config file for each entry. The file contains the member's flags as YAML, and then the entry.
const LINES: &[&str] = &[
    "pre-vote: off",
    "pre-vote: yes",
    "pre-vote: maybe",
    "quota-backend-bytes: 8_589_934_592",
    "quota-backend-bytes: 8e9",
    "max-snapshots: 10.0",
    "max-snapshots: 1.5",
    "max-snapshots: ten",
    "Snapshot-Count: 20000",
    "cert-file: /no/such/file",
    "client-transport-security: {cert-file: /no/such/file, key-file: /no/such/file}",
    "client-transport-security: {cert-file: /no/such/file}",
    "discovery-token: t",
    "nonsense: {a: [1, 2]}",
    "discovery-fallback: 'proxy'\nv2-deprecation: not-yet\ncors: ''\nlog-outputs: []\n\
     initial-cluster-state: ''\nname: m0\nmax-concurrent-streams: 0\ncorrupt-check-time: 6e10\r",
    // An election timeout of 1 is invalid, so the start shows which value counts.
    "x: &x {election-timeout: 1}\n<<: *x\nelection-timeout: 500",
    "x: &x {election-timeout: 1}\nelection-timeout: 500\n<<: *x",
    "<<: [{election-timeout: 1}, {election-timeout: 500}]",
    "election-timeout: 500\nelection-timeout: 1",
    "election-timeout: 1\nElection-Timeout: 500",
    "---\nname: other",
    "# a comment\n\n",
];

pub async fn files(options: &Options) -> Result<()> {
    compare_starts(options, async |plan| {
        let mut outcomes = Vec::new();
        let mut cluster = Cluster::start(plan).await?;
        let file = cluster.dir().join("etcd.yaml");
        // The flags of the member as YAML.
        let flags = cluster.members[0].flags.iter();
        let flags = flags.map(|flag| flag.replacen("--", "", 1).replacen('=', ": ", 1) + "\n");
        let flags: String = flags.collect();
        cluster.members[0].set_flags([format!("--config-file={}", file.display())]);
        let byte_order_mark = [("", "\u{feff}")];
        let files = LINES
            .iter()
            .map(|lines| (*lines, ""))
            .chain(byte_order_mark);
        for (lines, beginning) in files {
            if cluster.members[0].exit_status().is_none() {
                stop(&mut cluster.members[0]).await?;
            }
            std::fs::write(&file, format!("{beginning}{flags}{lines}\n"))?;
            outcomes.push(((lines, beginning), try_start(&mut cluster).await?));
        }
        Ok(outcomes)
    })
    .await
}

/// Mainstay does not have etcd's commands `gateway` and `grpc-proxy`. The error must name the command of etcd
/// to run instead.
pub async fn proxies(options: &Options) -> Result<()> {
    for proxy in ["gateway", "grpc-proxy"] {
        let mut command = Command::new(&options.subject);
        command.args([proxy, "start", "--endpoints=127.0.0.1:2379"]);
        let output = command::run(&mut command, "", command::LIMIT).await?;
        let has_advice = output.stderr.contains(&format!("`etcd {proxy}`"));
        ensure!(output.code() == Some(2) && has_advice, "{output:?}");
    }
    Ok(())
}
