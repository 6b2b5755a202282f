//! Reads archives of format 1. Such an archive has timelines of the default store, and a whole archive for each other store
//! in `stores/NAME`. It knows less than format 2, so a restore refuses or names what is uncertain.

mod catalogue;
mod changes;
mod check;
mod restore;
mod segment;
mod stores;
mod target;
#[cfg(test)]
mod tests;
mod upkeep;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::backup::{Backup, Replay};
use crate::place::SplitDamage;
use crate::{Archive, Target};
pub use catalogue::is_id;
use catalogue::{Base, Timeline};
use changes::Changes;
pub use upkeep::End;

/// The part of an archive that has format 1. All other modules reach it through this type.
#[derive(Clone, Copy)]
pub struct Format1<'a>(&'a Archive);

impl Archive {
    pub(crate) fn format_1(&self) -> Format1<'_> {
        Format1(self)
    }
}

/// The archive of the store that the target names, and its timelines.
async fn open(archive: &Archive, target: &Target) -> Result<(Archive, Vec<Timeline>)> {
    let source = stores::archive_of(archive, target.store_name())?;
    let timelines = catalogue::timelines(&source).await?;
    Ok((source, timelines))
}

impl Format1<'_> {
    /// `None` if format 1 has no state of the target's store.
    pub async fn describe(self, target: &Target) -> Result<Option<String>> {
        let (_, timelines) = open(self.0, target).await?;
        let usable = Vec::from_iter(
            timelines
                .iter()
                .filter(|timeline| !timeline.bases.is_empty()),
        );
        Ok((!usable.is_empty()).then(|| target::ranges(&usable)))
    }

    pub async fn has_target(self, target: &Target) -> Result<bool> {
        let (_, timelines) = open(self.0, target).await?;
        Ok(timelines
            .iter()
            .any(|timeline| target::fits(target, timeline)))
    }

    /// Whether the archiver of format 1 has seen the end of this store, or its record does not tell.
    pub async fn may_be_deleted(self, store: &str) -> Result<bool> {
        let record = stores::record(self.0, store).await.split_damage()?;
        Ok(!record.is_ok_and(|record| record.deleted.is_none()))
    }

    pub async fn at_target(self, target: &Target, scratch: &Path) -> Result<Replay> {
        let (source, timelines) = open(self.0, target).await?;
        let found = target::find(target, &source, &timelines).await?;
        Ok(read(
            &source,
            found.timeline,
            &found.bases(),
            found.revision,
            scratch,
        )
        .await?
        .0)
    }

    /// The oldest base of the target's timeline, and all changes after it.
    pub async fn all_writes(self, target: &Target, scratch: &Path) -> Result<Replay> {
        let (source, timelines) = open(self.0, target).await?;
        let timeline = target::choose(target, &timelines)?;
        timeline.check_key(&source)?;
        let mut bases = Vec::from_iter(&timeline.bases);
        bases.sort_by_key(|base| base.revision);
        Ok(
            read(&source, timeline, &bases, timeline.last_revision(), scratch)
                .await?
                .0,
        )
    }
}

/// Takes the first of `bases` that is not damaged.
async fn read<'a>(
    archive: &Archive,
    timeline: &Timeline,
    bases: &[&'a Base],
    revision: i64,
    scratch: &Path,
) -> Result<(Replay, &'a Base)> {
    let mut first_damage = None;
    for base in bases {
        let name = timeline.base_name(base);
        let file = match archive.download(&name, scratch).await.split_damage()? {
            Ok(file) => file,
            Err(damage) => {
                first_damage.get_or_insert(damage);
                continue;
            }
        };
        let changes =
            Box::new(Changes::download(archive, timeline, base.revision, revision, scratch).await?);
        let expected = base.revision;
        let open = move || {
            let backup = Backup::open(file)?;
            ensure!(
                backup.revision()? == expected,
                "{name} has another revision than its name says"
            );
            Ok(Replay {
                is_standby: false,
                base: Some(backup),
                changes,
                revision,
                users: None,
            })
        };
        return Ok((crate::blocking(open).await?, base));
    }
    Err(first_damage
        .context("the timeline has no base before the target")?
        .into())
}
