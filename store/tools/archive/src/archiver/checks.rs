//! Looks regularly for lost or replaced files, and for other archivers.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep, timeout};

use super::place::Obstacle;
use super::source::Source;
use super::{Archiver, Task};
use crate::timeline::{self, BASES, CUTS, DESCRIPTION, segment_name};

const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The list of the bases can be long, so only one of so many checks reads it.
const CHECKS_PER_LIST: usize = 3;
/// Where requests cost money, only one of so many checks looks at all files.
const METERED_CHECKS_PER_LIST: usize = 30;
/// On average, one page of the list of segments is read in this time, unless requests cost money.
const PAGE_INTERVAL: Duration = Duration::from_secs(20);
const PAGE_FILES: usize = 1000;
/// A stop waits this long for the list of the bases, and then for those that it has to replace.
const LAST_CHECK_LIMIT: Duration = Duration::from_secs(2);
const LAST_BASE_LIMIT: Duration = Duration::from_secs(15);
const LAST_BASE_POLL: Duration = Duration::from_millis(50);

impl<S: Source> Archiver<'_, S> {
    fn check_interval(&self) -> Duration {
        let interval = self.settings.interval.saturating_mul(2);
        interval.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    fn checks_per_list(&self) -> usize {
        match self.archive.is_metered() {
            true => METERED_CHECKS_PER_LIST,
            false => CHECKS_PER_LIST,
        }
    }

    /// The last stored segment in which a store has changed.
    fn last_change(&self) -> Option<u64> {
        let stored = self.stored.borrow();
        let stores = stored.as_ref()?.state.stores.values();
        stores.map(|store| store.changed_in).max()
    }

    pub(super) async fn watch_place<T>(&self) -> T {
        let timeline = self.stored_header().await.origin.timeline;
        let (mut count, mut last_change) = (0, None);
        loop {
            for check in 1..=self.checks_per_list() {
                sleep(self.check_interval()).await;
                let has_writes =
                    std::mem::replace(&mut last_change, self.last_change()) != last_change;
                let with_bases = check == self.checks_per_list();
                let checked = if with_bases || !self.archive.is_metered() {
                    self.check_place(timeline, &mut count, with_bases).await
                } else if has_writes {
                    // A restore must know that this timeline has later writes than one that began after it.
                    let highest = self.shared.lock().later_timeline.unwrap_or(timeline);
                    self.check_later(timeline, highest + 1).await
                } else {
                    Ok(())
                };
                // If the place stays out of reach, the next segment reports that.
                if let Err(error) = checked {
                    tracing::debug!("cannot check the place: {error:#}");
                }
            }
        }
    }

    /// Only this archiver can tell that the cluster of another one is a copy, and only while its own cluster runs. So it tries
    /// the next segment's name in each interval, also if it has nothing to store.
    pub(super) async fn watch_successor<T>(&self) -> T {
        loop {
            let last = self.stored_header().await;
            sleep(self.settings.interval.max(CHECK_INTERVAL_MIN)).await;
            let is_idle = || {
                let stored = self.stored.borrow();
                self.unsaved.lock().is_empty()
                    && stored.as_ref().is_some_and(|tip| tip.header == last)
            };
            if !is_idle() {
                continue;
            }
            let next = segment_name(last.origin.timeline, last.number + 1);
            match self.archive.exists(&next).await {
                Ok(true) if is_idle() => self.successor_seen.notify_one(),
                Ok(_) => {}
                Err(error) => tracing::debug!("cannot look for another archiver: {error:#}"),
            }
        }
    }

    /// A copy from another place can replace any segment, also one of an earlier process.
    pub(super) async fn watch_sizes<T>(&self) -> T {
        let folder = format!("{}/{CUTS}", self.stored_header().await.origin.timeline);
        let mut known: HashMap<u64, u64> = HashMap::new();
        loop {
            match self.archive.list_start(&folder).await {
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
            let page_interval = match self.archive.is_metered() {
                true => self.check_interval() * METERED_CHECKS_PER_LIST as u32,
                false => PAGE_INTERVAL,
            };
            sleep(page_interval * (1 + known.len() / PAGE_FILES) as u32).await;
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
            self.check_later(timeline, number).await?;
        }
        if with_bases {
            self.check_description(timeline).await?;
            self.check_ended().await?;
            self.check_first_stored().await?;
            self.check_oldest(timeline).await?;
            self.check_bases(timeline).await?;
        }
        Ok(())
    }

    async fn check_later(&self, timeline: u64, number: u64) -> Result<()> {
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
        Ok(())
    }

    /// The next segment brings it back.
    async fn check_description(&self, timeline: u64) -> Result<()> {
        let description = format!("{timeline}/{DESCRIPTION}");
        if !self.archive.exists(&description).await? {
            tracing::warn!("{description} is gone; checking the other files");
            let mut shared = self.shared.lock();
            (shared.has_description, shared.wants_state) = (false, true);
            self.damage_seen.notify_one();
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

    /// A stop succeeds only if the archive can be restored. A new base needs further segments, so this comes before the last one.
    pub(super) async fn replace_lost_bases(&self) {
        let Some(timeline) = self
            .stored
            .borrow()
            .as_ref()
            .map(|tip| tip.header.origin.timeline)
        else {
            return;
        };
        let checked = timeout(LAST_CHECK_LIMIT, self.check_bases(timeline)).await;
        let lost = checked
            .unwrap_or_else(|late| Err(late.into()))
            .unwrap_or_else(|error| {
                tracing::warn!(
                    "cannot check the bases before the stop: {}",
                    mainstay_bucket::describe(&error)
                );
                Vec::new()
            });
        for store in &lost {
            let mut shared = self.shared.lock();
            shared.broken.insert(*store, Instant::now());
            shared.complete_at = None;
        }
        let end = Instant::now() + LAST_BASE_LIMIT;
        while !lost.is_empty() && self.shared.lock().complete_at.is_none() && Instant::now() < end {
            sleep(LAST_BASE_POLL).await;
        }
    }

    /// Returns the stores whose newest base is gone.
    async fn check_bases(&self, timeline: u64) -> Result<Vec<u64>> {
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
        let mut lost = Vec::new();
        for base in needed
            .values()
            .filter(|base| !names.contains(&base.file_name()))
        {
            // The listing can lack a new base.
            if !matches!(
                self.archive.size(&base.name(timeline)).await?,
                Ok(Some(1..))
            ) {
                self.shared.lock().bases.remove(&base.store);
                self.damage_seen.notify_one();
                lost.push(base.store);
            }
        }
        Ok(lost)
    }
}
