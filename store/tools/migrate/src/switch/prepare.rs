//! Step 1 of a switch: all that can be done before the fence.

use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use mainstay_proto::admin::{StandbyState, standby_state::Phase};
use tokio::time::{Instant, timeout};

use super::{CATCH_UP_TIMEOUT, SwitchOptions, command, stop};
use crate::check::Findings;
use crate::etcd::Members;
use crate::feed::Feed;
use crate::fence::Fence;
use crate::follower::Follower;
use crate::leases::Ttls;
use crate::report::retry;
use crate::source::Source;
use crate::store::{Store, View};
use crate::{SourceFlags, Target, hashes, members};

const LAG_MAX: Duration = Duration::from_secs(1);

pub struct Prepared {
    pub follower: Follower,
    /// `None` if the source is Mainstay.
    pub members: Option<Members>,
    /// The state of the standby at the beginning, so that a `cancel` during this step ends the switch.
    pub before: StandbyState,
}

const USERS_WRITTEN: &str = "somebody has just written to the users of etcd, which would end the switch while etcd stops; pause that tool, and switch again";

pub async fn prepare(
    from: &SourceFlags,
    target: &Target,
    standby: Store,
    view: &View,
    options: &SwitchOptions,
) -> Result<Prepared> {
    let source = match Source::connect(from, target).await? {
        Source::Etcd(etcd) => Source::Etcd(Box::new(etcd.direct().await?)),
        store => store,
    };
    if let Some(command) = &options.stop.stop_command {
        ensure!(
            !command.trim().is_empty() || matches!(source, Source::Mainstay(_)),
            "--stop-command is empty"
        );
        command::check(command, &options.scratch).await?;
    }
    // Clients wait already, and the earlier command has compared everything.
    let is_resumed = view.state.phase() != Phase::Following
        && Fence::read(&source, view.state.fence).await?.was_raised();
    let mut findings = Findings::new(&source, target).await?;
    findings.of_pair(&standby, view).await?;
    if !is_resumed {
        findings.of_switch(&standby, view, options.accepted).await?;
    }
    findings.report()?;

    // Another command may have brought the standby forward during the checks.
    let newer = View {
        state: view.state,
        ..standby.view().await?
    };
    let feed = Feed::start(&source, newer.store.revision, &options.scratch)?;
    let follower =
        Follower::attach(source.clone(), standby, &newer, feed, &options.scratch).await?;
    let before = follower.state();
    let users_before = follower.users.version();
    let members = follower
        .beside(async {
            if !is_resumed {
                reduce_lag(&follower).await?;
                findings
                    .of_values(&follower.standby, options.accepted)
                    .await?;
                findings.report()?;
                match &findings.members {
                    Some(members) => hashes::compare_each(&follower, &members.clients).await?,
                    None => hashes::compare(&follower).await?,
                }
                ensure_whole(members::compare_hashes(&follower.standby).await?, options)?;
                retry(|| follower.users.compare_passwords()).await?;
                follower.copy_leases(Ttls::All).await?;
            }
            let mut members = None;
            if let Source::Etcd(etcd) = &source {
                if options.stop.stop_command.is_none() && !is_resumed {
                    stop::ask("Get ready to stop etcd. To fence it, type", "fence").await?;
                    ensure_whole(members::missing(&follower.standby).await?, options)?;
                }
                if let Some(reason) = options
                    .accepted
                    .of_members(members.insert(etcd.members().await?))
                {
                    bail!(reason);
                }
            }
            retry(|| follower.users.compare_if_written()).await?;
            let users = follower.users.version();
            ensure!(members.is_none() || users == users_before, USERS_WRITTEN);
            reduce_lag(&follower).await?;
            Ok(members)
        })
        .await?;
    Ok(Prepared {
        follower,
        members,
        before,
    })
}

fn ensure_whole(missing: Option<String>, options: &SwitchOptions) -> Result<()> {
    options
        .accepted
        .of_target(missing)
        .map_or(Ok(()), |reason| bail!(reason))
}

async fn reduce_lag(follower: &Follower) -> Result<()> {
    let reduce = async {
        loop {
            follower.copy_leases(Ttls::OfNewLeases).await?;
            let began = Instant::now();
            follower.catch_up().await?;
            if began.elapsed() < LAG_MAX {
                return Ok(());
            }
        }
    };
    timeout(CATCH_UP_TIMEOUT, reduce).await.map_err(|_| {
        anyhow!("the standby is more than a second behind; let `migrate run` catch up first")
    })?
}
