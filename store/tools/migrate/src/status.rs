//! `migrate status`: says where a migration stands.

mod side;

use anyhow::{Context as _, Result, anyhow, ensure};
use mainstay_cli::Output;
use mainstay_proto::admin::standby_state::Phase;
use serde::Serialize;

use self::side::Side;
use crate::fence::Fence;
use crate::presence::{Presence, Sign};
use crate::report::{choose_output, say};
use crate::source::Source;
use crate::store::{Store, View};
use crate::{SourceFlags, Target, members};

#[derive(Serialize)]
struct Status {
    target: Side,
    source: Side,
    notes: Vec<String>,
    /// Why the command fails.
    error: Option<String>,
}

/// Prints both sides. Fails if the target is unknown, or if two copies answer clients. A stopped source is no error.
pub async fn status(from: &SourceFlags, target: &Target, output: Output) -> Result<()> {
    choose_output(output);
    let found = async {
        let store = target.get().await?;
        anyhow::Ok((store.view().await?, store))
    }
    .await;
    let of_target = (found.as_ref()).map_or_else(Side::unknown, |(view, _)| Side::of_view(view));
    say(format_args!("target: {of_target}"));
    let fence = found.as_ref().ok().map(|(view, _)| view.state.fence);
    let source = Source::connect(from, target).await;
    let of_source = match &source {
        Ok(source) => Side::of_source(source, fence).await,
        Err(error) => Err(anyhow!("{error:#}")),
    };
    let mut status = Status {
        target: of_target,
        source: of_source.unwrap_or_else(|error| Side::unknown(&error)),
        notes: Vec::new(),
        error: None,
    };
    say(format_args!("source: {}", status.source));
    let outcome = judge(from, found, source, &mut status.notes).await;
    status.error = outcome.as_ref().err().map(|error| format!("{error:#}"));
    output.print(&status, "")?;
    outcome
}

async fn judge(
    from: &SourceFlags,
    found: Result<(View, Store)>,
    source: Result<Source>,
    notes: &mut Vec<String>,
) -> Result<()> {
    let (view, store) = found.context("the state of the target is unknown")?;
    if let Some(missing) = members::missing(&store).await? {
        say(format_args!("note: {missing}"));
        notes.push(missing);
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
