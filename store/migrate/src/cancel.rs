//! `migrate cancel`: ends a switch before the standby opens.

use anyhow::{Context as _, Result, ensure};
use mainstay_client::migration::Failure;
use mainstay_proto::admin::standby_state::Phase;

use crate::fence::Fence;
use crate::report::{failure, say};
use crate::source::Source;
use crate::store::{Store, changed};
use crate::{SourceFlags, Target};

const TARGET_LOST: &str = "cannot make sure that the standby stays closed. If it is lost for good and has never opened, run `etcdctl alarm disarm` at etcd, or `migrate open` at a Mainstay source";

pub async fn cancel(from: &SourceFlags, target: &Target) -> Result<()> {
    from.server()
        .context("name the source with --from-endpoints")?;
    let standby = target.get().await.map_err(|error| match failure(&error) {
        Failure::Unavailable => error.context(TARGET_LOST),
        _ => error,
    })?;
    // A running switch must stop even if the source does not answer.
    let number = hold(&standby).await?;
    let lift = async {
        let source = Source::connect(from, target).await?;
        let fence = Fence::read(&source, number).await?;
        // A new switch may have begun before the fence was read.
        hold(&standby).await?;
        fence.lift().await?;
        anyhow::Ok(fence.was_raised())
    };
    match lift.await.context(
        "the standby will not open, but the source may still be fenced, and must run for a cancel",
    )? {
        true => say("cancelled: the fence is lifted, and the standby stays closed"),
        false => say("the source was not fenced, and the standby stays closed"),
    }
    Ok(())
}

/// Gives the standby a new version, so that no running switch can open it. Returns the number of its fence.
async fn hold(standby: &Store) -> Result<u64> {
    loop {
        let state = standby.view().await?.state;
        ensure!(
            state.follows(),
            "the target has served clients, so the source may lack writes and must stay as it is; go back with a switch in the other direction, or with `migrate back`"
        );
        match standby.set(state, changed(state, Phase::Following)).await {
            Err(error) if failure(&error) == Failure::Changed => {}
            held => return held.map(|state| state.fence),
        }
    }
}
