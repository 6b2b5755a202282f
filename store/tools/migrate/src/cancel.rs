//! `migrate cancel`: ends a switch before the standby opens.

use anyhow::{Result, ensure};
use mainstay_proto::admin::StandbyState;
use mainstay_proto::phases::Step;

use crate::calls::Failure;
use crate::fence::Fence;
use crate::report::{failure, say};
use crate::source::Source;
use crate::store::Store;
use crate::switch::digest_of_endpoints;
use crate::{SourceFlags, Target};

const HAS_SERVED: &str = "the target has served clients, so the source may lack writes and must stay as it is; go back with a switch in the other direction, or with `migrate back`";
const STILL_FENCED: &str = "the standby will not open, but the source may still be fenced, and must run for a cancel. Name its members in --from-endpoints: a load balancer drops a fenced etcd";
const TARGET_LOST: &str = "cannot make sure that the standby stays closed. If it is lost for good and has never opened, run `etcdctl alarm disarm` at etcd, or `migrate open` at a Mainstay source";

pub async fn cancel(from: &SourceFlags, target: &Target) -> Result<()> {
    let endpoints = digest_of_endpoints(from)?;
    let standby = target.get().await.map_err(|error| match failure(&error) {
        Failure::Unavailable => error.context(TARGET_LOST),
        _ => error,
    })?;
    let first = standby.view().await?.state;
    ensure!(first.follows(), HAS_SERVED);
    let source = match Source::connect(from, target).await {
        Ok(source) => source,
        Err(error) if failure(&error) == Failure::Unavailable => {
            // A running switch must stop even if the source does not answer.
            hold(&standby, first).await?;
            return Err(error.context(STILL_FENCED));
        }
        Err(error) => return Err(error),
    };
    ensure!(
        [0, source.identity()].contains(&first.source),
        "the standby follows another cluster or store; check the --from- flags"
    );
    // Two etcds can have one cluster id.
    ensure!(
        !first.is_switching()
            || [0, endpoints].contains(&first.endpoints)
            || Fence::read(&source, first.fence).await?.was_raised(),
        "this etcd does not have the fence, and the switch had other --from-endpoints; use those"
    );
    let mut was_raised = false;
    let mut number = first.fence;
    loop {
        let fence = Fence::read(&source, number).await?;
        let held = hold(
            &standby,
            StandbyState {
                source: source.identity(),
                fence: number,
                ..first
            },
        )
        .await?;
        if std::mem::replace(&mut number, held.fence) != held.fence {
            continue;
        }
        was_raised |= fence.was_raised();
        let release = async {
            fence.lift().await?;
            standby.step(held, Step::Release).await?;
            // A switch that has fenced meanwhile leaves its fence to this command.
            anyhow::Ok(!Fence::read(&source, number).await?.was_raised())
        };
        match release.await {
            Ok(true) => break,
            Err(error) if failure(&error) != Failure::Changed => {
                return Err(error.context(STILL_FENCED));
            }
            Ok(false) | Err(_) => {}
        }
    }
    match was_raised {
        true => say("cancelled: the fence is lifted, and the standby stays closed"),
        false => say("the source was not fenced, and the standby stays closed"),
    }
    Ok(())
}

/// Gives the standby a new version, so that no running switch can open it. Fails if it has opened since it had the state
/// `first`, even if it is a standby again.
async fn hold(standby: &Store, first: StandbyState) -> Result<StandbyState> {
    loop {
        let state = standby.view().await?.state;
        let is_same_move =
            [0, first.source].contains(&state.source) && [0, state.fence].contains(&first.fence);
        ensure!(state.follows() && is_same_move, HAS_SERVED);
        match standby.step(state, Step::Hold).await {
            Err(error) if failure(&error) == Failure::Changed => {}
            held => return held,
        }
    }
}
