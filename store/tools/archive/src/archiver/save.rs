//! Stores segments, in order. While the archive cannot be written, they wait in memory. When that is full, the archiver asks
//! the cluster no more, and only its history has the writes.

use std::sync::Arc;

use anyhow::Result;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::place::Obstacle;
use super::source::{End, Source};
use super::start::{Ended, Start};
use super::{Archiver, Phase, Task, Tip};
use crate::place::SplitDamage;
use crate::planted::Fault;
use crate::segment::{self, Body, Header, Sealed, Step};
use crate::state::State;
use crate::timeline::{DESCRIPTION, segment_name};
use crate::timestamp;

pub(crate) const WAITING_BYTES_MAX: u32 = if cfg!(test) { 16 << 10 } else { 128 << 20 };
/// An outline needs about so many times its encoded size.
const OUTLINE_FACTOR: usize = 8;

type Waiting = (Sealed, Body, OwnedSemaphorePermit);

pub(super) struct Queue {
    room: Arc<Semaphore>,
    sender: mpsc::UnboundedSender<Waiting>,
}

impl Queue {
    pub async fn push(&self, sealed: Sealed, outline: Body) -> Result<()> {
        let bytes = sealed.file.len() + OUTLINE_FACTOR * outline.encoded_len();
        let bytes = u32::try_from(bytes)
            .unwrap_or(u32::MAX)
            .min(WAITING_BYTES_MAX);
        let room = self.room.clone().acquire_many_owned(bytes).await?;
        let sent = self.sender.send((sealed, outline, room));
        sent.map_err(|_| anyhow::anyhow!("the archiver has stopped"))
    }

    /// Waits until all segments are stored.
    pub async fn drain(&self) -> Result<()> {
        Ok(self.room.acquire_many(WAITING_BYTES_MAX).await.map(drop)?)
    }
}

impl<S: Source> Archiver<'_, S> {
    /// Writes one timeline.
    pub(super) async fn follow(&self, mut start: Start, mut ended: Vec<Ended>) -> Result<Phase> {
        let origin = start.tip.header.origin.clone();
        let mut has_warned = false;
        // The last segment before those of another archiver, and the last of these.
        let mut taken: Option<(Header, Header)> = None;
        let end = loop {
            match self.write(start).await? {
                Ok(Some(End::NoProof)) if self.is_fork(taken.as_ref()).await? => {
                    break Some(End::Forked);
                }
                Ok(Some(end)) => break Some(end),
                Ok(None) => {
                    let last = self.stored_header().await.number;
                    while self.shared.lock().complete_at != Some(last) {
                        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                    }
                    return Ok(Phase::Stopped);
                }
                Err(Obstacle::PlaceChanged) => {
                    self.progress
                        .send_modify(|progress| progress.place_changes += 1);
                    break Some(End::PlaceChanged);
                }
                Err(taken) if !std::mem::replace(&mut has_warned, true) => {
                    tracing::warn!("{taken}")
                }
                Err(Obstacle::Taken) => {}
            }
            let Some(stored) = self.stored.borrow().clone() else {
                break None;
            };
            let Some(tip) = self
                .retry(Task::Start, async || self.catch_up(stored.clone()).await)
                .await?
            else {
                break None;
            };
            taken = Some((stored.header, tip.header.clone()));
            self.adopt(tip.clone());
            start = tip.into();
        };
        if self.stored.borrow().is_some() {
            ended.clear();
        }
        if let Some(end) = end {
            tracing::warn!(
                timeline = origin.timeline,
                "cannot continue the timeline: {end}"
            );
            ended.push(Ended { origin, end });
        }
        Ok(Phase::Choosing(ended))
    }

    /// Whether the cluster has this archiver's segments, though not those that another one has added.
    async fn is_fork(&self, taken: Option<&(Header, Header)>) -> Result<bool> {
        match taken {
            Some((own, of_other)) if *of_other == self.stored_header().await => {
                self.retry(Task::Start, async || self.proves_all(&[own]).await)
                    .await
            }
            _ => Ok(false),
        }
    }

    /// Returns no end after a request to stop.
    async fn write(&self, start: Start) -> Result<Result<Option<End>, Obstacle>> {
        let (sender, waiting) = mpsc::unbounded_channel();
        let queue = Queue {
            room: Arc::new(Semaphore::new(WAITING_BYTES_MAX as usize)),
            sender,
        };
        let outcome = match tokio::try_join!(biased; self.collect(start, queue), self.save(waiting))
        {
            Ok((end, ())) => Ok(end),
            Err(error) => Err(error.downcast()?),
        };
        self.unsaved.lock().clear();
        self.report_unsaved(Some(0));
        Ok(outcome)
    }

    /// Takes segments that are in the archive as its own.
    pub(super) fn adopt(&self, tip: Tip) {
        self.stored.send_replace(Some(tip));
        self.report_stored(None);
    }

    async fn save(&self, mut waiting: mpsc::UnboundedReceiver<Waiting>) -> Result<()> {
        while let Some((sealed, outline, _room)) = waiting.recv().await {
            self.retry(Task::StoreSegment, async || self.create(&sealed).await)
                .await??;
            self.unsaved.lock().pop_front();
            let bytes = sealed.file.len() as u64;
            self.stored.send_modify(|stored| {
                let mut state = stored.take().map_or_else(State::default, |tip| tip.state);
                state.apply_all(&outline, sealed.header.number);
                *stored = Some(Tip {
                    header: sealed.header,
                    checksum: Some(sealed.checksum),
                    state,
                });
            });
            self.progress
                .send_modify(|progress| progress.bytes += bytes);
            self.report_unsaved(None);
            self.report_stored(outline.steps.iter().rfind(|step| step.is_cut()));
        }
        Ok(())
    }

    async fn create(&self, sealed: &Sealed) -> Result<Result<(), Obstacle>> {
        if let Some(obstacle) = self.obstacle(sealed).await? {
            return Ok(Err(obstacle));
        }
        let (timeline, number) = (sealed.header.origin.timeline, sealed.header.number);
        let name = segment_name(timeline, number);
        if Fault::SegmentIsOverwritten.is_planted() {
            self.archive.delete(name.clone()).await?;
        }
        if !self.archive.create(&name, sealed.file.clone()).await? {
            // An earlier attempt may have succeeded although it reported an error.
            let found = self
                .archive
                .read(&name, segment::BYTES_MAX)
                .await
                .split_damage()?;
            match found {
                Ok(found) if found == sealed.file => {}
                // S3 also refuses a write while another one is under way.
                Err(damage) if damage.is_missing() => {
                    anyhow::bail!("another write of {name} is under way")
                }
                Ok(_) | Err(_) => return Ok(Err(Obstacle::Taken)),
            }
        }
        self.shared
            .lock()
            .first_stored
            .get_or_insert((name, sealed.checksum));
        if !self.shared.lock().has_description {
            let description = format!("{timeline}/{DESCRIPTION}");
            self.archive.describe(&description).await?;
            self.shared.lock().has_description = true;
        }
        Ok(Ok(()))
    }

    /// The open segment counts only behind a closed one, because a busy archiver always has one. `open_bytes` is its new size.
    pub(super) fn report_unsaved(&self, open_bytes: Option<u64>) {
        let closed: u64 = self
            .unsaved
            .lock()
            .iter()
            .map(|sealed| sealed.file.len() as u64)
            .sum();
        let mut shared = self.shared.lock();
        shared.open_bytes = open_bytes.unwrap_or(shared.open_bytes);
        let bytes = if closed > 0 {
            closed + shared.open_bytes
        } else {
            0
        };
        drop(shared);
        self.progress.send_if_modified(|progress| {
            std::mem::replace(&mut progress.unsaved_bytes, bytes) != bytes
        });
    }

    /// `cut` is the last one of the segment that was just stored.
    fn report_stored(&self, cut: Option<&Step>) {
        let stored = self.stored.borrow();
        let Some(Tip { header, state, .. }) = stored.as_ref() else {
            return;
        };
        self.progress.send_modify(|progress| {
            let timeline = header.origin.timeline.to_string();
            if progress.timeline != timeline {
                tracing::info!(
                    timeline = header.origin.timeline,
                    reason = header.origin.reason,
                    "archiving"
                );
                (progress.timeline, progress.from) = (timeline, None);
                progress.reason.clone_from(&header.origin.reason);
            }
            let is_cut = state.stores.values().all(|store| !store.is_behind);
            let until = is_cut
                .then_some(header.last_time)
                .or(cut.map(Step::last_time));
            progress.until = until.map(timestamp).or(progress.until);
            progress.revision = header.revision;
        });
    }
}
