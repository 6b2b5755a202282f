//! A slip of an administrator must cost a message, and no data.

mod before_import;
mod restores;

use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;
use xtask::release;

use self::restores::Beginning;
use super::histories::{revisions, starts};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::{self, ETCDCTL_TIMEOUTS};
use crate::support::options::{Flags, Options};

const WAIT: Duration = Duration::from_secs(60);

pub fn cases(_: &Flags) -> Vec<Case> {
    let alone = |beginning: Beginning| {
        case(
            format!("one member is restored alone: {beginning:?}"),
            async move |options: &Options| restores::alone(options, beginning).await,
        )
    };
    let one_is_off = |beginning: Beginning| {
        case(
            format!("a machine is off during a restore: {beginning:?}"),
            async move |options: &Options| restores::one_is_off(options, beginning).await,
        )
    };
    vec![
        case(
            "an import with a leftover --force-new-cluster",
            before_import::forced_start,
        ),
        one_is_off(Beginning::SameBackup),
        release::with_server(release::FIRST, one_is_off(Beginning::FirstRelease)),
        case(
            "the founder of a grown cluster is restored alone",
            async |options: &Options| {
                restores::founder(options, options.subject()).await?;
                restores::founder(options, &options.etcd()).await
            },
        ),
        case(
            "a second import leaves a member out",
            restores::second_import,
        ),
        case(
            "the members of an etcd have different data",
            restores::different_etcds,
        ),
        case(
            "a member is left from an import that was given up",
            restores::abandoned_import,
        ),
        case(
            "a rolling import meets a member with different data",
            restores::different_in_rolling_import,
        ),
        alone(Beginning::Empty),
        alone(Beginning::SameBackup),
        alone(Beginning::Etcd),
        release::with_server(release::FIRST, alone(Beginning::FirstRelease)),
        case(
            "one member is left out, or gets another backup or revision",
            restores::one_differs,
        ),
        case(
            "only one member of a new cluster is restored",
            restores::others_are_empty,
        ),
        case(
            "a joiner refuses what its cluster refuses",
            restores::joiner,
        ),
        release::with_server(
            release::PREVIOUS,
            case(
                "different tools restore the same data",
                restores::mixed_tools,
            ),
        ),
        release::with_server(
            release::PREVIOUS,
            case(
                "a replica is added during an upgrade",
                super::replicas::consents::beside_last_release,
            ),
        ),
        release::with_server(
            release::PREVIOUS,
            case(
                "one release restores, and the other raises the revision",
                revisions::last_release,
            ),
        ),
        release::with_server(
            release::FIRST,
            case(
                "a cluster that was founded without a mark gets one",
                starts::upgraded,
            ),
        ),
        case(
            "check-flags tries the certificates",
            before_import::certificates,
        ),
        case("check-flags reads the files of etcd", before_import::files),
        case("a member with a new address names the command", new_address),
    ]
}

async fn new_address(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    let moved = &mut cluster.members[2];
    moved.kill()?;
    moved.peer_port = free_port()?;
    moved.set_cluster_flags(&format!("m2={}", moved.peer_url()));
    moved.start()?;
    let advice = logged_after(moved, "another member: etcdctl ").await?;
    etcdctl(options, &cluster.members[0], &advice).await?;
    cluster.wait_ready().await
}

async fn etcdctl(options: &Options, at: &Member, line: &str) -> Result<String> {
    let mut etcdctl = Command::new(options.program("etcdctl")?);
    etcdctl
        .args(ETCDCTL_TIMEOUTS)
        .args(["--endpoints", &at.client_url()]);
    command::output(etcdctl.args(line.split(' '))).await
}

/// Waits for a text in the log, and returns the rest of that message.
async fn logged_after(member: &Member, text: &str) -> Result<String> {
    let is_logged = async || Ok(member.log_since_start()?.contains(text));
    wait_async(text, WAIT, sleep, is_logged)
        .await
        .with_context(|| member.log_tail(15))?;
    let log = member.log_since_start()?;
    let (_, rest) = log.split_once(text).unwrap_or_default();
    Ok(rest.chars().take_while(|it| *it != '"').collect())
}
