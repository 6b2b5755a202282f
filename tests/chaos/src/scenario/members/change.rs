//! Functions that add, remove and replace members of a cluster.

use std::{fmt::Debug, time::Duration};

use anyhow::{Context, bail};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use rand::{RngExt, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use crate::{
    cluster::{Cluster, HEAL_TIMEOUT},
    connection::Connection,
};

/// How long a change is retried. Members accept changes only after they have been connected to each other for
/// five seconds.
const RETRY_MAX: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The time limit for one response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);
/// A removed member must exit within this time.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The response to a member list request.
pub struct MemberList(Vec<pb::Member>);

impl MemberList {
    pub fn id_of(&self, cluster: &Cluster, member: usize) -> anyhow::Result<u64> {
        let url = cluster.members[member].peer_url();
        let mut listed = self.0.iter();
        let found = listed.find(|listed| listed.peer_ur_ls.contains(&url));
        let found = found.with_context(|| format!("{url} is not in the member list"))?;
        Ok(found.id)
    }

    pub fn has(&self, id: u64) -> bool {
        self.0.iter().any(|listed| listed.id == id)
    }
}

/// Gets the member list from the member `contact`.
pub async fn list(cluster: &Cluster, contact: usize) -> anyhow::Result<MemberList> {
    let request = pb::MemberListRequest { linearizable: true };
    let mut client = cluster.probe(contact).cluster();
    let response = timeout(RESPONSE_TIMEOUT, client.member_list(request)).await??;
    Ok(MemberList(response.into_inner().members))
}

pub async fn term(cluster: &Cluster, member: usize) -> anyhow::Result<u64> {
    let mut client = cluster.probe(member).maintenance();
    let status = client.status(pb::StatusRequest {}).await?.into_inner();
    Ok(status.raft_term)
}

/// Repeats a change while the cluster rejects it for a temporary reason.
async fn retry<T>(mut attempt: impl AsyncFnMut() -> Result<T, Status>) -> anyhow::Result<T> {
    let deadline = Instant::now() + RETRY_MAX;
    loop {
        match timeout(RESPONSE_TIMEOUT, attempt()).await? {
            Ok(response) => return Ok(response),
            Err(status) if Instant::now() < deadline && is_temporary(&status) => {
                sleep(RETRY_PAUSE).await;
            }
            Err(status) => bail!("the change was rejected: {}", status.message()),
        }
    }
}

fn is_temporary(status: &Status) -> bool {
    let text = status.message();
    text.contains("unhealthy cluster") || text.contains("in sync with leader")
}

pub async fn remove(cluster: &Cluster, contact: usize, id: u64) -> anyhow::Result<()> {
    let connection = cluster.probe(contact).clone();
    retry(async || try_remove(connection.clone(), id).await).await
}

/// Sends one remove request, without retries.
pub async fn try_remove(connection: Connection, id: u64) -> Result<(), Status> {
    let request = pb::MemberRemoveRequest { id };
    connection.cluster().member_remove(request).await.map(drop)
}

/// Waits until a member exits, and checks its exit code.
pub async fn wait_exit_code(cluster: &mut Cluster, member: usize, code: i32) -> anyhow::Result<()> {
    let exited = cluster.members[member].wait_exit(EXIT_TIMEOUT, sleep);
    let status = exited.await?;
    if status.code() != Some(code) {
        bail!("member {member} exited with {status}, expected code {code}");
    }
    Ok(())
}

/// Removes a running member and waits until it exits.
pub async fn remove_running(cluster: &mut Cluster, member: usize) -> anyhow::Result<()> {
    let contact = (member + 1) % cluster.members.len();
    let id = list(cluster, contact).await?.id_of(cluster, member)?;
    remove(cluster, contact, id).await?;
    wait_exit_code(cluster, member, 0).await
}

/// Adds a removed member again, without its data. If `is_learner` is true, it is added as a learner and then
/// promoted.
pub async fn add_again(
    cluster: &mut Cluster,
    member: usize,
    is_learner: bool,
) -> anyhow::Result<()> {
    let contact = (member + 1) % cluster.members.len();
    let id = add_and_start(cluster, contact, member, is_learner).await?;
    if is_learner {
        promote(cluster, contact, id).await?;
    }
    cluster.wait_serving(&[member], HEAL_TIMEOUT).await?;
    check_member_lists(cluster).await
}

/// Replaces a member with a learner and does not promote it.
pub async fn replace_by_learner(cluster: &mut Cluster, member: usize) -> anyhow::Result<()> {
    let contact = (member + 1) % cluster.members.len();
    remove_running(cluster, member).await?;
    add_and_start(cluster, contact, member, true).await?;
    // A member publishes its name when it has started.
    let name = &cluster.members[member].name;
    wait_async("the learner starts", HEAL_TIMEOUT, sleep, async || {
        let members = list(cluster, contact).await?.0;
        Ok(members.iter().any(|listed| listed.name == *name))
    })
    .await
    .map(drop)
}

/// Adds a removed member again as a voter. While that member joins, the member `victim` is killed at a
/// random moment and started again.
pub async fn add_and_kill(
    cluster: &mut Cluster,
    member: usize,
    victim: usize,
    random: &mut StdRng,
) -> anyhow::Result<()> {
    let contact = (0..3).find(|other| *other != member && *other != victim);
    let contact = contact.context("the cluster needs three members")?;
    add_and_start(cluster, contact, member, false).await?;
    sleep(Duration::from_millis(random.random_range(0..400))).await;
    cluster.members[victim].kill()?;
    sleep(Duration::from_millis(random.random_range(0..200))).await;
    cluster.members[victim].start()?;
    cluster.wait_healthy(HEAL_TIMEOUT).await
}

/// Adds a removed member with its old peer URL and starts it without its data. Returns its new id.
pub async fn add_and_start(
    cluster: &mut Cluster,
    contact: usize,
    member: usize,
    is_learner: bool,
) -> anyhow::Result<u64> {
    let url = cluster.members[member].peer_url();
    let add = async || try_add(cluster, contact, url.clone(), is_learner).await;
    let added = retry(add).await?;
    start_joining(cluster, member, &added.members)?;
    Ok(added.member.context("no member in the response")?.id)
}

/// Sends one add request, without retries.
pub async fn try_add(
    cluster: &Cluster,
    contact: usize,
    url: String,
    is_learner: bool,
) -> Result<pb::MemberAddResponse, Status> {
    let request = pb::MemberAddRequest {
        peer_ur_ls: vec![url],
        is_learner,
    };
    let response = cluster.probe(contact).cluster().member_add(request).await?;
    Ok(response.into_inner())
}

async fn promote(cluster: &Cluster, contact: usize, id: u64) -> anyhow::Result<()> {
    let connection = cluster.probe(contact).clone();
    let request = pb::MemberPromoteRequest { id };
    retry(async || connection.cluster().member_promote(request).await.map(drop)).await
}

/// Deletes the data of a member and starts it with the flags that `etcdctl member add` prints.
fn start_joining(
    cluster: &mut Cluster,
    member: usize,
    listed: &[pb::Member],
) -> anyhow::Result<()> {
    let own_url = cluster.members[member].peer_url();
    let name = cluster.members[member].name.clone();
    let mut peers = Vec::new();
    for peer in listed {
        // The new member has no name yet.
        let is_new = peer.peer_ur_ls.contains(&own_url);
        let name = if is_new { &name } else { &peer.name };
        peers.extend(peer.peer_ur_ls.iter().map(|url| format!("{name}={url}")));
    }
    let member = &mut cluster.members[member];
    member.set_flags([
        format!("--initial-cluster={}", peers.join(",")),
        "--initial-cluster-state=existing".to_owned(),
    ]);
    let data = member.data();
    if data.exists() {
        std::fs::remove_dir_all(&data)?;
    }
    member.start()
}

/// Checks that all members report the same member list, and that each member in it is a voter and has started.
pub async fn check_member_lists(cluster: &Cluster) -> anyhow::Result<()> {
    let first = list(cluster, 0).await?.0;
    let is_started_voter = |listed: &pb::Member| !listed.is_learner && !listed.name.is_empty();
    if first.len() != cluster.members.len() || !first.iter().all(is_started_voter) {
        bail!("not all members are started voters: {first:?}");
    }
    for member in 1..cluster.members.len() {
        let other = list(cluster, member).await?.0;
        if other != first {
            bail!("member {member} lists {other:?}, but member 0 lists {first:?}");
        }
    }
    Ok(())
}

/// Checks that a remove request fails for two ids: the id of a removed member, and an id that never existed.
pub async fn check_unknown_ids(
    cluster: &Cluster,
    contact: usize,
    removed_id: u64,
) -> anyhow::Result<()> {
    for id in [removed_id, 12_345] {
        let connection = cluster.probe(contact).clone();
        let response = try_remove(connection, id).await;
        expect_error(response, "etcdserver: member not found")?;
    }
    Ok(())
}

/// Checks that a request failed with a message that ends with `text`.
pub fn expect_error<T: Debug>(response: Result<T, Status>, text: &str) -> anyhow::Result<()> {
    match response {
        Err(status) if status.message().ends_with(text) => Ok(()),
        other => bail!("expected the error {text:?}, got {other:?}"),
    }
}
