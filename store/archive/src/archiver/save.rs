//! Stores segments, in order. While the archive cannot be written, they wait in memory. When that is full, the archiver asks
//! the cluster no more, and only its history has the writes.

use std::sync::Arc;

use anyhow::Result;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::source::{End, Source};
use super::start::{Ended, Start};
use super::{Archiver, Task, Tip};
use crate::place::SplitDamage;
use crate::planted::Fault;
use crate::segment::{self, Body, Sealed, Step};
use crate::state::State;
use crate::timeline::{DESCRIPTION, DESCRIPTION_TEXT, segment_name};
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

/// Another archiver has stored a segment with the same number.
#[derive(Debug, thiserror::Error)]
#[error("another archiver writes this timeline")]
struct Taken;

impl<S: Source> Archiver<'_, S> {
    /// Writes one timeline. Returns `None` if it may go on, after a request to stop or when its files must be read again.
    pub(super) async fn follow(&self, mut start: Start) -> Result<Option<Ended>> {
        let (origin, mut has_lost) = (start.tip.header.origin.clone(), false);
        self.shared.lock().superseded = 0;
        self.shared.lock().complete_at = None;
        tracing::info!(
            timeline = origin.timeline,
            reason = origin.reason,
            "archiving"
        );
        loop {
            self.stored
                .send_replace(Some(start.tip.clone()).filter(|tip| tip.header.number > 0));
            self.report_stored(None);
            let (sender, waiting) = mpsc::unbounded_channel();
            let queue = Queue {
                room: Arc::new(Semaphore::new(WAITING_BYTES_MAX as usize)),
                sender,
            };
            let outcome = tokio::try_join!(biased; self.collect(start, queue), self.save(waiting));
            self.progress
                .send_modify(|progress| progress.unsaved_bytes = 0);
            match outcome {
                Ok((Some(end), ())) => {
                    tracing::warn!(timeline = origin.timeline, "the timeline has ended: {end}");
                    self.shared.lock().is_guest |= end == End::Superseded;
                    if end == End::Compacted {
                        self.count_gap((self.clock)());
                    }
                    return Ok(Some((origin.nonce, end)));
                }
                Ok((None, ())) => {
                    self.shared.lock().has_read_all = true;
                    return Ok(None);
                }
                Err(error) if !error.is::<Taken>() => return Err(error),
                Err(error) if !std::mem::replace(&mut has_lost, true) => tracing::warn!("{error}"),
                Err(_) => {}
            }
            let Some(stored) = self.stored.borrow().clone() else {
                return Ok(None);
            };
            let Some(tip) = self
                .retry(Task::Start, async || self.catch_up(stored.clone()).await)
                .await?
            else {
                return Ok(None);
            };
            start = Start {
                tip,
                format_1: None,
            };
        }
    }

    async fn save(&self, mut waiting: mpsc::UnboundedReceiver<Waiting>) -> Result<()> {
        while let Some((sealed, outline, _room)) = waiting.recv().await {
            if !self
                .retry(Task::StoreSegment, async || self.create(&sealed).await)
                .await?
            {
                return Err(Taken.into());
            }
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
            self.shared.lock().new_bytes += bytes;
            self.progress.send_modify(|progress| {
                progress.unsaved_bytes = progress.unsaved_bytes.saturating_sub(bytes);
                progress.bytes += bytes;
            });
            self.report_stored(outline.steps.iter().rfind(|step| step.is_cut()));
        }
        Ok(())
    }

    /// Returns false if another segment has its name.
    async fn create(&self, sealed: &Sealed) -> Result<bool> {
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
                Ok(_) | Err(_) => return Ok(false),
            }
        }
        let description = format!("{timeline}/{DESCRIPTION}");
        if !self.archive.exists(&description).await? {
            if number > 1 {
                tracing::warn!("{description} is gone; checking the other files");
                self.shared.lock().wants_state = true;
                self.damage_seen.notify_one();
            }
            self.archive
                .create(&description, DESCRIPTION_TEXT.into())
                .await?;
        }
        // Restores take the newest timeline, so only that may grow.
        if self
            .archive
            .exists(&format!("{}/{DESCRIPTION}", timeline + 1))
            .await?
        {
            self.shared.lock().superseded = timeline;
        }
        Ok(true)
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
