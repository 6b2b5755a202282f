//! Proves that the place still has the archiver's files. A late mount gives the same names to others.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::source::Source;
use super::{Archiver, Task};
use crate::place::SplitDamage;
use crate::planted::Fault;
use crate::segment::Sealed;
use crate::timeline::{self, BASES, Base, CUTS, DESCRIPTION, Timeline, segment_name};

const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The list of the bases can be long, so only one of so many checks reads it.
const CHECKS_PER_LIST: usize = 3;
/// On average, one page of the list of segments is read in this time.
const PAGE_INTERVAL: Duration = Duration::from_secs(20);
const PAGE_FILES: usize = 1000;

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
        let folders = self.archive.list("").await?.folders;
        for number in folders
            .iter()
            .filter_map(|folder| timeline::number(folder))
            .filter(|number| *number >= timeline)
        {
            let files = self.archive.list(&format!("{number}/{CUTS}")).await?.files;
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
    async fn is_in_place(&self) -> Result<bool> {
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

    pub(super) async fn watch_place<T>(&self) -> T {
        let timeline = self.stored_header().await.origin.timeline;
        let mut count = 0;
        loop {
            for check in 1..=CHECKS_PER_LIST {
                sleep(
                    self.settings
                        .interval
                        .saturating_mul(2)
                        .clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX),
                )
                .await;
                // If the place stays out of reach, the next segment reports that.
                if let Err(error) = self
                    .check_place(timeline, &mut count, check == CHECKS_PER_LIST)
                    .await
                {
                    tracing::debug!("cannot check the place: {error:#}");
                }
            }
        }
    }

    /// A copy from another place can replace any segment, also one of an earlier process.
    pub(super) async fn watch_sizes<T>(&self) -> T {
        let folder = format!("{}/{CUTS}", self.stored_header().await.origin.timeline);
        let mut known: HashMap<u64, u64> = HashMap::new();
        loop {
            match self.archive.list(&folder).await {
                Ok(listed) => {
                    let sizes =
                        HashMap::from_iter(listed.files.iter().filter_map(|(name, bytes)| {
                            Some((timeline::segment_number(name)?, *bytes))
                        }));
                    if sizes.iter().any(|(number, bytes)| {
                        known.get(number).is_some_and(|before| before != bytes)
                    }) {
                        tracing::warn!("a segment in {folder} was replaced; checking the files");
                        self.shared.lock().wants_state = true;
                        self.damage_seen.notify_one();
                    }
                    known = sizes;
                }
                Err(error) => tracing::debug!("cannot list the segments: {error:#}"),
            }
            sleep(PAGE_INTERVAL * (1 + known.len() / PAGE_FILES) as u32).await;
        }
    }

    /// `count` is the number of timelines at the last check.
    async fn check_place(&self, timeline: u64, count: &mut usize, with_bases: bool) -> Result<()> {
        let folders = self.archive.list("").await?.folders;
        let is_in_place = self.is_in_place().await?;
        // While the cluster is down, no segment would report it.
        if self.unsaved.lock().is_empty() {
            let error = (!is_in_place).then(|| Obstacle::PlaceChanged.into());
            self.report(Task::StoreSegment, error.as_ref());
        }
        if !is_in_place {
            return Ok(());
        }
        let numbers = Vec::from_iter(folders.iter().filter_map(|folder| timeline::number(folder)));
        // The metrics must show that a person has deleted a timeline.
        if std::mem::replace(count, numbers.len()) > numbers.len() {
            self.damage_seen.notify_one();
        }
        for number in numbers {
            let highest = self.shared.lock().later_timeline.unwrap_or(timeline);
            if number > highest
                && self
                    .archive
                    .exists(&format!("{number}/{DESCRIPTION}"))
                    .await?
            {
                tracing::warn!("another archiver has begun timeline {number} in this archive");
                self.shared.lock().later_timeline = Some(number);
            }
        }
        // An idle archiver would not notice for a minute that another one continues its timeline.
        let last = self.stored_header().await.number;
        if self
            .archive
            .exists(&segment_name(timeline, last + 1))
            .await?
            && self.stored_header().await.number == last
        {
            self.shared.lock().wants_state = true;
        }
        if with_bases {
            self.check_ended().await?;
            self.check_first_stored().await?;
            self.check_oldest(timeline).await?;
            self.check_bases(timeline).await?;
        }
        Ok(())
    }

    /// The metrics must show that an earlier timeline grows beside this one.
    async fn check_ended(&self) -> Result<()> {
        let next = self.shared.lock().after_ended.clone();
        if let Some(name) = next
            && self.archive.exists(&name).await?
        {
            self.damage_seen.notify_one();
        }
        Ok(())
    }

    /// A rule of the bucket deletes this segment first.
    async fn check_oldest(&self, timeline: u64) -> Result<()> {
        let oldest = self.shared.lock().first_segment;
        if let Some(number) = oldest
            && !self.archive.exists(&segment_name(timeline, number)).await?
        {
            let mut shared = self.shared.lock();
            if shared
                .first_segment
                .take_if(|first| *first == number)
                .is_some()
            {
                shared.wants_state = true;
                self.damage_seen.notify_one();
            }
        }
        Ok(())
    }

    async fn check_first_stored(&self) -> Result<()> {
        let first = self.shared.lock().first_stored.clone();
        if let Some((name, checksum)) = first
            && !self.archive.ends_with(&name, &checksum).await?
        {
            // Otherwise it has expired.
            if self.archive.exists(&name).await? {
                tracing::warn!("{name} was replaced, or cannot be read; checking the other files");
                self.shared.lock().wants_state = true;
                self.damage_seen.notify_one();
            }
            self.shared.lock().first_stored = None;
        }
        Ok(())
    }

    async fn check_bases(&self, timeline: u64) -> Result<()> {
        let needed = self.shared.lock().bases.clone();
        let listed = self
            .archive
            .list(&format!("{timeline}/{BASES}"))
            .await?
            .files;
        let mut names: HashSet<String> = listed
            .into_iter()
            .filter(|(_, bytes)| *bytes > 0)
            .map(|(name, _)| name)
            .collect();
        // A rule that moves old files to a cold class takes this one first.
        if let Some(oldest) = needed.values().min_by_key(|base| base.segment)
            && self.archive.is_refused(&oldest.name(timeline)).await?
        {
            names.remove(&oldest.file_name());
        }
        for Base { store, .. } in needed
            .values()
            .filter(|base| !names.contains(&base.file_name()))
        {
            self.shared.lock().bases.remove(store);
            self.damage_seen.notify_one();
        }
        Ok(())
    }
}
