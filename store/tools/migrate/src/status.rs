//! `migrate status`: says where a migration stands.

use anyhow::{Context as _, Result, anyhow, ensure};
use mainstay_client::migration::{Presence, Sign};
use mainstay_proto::admin::standby_state::Phase;

use crate::fence::Fence;
use crate::report::say;
use crate::source::Source;
use crate::store::View;
use crate::{SourceFlags, Target, members};

/// Prints both sides. Fails if the target is unknown, or if two copies answer clients. A stopped source is no error.
pub async fn status(from: &SourceFlags, target: &Target) -> Result<()> {
    let found = async {
        let store = target.get().await?;
        anyhow::Ok((store.view().await?, store))
    }
    .await;
    match &found {
        Ok((view, _)) => say(format_args!("target: {}", describe(view))),
        Err(error) => say(format_args!("target: unknown: {error:#}")),
    }
    let fence = found.as_ref().ok().map(|(view, _)| view.state.fence);
    let source = Source::connect(from, target).await;
    let described = match &source {
        Ok(source) => describe_source(source, fence).await,
        Err(error) => Err(anyhow!("{error:#}")),
    };
    match described {
        Ok(text) => say(format_args!("source: {text}")),
        Err(error) => say(format_args!("source: unknown: {error:#}")),
    }
    let (view, store) = found.context("the state of the target is unknown")?;
    if let Some(missing) = members::missing(&store).await? {
        say(format_args!("note: {missing}"));
    }
    if let (Ok(source), Phase::Following) = (&source, view.state.phase()) {
        let is_forgotten = Fence::read(source, view.state.fence).await?.was_raised()
            && store.view().await?.state == view.state;
        ensure!(
            !is_forgotten,
            "the source is fenced, but no switch is under way; run `migrate cancel`"
        );
    }
    if view.state.is_standby() {
        return Ok(());
    }
    if let Ok(Source::Mainstay(old)) = source {
        let is_same = (old.cluster, old.id) == (store.cluster, store.id);
        ensure!(
            is_same || old.view().await?.state.is_standby(),
            "the source and the target both serve; keep clients away from one of them"
        );
        return Ok(());
    }
    ensure_no_etcd(from).await
}

/// Even one member without a quorum answers serializable reads.
pub async fn ensure_no_etcd(from: &SourceFlags) -> Result<()> {
    let Some(server) = from.server() else {
        return Ok(());
    };
    let credentials = server.credentials()?;
    for url in server.endpoints() {
        let sign = Presence::new(&credentials.clone().endpoint(&url))?
            .look()
            .await;
        ensure!(
            sign != Sign::Answers,
            "the target serves, but etcd answers at {url} too. After a switch, it has old data; stop it for good"
        );
    }
    say(format_args!(
        "no etcd answers at {:?}; no other member was asked",
        server.endpoints()
    ));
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
    let is_at_compaction =
        view.state.is_standby() && view.details.compact_revision == view.store.revision;
    let remark = if is_at_compaction {
        "; a restore may have raised this revision, so the data can be old"
    } else {
        ""
    };
    format!("{phase}, revision {}{lag}{remark}", view.store.revision)
}

/// `fence` is the number of the target's fence, if it is known.
async fn describe_source(source: &Source, fence: Option<u64>) -> Result<String> {
    let is_own = Fence::read(source, fence.unwrap_or(0)).await?.was_raised();
    let (is_fenced, text) = match source {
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
