//! An import does not drop the keys of etcd's v2 API unasked.

use anyhow::{Result, ensure};
use mainstay_client::Client;
use tokio::process::Command;
use tokio::time::sleep;

use super::etcd::{WAIT, folder};
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http;

const CONSENT: &str = "--accept-v2-keys";

pub async fn run(options: &Options) -> Result<()> {
    let plan = Plan::new(&folder(options, "3.5.16")?.join("etcd"), "etcd", 1);
    for has_key in [true, false] {
        let mut cluster = Cluster::start(&plan.clone().flag("--enable-v2=true")).await?;
        let client = Client::builder().endpoint(cluster.endpoints()).build()?;
        client.put("v3", "kept").await?;
        let methods: &[&str] = if has_key {
            &["PUT"]
        } else {
            &["PUT", "DELETE"]
        };
        for method in methods {
            let response =
                plain_http::call(cluster.http_endpoint(0), method, "/v2/keys/leader?value=a")
                    .await?;
            ensure!(response.status < 300, "{response:?}");
        }
        let copy = cluster.dir().join("copy");
        let member = &mut cluster.members[0];
        stop(member).await?;
        member.program = options.subject().to_owned();
        member.drop_flag("--enable-v2");
        member.flags.push("--import-etcd-data".to_owned());
        let (mut check, mut import) = (
            Command::new(options.subject()),
            Command::new(options.subject()),
        );
        check.args(&member.flags).arg("--check-flags");
        import
            .args(["import", "--from-data-dir"])
            .arg(member.data());
        import.arg("--data-dir").arg(copy);
        for mut command in [check, import] {
            if has_key {
                let output = command::run(&mut command, "", WAIT).await?;
                ensure!(
                    !output.success() && output.stderr.contains(CONSENT),
                    "{output:?}"
                );
                command.arg(CONSENT);
            }
            command::output(&mut command).await?;
        }
        if has_key {
            member.start()?;
            let status = member.wait_exit(WAIT, sleep).await?;
            ensure!(!status.success(), "the member has exited with {status}");
            member.flags.push(CONSENT.to_owned());
        }
        cluster.start_all().await?;
        ensure!(
            client.get("v3").await?.first().is_some(),
            "the v3 key is missing"
        );
    }
    Ok(())
}
