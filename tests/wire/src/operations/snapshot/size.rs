//! What tells a user why a store is large, and what happens when it is too large for the memory.

use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client, DeleteOptions, Txn, TxnOp};
use mainstay_harness::process::wait_async;
use serde_json::Value;
use tokio::process::Command;
use tokio::time::sleep;

use super::tools::Tools;
use super::{Product, connect, restart};
use crate::support::cluster::Cluster;
use crate::support::command;

async fn put_many(
    client: &mut Client,
    prefix: &str,
    keys: usize,
    bytes: usize,
) -> Result<(), etcd_client::Error> {
    for first in (0..keys).step_by(100) {
        let put = |number| TxnOp::put(format!("{prefix}{number:05}"), vec![b'v'; bytes], None);
        let puts: Vec<_> = (first..keys.min(first + 100)).map(put).collect();
        client.txn(Txn::new().and_then(puts)).await?;
    }
    Ok(())
}

async fn wait_for_alarm(client: &Client) -> Result<()> {
    let is_refused = async || match client.clone().put("a", "b", None).await {
        Err(error) if error.to_string().contains("database space exceeded") => Ok(true),
        result => Ok(result.map(|_| false)?),
    };
    wait_async(
        "writes are refused",
        Duration::from_secs(60),
        sleep,
        is_refused,
    )
    .await
    .map(drop)
}

/// The member refuses writes, says why, still starts, and accepts writes again after keys were deleted.
pub async fn index_limit(tools: &Tools) -> Result<()> {
    let plan = Product::Mainstay
        .plan(tools, 1)
        .flag("--max-index-bytes=200000");
    let mut cluster = Cluster::start(&plan).await?;
    let mut client = connect(&cluster, None).await?;
    put_many(&mut client, "/fits/", 2000, 1).await?;
    // The alarm may come before the last of these.
    drop(put_many(&mut client, "/more/", 2000, 1).await);
    wait_for_alarm(&client).await?;
    restart(&mut cluster).await?;
    let mut client = connect(&cluster, None).await?;
    let status = client.status().await?;
    let is_reason = |text: &String| text.starts_with("the index of keys needs");
    ensure!(status.errors().iter().any(is_reason), "{status:?}");
    let mut alarm = AlarmOptions::new();
    alarm.with_member(status.header().map_or(0, |header| header.member_id()));
    let disarm = async |mut client: Client| {
        client
            .alarm(
                AlarmAction::Deactivate,
                AlarmType::Nospace,
                Some(alarm.clone()),
            )
            .await
    };
    disarm(client.clone()).await?;
    wait_for_alarm(&client).await?;

    let last = client
        .delete("/fits/", Some(DeleteOptions::new().with_prefix()))
        .await?;
    client
        .compact(last.header().map_or(0, |header| header.revision()), None)
        .await?;
    client.defragment().await?;
    let status = client.status().await?;
    ensure!(!status.errors().iter().any(is_reason), "{status:?}");
    disarm(client.clone()).await?;
    Ok(put_many(&mut client, "/again/", 10, 1).await?)
}

pub async fn usage(tools: &Tools) -> Result<()> {
    let cluster = Cluster::start(&Product::Mainstay.plan(tools, 1)).await?;
    let mut client = connect(&cluster, None).await?;
    put_many(&mut client, "/registry/pods/a/", 1000, 1000).await?;
    put_many(&mut client, "/registry/events/a/", 200, 10_000).await?;
    client
        .delete(
            "/registry/events/",
            Some(DeleteOptions::new().with_prefix()),
        )
        .await?;
    let run = async |arguments: &[&str]| {
        let mut usage = Command::new(&tools.mainstay);
        usage
            .arg("usage")
            .args(cluster.command_flags())
            .args(arguments);
        command::run(&mut usage, "", command::LIMIT).await
    };
    let renew = async {
        while client
            .clone()
            .put("/registry/leases/node", "alive", None)
            .await
            .is_ok()
        {}
    };
    let output = tokio::select! {
        output = run(&["/registry/", "--depth=1", "--json"]) => output?,
        () = renew => anyhow::bail!("a put has failed"),
    };
    let usage: Value = serde_json::from_str(&output.stdout)?;
    let children = usage["root"]["children"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let number = |prefix: &str, field: &str| {
        let child = children
            .iter()
            .find(|child| child["prefix"] == format!("/registry/{prefix}/"));
        child
            .and_then(|child| child[field].as_f64())
            .unwrap_or(-1.0)
    };
    // The quota counts 64 bytes for each revision, in addition to key and value.
    ensure!(
        (number("pods", "keys"), number("pods", "bytes")) == (1000.0, 1_086_000.0),
        "{usage}"
    );
    ensure!(
        (number("events", "keys"), number("events", "history_bytes")) == (0.0, 2_035_200.0),
        "{usage}"
    );
    ensure!(
        number("leases", "writes_per_second") > 0.0 && number("pods", "writes_per_second") == 0.0,
        "{usage}"
    );
    let table = run(&["--seconds=0"]).await?;
    ensure!(
        table.stdout.contains("█") && table.stdout.contains(" /registry/pods/a/\n"),
        "{table:?}"
    );
    let refused = run(&["--separator=ab"]).await?;
    ensure!(
        !refused.success() && refused.stderr.contains("--separator"),
        "{refused:?}"
    );

    client.role_add("root").await?;
    client.user_add("root", "secret", None).await?;
    client.user_grant_role("root", "root").await?;
    client.user_add("app", "secret", None).await?;
    client.auth_enable().await?;
    let denied = run(&["--seconds=0", "--user=app:secret"]).await?;
    ensure!(
        denied.code() == Some(1) && denied.stderr.contains("permission denied"),
        "{denied:?}"
    );
    let allowed = run(&["--seconds=0", "--user=root:secret"]).await?;
    ensure!(allowed.code() == Some(0), "{allowed:?}");
    Ok(())
}
