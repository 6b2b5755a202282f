//! `migrate status`: says where a migration stands.

use anyhow::{Result, ensure};
use mainstay_proto::admin::standby_state::Phase;

use crate::fence::Fence;
use crate::report::say;
use crate::source::Source;
use crate::store::View;
use crate::{SourceFlags, Target};

/// Fails if the target is unknown, after it has printed the source. A stopped source is no error.
pub async fn status(from: &SourceFlags, target: &Target) -> Result<()> {
    let view = async { target.get().await?.view().await }.await;
    match &view {
        Ok(view) => say(format_args!("target: {}", describe(view))),
        Err(error) => say(format_args!("target: unknown: {error:#}")),
    }
    let fence = view.as_ref().ok().map(|view| view.state.fence);
    match describe_source(from, target, fence).await {
        Ok(text) => say(format_args!("source: {text}")),
        Err(error) => say(format_args!("source: unknown: {error:#}")),
    }
    ensure!(view.is_ok(), "the state of the target is unknown");
    Ok(())
}

fn describe(view: &View) -> String {
    let phase = match view.state.phase() {
        Phase::Serving => "serving",
        Phase::Following => "standby",
        Phase::Switching => "standby in a switch",
        Phase::Complete => "standby in a switch, with all that the fenced source had",
        Phase::Closed => "fenced",
    };
    let lag = match view.details.lag_milliseconds {
        _ if !view.state.follows() => String::new(),
        ..0 => ", lag unknown".to_owned(),
        millis => format!(", lag {:.1} s", millis as f64 / 1000.0),
    };
    format!("{phase}, revision {}{lag}", view.store.revision)
}

/// `fence` is the number of the target's fence, if it is known.
async fn describe_source(
    from: &SourceFlags,
    target: &Target,
    fence: Option<u64>,
) -> Result<String> {
    let source = Source::connect(from, target).await?;
    let is_own = Fence::read(&source, fence.unwrap_or(0)).await?.was_raised();
    let (is_fenced, text) = match &source {
        Source::Mainstay(store) => {
            let view = store.view().await?;
            (view.state.phase() == Phase::Closed, describe(&view))
        }
        Source::Etcd(etcd) => {
            let is_fenced = etcd.is_fenced().await?;
            let phase = match (is_fenced, is_own) {
                (true, _) => "fenced",
                (false, true) => "partly fenced (cancel or switch before a member restarts)",
                (false, false) => "serving",
            };
            (
                is_fenced,
                format!(
                    "{phase}, revision {}, etcd {}",
                    source.revision().await?,
                    etcd.status.version.escape_debug()
                ),
            )
        }
    };
    let remark = if is_fenced && !is_own && fence.is_some() {
        "; the fence is not that of this target"
    } else {
        ""
    };
    Ok(text + remark)
}
