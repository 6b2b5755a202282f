//! Flags and metrics of etcd mean the same in the subject.

use anyhow::{Context as _, Result, ensure};
use mainstay_proto::etcdserverpb as pb;

use crate::api::tls::client::put;
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::options::Options;
use crate::support::plain_http::metric;

fn plan(options: &Options) -> Plan {
    Plan::new(options.subject(), "subject", 1)
}

/// The values can be compressed well, so the files stay far below the quota.
pub async fn size_and_quota(options: &Options) -> Result<()> {
    const QUOTA: i64 = 8 << 20;
    let mut cluster =
        Cluster::start(&plan(options).flag(format!("--quota-backend-bytes={QUOTA}"))).await?;
    let mut connection = cluster.connect(0).await?;
    let request = pb::PutRequest {
        key: "key".into(),
        value: vec![b'a'; 100_000].into(),
        ..Default::default()
    };
    let refusal = loop {
        if let Err(refusal) = connection.kv.put(request.clone()).await {
            break refusal;
        }
    };
    ensure!(refusal.message().contains("space exceeded"), "{refusal}");
    // The shutdown writes the data into compressed files.
    stop(&mut cluster.members[0]).await?;
    cluster.start_all().await?;
    let mut maintenance = cluster.connect(0).await?.maintenance;
    let status = maintenance.status(pb::StatusRequest {}).await?.into_inner();
    let read = async |name| metric(cluster.http_endpoint(0), name).await?.context(name);
    let metrics = (
        read("etcd_mvcc_db_total_size_in_bytes").await?,
        read("etcd_mvcc_db_total_size_in_use_in_bytes").await?,
    );
    for (size, in_use) in [
        metrics,
        (status.db_size as f64, status.db_size_in_use as f64),
    ] {
        // The limits of the alerts `etcdDatabaseQuotaLowSpace` and `etcdDatabaseHighFragmentationRatio`.
        let is_right = size > 0.95 * QUOTA as f64 && (0.5..=1.0).contains(&(in_use / size));
        ensure!(is_right, "size {size}, in use {in_use}, quota {QUOTA}");
    }
    let files = read("mainstay_db_files_size_bytes").await?;
    ensure!(
        files > 0.0 && files < metrics.0 / 2.0,
        "the files have {files} bytes"
    );
    Ok(())
}

/// After a restart, watchers must be able to read the revisions that they have missed.
pub async fn no_compaction_at_start(options: &Options) -> Result<()> {
    let plan = plan(options).flag("--auto-compaction-mode=revision");
    let mut cluster = Cluster::start(&plan.flag("--auto-compaction-retention=2")).await?;
    for _ in 0..2 {
        let connection = cluster.connect(0).await?;
        for _ in 0..10 {
            put(&connection.channel, "key").await?;
        }
        let oldest = pb::RangeRequest {
            key: "key".into(),
            revision: 2,
            ..Default::default()
        };
        connection.kv.clone().range(oldest).await?;
        stop(&mut cluster.members[0]).await?;
        cluster.start_all().await?;
    }
    Ok(())
}

/// A member serves with the largest values that etcd accepts.
pub async fn generous_limits(options: &Options) -> Result<()> {
    let mut plan = plan(options).flag("--max-concurrent-streams=0");
    for flag in [
        "max-request-bytes",
        "max-txn-ops",
        "quota-backend-bytes",
        "snapshot-count",
        "snapshot-catchup-entries",
        "auth-token-ttl",
        "max-learners",
        "auto-compaction-retention",
    ] {
        plan = plan.flag(format!("--{flag}={}", i64::MAX));
    }
    let cluster = Cluster::start(&plan).await?;
    let request = pb::PutRequest {
        key: "key".into(),
        value: vec![7; 5 << 20].into(),
        ..Default::default()
    };
    cluster.connect(0).await?.kv.put(request).await?;
    let log = std::fs::read_to_string(&cluster.members[0].log)?;
    ensure!(
        log.contains("is above the limit of Mainstay; using 66060288"),
        "{log}"
    );
    Ok(())
}
