//! Finds the timeline and the step that a person asks for.

mod choose;
mod decide;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use jiff::Timestamp;

use crate::locate::Located;
use crate::state::{DEFAULT_NAME, StoreState};
use crate::timeline::Timeline;
use crate::{Archive, timestamp};
pub(crate) use choose::Part;
pub(crate) use decide::HISTORY_OF_FORMAT_1;

pub(crate) const NO_TIMELINE: &str = "this directory has no timeline: it is not that of an archive, or the archiver has never reached its cluster";
pub(crate) const ACCEPT_STORES: &str =
    "`--accept-older-stores`, or `acceptOlderStores` in a resource";
pub(crate) const ACCEPT_USERS: &str = "`--accept-older-users`, or `acceptOlderUsers` in a resource";

/// Without a revision or a time, this is the newest state in the archive.
#[derive(Clone, Debug, Default, Args)]
pub struct Target {
    /// The state after this revision of the default store, or of the one that `--store` names.
    #[arg(long, visible_alias = "rev", conflicts_with = "time", value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: Option<i64>,
    /// The state at this time, with a zone: `2026-03-01T14:30:00Z` or `2026-03-01T15:30:00+01:00`.
    #[arg(long, value_parser = time)]
    pub time: Option<Timestamp>,
    /// The timeline, if several have the target. `status` lists them.
    #[arg(long, value_name = "ID")]
    pub timeline: Option<String>,
    /// Only the store that had this name at the target. Without a time, that is the last one, even if it was deleted.
    #[arg(long, value_name = "NAME")]
    pub store: Option<String>,
}

fn time(text: &str) -> Result<Timestamp> {
    // `date` prints these two forms.
    let text = text
        .trim()
        .replace(" UTC", "Z")
        .replace(" +", "+")
        .replace(" -", "-");
    text.parse()
        .ok()
        .context("expected a date, a time and a zone, such as 2026-03-01T14:30:00Z")
}

pub(crate) struct Found {
    pub located: Located,
    /// The one that the target names, or the default store.
    pub store: StoreState,
    /// Of that store. It can lie before the step's.
    pub revision: i64,
    /// Whether the users at the step were those at the revision.
    pub has_users: bool,
}

impl Target {
    /// The target with the store that the archive's folder selects.
    pub(crate) fn within(&self, archive: &Archive) -> Target {
        let store = self.store.clone().or(archive.store.clone());
        Target {
            store,
            ..self.clone()
        }
    }

    pub(crate) fn store_name(&self) -> &str {
        self.store.as_deref().unwrap_or(DEFAULT_NAME)
    }

    /// With `notes`, an end of the timeline that is damaged or unknown leads to an older state and a note, and not to an error.
    pub(crate) async fn find(
        &self,
        timeline: &Timeline,
        notes: Option<&mut Vec<String>>,
    ) -> Result<Found> {
        timeline.check_key()?;
        let (name, number) = (self.store_name(), timeline.number);
        let located = match self.time {
            Some(time) => timeline.at_time(time.as_millisecond()).await?,
            None => {
                let newest = self.newest(timeline, notes).await?;
                let last = timeline.last_of_store(newest, name).await?;
                last.with_context(|| format!("timeline {number} has no store {name:?}"))?
            }
        };
        let store = located
            .state
            .named(name)
            .filter(|store| !timeline.erased.contains(&store.cursor.id));
        let store = store.with_context(|| {
            format!(
                "timeline {number} has no store {name:?} at {}",
                timestamp(located.time)
            )
        })?;
        let Some(revision) = self.revision else {
            let (store, revision) = (store.clone(), store.cursor.revision);
            return Ok(Found {
                located,
                store,
                revision,
                has_users: true,
            });
        };
        ensure!(
            revision <= store.cursor.revision,
            "revision {revision} is not in the archive: in timeline {number}, the store {name} ends at revision {}",
            store.cursor.revision
        );
        let id = store.cursor.id;
        let (located, has_users) = timeline.at_revision(&located, store, revision).await?;
        let store = located
            .state
            .stores
            .get(&id)
            .context("the store is not in its step")?
            .clone();
        Ok(Found {
            located,
            store,
            revision,
            has_users,
        })
    }

    async fn newest(
        &self,
        timeline: &Timeline,
        notes: Option<&mut Vec<String>>,
    ) -> Result<Located> {
        let number = timeline.number;
        let (newest, cause) = match timeline.newest_readable().await? {
            (Some(newest), None) if self.revision.is_none() => {
                match timeline.doubt_about_end().await? {
                    Some(doubt) => (newest, doubt),
                    None => return Ok(newest),
                }
            }
            // The last cut can be some steps before the last revision.
            (Some(_), None) => return timeline.at_end_of(timeline.last_segment()).await,
            (Some(newest), Some(damage)) => (
                newest,
                format!("the end of timeline {number} is lost: {damage}"),
            ),
            (None, damage) => bail!(
                "timeline {number} has no state: {}",
                damage.context(NO_TIMELINE)?
            ),
        };
        let problem = format!(
            "{cause}. The last state before that is of {}",
            timestamp(newest.time)
        );
        match notes {
            _ if self.revision.is_some_and(|revision| {
                newest
                    .state
                    .named(self.store_name())
                    .is_some_and(|store| revision <= store.cursor.revision)
            }) => {}
            Some(notes) => notes.push(problem),
            None => {
                bail!("{problem}; give that time. A restore also takes it with {ACCEPT_STORES}")
            }
        }
        Ok(newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone_in_any_usual_form() {
        let expected = time("2026-03-01T14:30:00Z").unwrap();
        for text in [
            "2026-03-01 14:30:00 UTC",
            "2026-03-01 15:30:00 +0100",
            "2026-03-01 09:30:00 -05:00\n",
        ] {
            assert_eq!(time(text).unwrap(), expected, "{text}");
        }
        assert!(time("2026-03-01T14:30:00").is_err());
    }
}
