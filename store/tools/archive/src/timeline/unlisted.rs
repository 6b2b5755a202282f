//! Finds the timelines and segments that a listing lacks. Both are numbered, so the place is asked for the next one by its name.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use futures::future::try_join_all;

use super::{DESCRIPTION, DESCRIPTION_TEXT, Timeline, number, segment_name};
use crate::Archive;

/// So many segments are asked for at the same time.
const BATCH_MAX: u64 = 32;
/// More than one, so that a single lost segment does not look like the end.
const BATCH_MIN: u64 = 4;

impl Timeline {
    /// Why the archive may go on after this timeline's last segment. Only the answer "not found" proves an end.
    pub async fn doubt_about_end(&self) -> Result<Option<String>> {
        let timelines = self.archive.timeline_numbers().await?;
        let next_timeline = timelines.last().unwrap_or(&self.number) + 1;
        for name in [
            segment_name(self.number, self.last_segment() + 1),
            format!("{next_timeline}/{DESCRIPTION}"),
        ] {
            if let Some(refusal) = self.archive.refusal(&name).await? {
                return Ok(Some(format!(
                    "the archive may have later writes, because the bucket does not say that the next file is missing, as S3 does \
                     only with the permission to list the whole bucket: {refusal}"
                )));
            }
        }
        Ok(None)
    }
}

impl Archive {
    pub(crate) async fn timeline_numbers(&self) -> Result<BTreeSet<u64>> {
        let folders = self.list("").await?.folders;
        let mut numbers = BTreeSet::from_iter(folders.iter().filter_map(|folder| number(folder)));
        loop {
            let next = numbers.last().map_or(1, |last| last + 1);
            // A web server at a wrong address has a page for every name.
            let size = self.size(&format!("{next}/{DESCRIPTION}")).await?;
            if size != Ok(Some(DESCRIPTION_TEXT.len() as u64)) {
                return Ok(numbers);
            }
            numbers.insert(next);
        }
    }

    /// Adds to the sizes of the listed segments those of the segments that follow one of them.
    pub(super) async fn add_unlisted(
        &self,
        timeline: u64,
        sizes: &mut BTreeMap<u64, u64>,
        ends_early: bool,
    ) -> Result<()> {
        let successors = sizes.keys().map(|number| number + 1);
        let unlisted = Vec::from_iter(successors.filter(|next| !sizes.contains_key(next)));
        for first in unlisted.into_iter().chain(sizes.is_empty().then_some(1)) {
            let end = sizes
                .range(first..)
                .next()
                .map_or(u64::MAX, |(listed, _)| *listed);
            let mut batch = first..first + if ends_early { BATCH_MAX } else { BATCH_MIN };
            while batch.start < end {
                let mut found = self
                    .sizes_of(timeline, batch.start..batch.end.min(end))
                    .await?;
                // A segment can be stored after the request for it, and before that for the next one.
                let last = found.keys().next_back().copied().unwrap_or_default();
                let holes = Vec::from_iter(
                    (batch.start..last).filter(|number| !found.contains_key(number)),
                );
                found.extend(self.sizes_of(timeline, holes).await?);
                // Otherwise a reader that is slower than the archiver would follow it for ever.
                let goes_on = found
                    .range(batch.start.midpoint(batch.end)..)
                    .next()
                    .is_some();
                sizes.extend(found);
                if !goes_on {
                    break;
                }
                batch = batch.end..batch.end + BATCH_MAX.min(2 * (batch.end - batch.start));
            }
        }
        Ok(())
    }

    async fn sizes_of(
        &self,
        timeline: u64,
        numbers: impl IntoIterator<Item = u64>,
    ) -> Result<BTreeMap<u64, u64>> {
        let asked = Vec::from_iter(
            numbers
                .into_iter()
                .map(|number| self.size_of(timeline, number)),
        );
        Ok(try_join_all(asked).await?.into_iter().flatten().collect())
    }

    /// A segment that cannot be read exists too. Its size is a guess that no check mistakes for a file that is cut off.
    async fn size_of(&self, timeline: u64, number: u64) -> Result<Option<(u64, u64)>> {
        const UNKNOWN_BYTES: u64 = 1 << 10;
        let size = self.size(&segment_name(timeline, number)).await?;
        Ok(size
            .unwrap_or(Some(UNKNOWN_BYTES))
            .map(|bytes| (number, bytes)))
    }
}

#[tokio::test]
async fn the_segments_after_a_listed_one_are_found_also_past_a_hole() {
    let archive = Archive::new(mainstay_bucket::Bucket::in_memory("").unwrap(), None);
    for number in (1..=100).filter(|number| *number != 50) {
        let name = segment_name(1, number);
        archive.create(&name, "content".into()).await.unwrap();
    }
    for (listed, ends_early, expected) in [
        (&[100][..], false, 1),
        (&[99], false, 2),
        (&[51, 60, 62], false, 50),
        (&[49], false, 51),
        (&[49], true, 51),
        (&[], true, 99),
    ] {
        let mut sizes = listed.iter().map(|number| (*number, 7)).collect();
        archive
            .add_unlisted(1, &mut sizes, ends_early)
            .await
            .unwrap();
        assert_eq!(sizes.len(), expected, "{listed:?}");
        assert!(sizes.values().all(|bytes| *bytes == 7));
    }
}
