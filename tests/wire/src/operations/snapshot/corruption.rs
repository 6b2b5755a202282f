//! The corruption checks must find a member with different data. To get such a member, two members
//! restore the same backup, and the third member restores a different backup.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::Error;
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use tonic::Code;

use super::tools::Tools;
use super::{Product, connect, fill};
use crate::support::cluster::{Cluster, NewMember};
use crate::support::plain_http::metric;

const ALARM_WAIT: Duration = Duration::from_secs(30);
/// The member with the other backup: its position and its name.
const DIFFERENT_MEMBER: usize = 2;
const DIFFERENT_NAME: &str = "m2";

/// Every second, the leader compares the hashes of all members. For Mainstay, this case also checks
/// `InitialCorruptCheck`: with this feature gate, the member with different data must refuse to start.
pub async fn found_periodically(tools: &Tools) -> Result<()> {
    for product in [Product::Etcd, Product::Mainstay] {
        let flags = ["--corrupt-check-time=1s"];
        let mut cluster = start_with_difference(tools, product, &flags).await?;
        let name = wait_for_alarm(&cluster).await?;
        if product == Product::Mainstay {
            ensure!(
                name == DIFFERENT_NAME,
                "the alarm is for the wrong member: {name}"
            );
            check_start_refused(&mut cluster).await?;
        }
    }
    Ok(())
}

/// The leader compares the hashes that a compaction stored.
pub async fn found_after_compaction(tools: &Tools) -> Result<()> {
    let flags = [
        "--feature-gates=CompactHashCheck=true",
        "--compact-hash-check-time=1s",
    ];
    for product in [Product::Etcd, Product::Mainstay] {
        let cluster = start_with_difference(tools, product, &flags).await?;
        let mut client = connect(&cluster, None).await?;
        client.put("k", "", None).await?;
        fill::compact(&mut client, 0).await?;
        let name = wait_for_alarm(&cluster).await?;
        ensure!(
            name == DIFFERENT_NAME,
            "{product:?} raised the alarm for the wrong member: {name}"
        );
    }
    Ok(())
}

/// A store has no hash of its last compaction after a restart, or if it has very many keys. The
/// check must compare the members anyway, and must report a member that it cannot compare.
pub async fn found_without_kept_hashes(tools: &Tools) -> Result<()> {
    let mut cluster = start_with_difference(tools, Product::Mainstay, &[]).await?;
    let mut client = connect(&cluster, None).await?;
    client.put("other", "", None).await?;
    fill::compact(&mut client, 0).await?;
    cluster.wait_ready().await?;
    for member in &mut cluster.members {
        member.stop()?;
        let flags = [
            "--feature-gates=CompactHashCheck=true",
            "--compact-hash-check-time=1s",
        ];
        member.set_flags(flags.map(str::to_owned));
    }
    for member in &mut cluster.members[..DIFFERENT_MEMBER] {
        member.start()?;
    }
    let samples = [
        r#"mainstay_corruption_checks_total{check="compaction",result="incomplete"}"#,
        r#"mainstay_corruption_check_skipped_members_total{check="compaction",reason="unreachable"}"#,
    ];
    let what = "the leader reports the stopped member";
    wait_async(what, ALARM_WAIT, tokio::time::sleep, async || {
        for (at, member) in cluster.members.iter().enumerate() {
            let lines = member.log_lines(|line| line.contains("could not compare a member"));
            let mut is_reported = !lines.is_empty();
            for sample in samples {
                is_reported =
                    is_reported && metric(cluster.http_endpoint(at), sample).await? > Some(0.0);
            }
            if is_reported {
                return Ok(true);
            }
        }
        Ok(false)
    })
    .await?;
    cluster.members[DIFFERENT_MEMBER].start()?;
    cluster.wait_ready().await?;
    let name = wait_for_alarm(&cluster).await?;
    ensure!(name == DIFFERENT_NAME, "the alarm is for {name}");
    Ok(())
}

/// Starts three members. On the last one, the key `k` has a different value.
async fn start_with_difference(tools: &Tools, product: Product, flags: &[&str]) -> Result<Cluster> {
    let dir = tempfile::tempdir()?;
    let (usual, different) = (dir.path().join("usual.db"), dir.path().join("different.db"));
    for (value, file) in [("a", &usual), ("b", &different)] {
        let source = Cluster::start(&product.plan(tools, 1)).await?;
        connect(&source, None).await?.put("k", value, None).await?;
        tools.save(&source, file).await?;
    }
    let mut plan = product.plan(tools, 3);
    for flag in flags {
        plan = plan.flag(*flag);
    }
    let restore = async |member: &NewMember| {
        let file = match member.name.as_str() {
            DIFFERENT_NAME => &different,
            _ => &usual,
        };
        tools.restore(product, file, member, &[]).await?;
        if product == Product::Mainstay {
            // As after a restore by 0.2. With their marks, the members would refuse each other.
            std::fs::remove_file(member.data_dir.join("member/first-data"))?;
        }
        Ok(())
    };
    Cluster::start_prepared(&plan, restore).await
}

/// Waits for the alarm CORRUPT. Then the cluster must refuse writes, but still serve reads. Returns the
/// name of the member with the alarm.
async fn wait_for_alarm(cluster: &Cluster) -> Result<String> {
    let mut maintenance = cluster.connect(0).await?.maintenance;
    let mut alarms = Vec::new();
    let what = format!("{} raises an alarm", cluster.label);
    wait_async(&what, ALARM_WAIT, tokio::time::sleep, async || {
        let response = maintenance.alarm(pb::AlarmRequest::default()).await?;
        alarms = response.into_inner().alarms;
        Ok(!alarms.is_empty())
    })
    .await?;
    let alarm = alarms.first().context("no alarm")?;
    let expected = i32::from(pb::AlarmType::Corrupt);
    ensure!(alarm.alarm == expected, "expected CORRUPT: {alarm:?}");
    let mut client = connect(cluster, None).await?;
    match client.put("k", "", None).await {
        Err(Error::GRpcStatus(status)) if status.code() == Code::DataLoss => {}
        other => bail!("expected DataLoss for a write after the alarm: {other:?}"),
    }
    let read = client.get("k", None).await;
    read.context("a read after the alarm")?;
    let list = client.member_list().await?;
    let mut members = list.members().iter();
    let member = members.find(|member| member.id() == alarm.member_id);
    let member = member.with_context(|| format!("the alarm of an unknown member: {alarm:?}"))?;
    Ok(member.name().to_owned())
}

/// Restarts the member that has different data, and enables `InitialCorruptCheck`. The member must log the
/// inconsistency and exit.
async fn check_start_refused(cluster: &mut Cluster) -> Result<()> {
    let restart_with_check = |member: &mut Member| {
        member.kill()?;
        member.set_flags(["--feature-gates=InitialCorruptCheck=true".to_owned()]);
        member.start()
    };
    let member = &mut cluster.members[DIFFERENT_MEMBER];
    restart_with_check(member)?;
    let exited = member.wait_exit(ALARM_WAIT, tokio::time::sleep).await;
    let status = exited.context("the member with different data did not exit")?;
    let log = member.log_tail(5);
    ensure!(
        status.code() == Some(1) && log.contains("found data inconsistency with peers"),
        "{status}: {log}"
    );
    // A member that agrees with the majority must start normally.
    restart_with_check(&mut cluster.members[0])?;
    cluster.members.truncate(DIFFERENT_MEMBER);
    cluster.wait_ready().await
}
