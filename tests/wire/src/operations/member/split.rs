//! A forced start of a member whose majority still serves.

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use tokio::process::Command;
use tokio::time::sleep;

use crate::clients::mainstay_client::{WAIT, put_with_retries, wait_for};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

pub async fn keeps_the_writes_of_the_majority(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3).network()).await?;
    let backup = cluster.dir().join("backup.db");
    let network = cluster.network.as_ref().context("no network")?;
    let (forced, majority) = cluster.members.split_first_mut().context("no member")?;
    forced.kill()?;
    network.disconnect(0)?;
    let client = Client::builder()
        .endpoint(majority[0].client_url())
        .build()?;
    wait_for("a write", put_with_retries(&client, "order", "paid")).await??;
    forced.set_flags(["--force-new-cluster".to_owned()]);
    forced.start()?;
    crate::clients::mainstay_client::poll("the forced start", async || {
        Ok(forced
            .log_since_start()?
            .find("ready to serve client requests"))
    })
    .await?;
    // One member hears of it while it runs without a quorum, and the other at its start.
    majority[1].kill()?;
    network.reconnect(0)?;
    majority[0].wait_exit(WAIT, sleep).await?;

    for (number, member) in majority.iter_mut().enumerate() {
        member.start()?;
        member.wait_exit(WAIT, sleep).await?;
        let log = member.log_since_start()?;
        ensure!(
            !log.contains("the member has been permanently removed"),
            "scripts would delete the data: {log}"
        );
        ensure!(log.contains("forced to continue alone"), "{log}");
        let backup = backup.with_extension(number.to_string());
        let program = || Command::new(options.subject());
        command::output(
            program()
                .args(["snapshot", "save"])
                .arg(&backup)
                .arg("--data-dir")
                .arg(member.data()),
        )
        .await?;
        let value =
            command::output(program().args(["get", "order", "--backup"]).arg(&backup)).await?;
        ensure!(value.contains("paid"), "{value}");
    }
    Ok(())
}
