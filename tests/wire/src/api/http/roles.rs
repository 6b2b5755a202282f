//! Tests the path `/member`, which etcd does not have. Its response must agree with `Status`, and its
//! stream must report changes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::Client;
use mainstay_harness::member::Member;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::options::Options;
use crate::support::plain_http::call;

/// Maximum wait for a line, for example after a change of leader. Without a change, a line is sent
/// every ten seconds.
const LINE_WAIT: Duration = Duration::from_secs(15);
/// How long a member may take to stop while it has open streams.
const STOP_LIMIT: Duration = Duration::from_secs(8);

/// The stream of `/member?watch=true` of one member.
struct MemberStream(BufReader<TcpStream>);

impl MemberStream {
    async fn open(port: u16) -> Result<MemberStream> {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).await?;
        let request = "GET /member?watch=true HTTP/1.1\r\nHost: a\r\n\r\n";
        socket.write_all(request.as_bytes()).await?;
        Ok(MemberStream(BufReader::new(socket)))
    }

    /// The next JSON line. Skips HTTP headers and chunk sizes. `None` at the end of the stream.
    async fn next(&mut self) -> Result<Option<Value>> {
        loop {
            let mut line = String::new();
            let read = timeout(LINE_WAIT, self.0.read_line(&mut line)).await;
            // A closed connection is also the end of the stream.
            if read.context("no line was received")?.unwrap_or(0) == 0 {
                return Ok(None);
            }
            if line.starts_with('{') {
                return Ok(Some(serde_json::from_str(&line)?));
            }
        }
    }

    /// The next line with this role.
    async fn wait_for_role(&mut self, role: &str) -> Result<Value> {
        loop {
            let line = self.next().await?.context("the stream ended")?;
            if line["role"] == role {
                return Ok(line);
            }
        }
    }
}

pub async fn run(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 3);
    let mut cluster = Cluster::start(&plan).await?;
    let (mut ids, mut streams, mut leader) = (Vec::new(), Vec::new(), 0);
    for (at, peer) in cluster.members.iter().enumerate() {
        let status = connect(peer).await?.status().await?;
        let own_id = status.header().context("no header")?.member_id();
        let is_leader = status.leader() == own_id;
        let response = call(peer.client_port, "GET", "/member").await?;
        let info: Value = serde_json::from_str(&response.body)?;
        let role = if is_leader { "leader" } else { "follower" };
        ensure!(
            info["id"] == format!("{own_id:x}") && info["role"] == role,
            "Status reports leader {:x}, /member returned {info}",
            status.leader()
        );
        leader = if is_leader { at } else { leader };
        ids.push(own_id);
        streams.push(MemberStream::open(peer.client_port).await?);
    }
    let successor = (leader + 1) % 3;
    let follower_line = streams[successor].wait_for_role("follower").await?;
    let mut client = connect(&cluster.members[leader]).await?;
    client.move_leader(ids[successor]).await?;
    drop(client);
    let leader_line = streams[successor].wait_for_role("leader").await?;
    ensure!(
        leader_line["term"].as_u64() > follower_line["term"].as_u64(),
        "the new leader must have a later term than {follower_line}: {leader_line}"
    );
    let successor_id = format!("{:x}", ids[successor]);
    while streams[leader].wait_for_role("follower").await?["leader"] != *successor_id {}
    stop_others(&mut cluster, &mut streams, successor).await
}

async fn connect(peer: &Member) -> Result<Client> {
    Ok(Client::connect([peer.client_url()], None).await?)
}

/// Stops all members except the one with the index `remaining`. The streams of the stopped members must
/// end, and the remaining member must report that there is no leader.
async fn stop_others(
    cluster: &mut Cluster,
    streams: &mut [MemberStream],
    remaining: usize,
) -> Result<()> {
    for at in (0..3).filter(|at| *at != remaining) {
        let since = Instant::now();
        stop(&mut cluster.members[at]).await?;
        let took = since.elapsed();
        ensure!(took < STOP_LIMIT, "member {at} took {took:?} to stop");
        while streams[at].next().await?.is_some() {}
    }
    let info = streams[remaining].wait_for_role("none").await?;
    let has_leader = !info["leader"].is_null();
    ensure!(
        !has_leader,
        "the member has no quorum, but reports a leader: {info}"
    );
    Ok(())
}
