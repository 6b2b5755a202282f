//! The revisions between a base and a target, as one sequence. Segments may overlap, because two
//! archivers may run at the same time.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt, stream};
use mainstay_client::Event;
use prost::Message;
use sha2::{Digest, Sha256};

use super::catalogue::{Delta, Timeline};
use super::segment::{self, Revision, Segment};
use crate::Archive;
use crate::backup::{self, Extras};
use crate::files::{PARALLEL_FILES, temporary};

/// Local copies of segments, one after the other in one file.
pub struct Changes {
    archive: Archive,
    file: File,
    /// The name of each segment, and the length of its copy.
    segments: Vec<(String, Delta, usize)>,
    after: i64,
    last: i64,
}

impl Changes {
    pub async fn download(
        archive: &Archive,
        timeline: &Timeline,
        after: i64,
        last: i64,
        scratch: &Path,
    ) -> Result<Changes> {
        let (mut file, mut segments) = (temporary(scratch)?, Vec::new());
        let deltas: Vec<Delta> = timeline
            .deltas_between(after, last)?
            .into_iter()
            .cloned()
            .collect();
        let download = |delta: Delta| async move {
            let name = timeline.delta_name(&delta);
            (archive.read(&name, segment::BYTES_MAX).await, name, delta)
        };
        let mut downloads = stream::iter(deltas).map(download).buffered(PARALLEL_FILES);
        while let Some((content, name, delta)) = downloads.next().await {
            let content = content?;
            file.write_all(&content)
                .with_context(|| format!("cannot write in {}", scratch.display()))?;
            segments.push((name, delta, content.len()));
        }
        let archive = archive.clone();
        Ok(Changes {
            archive,
            file,
            segments,
            after,
            last,
        })
    }
}

impl backup::Changes for Changes {
    fn visit(&self, take: &mut dyn FnMut(i64, i64, Event) -> Result<()>) -> Result<Extras> {
        let (mut extras, mut good, mut offset) = (Extras::default(), self.after, 0);
        // The checksums of the revisions that the following segments repeat.
        let mut sums = BTreeMap::new();
        for (index, (name, delta, length)) in self.segments.iter().enumerate() {
            let mut content = vec![0; *length];
            self.file.read_exact_at(&mut content, offset)?;
            offset += *length as u64;
            let segment = Segment::unseal(&self.archive, name, &content).and_then(|segment| {
                let numbers = segment.revisions.iter().map(|revision| revision.number);
                ensure!(
                    numbers.eq(delta.first..=delta.last),
                    "it has other revisions than its name says"
                );
                Ok(segment)
            });
            let segment = segment
                .with_context(|| format!("the last good revision is {good}: cannot read {name}"))?;
            let repeated_from = self
                .segments
                .get(index + 1)
                .map_or(i64::MAX, |(_, next, _)| next.first);
            sums = sums.split_off(&delta.first);
            let is_needed =
                |revision: &Revision| (self.after + 1..=self.last).contains(&revision.number);
            for revision in segment.revisions.into_iter().filter(is_needed) {
                let (number, sum) = (revision.number, || Sha256::digest(revision.encode_to_vec()));
                if number <= good {
                    ensure!(
                        sums.get(&number) == Some(&sum()),
                        "{name} and another segment differ in revision {number}"
                    );
                    continue;
                }
                if number >= repeated_from {
                    sums.insert(number, sum());
                }
                good = number;
                for (place, event) in (0..).zip(revision.events) {
                    take(number, place, event)?;
                }
            }
            extras.leases.extend(segment.leases);
            let marks = segment.marks.iter().map(|mark| (mark.revision, mark.time));
            extras.times.extend(marks.chain([(delta.last, delta.time)]));
        }
        extras.times.sort_unstable();
        Ok(extras)
    }
}
