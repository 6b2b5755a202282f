//! Cuts the feed into segments, and adds marks of the time.

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt, stream};
use mainstay_client::{FeedError, Revision};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use super::{Archiver, Seen};
use crate::catalogue::{Delta, Timeline};
use crate::segment::{self, Mark, Segment};
use crate::{Millis, now};

const SEGMENT_BYTES: usize = 16 << 20;
const MARK_INTERVAL: Duration = Duration::from_secs(1);
/// While nothing changes, a segment is written this often, to show that nothing has changed.
const IDLE_INTERVAL: Millis = 60_000;
/// The most marks that wait for a feed that is behind.
const WAITING_MARKS_MAX: usize = 3600;

/// The segment that is being filled.
struct Open {
    segment: Segment,
    bytes: usize,
    /// The last revision of this segment or of an earlier one.
    last: i64,
    /// Marks of revisions that the feed has not reached yet.
    waiting: VecDeque<Mark>,
    /// The last mark of the earlier segments.
    stored: Option<Mark>,
    /// No later mark or segment gets an earlier time, even if the clock goes back.
    time: Millis,
    closed_at: Millis,
}

impl Open {
    fn new(last: i64, time: Millis) -> Open {
        let (segment, waiting) = (Segment::default(), VecDeque::new());
        Open {
            segment,
            bytes: 0,
            last,
            waiting,
            stored: None,
            time,
            closed_at: time,
        }
    }

    fn add_revision(&mut self, Revision { number, events }: Revision) {
        let revision = segment::Revision { number, events };
        self.bytes += revision.encoded_len();
        self.last = number;
        self.segment.revisions.push(revision);
    }

    fn add_mark(&mut self, mut mark: Mark) {
        self.time = self.time.max(mark.time);
        mark.time = self.time;
        if self.waiting.len() < WAITING_MARKS_MAX {
            self.waiting.push_back(mark);
        }
    }

    /// `None` if the segment is not worth a file yet.
    fn close(&mut self, now: Millis, is_last: bool) -> Option<(Delta, Segment)> {
        while let Some(mark) = self.waiting.pop_front_if(|mark| mark.revision <= self.last) {
            let marks = &mut self.segment.marks;
            // A lower revision comes from a cluster that has lost writes. The feed will end.
            if marks
                .last()
                .or(self.stored.as_ref())
                .is_some_and(|last| last.revision > mark.revision)
            {
                continue;
            }
            // Of many equal marks, the first and the last say everything.
            if marks
                .last_chunk::<2>()
                .is_some_and(|two| two.iter().all(|old| old.has_state_of(&mark)))
            {
                marks.pop();
            }
            marks.push(mark);
        }
        let is_due = is_last || now - self.closed_at >= IDLE_INTERVAL;
        let is_news =
            |mark: &Mark| is_due || self.stored.is_none_or(|stored| !stored.has_state_of(mark));
        if self.segment.revisions.is_empty() && !self.segment.marks.iter().any(is_news) {
            return None;
        }
        let segment = std::mem::take(&mut self.segment);
        self.stored = segment.marks.last().copied().or(self.stored);
        self.time = now.max(self.time + 1);
        (self.bytes, self.closed_at) = (0, now);
        let first = segment
            .revisions
            .first()
            .map_or(self.last + 1, |first| first.number);
        Some((
            Delta {
                first,
                last: self.last,
                time: self.time,
                bytes: 0,
            },
            segment,
        ))
    }
}

impl Archiver<'_> {
    /// Returns why the feed has ended, or `None` after a request to stop.
    pub(super) async fn collect(
        &self,
        timeline: &Timeline,
        last: Revision,
        seen: &Seen,
        closed: mpsc::Sender<(Delta, Segment)>,
        stopping: &CancellationToken,
    ) -> Option<FeedError> {
        let mut open = Open::new(last.number, timeline.last_time());
        // As streams, the feed and the reads are not cancelled when another branch is taken.
        let next = |mut feed: mainstay_client::Feed| async move { Some((feed.next().await, feed)) };
        let mut feed = pin!(stream::unfold(self.client.feed(last), next));
        let (marked, mut marks) = mpsc::channel(WAITING_MARKS_MAX);
        let mut ticks = interval(self.settings.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let cutting = async {
            let end = loop {
                let is_due = tokio::select! {
                    () = stopping.cancelled() => break None,
                    _ = ticks.tick() => true,
                    Some(mark) = marks.recv() => {
                        open.add_mark(mark);
                        false
                    }
                    Some(revisions) = feed.next() => {
                        let revisions = match revisions {
                            Ok(revisions) => revisions,
                            Err(error) => break Some(error),
                        };
                        if let (Some(newest), Ok(mut last)) = (revisions.last(), seen.last.lock()) {
                            last.clone_from(newest);
                        }
                        revisions.into_iter().for_each(|revision| open.add_revision(revision));
                        open.bytes >= SEGMENT_BYTES
                    }
                };
                if is_due && let Some(segment) = open.close(now(), false) {
                    // This fails only if the upload has failed, and then its error ends the timeline.
                    let _ = closed.send(segment).await;
                }
            };
            if let Some(segment) = open.close(now(), true) {
                let _ = closed.send(segment).await;
            }
            end
        };
        let marking = async {
            loop {
                let mark = self.mark().await;
                self.report("read from the cluster", mark.as_ref().err());
                if let Ok(mark) = mark {
                    seen.users.send_replace(mark.users);
                    let _ = marked.try_send(mark);
                }
                sleep(MARK_INTERVAL).await;
            }
        };
        tokio::select! {
            end = cutting => end,
            never = marking => never,
        }
    }

    async fn mark(&self) -> Result<Mark> {
        let revision = self.client.get([0]).count_only().await?.revision;
        let time = now();
        let users = self.client.access().status().await?.revision;
        Ok(Mark {
            time,
            revision,
            users,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(time: Millis, revision: i64) -> Mark {
        Mark {
            time,
            revision,
            users: 1,
        }
    }

    #[test]
    fn a_mark_waits_for_its_revision_and_never_goes_back() {
        let mut open = Open::new(5, 100);
        open.add_mark(mark(90, 6));
        assert!(open.close(110, false).is_none());
        open.add_revision(Revision {
            number: 6,
            events: Vec::new(),
        });
        open.add_mark(mark(120, 2));
        let (delta, segment) = open.close(50, false).unwrap();
        assert_eq!((delta.first, delta.last, delta.time), (6, 6, 121));
        assert_eq!(segment.marks, [mark(100, 6)]);
    }

    #[test]
    fn an_idle_cluster_costs_one_small_file_a_minute() {
        let (mut open, mut files) = (Open::new(5, 0), Vec::new());
        for second in 1..=125 {
            open.add_mark(mark(second * 1000, 5));
            files.extend(
                open.close(second * 1000, false)
                    .map(|(_, segment)| segment.marks.len()),
            );
        }
        assert_eq!(files, [1, 2, 2]);
    }
}
