//! `migrate run --refill`: replaces the data of a standby, which could be the last good copy.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use mainstay_client::Error;
use mainstay_proto::admin::standby_state::Phase;
use mainstay_proto::phases::Step;

use crate::check::{Findings, settings_of};
use crate::copy::Backup;
use crate::fence::Fence;
use crate::report::retry;
use crate::source::Source;
use crate::store::{Store, View};
use crate::{Scratch, compare};

const UNKNOWN: &str = "the refill has not reported success; `migrate run` without --refill tells whether the standby has its old or its new data. With the new data, it has the users of the source";

#[derive(Clone, Copy, Debug, Args)]
pub struct Refill {
    /// First fills the standby anew from a backup of the source. It keeps its data until that is loaded, and stays closed.
    #[arg(long)]
    pub(crate) refill: bool,
    /// Refills although the source has compacted this revision of the standby. Make sure that the source was not restored.
    #[arg(long, requires = "refill", value_name = "REVISION")]
    accept_compacted_source: Option<i64>,
    /// Refills although the source is another one or was restored, and gives up the data of the standby at this revision.
    #[arg(long, requires = "refill", value_name = "REVISION")]
    accept_other_source: Option<i64>,
}

impl Refill {
    pub(crate) async fn run(
        self,
        findings: &mut Findings<'_>,
        standby: &Store,
        scratch: &Scratch,
    ) -> Result<Store> {
        let (source, target) = (findings.source, findings.target);
        let view = retry(|| standby.view()).await?;
        // After `migrate back`, a store begins to follow with each `migrate run`. After a forced opening of its successor, it has
        // writes that this one lacks.
        let is_given_up = self.accept_other_source == Some(view.store.revision);
        let is_left = view.state.phase() == Phase::Closed && (view.state.fence == 0 || is_given_up);
        ensure!(
            view.state.phase() == Phase::Following || is_left,
            "only a standby that follows can be filled anew, but the target serves, is fenced or is in a switch; see `migrate status`. If its successor was opened by force, add --accept-other-source={}",
            view.store.revision
        );
        ensure!(
            !Fence::read(source, view.state.fence).await?.was_raised(),
            "the source is still fenced; run `migrate cancel` first"
        );
        findings.of_refill(&view).await?;
        findings.report()?;
        self.ensure_nothing_is_lost(source, standby, &view).await?;

        let mut settings = settings_of(&view);
        settings.name.clone_from(&standby.name);
        let backup = retry(|| Backup::save(source, scratch)).await?;
        findings.of_backup(&backup, &settings).await?;
        findings.report()?;
        if is_left {
            standby.step(view.state, Step::Follow { source: 0 }).await?;
        }
        backup
            .refill(target, &settings)
            .await
            .map_err(|error| match error.downcast_ref() {
                Some(refusal @ Error::Refused { .. }) if !refusal.is_denied() => error,
                _ => error.context(UNKNOWN),
            })?;
        retry(|| target.get()).await.context(UNKNOWN)
    }

    async fn ensure_nothing_is_lost(
        self,
        source: &Source,
        standby: &Store,
        view: &View,
    ) -> Result<()> {
        // A consent names the revision, so that a Job that starts again does not give up later data too.
        let revision = view.store.revision;
        let compared = async {
            compare::origin(source, standby, view).await?;
            compare::all_keys(source, standby, revision).await
        }
        .await;
        if self.accept_other_source == Some(revision) {
            // The revision would stay the same.
            let is_needless = matches!(compared, Ok(true))
                && source.revision().await? == revision
                && revision > 1;
            ensure!(
                !is_needless || !view.state.follows(),
                "the source has all keys of the standby; leave out --accept-other-source"
            );
            return Ok(());
        }
        if compared? {
            return Ok(());
        }
        ensure!(
            compare::old_keys(source, standby, revision).await?,
            "the source has compacted revision {revision}, and no key shows that it is the same etcd. To give up the data of the standby, add --accept-other-source={revision}"
        );
        ensure!(
            self.accept_compacted_source == Some(revision),
            "the source has compacted revision {revision}, so nothing shows that it has all writes of the standby. If it is another etcd or was restored, the standby may have the only copy of some. If not, add --accept-compacted-source={revision}"
        );
        Ok(())
    }
}
