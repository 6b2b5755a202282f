//! The audit log, and what the ordinary log says without it.

use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_client::kv::{Compare, Op};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb::LeaseGrantRequest;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::operations::archive::fixture::WAIT;
use crate::operations::stores::hosting::{self, Hosting};
use crate::support::cluster::stop;
use crate::support::command::output;
use crate::support::options::Options;

/// Takes two revisions.
async fn expire(hosting: &mut Hosting, name: &str) -> Result<()> {
    let client = hosting.client(name)?;
    let mut deletes = client.watch("leased").without_puts().await?;
    hosting
        .act_as(name)?
        .connect(0)
        .await?
        .lease
        .lease_grant(LeaseGrantRequest { ttl: 4, id: 7 })
        .await?;
    client.put("leased", "planted").lease(7).await?;
    deletes.next().await.transpose()?;
    Ok(())
}

pub async fn revisions(options: &Options) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let plan = hosting::plan(options, 1)
        .flag(format!("--audit-log={}", file.path().display()))
        .flag("--audit-skip-prefix=noise/");
    let mut hosting = Hosting::start(&plan, &["a"]).await?;
    let client = hosting.client("a")?;
    client.put("k\x1b\n", "planted").await?;
    client.delete("missing").await?;
    client
        .txn()
        .when(Compare::exists("missing"))
        .then(Op::put("no", "planted"))
        .otherwise(Op::delete("k\x1b\n"))
        .await?;
    client.put("noise/1", "planted").await?;
    client.delete("noise/").prefix().await?;
    expire(&mut hosting, "a").await?;
    let lease = client.lease(Duration::from_secs(60)).await?;
    client.put("noise/2", "planted").lease(lease.id()).await?;
    client.revoke_lease(lease.id()).await?;
    client.access().add_user("eve", "planted").await?;
    hosting.root.in_store("a").get("k").await?;
    stop(&mut hosting.cluster.members[0]).await?;

    let text = std::fs::read_to_string(&file)?;
    ensure!(
        !text.contains("planted") && !text.contains("password") && !text.contains('\x1b'),
        "{text}"
    );
    ensure!(
        text.contains("StoreCreate") && text.contains("eve") && text.contains("by_host"),
        "{text}"
    );
    let lines: Vec<Value> = text
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?;
    let writes = lines
        .iter()
        .filter(|line| line["revision"].is_i64() && line["store"] == "a");
    let found = Value::from_iter(
        writes.map(|line| json!([line["revision"], line["method"], line["keys"]])),
    );
    let expected = json!([
        [2, "Put", [{"put": r"k\x1b\n"}]],
        [3, "Txn", [{"delete": r"k\x1b\n"}]],
        [5, "DeleteRange", [{"delete": "noise/", "until": "noise0"}]],
        [6, "Put", [{"put": "leased"}]],
        [7, "LeaseExpired", [{"delete": "leased"}]],
        [9, "LeaseRevoked", [{"delete": "noise/2"}]],
    ]);
    ensure!(found == expected, "{text}");
    ensure!(
        lines
            .iter()
            .any(|line| line["revision"] == 5 && line["user"] == "a" && line["deleted"] == 1),
        "{text}"
    );
    Ok(())
}

/// The certificates of the tests end within a day.
pub async fn ordinary_log(options: &Options) -> Result<()> {
    let plan = hosting::plan(options, 1)
        .flag("--log-level=debug")
        .flag("--quota-backend-bytes=1000000");
    let mut hosting = Hosting::start(&plan, &[]).await?;
    hosting.root.put("large", vec![0; 900_000]).await?;
    for _ in 0..150 {
        hosting.root.get("orders/7").await?;
    }
    expire(&mut hosting, hosting::ROOT).await?;
    let member = &mut hosting.cluster.members[0];
    for (text, count) in [
        ("orders/7", 150),
        ("an expired lease", 1),
        ("near its quota", 1),
        ("expires soon", 1),
    ] {
        wait_async(text, WAIT, sleep, async || {
            Ok(member.log_lines(|line| line.contains(text)).len() >= count)
        })
        .await?;
    }
    stop(member).await?;
    let entries = output(
        hosting
            .program("inspect wal --data-dir")
            .arg(hosting.cluster.data_dir(0)),
    )
    .await?;
    ensure!(
        entries.contains("for the user \"root\"") && entries.contains("lease 7, which has expired"),
        "{entries}"
    );
    Ok(())
}
