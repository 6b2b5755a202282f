//! Proves that the place still has the archiver's files. A late mount gives the same names to others.

use std::fs::File;

use anyhow::{Result, ensure};

use super::source::Source;
use super::{Archiver, Task};
use crate::place::SplitDamage;
use crate::planted::Fault;
use crate::segment::Sealed;
use crate::timeline::{self, CUTS, Timeline, segment_name};

/// Why a segment must not be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("another archiver writes this timeline")]
    Taken,
    #[error("the last segment is gone, or is that of another archive")]
    PlaceChanged,
}

impl<S: Source> Archiver<'_, S> {
    /// A segment may be stored only beside the one before it.
    pub(super) async fn obstacle(&self, sealed: &Sealed) -> Result<Option<Obstacle>> {
        let header = &sealed.header;
        let timeline = header.origin.timeline;
        let fits = match header.number {
            1 => self.is_next(timeline).await?,
            number => {
                self.archive
                    .ends_with(&segment_name(timeline, number - 1), &header.previous)
                    .await?
            }
        };
        // An earlier attempt may have succeeded although it reported an error.
        if fits
            || Fault::PlaceIsNotProved.is_planted()
            || self
                .archive
                .ends_with(&segment_name(timeline, header.number), &sealed.checksum)
                .await?
        {
            return Ok(None);
        }
        if (timeline, header.number) == (1, 1)
            && self.has_only_others(header.origin.cluster).await?
        {
            return Ok(Some(Obstacle::PlaceChanged));
        }
        let found = Timeline::open(self.archive, timeline).await?.header;
        if header.number == 1
            || found
                .is_some_and(|found| found.origin == header.origin && found.number >= header.number)
        {
            return Ok(Some(Obstacle::Taken));
        }
        // The files may come back. So the segments in memory stay until a new timeline can replace them.
        ensure!(
            !self.is_failing(Task::Read) && !self.stopping.is_cancelled(),
            "{}",
            Obstacle::PlaceChanged
        );
        self.archive.probe().await?;
        let is_back = self
            .archive
            .ends_with(&segment_name(timeline, header.number - 1), &header.previous)
            .await?;
        Ok((!is_back).then_some(Obstacle::PlaceChanged))
    }

    async fn has_only_others(&self, cluster: u64) -> Result<bool> {
        let timelines = self.archive.timelines().await?;
        let found = timeline::headers(&timelines);
        Ok(!found.is_empty() && found.iter().all(|header| header.origin.cluster != cluster))
    }

    /// The place can have changed since the number was chosen.
    async fn is_next(&self, timeline: u64) -> Result<bool> {
        for number in self.archive.timeline_numbers().await?.split_off(&timeline) {
            let files = self
                .archive
                .list_start(&format!("{number}/{CUTS}"))
                .await?
                .files;
            if files
                .iter()
                .any(|(name, _)| timeline::segment_number(name).is_some())
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// If not, the next segment is due, which decides what that means.
    pub(super) async fn is_in_place(&self) -> Result<bool> {
        let last = self.stored.borrow().as_ref().and_then(|tip| {
            Some((
                segment_name(tip.header.origin.timeline, tip.header.number),
                tip.checksum?,
            ))
        });
        let Some((name, checksum)) = last else {
            return Ok(false);
        };
        let is_there = self.archive.ends_with(&name, &checksum).await?;
        self.shared.lock().wants_state |= !is_there;
        Ok(is_there)
    }

    pub(super) async fn upload(&self, name: &str, file: File) -> Result<()> {
        ensure!(self.is_in_place().await?, Obstacle::PlaceChanged);
        self.archive
            .upload(name, file, &self.settings.scratch_dir)
            .await
    }

    /// An idle default store has only one base, and no other store can be restored into a cluster without it.
    pub(super) async fn copy_default_base(&self, timeline: u64) -> Result<()> {
        let has_others = self
            .stored
            .borrow()
            .as_ref()
            .is_some_and(|tip| tip.state.stores.len() > 1);
        let Some(base) = self.shared.lock().uncopied.filter(|_| has_others) else {
            return Ok(());
        };
        let scratch = &self.settings.scratch_dir;
        if self
            .archive
            .download(&base.copy_name(timeline), scratch)
            .await
            .split_damage()?
            .is_err()
            && let Ok(file) = self
                .archive
                .download(&base.name(timeline), scratch)
                .await
                .split_damage()?
        {
            self.upload(&base.copy_name(timeline), file).await?;
        }
        self.shared
            .lock()
            .uncopied
            .take_if(|newest| *newest == base);
        Ok(())
    }
}
