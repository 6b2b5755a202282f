//! Configuration files, and the commands of etcd's binary that do not start a member.

use anyhow::{Result, ensure};
use mainstay_client::Client;
use tokio::process::Command;

use super::restart::{compare_starts, try_start};
use crate::support::cluster::{Cluster, Plan, stop};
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
    "client-cert-auth: false",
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
        let flags = as_yaml(&cluster.members[0].flags);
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

fn as_yaml(flags: &[String]) -> String {
    let line = |flag: &String| flag.replacen("--", "", 1).replacen('=', ": ", 1) + "\n";
    flags.iter().map(line).collect()
}

/// etcd starts with each of these slips, open or empty. Mainstay refuses them, and serves its data beside harmless leftovers.
pub async fn ignored_settings(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let client = Client::builder().endpoint(cluster.endpoints()).build()?;
    client.put("k", "v").await?;
    let file = cluster.dir().join("etcd.yaml");
    let member = &mut cluster.members[0];
    stop(member).await?;
    let (whole, data) = (as_yaml(&member.flags), member.data().display().to_string());
    let elsewhere = whole.replace(&data, &format!("{data}.empty"));
    let by_file = format!("--config-file={}", file.display());
    let data_flag = format!("--data-dir={data}");
    for (text, flag, correction) in [
        (elsewhere.clone(), data_flag.as_str(), "set data-dir once"),
        (
            format!("{elsewhere}data_dir: {data}"),
            "--name=a",
            "the key data_dir",
        ),
        (
            whole.clone(),
            "--client-cert-auth",
            "client-transport-security.client-cert-auth",
        ),
        (
            format!("{whole}cert-file: c"),
            "--name=a",
            "client-transport-security.cert-file",
        ),
        (
            format!("{whole}client-transport-security: {{cert-file: c, key-file: k}}"),
            "--name=a",
            "begins with https://",
        ),
    ] {
        std::fs::write(&file, text)?;
        member.flags = vec![by_file.clone(), flag.to_owned()];
        let mut check = Command::new(options.subject());
        let output = command::run(
            check.args(&member.flags).arg("--check-flags"),
            "",
            command::LIMIT,
        )
        .await?;
        ensure!(
            output.code() == Some(2) && output.stderr.contains(correction),
            "{output:?}"
        );
        member.start()?;
        let status = member.wait_exit(command::LIMIT, tokio::time::sleep).await?;
        ensure!(status.code() == Some(2), "{correction}: {status}");
    }
    std::fs::write(&file, whole)?;
    member.flags = vec![by_file, data_flag, "--client-cert-auth=false".to_owned()];
    member
        .environment
        .push(("ETCD_DATA_DIR".to_owned(), format!("{data}.empty")));
    cluster.start_all().await?;
    ensure!(
        client.get("k").await?.first().is_some(),
        "the member has lost its key"
    );
    Ok(())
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
