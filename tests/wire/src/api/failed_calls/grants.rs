//! A grant at a follower whose peers are frozen. `writes.rs` has the grant with a chosen id.

use anyhow::Result;
use mainstay_harness::member::Member;
use tokio::process::Command;

use super::start_with_leader_first;
use crate::clients::mainstay_client::poll;
use crate::support::cluster::Plan;
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http::metric;

pub async fn without_id(options: &Options) -> Result<()> {
    // With this timeout the follower still sends the grant to the frozen leader.
    let plan = Plan::new(options.subject(), "subject", 3).flag("--election-timeout=3000");
    let mut cluster = start_with_leader_first(&plan).await?;
    let (peers, follower) = cluster.members.split_at_mut(2);
    let mut grant = Command::new(options.program("etcdctl")?);
    grant.args(["--endpoints", &follower[0].client_url()]);
    grant.args(["--command-timeout=99s", "lease", "grant", "600"]);
    let port = follower[0].client_port;
    let failed = async || metric(port, "etcd_server_proposals_failed_total").await;
    let before = failed().await?;
    peers.iter_mut().try_for_each(Member::pause)?;
    let thaw_after_failure = async {
        poll("the first try fails", async || {
            Ok((failed().await? > before).then_some(()))
        })
        .await?;
        peers.iter_mut().try_for_each(Member::resume)
    };
    tokio::try_join!(command::output(&mut grant), thaw_after_failure).map(drop)
}
