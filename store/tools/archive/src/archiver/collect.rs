//! Asks the cluster for its changes, and cuts the answers into segments.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_proto::admin::{ChangesRequest, ChangesResponse, StoreCursor};
use prost::Message;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::save::Queue;
use super::source::{Answer, End, Purpose, Source, new_stamp};
use super::start::Start;
use super::{Archiver, Task, Tip, is_final};
use crate::planted::Fault;
use crate::segment::{Body, Entry, Evidence, Sealed, Step};
use crate::state::{DEFAULT_STORE, State};
use crate::{Millis, blocking, millis, timestamp, v1};

const CALL_INTERVAL: Duration = Duration::from_millis(500);
const LAST_CALL_LIMIT: Duration = Duration::from_secs(2);
/// After a request to stop, the archiver catches up for this long.
const LAST_READ_LIMIT: Duration = Duration::from_secs(10);
pub(super) const UNREAD: &str =
    "stopped before the last writes were read; the next start reads them";
/// While nothing changes, a segment is written this often, to show that nothing has changed.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// So long before that segment, it gets a new stamp. Otherwise a copy of an idle cluster's volumes would prove the timeline for ever.
const STAMP_LEAD: Duration = Duration::from_secs(2);
/// A cluster commits a new stamp only if something has changed. It reports this store, which never exists, as deleted.
const NO_STORE: u64 = u64::MAX;
const SEGMENT_BYTES: usize = if cfg!(test) { 2 << 10 } else { 8 << 20 };
/// Answers get smaller after each failure, so that they pass a slow link in time.
const ANSWER_BYTES_MAX: u32 = if cfg!(test) { 256 } else { 4 << 20 };
const ANSWER_BYTES_MIN: u32 = ANSWER_BYTES_MAX / 64;
/// The list of stores is repeated after this many segments, or after so many times its own size.
const STATE_SEGMENTS: u64 = 100;
const STATE_SIZES: usize = 8;
/// If the clock differs by more from the time that has passed, it has jumped.
const CLOCK_DRIFT_MAX: Millis = 1_000;

/// A reader compresses each step alone, so it gains less than a segment.
const SPOOL_COMPRESSION: u64 = 3;

/// The segment that is being filled.
struct Open {
    /// The last closed segment, with the state after the open one.
    tip: Tip,
    format_1: Option<v1::End>,
    /// The state before the open segment.
    before: State,
    steps: Vec<Step>,
    bytes: usize,
    has_news: bool,
    /// The first answer is stored at once, with a new stamp, so that the timeline's last writer can ask its own cluster for that.
    joins: bool,
    closed_at: Instant,
    /// The segments and the bytes since the last list of stores. `None` if that is unknown.
    since_state: Option<(u64, usize)>,
    /// When the last answer came, and the last time that its step has.
    answered: Option<(Instant, Millis, Millis)>,
}

/// An answer, with the times at which it was asked for and arrived.
struct Timed {
    answer: Result<Answer>,
    asked: Instant,
    arrived: Instant,
    time: Millis,
}

impl Open {
    fn needs_stamp(&self) -> bool {
        self.joins || (!self.has_news && self.closed_at.elapsed() + STAMP_LEAD >= IDLE_INTERVAL)
    }

    fn last_time(&self) -> Millis {
        self.steps
            .last()
            .map_or(self.tip.header.last_time, Step::last_time)
    }

    fn add(
        &mut self,
        response: ChangesResponse,
        evidence: Option<Evidence>,
        (asked, arrived, time): (Instant, Instant, Millis),
    ) {
        let state = &mut self.tip.state;
        let fresh_until = time - millis(arrived - asked);
        let is_steady = |(then, clock, _): &(Instant, Millis, Millis)| {
            (time - clock - millis(arrived - *then)).abs() <= CLOCK_DRIFT_MAX
        };
        let has_changes = !response.stores.is_empty() || !response.deleted.is_empty();
        if has_changes || self.tip.header.last_change.is_none() {
            self.tip.header.last_change = response.applied;
        }
        let is_same = !has_changes
            && response.last_store_id == state.last_store_id
            && (response.proof, &evidence) == (state.proof, &state.evidence);
        // The state has not changed since the last answer, so it stands for all the time between.
        let since = self
            .answered
            .filter(is_steady)
            .map(|(_, _, last)| last)
            .filter(|last| is_same && *last <= time);
        match self.steps.last_mut().filter(|_| since.is_some()) {
            Some(last) => last.fresh_until = last.fresh_until.max(fresh_until),
            None => {
                let entry = |changes: mainstay_proto::admin::StoreChanges| Entry {
                    before: state.cursor(changes.cursor.unwrap_or_default().id),
                    changes,
                };
                let step = Step {
                    time: since.unwrap_or(time),
                    fresh_until,
                    entries: response.stores.into_iter().map(entry).collect(),
                    deleted: response.deleted,
                    last_store_id: response.last_store_id,
                    proof: response.proof,
                    evidence,
                };
                state.apply(&step, self.tip.header.number + 1);
                self.has_news |= since.is_none();
                self.bytes += step.encoded_len();
                self.steps.push(step);
            }
        }
        if self.tip.header.origin.cluster == 0 && self.tip.header.number == 0 {
            let origin = &mut self.tip.header.origin;
            origin.cluster = response.header.map_or(0, |header| header.cluster_id);
            origin.first_revision = self.tip.state.cursor(DEFAULT_STORE).revision;
            if self
                .format_1
                .take()
                .is_some_and(|end| end.is_continued_by(origin.cluster, &self.tip.state))
            {
                origin.history = crate::target::HISTORY_OF_FORMAT_1;
                self.tip.header.found_up_to = None;
            }
        }
        self.answered = Some((arrived, time, self.last_time()));
    }

    /// Advances the tip, except for its checksum.
    fn close(&mut self, wants_state: bool, first_segment: Option<u64>) -> Body {
        let (steps, state, header) = (
            std::mem::take(&mut self.steps),
            &mut self.tip.state,
            &mut self.tip.header,
        );
        state.has_forgotten |= state
            .deleted
            .iter()
            .any(|store| Some(store.segment) <= first_segment);
        state
            .deleted
            .retain(|store| Some(store.segment) > first_segment);
        let before = std::mem::replace(&mut self.before, state.clone());
        let is_recent = |(segments, bytes): &(u64, usize)| {
            !wants_state
                && *segments < STATE_SEGMENTS
                && *bytes < STATE_SIZES * before.encoded_len()
        };
        let recent = self.since_state.filter(is_recent);
        let (segments, bytes) = recent.unwrap_or_default();
        self.since_state = Some((segments + 1, bytes + self.bytes));
        (self.bytes, self.has_news, self.closed_at) = (0, false, Instant::now());

        header.number += 1;
        header.previous = self.tip.checksum.map_or(Vec::new(), Vec::from);
        header.first_time = steps.first().map_or(0, |step| step.time);
        if header.number == 1 {
            header.began = Some(header.first_time);
        }
        if header.number == 1 || header.first_time < header.last_time {
            header.clock_since = header.number;
        }
        header.last_time = steps.last().map_or(0, Step::last_time);
        let revisions = state.stores.values().map(|store| store.cursor.revision);
        header.highest_revision = revisions.fold(header.highest_revision, i64::max);
        (header.revision, header.proof) = (state.cursor(DEFAULT_STORE).revision, state.proof);
        Body {
            state: recent.is_none().then_some(before),
            steps,
        }
    }
}

impl<S: Source> Archiver<'_, S> {
    /// Returns why the timeline has ended, or `None` after a request to stop.
    pub(super) async fn collect(
        &self,
        Start {
            tip,
            format_1,
            joins,
            ..
        }: Start,
        queue: Queue,
    ) -> Result<Option<End>> {
        let mut open = Open {
            before: tip.state.clone(),
            tip,
            format_1,
            steps: Vec::new(),
            bytes: 0,
            has_news: false,
            joins,
            closed_at: Instant::now(),
            since_state: None,
            answered: None,
        };
        let end = self.fill(&mut open, &queue).await;
        self.close(&mut open, &queue).await?;
        match end {
            // The queue has the last writes, and an error would drop it.
            Err(error) => queue.drain().await.and(Err(error)),
            end => end,
        }
    }

    async fn fill(&self, open: &mut Open, queue: &Queue) -> Result<Option<End>> {
        let interval = self.settings.interval;
        let mut ticks = interval_at(Instant::now() + interval, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut stamp, reader) = (new_stamp(Purpose::Changes), rand::random());
        let (mut pause, mut bytes_max, mut has_proof) = (Duration::ZERO, ANSWER_BYTES_MAX, true);
        let (mut stopped_at, mut is_due) = (None, false);
        loop {
            let (state, is_last) = (&open.tip.state, self.stopping.is_cancelled());
            stamp.number += 1;
            let later_timeline = self.shared.lock().later_timeline;
            let cursors = state.stores.values().map(|store| store.cursor);
            let no_store = open
                .needs_stamp()
                .then(|| StoreCursor::of_new_store(NO_STORE));
            let request = ChangesRequest {
                proof: state.proof.filter(|_| has_proof),
                stores: cursors.chain(no_store).collect(),
                stamp: Some(stamp),
                bytes_max,
                reader,
            };
            let mut call = pin!(self.ask(request, state.evidence.clone(), pause, is_last));
            let timed = loop {
                tokio::select! {
                    biased;
                    timed = &mut call => break timed,
                    _ = ticks.tick() => {
                        is_due |= open.has_news || open.closed_at.elapsed() >= IDLE_INTERVAL || self.shared.lock().wants_state;
                    }
                    () = self.successor_seen.notified() => is_due = true,
                    // While the last segment is being stored, all new writes join the open one.
                    drained = queue.drain(), if is_due => {
                        drained?;
                        is_due = false;
                        self.close(open, queue).await?;
                    }
                }
            };
            (pause, has_proof) = (CALL_INTERVAL.min(interval), true);
            let Some(Timed {
                answer,
                asked,
                arrived,
                time,
            }) = timed
            else {
                stamp = new_stamp(Purpose::Changes);
                match is_last {
                    true => bail!(UNREAD),
                    false => continue,
                }
            };
            self.report(Task::Read, answer.as_ref().err());
            let is_answered = answer.is_ok();
            match answer {
                Ok(Answer::Changes(mut response, evidence)) => {
                    response.deleted.retain(|id| *id != NO_STORE);
                    if time < open.last_time() {
                        self.close(open, queue).await?;
                    }
                    self.note_proof(open, later_timeline);
                    self.note_gaps(&open.tip.state, &response, time);
                    open.add(response, evidence, (asked, arrived, time));
                    self.report_unsaved(Some(open.bytes as u64));
                    if open.steps.last().is_some_and(|step| !step.is_cut()) {
                        pause = Duration::ZERO;
                    }
                    let is_first = std::mem::take(&mut open.joins) || open.tip.header.number == 0;
                    if open.bytes >= SEGMENT_BYTES || is_first {
                        self.close(open, queue).await?;
                    }
                    bytes_max = ANSWER_BYTES_MAX.min(bytes_max * 2);
                }
                Ok(Answer::End(_)) if Fault::TimelineGrowsWithoutProof.is_planted() => {
                    has_proof = false
                }
                Ok(Answer::End(end)) => return Ok(Some(end)),
                Err(error) if is_final(&error) => return Err(error),
                // The cluster may have committed the stamp for a state that never arrived.
                Err(_) => {
                    (stamp, bytes_max) = (
                        new_stamp(Purpose::Changes),
                        ANSWER_BYTES_MIN.max(bytes_max / 4),
                    )
                }
            }
            if is_last {
                let is_behind = open.tip.state.stores.values().any(|store| store.is_behind);
                let has_time =
                    stopped_at.get_or_insert_with(Instant::now).elapsed() < LAST_READ_LIMIT;
                ensure!(is_answered && (has_time || !is_behind), UNREAD);
                if !is_behind {
                    return Ok(None);
                }
            }
        }
    }

    /// `later_timeline` existed before the call that the cluster has answered.
    fn note_proof(&self, open: &mut Open, later_timeline: Option<u64>) {
        if open.answered.is_none() && open.tip.checksum.is_some() {
            self.adopt(open.tip.clone());
        }
        if later_timeline > open.tip.header.outlived && !Fault::OverlapIsNotMarked.is_planted() {
            open.tip.header.outlived = later_timeline;
            open.has_news = true;
        }
    }

    /// `None` if a request to stop has interrupted it.
    async fn ask(
        &self,
        request: ChangesRequest,
        evidence: Option<Evidence>,
        pause: Duration,
        is_last: bool,
    ) -> Option<Timed> {
        let call = async {
            let asked = Instant::now();
            let answer = self.source.changes(&request, evidence.as_ref()).await;
            Timed {
                answer,
                asked,
                arrived: Instant::now(),
                time: (self.clock)(),
            }
        };
        if is_last {
            return timeout(LAST_CALL_LIMIT, call).await.ok();
        }
        let call = async {
            sleep(pause).await;
            call.await
        };
        self.stopping.run_until_cancelled(call).await
    }

    fn note_gaps(&self, state: &State, response: &ChangesResponse, time: Millis) {
        for changes in response.stores.iter().filter(|changes| changes.has_gap) {
            if let Some(store) = changes
                .cursor
                .and_then(|cursor| state.stores.get(&cursor.id))
            {
                tracing::warn!(
                    store = store.name(),
                    "the store has compacted revisions that were not archived yet"
                );
                self.count_gap(time);
            }
        }
    }

    pub(super) fn count_gap(&self, time: Millis) {
        self.progress.send_modify(|progress| {
            (progress.gaps, progress.gap_at) = (progress.gaps + 1, Some(timestamp(time)));
        });
    }

    async fn close(&self, open: &mut Open, queue: &Queue) -> Result<()> {
        if open.steps.is_empty() {
            return Ok(());
        }
        let plain_bytes = open.bytes as u64;
        let body = {
            let mut shared = self.shared.lock();
            let header = &mut open.tip.header;
            header.had_bases_at = header.had_bases_at.max(shared.had_bases_at);
            open.close(
                std::mem::take(&mut shared.wants_state),
                shared.first_segment,
            )
        };
        let header = &mut open.tip.header;
        (header.uptime, header.retention) = (self.uptime(), millis(self.settings.retention));
        let (header, key) = (header.clone(), self.archive.key.clone());
        let seal = move || {
            Ok((
                Sealed::new(header, &body, key.as_ref())?,
                body.into_outline(),
            ))
        };
        let (sealed, outline) = blocking(seal).await.context("cannot write a segment")?;
        open.tip.checksum = Some(sealed.checksum);
        let bytes = sealed.file.len() as u64;
        self.shared.lock().new_bytes += bytes.max(plain_bytes / SPOOL_COMPRESSION);
        self.unsaved.lock().push_back(sealed.clone());
        self.report_unsaved(Some(0));
        queue.push(sealed, outline).await
    }
}
