//! A revision belongs to one store. It is a target for all only if the others had one state for as long as it lasted.

use anyhow::{Result, ensure};
use mainstay_proto::admin::StoreCursor;

use super::Restore;
use crate::locate::{CUT_AGE_MAX, Located};
use crate::place::SplitDamage;
use crate::state::{DEFAULT_STORE, StoreState};
use crate::target::Found;
use crate::timeline::Timeline;
use crate::timestamp;

const ADVICE: &str = "Choose a time, or restore the default store alone with `--without-stores`";

impl Restore {
    pub(super) async fn check_revision(
        &self,
        timeline: &Timeline,
        found: &Found,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let Some(revision) = self.target.revision else {
            return Ok(());
        };
        let first = &found.located;
        let wants_all = !self.without_stores && self.target.store.is_none();
        if revision == found.store.cursor.revision {
            if wants_all && let Some(last) = last_with_revision(timeline, found).await? {
                ensure!(
                    self.cursors(first) == self.cursors(&last),
                    "the default store had revision {revision} from {} to {}, and other stores changed meanwhile. {ADVICE}",
                    timestamp(first.time),
                    timestamp(last.time)
                );
            }
            return Ok(());
        }
        let before = timeline
            .step_before(first)
            .await
            .split_damage()?
            .ok()
            .flatten();
        let had_no_others = before
            .as_ref()
            .map_or(first.state.last_store_id == 0, |before| {
                self.cursors(before).is_empty()
                    && before.state.last_store_id == first.state.last_store_id
            });
        ensure!(
            !wants_all || (had_no_others && self.cursors(first).is_empty()),
            "the archive does not know the other stores at revision {revision} of the default store. The next state of all stores is of {}, with revision {}. {ADVICE}",
            timestamp(first.time),
            found.store.cursor.revision
        );
        if let Some(before) = before.filter(|before| first.time - before.time > CUT_AGE_MAX) {
            notes.push(format!(
                "revision {revision} is of a time between {} and {}",
                timestamp(before.time),
                timestamp(first.time)
            ));
        }
        Ok(())
    }

    /// Of the other stores that are wanted.
    fn cursors(&self, located: &Located) -> Vec<StoreCursor> {
        let is_wanted = |store: &&StoreState| {
            store.cursor.id != DEFAULT_STORE && !self.without_store.contains(&store.name())
        };
        located
            .state
            .stores
            .values()
            .filter(is_wanted)
            .map(|store| store.cursor)
            .collect()
    }
}

/// The last step before the next revision. `None` for a cluster that has never had other stores.
async fn last_with_revision(timeline: &Timeline, found: &Found) -> Result<Option<Located>> {
    match timeline
        .newest_readable()
        .await?
        .0
        .filter(|newest| newest.state.last_store_id > 0)
    {
        Some(newest) if newest.state.cursor(DEFAULT_STORE).revision > found.revision => {
            let (next, _) = timeline
                .at_revision(&newest, &found.store, found.revision + 1)
                .await?;
            timeline.step_before(&next).await
        }
        newest => Ok(newest),
    }
}
