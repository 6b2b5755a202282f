use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;

use super::{pause, start_both};
use crate::support::cluster::Cluster;
use crate::support::options::Options;
use crate::support::plain_http::{call, send_with_headers};

/// How long it may take until all metrics exist. Some appear only when the peers have connected.
const NAMES_WAIT: Duration = Duration::from_secs(20);

/// Only `/metrics` is compressed, and only if the client accepts gzip.
pub async fn compression(options: &Options) -> Result<()> {
    let clusters = start_both(options, 1).await?;
    for path in ["/metrics", "/health", "/version", "/debug/vars", "/livez"] {
        for encodings in [
            "",
            "gzip",
            "gzip, deflate",
            "gzip;q=0.5, identity;q=0.2",
            "identity, gzip",
            "gzip;q=0",
            "*",
            "br",
        ] {
            let mut results = Vec::new();
            for cluster in &clusters {
                let port = cluster.members[0].client_port;
                let headers = [("Host", "localhost"), ("Accept-Encoding", encodings)];
                let response = send_with_headers(port, "GET", path, &headers, "").await?;
                // A compressed body is not ASCII text.
                let is_plain_text = response.body.is_ascii();
                let coding = response.headers.get("content-encoding").cloned();
                results.push((response.status, coding, is_plain_text));
            }
            let is_equal = results[0] == results[1];
            ensure!(
                is_equal,
                "the servers differ on {path} with Accept-Encoding {encodings:?}: {results:?}"
            );
        }
    }
    Ok(())
}

/// Every metric of etcd exists on the subject, with the same type. Also checks [`VALUES`].
pub async fn names(options: &Options) -> Result<()> {
    let clusters = start_both(options, 3).await?;
    for cluster in &clusters {
        make_requests(cluster).await?;
    }
    let mut missing = BTreeMap::new();
    let wait = wait_async("all metrics exist", NAMES_WAIT, pause, async || {
        missing = metric_types(&clusters[0]).await?;
        let found = metric_types(&clusters[1]).await?;
        missing.retain(|name, kind| found.get(name) != Some(&*kind));
        Ok(missing.is_empty())
    });
    let outcome = wait.await;
    outcome.with_context(|| format!("missing: {missing:?}"))?;
    for (name, value) in VALUES {
        for cluster in &clusters {
            let page = call(cluster.members[0].client_port, "GET", "/metrics").await?;
            let (label, expected) = (cluster.label, format!("{name} {value}"));
            let found = page.body.lines().find(|line| line.starts_with(name));
            ensure!(found == Some(&expected), "{label}: {found:?}, not {value}");
        }
    }
    Ok(())
}

/// Values that both servers must have after `make_requests`.
const VALUES: &[(&str, &str)] = &[
    ("etcd_debugging_lease_granted_total", "2"),
    ("etcd_debugging_lease_revoked_total", "1"),
    ("etcd_debugging_lease_ttl_total_bucket{le=\"64\"}", "1"),
    ("etcd_debugging_lease_ttl_total_sum", "160"),
    ("etcd_debugging_lease_ttl_total_count", "2"),
    ("etcd_mvcc_hash_rev_duration_seconds_count", "1"),
    ("etcd_disk_defrag_inflight", "0"),
    ("etcd_debugging_store_watchers", "0"),
    (
        "etcd_server_apply_duration_seconds_count{op=\"LeaseRevoke\",success=\"true\",version=\"v3\"}",
        "1",
    ),
    (
        "etcd_server_feature_enabled{name=\"CompactHashCheck\",stage=\"ALPHA\"}",
        "0",
    ),
];

async fn make_requests(cluster: &Cluster) -> Result<()> {
    // Use the member whose metrics are read, because each member counts only its own hash requests.
    let member = cluster.connect(0).await?;
    for (id, ttl) in [(1, 60), (2, 100)] {
        let grant = pb::LeaseGrantRequest { id, ttl };
        member.lease.clone().lease_grant(grant).await?;
    }
    let revoke = pb::LeaseRevokeRequest { id: 1 };
    member.lease.clone().lease_revoke(revoke).await?;
    let hash = pb::HashKvRequest { revision: 0 };
    member.maintenance.clone().hash_kv(hash).await?;
    Ok(())
}

/// The type of every metric that has a sample.
async fn metric_types(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let response = call(cluster.members[0].client_port, "GET", "/metrics").await?;
    let mut families = BTreeMap::new();
    let mut current_family = None;
    for line in response.body.lines() {
        match line.strip_prefix("# TYPE ") {
            Some(family) => current_family = family.split_once(' '),
            None if line.starts_with('#') => {}
            None => {
                let (name, kind) = current_family.unwrap_or_default();
                families.insert(name.to_owned(), kind.to_owned());
            }
        }
    }
    Ok(families)
}
