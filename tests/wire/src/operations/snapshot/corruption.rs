//! The corruption checks must find a member with different data. To get such a member, two members
//! restore the same backup, and the third member restores a different backup.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::Error;
use mainstay_harness::cluster::initial_cluster;
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use tokio::process::Command;
use tokio::task::JoinSet;
use tonic::Code;

use super::tools::Tools;
use super::{Product, connect, fill};
use crate::support::cluster::{Cluster, NewMember};
use crate::support::command;
use crate::support::plain_http::metric;

const ALARM_WAIT: Duration = Duration::from_secs(30);
const GRANT_INTERVAL: Duration = Duration::from_millis(50);
/// The member with the other backup: its position and its name.
const DIFFERENT_MEMBER: usize = 2;
const DIFFERENT_NAME: &str = "m2";
/// Stands for the member of an alarm that names none.
const NOBODY: &str = "nobody";
const DIFFERS: &str = "differs from that of a majority";

/// With default flags, the member that differs stops, and the others go on without an alarm.
pub async fn stops_one_member(tools: &Tools, leads: bool, difference: Difference) -> Result<()> {
    let mut cluster = prepare(tools, Product::Mainstay, 3, &[], difference).await?;
    let first = if leads { DIFFERENT_MEMBER } else { 0 };
    cluster.members[first]
        .set_flags(["--heartbeat-interval=50", "--election-timeout=500"].map(str::to_owned));
    for at in (0..3).filter(|at| *at != first) {
        cluster.members[at].set_flags(["--election-timeout=3000".to_owned()]);
    }
    cluster.members.iter_mut().try_for_each(Member::start)?;
    let client = etcd_client::Client::connect([cluster.members[0].client_url()], None).await?;
    let mut grants = JoinSet::new();
    grants.spawn(grant_leases(client));
    let different = &mut cluster.members[DIFFERENT_MEMBER];
    // The second start does not serve at all.
    for has_served in [true, false] {
        let status = different.wait_exit(ALARM_WAIT, tokio::time::sleep).await?;
        let log = different.log_since_start()?;
        ensure!(
            status.code() == Some(1) && log.contains(DIFFERS),
            "{status}: {log}"
        );
        ensure!(log.contains("ready to serve") == has_served, "{log}");
        if has_served {
            different.start()?;
        }
    }
    let mut save = Command::new(&tools.mainstay);
    save.args(["snapshot", "save"])
        .arg(different.log.with_extension("db"));
    let saved = command::run(
        save.arg("--data-dir").arg(different.data()),
        "",
        command::LIMIT,
    )
    .await?;
    ensure!(saved.stderr.contains(DIFFERS), "{saved:?}");

    cluster.members.truncate(DIFFERENT_MEMBER);
    cluster.wait_ready().await?;
    let mut client = connect(&cluster, None).await?;
    client.put("other", "", None).await?;
    let found = client.get("k", None).await?;
    ensure!(found.kvs()[0].value() == b"a", "{found:?}");
    let alarms = cluster
        .connect(0)
        .await?
        .maintenance
        .alarm(pb::AlarmRequest::default())
        .await?;
    ensure!(alarms.get_ref().alarms.is_empty(), "{alarms:?}");
    Ok(())
}

/// Entries that change no key must not keep the check from its work. A grant may fail while there is no leader.
async fn grant_leases(mut client: etcd_client::Client) {
    loop {
        drop(client.lease_grant(600, None).await);
        tokio::time::sleep(GRANT_INTERVAL).await;
    }
}

/// Nobody can tell which of two members is right.
pub async fn without_a_majority(tools: &Tools) -> Result<()> {
    let mut cluster = prepare(tools, Product::Mainstay, 2, &[], Difference::Key).await?;
    cluster.start_all().await?;
    let name = wait_for_alarm(&cluster).await?;
    ensure!(name == NOBODY, "the alarm is for {name}");
    cluster.wait_ready().await
}

/// Every second, the leader compares the hashes of all members. For Mainstay, this case also checks
/// `InitialCorruptCheck`: with this feature gate, the member with different data must refuse to start.
pub async fn found_periodically(tools: &Tools) -> Result<()> {
    for product in [Product::Etcd, Product::Mainstay] {
        let flags = ["--corrupt-check-time=1s"];
        let mut cluster = prepare(tools, product, 3, &flags, Difference::History).await?;
        cluster.start_all().await?;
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
        let mut cluster = prepare(tools, product, 3, &flags, Difference::History).await?;
        cluster.start_all().await?;
        let mut client = connect(&cluster, None).await?;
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
    let flags = [
        "--feature-gates=CompactHashCheck=true",
        "--compact-hash-check-time=1s",
    ];
    let mut cluster = prepare(
        tools,
        Product::Mainstay,
        3,
        &flags,
        Difference::CompactedKey,
    )
    .await?;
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
    // The continuous check raises the same alarm.
    let sample = r#"mainstay_corruption_checks_total{check="compaction",result="different"}"#;
    let has_found = async || {
        for at in 0..cluster.members.len() {
            if metric(cluster.http_endpoint(at), sample).await? > Some(0.0) {
                return Ok(true);
            }
        }
        Ok(false)
    };
    wait_async(
        "the check finds the difference",
        ALARM_WAIT,
        tokio::time::sleep,
        has_found,
    )
    .await
    .map(drop)
}

/// Where the last member has another value of the key `k`.
#[derive(Clone, Copy, PartialEq)]
pub enum Difference {
    Key,
    /// It lacks the last write.
    Missing,
    /// It has one more write.
    Extra,
    CompactedKey,
    /// Only etcd's checks look there.
    History,
}

/// Restores the members, without starting them.
async fn prepare(
    tools: &Tools,
    product: Product,
    size: usize,
    flags: &[&str],
    difference: Difference,
) -> Result<Cluster> {
    let dir = tempfile::tempdir()?;
    let (usual, different) = (dir.path().join("usual.db"), dir.path().join("different.db"));
    for (value, file) in [("a", &usual), ("b", &different)] {
        let source = Cluster::start(&product.plan(tools, 1)).await?;
        let mut client = connect(&source, None).await?;
        // The difference is not in the first part of the keys.
        for key in ["a", "b"] {
            client.put(key, vec![0; 1 << 20], None).await?;
        }
        let is_different = *file == different;
        let values: &[&str] = match difference {
            Difference::Missing if is_different => &[],
            Difference::Extra if is_different => &["a", "b"],
            _ => &[value],
        };
        for value in values {
            client.put("k", *value, None).await?;
        }
        match difference {
            Difference::Key | Difference::Missing | Difference::Extra => {}
            Difference::CompactedKey => fill::compact(&mut client, 0).await?,
            Difference::History => drop(client.put("k", "same", None).await?),
        }
        tools.save(&source, file).await?;
    }
    let plan = flags
        .iter()
        .fold(product.plan(tools, size), |plan, flag| plan.flag(*flag));
    let cluster = Cluster::new(&plan)?;
    for (at, member) in cluster.members.iter().enumerate() {
        let new = NewMember {
            name: member.name.clone(),
            data_dir: member.data(),
            peer_url: member.peer_url(),
            initial_cluster: initial_cluster(&cluster.members),
        };
        let file = if at + 1 == size { &different } else { &usual };
        tools.restore(product, file, &new).await?;
        if product == Product::Mainstay {
            // As after a restore by 0.2. With their marks, the members would refuse each other.
            std::fs::remove_file(new.data_dir.join("member/first-data"))?;
        }
    }
    Ok(cluster)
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
    if alarm.member_id == 0 {
        return Ok(NOBODY.to_owned());
    }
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
