//! Membership scenarios that need a new cluster each: members that never start, learners, an intent file,
//! and data of another cluster.

use std::{fs, net::Ipv4Addr, path::Path, time::Duration};

use anyhow::{Context, bail, ensure};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use serde_json::{Value, json};
use tokio::{
    io::AsyncReadExt,
    net::TcpStream,
    time::{sleep, timeout},
};
use tonic::Status;

use super::change::{self, expect_error};
use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    convert,
    options::Options,
    scenario::abuse::pages,
    tally::Tally,
};

/// Members accept membership changes only after they have been connected to each other for five seconds.
/// They notice a connection up to half a second late, and later on a busy machine.
pub const STABLE_TIME: Duration = Duration::from_millis(7500);
/// The time limit of a put. Without a quorum, the put fails.
const PUT_TIMEOUT: Duration = Duration::from_secs(3);
/// After a failed leadership transfer, the leader must accept writes again within this time.
const TRANSFER_RECOVERY_MAX: Duration = Duration::from_secs(2);
/// The test waits this long before it checks that a member does not serve requests.
const REFUSAL_WAIT: Duration = Duration::from_secs(4);
/// A member reads a changed intent file within this time. It checks the file every second.
const INTENT_READ_MAX: Duration = Duration::from_secs(3);

pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let name = "members that never start are added only if the quorum stays safe";
    tally.outcome(name, check_never_started(options).await);
    let name = "a learner never counts for the quorum and never becomes leader";
    tally.outcome(name, check_learner(options).await);
    let name = "the leader stays leader if the target of a transfer is paused";
    tally.outcome(name, check_failed_transfer(options).await);
    let name = "a member follows its intent file";
    tally.outcome(name, check_intent_file(options).await);
    let name = "a member with data of another cluster is rejected";
    tally.outcome(name, check_foreign_data(options).await);
    Ok(())
}

async fn start_cluster(options: &Options, name: &str) -> anyhow::Result<Cluster> {
    let directory = options.directory.join(name);
    Cluster::start(options, &Setup::without_mounts(3), &directory).await
}

/// Adds a member that never starts. No process listens on its peer port.
async fn add_unstarted(cluster: &Cluster, port: u16, is_learner: bool) -> Result<(), Status> {
    let url = format!("http://127.0.0.1:{port}");
    change::try_add(cluster, 0, url, is_learner).await.map(drop)
}

async fn put(cluster: &Cluster) -> anyhow::Result<()> {
    let put = convert::put("quorum", "yes", 0, false);
    timeout(PUT_TIMEOUT, cluster.probe(0).kv().put(put)).await??;
    Ok(())
}

async fn check_never_started(options: &Options) -> anyhow::Result<()> {
    let mut cluster = start_cluster(options, "never").await?;
    let unhealthy = "unhealthy cluster";
    expect_error(add_unstarted(&cluster, 1, false).await, unhealthy)?;
    sleep(STABLE_TIME).await;
    cluster.members[2].kill()?;
    // Wait until the other members have noticed that this member is dead.
    sleep(Duration::from_secs(2)).await;
    for is_learner in [false, true] {
        expect_error(add_unstarted(&cluster, 1, is_learner).await, unhealthy)?;
    }
    cluster.recover().await?;
    sleep(STABLE_TIME).await;
    add_unstarted(&cluster, 1, false).await?;
    add_unstarted(&cluster, 2, false).await?;
    let third = add_unstarted(&cluster, 3, false).await;
    expect_error(third, "not enough started members")?;
    // The two added members never started, so they must not count for the quorum. Two of the three
    // started members must be enough.
    cluster.members[2].kill()?;
    let written = put(&cluster).await;
    written.context("a put failed although two of three started members run")
}

async fn check_learner(options: &Options) -> anyhow::Result<()> {
    let mut cluster = start_cluster(options, "learner").await?;
    sleep(STABLE_TIME).await;
    change::replace_by_learner(&mut cluster, 2).await?;
    let leader = cluster.leader().await.context("no leader")?;
    expect_transfer_error(&cluster, leader, 2, "bad leader transferee").await?;
    let read = convert::range("quorum", "", 0, 0, false);
    let read = cluster.probe(2).kv().range(read).await;
    expect_error(read, "rpc not supported for learner")?;
    let written = put(&cluster).await;
    written.context("a put failed although both voters run")?;
    cluster.members[2].kill()?;
    let written = put(&cluster).await;
    written.context("a put failed although only the learner is down")?;
    cluster.members[2].start()?;
    cluster.members[1].kill()?;
    if put(&cluster).await.is_ok() {
        bail!("a put succeeded although only one voter and the learner run");
    }
    cluster.members[1].start()?;
    cluster.wait_serving(&[0, 1], HEAL_TIMEOUT).await
}

/// Asks the leader to transfer leadership to `target`. The request must fail with `error`.
async fn expect_transfer_error(
    cluster: &Cluster,
    leader: usize,
    target: usize,
    error: &str,
) -> anyhow::Result<()> {
    let members = change::list(cluster, leader).await?;
    let target_id = members.id_of(cluster, target)?;
    let mut client = cluster.probe(leader).maintenance();
    let request = pb::MoveLeaderRequest { target_id };
    expect_error(client.move_leader(request).await, error)
}

/// The leader gets a request to transfer leadership to a paused member. The leader must report a timeout
/// and accept writes again. The paused member must catch up later.
async fn check_failed_transfer(options: &Options) -> anyhow::Result<()> {
    let mut cluster = start_cluster(options, "failed-transfer").await?;
    for round in 0..3 {
        let leader = cluster.leader().await.context("no leader")?;
        let target = (leader + 1) % 3;
        cluster.members[target].pause()?;
        expect_transfer_error(&cluster, leader, target, "leader transfer took too long").await?;
        let put = convert::put("transfer", "yes", 0, false);
        let put = timeout(TRANSFER_RECOVERY_MAX, cluster.probe(leader).kv().put(put)).await;
        put.with_context(|| format!("a put took more than {TRANSFER_RECOVERY_MAX:?}"))??;
        if cluster.leader().await != Some(leader) {
            bail!("round {round}: another member became leader");
        }
        cluster.recover().await?;
    }
    change::check_member_lists(&cluster).await
}

/// The identity file of member 2 gets another cluster id. Member 2 must not serve requests, and member 0 must
/// log the reason. Members 0 and 1 must still accept writes.
async fn check_foreign_data(options: &Options) -> anyhow::Result<()> {
    let mut cluster = start_cluster(options, "foreign").await?;
    cluster.members[2].kill()?;
    let file = cluster.members[2].data().join("member/identity");
    let identity = fs::read_to_string(&file)?;
    let mut new_lines = Vec::new();
    for line in identity.lines() {
        let is_id = line.starts_with("cluster ");
        new_lines.push(if is_id { "cluster 1234567" } else { line });
    }
    fs::write(&file, new_lines.join("\n") + "\n")?;
    cluster.members[2].start()?;
    sleep(REFUSAL_WAIT).await;
    if cluster.is_serving(2).await {
        bail!("the member with the wrong cluster id serves requests");
    }
    let reasons = cluster.members[0].log_lines(|line| line.contains("meant for another cluster"));
    if reasons.is_empty() {
        bail!("member 0 does not log that member 2 belongs to another cluster");
    }
    put(&cluster).await
}

/// One of three members has the flag `--membership-intent-file`. The process of this member must stay alive
/// all the time: while the file does not exist, while the member is in the cluster, after the member was
/// removed, when it joins again with the next incarnation, and in the mode `hold`.
async fn check_intent_file(options: &Options) -> anyhow::Result<()> {
    let directory = options.directory.join("intent");
    let mut cluster = Cluster::prepare(options, &Setup::without_mounts(3), &directory)?;
    let file = directory.join("intent.json");
    let flag = format!("--membership-intent-file={}", file.display());
    cluster.members[2].set_flags([flag]);
    for member in &mut cluster.members[..2] {
        member.set_flags(["--accept-absent-founders".to_owned()]);
    }
    cluster.heal()?;
    cluster.wait_serving(&[0, 1], HEAL_TIMEOUT).await?;
    wait_not_ready(&mut cluster, "intent").await?;
    // The member list in the file overrides the flag `--initial-cluster`.
    let members = cluster.members.iter();
    let members = members.map(|member| format!("{}={}", member.name, member.peer_url()));
    let members: Vec<String> = members.collect();
    let bootstrap = |members: &[String]| {
        let list = members.join(",");
        json!({"mode": "bootstrap", "incarnation": 1, "initialCluster": list}).to_string()
    };
    fs::write(&file, bootstrap(&members[..2]))?;
    wait_not_ready(&mut cluster, "is not in the initialCluster").await?;
    fs::write(&file, bootstrap(&members))?;
    cluster.wait_healthy(HEAL_TIMEOUT).await?;
    sleep(STABLE_TIME).await;
    let id = change::list(&cluster, 0).await?.id_of(&cluster, 2)?;
    change::remove(&cluster, 0, id).await?;
    wait_not_ready(&mut cluster, "was removed").await?;
    let url = cluster.members[2].peer_url();
    fs::write(&file, r#"{"mode": "join", "incarnation": 2}"#)?;
    wait_not_ready(&mut cluster, "member count is unequal").await?;
    let added = change::try_add(&cluster, 0, url, false).await?;
    let id = added.member.context("no member in the response")?.id;
    cluster.wait_healthy(HEAL_TIMEOUT).await?;
    if change::list(&cluster, 2).await?.id_of(&cluster, 2)? != id {
        bail!("member 2 does not have the id from the response to MemberAdd");
    }
    fs::write(&file, r#"{"mode": "hold", "incarnation": 2}"#)?;
    wait_not_ready(&mut cluster, "hold").await?;
    let response = page(&cluster, "/member").await?;
    let id = format!("{id:x}");
    let expected = [id.as_str(), r#""log":{"index":"#, r#""incarnation":2"#];
    if expected.iter().any(|part| !response.contains(part)) {
        bail!("/member does not report the data of the member: {response}");
    }
    fs::write(&file, r#"{"mode": "join", "incarnation": 2}"#)?;
    cluster.wait_healthy(HEAL_TIMEOUT).await?;
    add_cluster_id_to_intent(&cluster, &file).await?;
    change::check_member_lists(&cluster).await
}

/// Adds the id of the member's own cluster to the intent. This must not restart the member.
async fn add_cluster_id_to_intent(cluster: &Cluster, file: &Path) -> anyhow::Result<()> {
    let response = page(cluster, "/member").await?;
    let (_, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    let status: Value =
        serde_json::from_str(body).with_context(|| format!("/member: {response}"))?;
    let (id, incarnation) = (&status["clusterID"], &status["incarnation"]);
    // A restart would close this connection.
    let mut idle = TcpStream::connect(("127.0.0.1", cluster.members[2].client_port)).await?;
    let intent = json!({"mode": "join", "incarnation": incarnation, "clusterID": id});
    fs::write(file, intent.to_string())?;
    match timeout(INTENT_READ_MAX, idle.read_u8()).await {
        Err(_) => Ok(()),
        Ok(_) => bail!("the member restarted although the intent has the id of its own cluster"),
    }
}

/// Waits until member 2 is live but not ready, and its `/readyz` page contains `reason`.
async fn wait_not_ready(cluster: &mut Cluster, reason: &str) -> anyhow::Result<()> {
    let what = format!("member 2 is not ready because of {reason:?}");
    let mut readyz_page = String::new();
    let waited = wait_async(&what, HEAL_TIMEOUT, sleep, async || {
        if let Some(status) = cluster.members[2].exit_status() {
            bail!("member 2 exited with {status}");
        }
        readyz_page = page(cluster, "/readyz").await.unwrap_or_default();
        Ok(readyz_page.starts_with("HTTP/1.1 503") && readyz_page.contains(reason))
    });
    let waited = waited.await;
    waited.with_context(|| format!("/readyz returned {readyz_page:?}"))?;
    let livez_page = page(cluster, "/livez").await?;
    let is_live = livez_page.starts_with("HTTP/1.1 200");
    ensure!(is_live, "/livez does not return 200: {livez_page}");
    Ok(())
}

/// Gets an HTTP page of member 2.
async fn page(cluster: &Cluster, path: &str) -> anyhow::Result<String> {
    let port = cluster.members[2].client_port;
    pages::get_any(Ipv4Addr::LOCALHOST, port, path).await
}
