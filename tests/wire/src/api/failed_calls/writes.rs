//! Writes at a follower whose peers are frozen.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use mainstay_client::Client;
use mainstay_harness::member::Member;
use serde_json::Value;
use tokio::process::Command;

use super::start_with_leader_first;
use crate::clients::mainstay_client::poll;
use crate::support::cluster::Plan;
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http::{metric, send_with_headers};

const WRITES: &str = r#"kv/put {"key":"aw=="}
kv/deleterange {"key":"aw=="}
kv/txn {"success":[{"request_put":{"key":"aw=="}}]}
kv/compaction {"revision":1}
lease/grant {"ID":8,"TTL":9}
lease/revoke {"ID":7}
maintenance/alarm {"action":"DEACTIVATE","memberID":5,"alarm":"NOSPACE"}
cluster/member/update {"ID":5,"peerURLs":["http://127.0.0.1:1"]}
cluster/member/promote {"ID":5}
auth/user/add {"name":"a","options":{"no_password":true}}
auth/role/add {"name":"a"}
lock/lock {"name":"aw==","lease":7}
lock/unlock {"key":"aw=="}
election/campaign {"name":"aw==","lease":7}"#;

const UNKNOWN: &str = "2 etcdserver: request timed out";
const NOT_APPLIED: &str = "14 there is no address available";
/// Longer than the time limit of the member.
const PATIENT: &str = "99S";

/// Returns the code and the text of the error.
async fn call(port: u16, path: &str, body: &str, timeout: &str) -> Result<String> {
    let headers = [("Host", "localhost"), ("Grpc-Timeout", timeout)];
    let response = send_with_headers(port, "POST", &format!("/v3/{path}"), &headers, body).await?;
    let error: Value = serde_json::from_str(&response.body)?;
    Ok(format!(
        "{} {}",
        error["code"],
        error["message"].as_str().unwrap_or_default()
    ))
}

pub async fn without_quorum(options: &Options) -> Result<()> {
    // With this timeout the follower keeps its connection to the frozen leader for six seconds.
    let plan = Plan::new(options.subject(), "subject", 3).flag("--election-timeout=3000");
    let mut cluster = start_with_leader_first(&plan).await?;
    let (port, url) = (
        cluster.members[2].client_port,
        cluster.members[2].client_url(),
    );
    let etcdctl = async |arguments: &[&str]| {
        let mut etcdctl = Command::new(options.program("etcdctl")?);
        etcdctl.args(["--endpoints", &url, "--command-timeout=99s"]);
        command::output(etcdctl.args(arguments)).await
    };
    let wait_for_pending = async |count: f64| {
        let pending = async || metric(port, "etcd_server_proposals_pending").await;
        poll("the pending writes", async || {
            Ok(pending().await?.filter(|now| *now == count))
        })
        .await
    };
    cluster.members[..2]
        .iter_mut()
        .try_for_each(Member::pause)?;

    // etcd's client would repeat a revoke after the code Unavailable, and any write after DeadlineExceeded.
    let writes = WRITES.lines().filter_map(|line| line.split_once(' '));
    let sent = writes.flat_map(|write| [(write, PATIENT), (write, "4S")]);
    let sent = sent.map(async |((path, body), timeout)| {
        let answer = call(port, path, body, timeout).await?;
        // Only four frames are on their way at a time. The other writes wait in the member.
        let is_right = answer == UNKNOWN || (answer == NOT_APPLIED && timeout == PATIENT);
        ensure!(is_right, "{path} within {timeout}: {answer}");
        anyhow::Ok(())
    });
    let revoke_then_others = async {
        wait_for_pending(1.0).await?;
        try_join_all(sent).await
    };
    let (revoke, others) = tokio::join!(etcdctl(&["lease", "revoke", "7"]), revoke_then_others);
    others?;
    ensure!(
        format!("{revoke:?}").contains("request timed out"),
        "{revoke:?}"
    );

    // The connection is closed now, so nothing is sent.
    let answered = call(port, "kv/put", r#"{"key":"bGF0ZS8x"}"#, PATIENT).await?;
    ensure!(answered == NOT_APPLIED, "{answered}");
    tokio::select! {
        answer = call(port, "kv/put", r#"{"key":"bGF0ZS8y"}"#, PATIENT) => anyhow::bail!("{answer:?}"),
        waits = wait_for_pending(1.0) => waits?,
    };
    wait_for_pending(0.0).await?;
    let thaw_after_retry = async {
        let failed = async || metric(port, "etcd_server_proposals_failed_total").await;
        let before = failed().await?;
        poll("the first tries fail", async || {
            Ok((failed().await? >= before.map(|count| count + 2.0)).then_some(()))
        })
        .await?;
        cluster.members[..2].iter_mut().try_for_each(Member::resume)
    };
    let client = Client::builder().endpoint(url.clone()).build()?;
    let client = client.with_deadline(Duration::from_secs(99));
    let own_put = async { Ok(client.put("repeated/own", "v").await?) };
    let put = etcdctl(&["put", "repeated/etcdctl", "v"]);
    tokio::try_join!(put, own_put, thaw_after_retry)?;

    let late = client.get("late/").prefix().await?.count;
    ensure!(
        late == 0,
        "{late} puts were sent after their answer or their cancellation"
    );
    let repeated = client.get("repeated/").prefix().await?;
    ensure!(
        repeated.kvs.iter().map(|kv| kv.version).eq([1, 1]),
        "{repeated:?}"
    );
    Ok(())
}
