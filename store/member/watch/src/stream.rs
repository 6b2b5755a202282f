//! One watch stream. The client's connection pulls responses from the stream.

mod grants;
mod live;
mod memory;
mod reading;
mod requests;
mod slow;

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    fmt,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use mainstay_admission::memory::{Grant, Loan, SHORT_BYTES};
use tokio::{sync::mpsc, time::Instant};
use tracing::error;

use crate::{
    Frame, Hub, StreamControl,
    control::{PauseCondition, Request},
    error::Error,
    group::Group,
    held::Held,
    hub::Inner,
    mailbox::Mailbox,
    outgoing::Outgoing,
    pending_revisions::PendingRevisions,
    positions::Position,
    response::{Cover, Encoder, NO_WATCH, empty_response},
    stats::add,
    watcher::{LIVE, Watcher},
};

/// Maximum number of watches on one stream. Further create requests are refused.
const WATCHES_MAX: usize = 1 << 20;

/// A stream that has sent everything keeps the memory for this many responses.
const IDLE_RESPONSES_MAX: usize = 16;

/// The watches of one watch stream. All work happens in [`Stream::next`], on the task that
/// calls it. Dropping the stream ends its watches.
///
/// The memory of a stream is limited. It holds only one batch of references to shared events, one
/// response at a time, and the revisions in the mailbox.
pub struct Stream {
    hub: Arc<Inner>,
    mailbox: Arc<Mailbox>,
    /// `None` after the client has closed its sending side of the stream.
    requests: Option<mpsc::Receiver<Request>>,
    /// See [`crate::StreamControl::pause_when`].
    pause_condition: Option<PauseCondition>,
    watchers: HashMap<i64, Watcher>,
    /// The memory of `watchers`.
    watch_grant: Grant,
    /// Where the search for a free watch id continues.
    next_id: i64,
    /// Watches that get each event as soon as it is published.
    live_group: Group,
    /// Live watches have all events up to this revision.
    live_revision: i64,
    pending_revisions: PendingRevisions,
    /// The pending revisions that the ring leaves out.
    held: VecDeque<Arc<Held>>,
    /// Watches that are behind, grouped by the next revision that they need.
    slow_groups: BTreeMap<i64, Group>,
    next_group_id: u64,
    /// Set while slow watches read the history of the store.
    position: Option<Position>,
    /// Collected responses, in the order in which they must be sent.
    out: VecDeque<Outgoing>,
    grants: grants::Grants,
    /// What `out` needs of `grants.lists`.
    list_bytes: usize,
    unsent_events: i64,
    /// Has `out` and `grants` while the stream does not run.
    loan: Option<Loan<grants::Parked>>,
    /// The memory that was not free for the next revision, and for the next read of `out`.
    needs_to_collect: Option<usize>,
    needs_to_read: usize,
    encoder: Encoder,
    /// Set while a progress request waits. The request gets its response when all events up to this
    /// revision are sent.
    progress_revision: Option<i64>,
    /// Number of watches with progress notifications.
    progress_watches: usize,
    next_tick: Instant,
    /// Set when the history cannot be read, or `out` was dropped; the stream then ends.
    failed: bool,
}

impl Hub {
    /// Opens a stream, and returns it with the handle that sends requests to it.
    pub fn open_stream(&self) -> (StreamControl, Stream) {
        let (control, requests) = StreamControl::new();
        (control, Stream::new(self, requests))
    }
}

impl Stream {
    fn new(hub: &Hub, requests: mpsc::Receiver<Request>) -> Stream {
        let (mailbox, published_revision) = hub.add_stream();
        let hub = hub.0.clone();
        let next_tick = Instant::now() + hub.options.interval(mailbox.stream);
        Stream {
            watch_grant: hub.watches.grant(),
            grants: grants::Grants::new(&hub.history.events),
            encoder: Encoder::new(&hub.options),
            hub,
            mailbox,
            requests: Some(requests),
            pause_condition: None,
            watchers: HashMap::new(),
            next_id: 0,
            live_group: Group::new(LIVE),
            live_revision: published_revision,
            pending_revisions: PendingRevisions::new(published_revision),
            held: VecDeque::new(),
            slow_groups: BTreeMap::new(),
            next_group_id: LIVE + 1,
            position: None,
            out: VecDeque::new(),
            list_bytes: 0,
            unsent_events: 0,
            loan: None,
            needs_to_collect: None,
            needs_to_read: 0,
            progress_revision: None,
            progress_watches: 0,
            next_tick,
            failed: false,
        }
    }

    /// Returns the next frame. Waits for an event, a request or the next progress notification.
    /// Returns `None` when the hub is closed, the history of the store cannot be read, or others have needed the memory
    /// of its unread events. The future may be dropped while it waits.
    pub async fn next(&mut self) -> Option<Frame> {
        loop {
            match self.pop().await {
                Ok(None) => {}
                Ok(frame) => {
                    self.park();
                    return frame;
                }
                Err(Error::Stalled) => {
                    tracing::warn!(limit = "unread_streams", "a client exceeded a limit");
                    return None;
                }
                Err(error) => {
                    error!(%error, "ending a watch stream: its events cannot be read");
                    return None;
                }
            }
            if self.failed || self.mailbox.is_closed() {
                return None;
            }
            self.take_requests();
            if self.is_paused() {
                if !self.answer_progress() && self.out.is_empty() && !self.tick() {
                    self.wait().await;
                }
                continue;
            }
            if let Some(bytes) = self.needs_to_collect.take()
                && self.out.is_empty()
                && Box::pin(self.wait_for_lists(bytes)).await.is_err()
            {
                return None;
            }
            // This comes first, because it can wait for memory.
            self.catch_up().await;
            if self.out.is_empty()
                && let Some(held) = self.next_held()
            {
                Box::pin(self.send_held(held)).await;
            }
            let has_more_live_work = self.drain_live();
            self.held.retain(|held| held.main > self.live_revision);
            self.release_if_sent();
            if self.answer_progress()
                || has_more_live_work
                || !self.out.is_empty()
                || !self.slow_groups.is_empty()
            {
                continue;
            }
            if !self.tick() {
                self.wait().await;
            }
        }
    }

    /// Like [`Stream::next`], but joins the frames of a response. Dropping the future can lose some.
    pub async fn next_whole(&mut self) -> Option<Bytes> {
        let mut whole = Vec::new();
        loop {
            let frame = self.next().await?;
            whole.extend_from_slice(&frame.bytes);
            if frame.rest == 0 {
                return Some(whole.into());
            }
        }
    }

    fn is_paused(&self) -> bool {
        let condition = self.pause_condition.as_ref();
        condition.is_some_and(|condition| (condition.0)())
    }

    /// Builds the next response from `out`.
    async fn pop(&mut self) -> Result<Option<Frame>, Error> {
        self.take_back()?;
        // While memory is short, the transport has one frame of each stream. So clients that do not read hold no grant.
        let mut turn = None;
        if self.out.front().is_some_and(Outgoing::is_long)
            && (self.grants.is_slow || self.hub.collect_bytes_max() <= SHORT_BYTES)
        {
            self.park();
            turn = Some(self.encoder.turn().lock_owned().await);
            self.take_back()?;
        }
        while self.out.front().is_some_and(|front| !front.is_ready()) {
            Box::pin(self.read_front()).await?;
        }
        let hub = &self.hub;
        let (frame, events_sent, is_done) = match self.out.front_mut() {
            None | Some(Outgoing::Unread(_)) => return Ok(None),
            Some(Outgoing::Events(events)) => {
                let grant = self.grants.read.as_ref().unwrap_or(&self.grants.lists);
                let cover = turn.map_or(Cover::Grant(grant), Cover::Turn);
                let (frame, count) = self.encoder.encode_events(hub.ids(), events, cover);
                (frame, count, events.sent >= events.events.len())
            }
            Some(Outgoing::Response(response)) => {
                let response = std::mem::take(response);
                (self.encoder.encode_response(hub.ids(), response), 0, true)
            }
        };
        hub.counters
            .events_total
            .fetch_add(events_sent as u64, Ordering::Relaxed);
        self.count_events(-(events_sent as i64));
        if is_done {
            self.out.pop_front();
        }
        self.release_if_sent();
        Ok(Some(frame))
    }

    /// Responds to a progress request when all events up to its revision are sent. There is no
    /// response if a watch is behind or no watch is left. Returns true when the request is done.
    fn answer_progress(&mut self) -> bool {
        let Some(revision) = self.progress_revision else {
            return false;
        };
        if self.watchers.is_empty() || !self.slow_groups.is_empty() {
            self.progress_revision = None;
        } else if self.out.is_empty() && self.live_revision >= revision {
            self.progress_revision = None;
            self.out.push_back(Outgoing::Response(empty_response(
                NO_WATCH,
                self.live_revision,
            )));
        }
        self.progress_revision.is_none()
    }

    /// Sends a progress notification to the watches that were idle since the last tick. Called when
    /// there is nothing else to send. Returns true if a tick was due.
    fn tick(&mut self) -> bool {
        let now = Instant::now();
        if self.progress_watches == 0 || now < self.next_tick {
            return false;
        }
        let interval = self.hub.options.interval(self.mailbox.stream);
        while self.next_tick <= now {
            self.next_tick += interval;
        }
        for (watch_id, watcher) in &mut self.watchers {
            let idle = std::mem::replace(&mut watcher.idle, true);
            let started = watcher.start_revision <= self.live_revision;
            if watcher.progress_notify && idle && started && watcher.group == LIVE {
                self.out.push_back(Outgoing::Response(empty_response(
                    *watch_id,
                    self.live_revision,
                )));
            }
        }
        true
    }

    async fn wait(&mut self) {
        let requests = &mut self.requests;
        let request = async {
            match requests {
                Some(requests) => requests.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.mailbox.wake.notified() => {}
            () = tokio::time::sleep_until(self.next_tick), if self.progress_watches > 0 => {}
            request = request => match request {
                Some(request) => self.handle(request),
                None => self.requests = None,
            },
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let counters = &self.hub.counters;
        add(&counters.pending_events, -self.unsent_events);
        add(&counters.watchers, -(self.watchers.len() as i64));
        let slow_watches: usize = self
            .slow_groups
            .values()
            .map(|group| group.watches.len())
            .sum();
        add(&counters.slow_watchers, -(slow_watches as i64));
        for watcher in self.watchers.values() {
            self.hub.prev_keys.remove(watcher);
        }
        let scopes = self.watchers.values().map(|watcher| &watcher.scope);
        self.hub.forget_stream(&self.mailbox, scopes);
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream")
            .field("watchers", &self.watchers.len())
            .field("live_revision", &self.live_revision)
            .field("slow_groups", &self.slow_groups.keys())
            .finish_non_exhaustive()
    }
}
