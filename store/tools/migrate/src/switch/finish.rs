//! What is left to do after the standby has opened.

use anyhow::{Result, bail, ensure};
use mainstay_proto::admin::StandbyState;
use mainstay_proto::phases::Step;
use tokio::time::timeout;

use super::LOOK_TIMEOUT;
use crate::fence::Fence;
use crate::report::{retry, say};
use crate::source::Source;
use crate::status::ensure_no_etcd;
use crate::store::{Store, identity};
use crate::{SourceFlags, Target};

/// From now on, `cancel` does not open the old copy, and it can follow its successor.
pub async fn retire(store: &Store, closed: StandbyState, successor: &Store) -> Result<()> {
    let source = identity(successor.cluster, successor.id);
    store.step(closed, Step::Follow { source }).await.map(drop)
}

/// Returns true if an earlier switch has opened this store, and does what that has left. A source that does not answer must
/// have the `endpoints` of that switch, if they are given.
pub async fn finish_earlier(
    from: &SourceFlags,
    target: &Target,
    opened: &Store,
    endpoints: Option<u64>,
) -> Result<bool> {
    let state = opened.view().await?.state;
    if state.is_standby() || state.fence == 0 {
        return Ok(false);
    }
    let connected = match state.endpoints {
        // The source was Mainstay, which a switch does not stop.
        0 => Ok(Source::connect(from, target).await),
        _ => timeout(LOOK_TIMEOUT, retry(|| Source::connect(from, target))).await,
    };
    let Ok(source) = connected else {
        ensure!(
            endpoints.is_none_or(|endpoints| endpoints == state.endpoints),
            "the source does not answer, and the target serves after a switch with other --from-endpoints"
        );
        ensure_no_etcd(from).await?;
        say("the standby has opened in an earlier switch, and the source does not answer");
        return Ok(true);
    };
    let source = source?;
    match Fence::read(&source, state.fence).await? {
        Fence::Alarm {
            is_listed: true, ..
        } => bail!(
            "the standby has opened, but the old etcd runs again and serves old data; stop it"
        ),
        Fence::Closed { store, seen, .. } if Fence::is_of(seen, state.fence) => {
            retire(store, seen, opened).await?
        }
        Fence::Closed { seen, .. } if seen.follows() && source.identity() == state.source => {}
        _ => return Ok(false),
    }
    say("the standby has opened in an earlier switch, and the source is a standby");
    Ok(true)
}
