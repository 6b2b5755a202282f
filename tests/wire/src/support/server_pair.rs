use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_proto::etcdserverpb::{self as pb, watch_request::RequestUnion};

use crate::compare::generate::STREAMS;
use crate::compare::known_state::KnownState;
use crate::compare::normalise::Normalise;
use crate::compare::outcome::Outcome;
use crate::compare::perform::perform;
use crate::compare::request::{Op, Request};
use crate::compare::results::{Difference, equal};
use crate::compare::stream::{Log, Stream, event_revision};
use crate::support::cluster::Cluster;
use crate::support::target::Target;

/// How long an event or a response of a watch stream may take.
const EVENT_WAIT: Duration = Duration::from_secs(15);
/// How long to wait for a response that must not arrive.
const SILENCE: Duration = Duration::from_millis(150);
/// How long to wait for a watcher to catch up, if its stream does not answer progress requests. Every
/// 100 ms, etcd sends old events to the watchers that are behind.
const CATCH_UP: Duration = Duration::from_millis(500);
/// etcd ignores a progress request while a watcher catches up, so the request is repeated after
/// this time.
const PROGRESS_RETRY: Duration = Duration::from_millis(300);
const PROGRESS_ATTEMPTS: usize = 30;

/// Sends the same requests to both servers. On each side, stream 0 is the witness: it watches all
/// keys from the first revision, so it has the whole history.
#[derive(Debug)]
pub struct ServerPair {
    /// First the reference (etcd), then the subject.
    pub sides: [Side; 2],
    pub state: KnownState,
}

/// One server with its connections and watch streams.
#[derive(Debug)]
pub struct Side {
    pub target: Target,
    streams: Vec<Stream>,
}

impl Side {
    async fn open(cluster: &Cluster) -> Result<Self> {
        let target = Target::open(cluster).await?;
        let open = |at| Stream::open(target.at(at), target.ids.clone());
        let streams = (0..=STREAMS).map(open).collect();
        Ok(Self { target, streams })
    }

    async fn send_watch_request(&self, stream: usize, request: Option<RequestUnion>) {
        self.streams[stream]
            .send(pb::WatchRequest {
                request_union: request,
            })
            .await;
    }

    /// Waits for the next control response of a stream: created, cancelled or progress. Drops
    /// responses for which `skip` is true.
    async fn next_control(
        &self,
        stream: usize,
        wait: Duration,
        skip: impl Fn(&pb::WatchResponse) -> bool,
    ) -> Option<pb::WatchResponse> {
        let mut found = None;
        let take_control = |log: &mut Log| {
            while log.controls.front().is_some_and(&skip) {
                log.controls.pop_front();
            }
            found = log.controls.pop_front();
            found.is_some() || log.end_reason.is_some()
        };
        self.streams[stream].wait_until(wait, take_control).await;
        let mut response = found?;
        response.normalise(&mut self.target.ids.lock());
        Some(response)
    }

    /// Requests the progress of a stream and returns the response. If `must_respond` is false, waits only
    /// for a short time.
    async fn request_progress(
        &self,
        stream: usize,
        must_respond: bool,
        revision: i64,
    ) -> Option<pb::WatchResponse> {
        let attempts = if must_respond { PROGRESS_ATTEMPTS } else { 1 };
        let wait = if must_respond {
            PROGRESS_RETRY
        } else {
            SILENCE
        };
        // The response to an earlier request may arrive late, with an older revision.
        let is_late = |response: &pb::WatchResponse| {
            is_progress(response) && header_revision(response) < revision
        };
        self.streams[stream].with_log(|log| log.controls.clear());
        for _ in 0..attempts {
            let request = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
            self.send_watch_request(stream, Some(request)).await;
            let response = self.next_control(stream, wait, is_late).await;
            if response.is_some() {
                return response;
            }
        }
        None
    }

    /// Waits until a watch has got a progress response with this revision, and leaves it in the log.
    pub async fn wait_for_progress(&self, stream: usize, id: i64, revision: i64) {
        let is_expected = |response: &pb::WatchResponse| {
            is_progress(response)
                && response.watch_id == id
                && header_revision(response) == revision
        };
        let arrived = |log: &mut Log| log.controls.iter().any(is_expected);
        self.streams[stream].wait_until(EVENT_WAIT, arrived).await;
    }

    /// Removes and returns the control responses received so far.
    pub fn take_controls(&self, stream: usize) -> Vec<pb::WatchResponse> {
        self.streams[stream].with_log(|log| log.controls.drain(..).collect())
    }
}

fn is_progress(response: &pb::WatchResponse) -> bool {
    !response.created && !response.canceled && response.events.is_empty()
}

/// The revision in the header of a response, 0 without a header.
pub fn header_revision(response: &pb::WatchResponse) -> i64 {
    response.header.as_ref().map_or(0, |header| header.revision)
}

impl ServerPair {
    /// Connects to both clusters, which must be empty and have the same size.
    pub async fn open([reference, subject]: &[Cluster; 2]) -> Result<Self> {
        Self::between(reference, subject).await
    }

    /// Like [`Self::open`].
    pub async fn between(reference: &Cluster, subject: &Cluster) -> Result<Self> {
        let mut pair = Self {
            sides: [Side::open(reference).await?, Side::open(subject).await?],
            state: KnownState::new(reference.members.len()),
        };
        let create = pb::WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: 1,
            prev_kv: true,
            ..pb::WatchCreateRequest::default()
        };
        let witness = pair.create_watch(0, &create).await;
        witness.context("witness stream")?;
        Ok(pair)
    }

    /// Calls `read` for both servers at the same time. Returns the result if it is the same for both.
    pub async fn compare<T: fmt::Debug + PartialEq>(
        &self,
        context: &str,
        read: impl AsyncFn(&Side) -> T,
    ) -> Result<T, Difference> {
        let [reference, subject] = &self.sides;
        let (reference, subject) = tokio::join!(read(reference), read(subject));
        equal(context, reference, subject)
    }

    /// Sends one request to both servers. If the two outcomes are equal, returns the outcome of the
    /// reference. Otherwise returns the difference.
    pub async fn run(&mut self, op: &Op) -> Result<Outcome, Difference> {
        match &op.request {
            Request::WatchCreate { stream, create } => {
                self.barrier(*stream).await;
                self.create_watch(*stream, create).await
            }
            Request::WatchCancel { stream, id } => self.cancel_watch(*stream, *id).await,
            Request::WatchProgress { stream } => self.compare_progress(*stream).await,
            Request::WatchUnset { stream } => {
                for side in &self.sides {
                    side.send_watch_request(*stream, None).await;
                }
                Ok(Outcome::plain("sent"))
            }
            _ => self.send_unary(op).await,
        }
    }

    async fn send_unary(&mut self, op: &Op) -> Result<Outcome, Difference> {
        // Depending on timing, a compaction may cancel a watcher that is still catching up. So all
        // watchers must catch up first.
        if matches!(op.request, Request::Compact(_)) {
            self.catch_up().await?;
        }
        if op.request.is_local() {
            self.barrier(op.member).await;
        }
        let [reference, subject] = &self.sides;
        let (expected, found) =
            tokio::join!(perform(&reference.target, op), perform(&subject.target, op));
        self.state.update(op, &expected);
        if !expected.equals(&found) {
            let text = |outcome: &Outcome| match outcome.remaining_ttls.is_empty() {
                true => outcome.text.clone(),
                false => format!("{} TTLs {:?}", outcome.text, outcome.remaining_ttls),
            };
            return Err(Difference {
                context: "response".to_owned(),
                reference: text(&expected),
                subject: text(&found),
            });
        }
        Ok(expected)
    }

    async fn barrier(&self, member: usize) {
        if self.state.size > 1 {
            for side in &self.sides {
                side.target.barrier(member).await;
            }
        }
    }

    async fn create_watch(
        &mut self,
        stream: usize,
        create: &pb::WatchCreateRequest,
    ) -> Result<Outcome, Difference> {
        for side in &self.sides {
            side.send_watch_request(stream, Some(RequestUnion::CreateRequest(create.clone())))
                .await;
        }
        let response = self.compare_control(stream, "created response").await?;
        self.state.add_watcher(stream, create, &response);
        let mut outcome = Outcome::plain(format!("{response:?}"));
        if response.canceled {
            outcome.error = Some((tonic::Code::Ok, response.cancel_reason));
        } else if create.start_revision > 0 && create.start_revision < self.state.compacted_revision
        {
            let cancel = self.compare_control(stream, "cancel by compaction").await?;
            outcome.text.push_str(&format!(" then {cancel:?}"));
            self.state.watchers.pop();
            self.state.compacted_streams.insert(stream);
        }
        Ok(outcome)
    }

    async fn cancel_watch(&mut self, stream: usize, id: i64) -> Result<Outcome, Difference> {
        self.settle().await?;
        self.barrier(stream).await;
        for side in &self.sides {
            let cancel = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: id });
            side.send_watch_request(stream, Some(cancel)).await;
        }
        if self.state.watcher(stream, id).is_none() {
            return Ok(Outcome::plain("nothing to cancel"));
        }
        let response = self.compare_control(stream, "cancelled response").await?;
        self.state
            .watchers
            .retain(|known| known.stream != stream || known.id != id);
        for side in &self.sides {
            side.streams[stream].with_log(|log| log.events.remove(&id));
        }
        Ok(Outcome::plain(format!("{response:?}")))
    }

    async fn compare_progress(&mut self, stream: usize) -> Result<Outcome, Difference> {
        self.settle().await?;
        self.barrier(stream).await;
        let (must_respond, revision) = (self.state.answers_progress(stream), self.state.revision);
        let request =
            async |side: &Side| side.request_progress(stream, must_respond, revision).await;
        let response = self.compare("progress response", request).await?;
        if must_respond && response.is_none() {
            return Err(Difference::unexpected("progress response", response));
        }
        Ok(Outcome::plain(format!("{response:?}")))
    }

    async fn compare_control(
        &mut self,
        stream: usize,
        kind: &str,
    ) -> Result<pb::WatchResponse, Difference> {
        let context = format!("{kind} on stream {stream}");
        let receive = async |side: &Side| side.next_control(stream, EVENT_WAIT, is_progress).await;
        let response = self.compare(&context, receive).await?;
        response.ok_or_else(|| Difference::unexpected(context, "no response"))
    }

    /// Waits until every watcher has caught up. Unlike `settle`, also waits for watchers that expect no
    /// event.
    async fn catch_up(&mut self) -> Result<(), Difference> {
        self.settle().await?;
        let mut lagging_streams = Vec::new();
        for watcher in &mut self.state.watchers {
            if std::mem::take(&mut watcher.may_lag) {
                lagging_streams.push(watcher.stream);
            }
        }
        lagging_streams.dedup();
        for stream in lagging_streams {
            if self.state.answers_progress(stream) {
                self.compare_progress(stream).await?;
            } else {
                tokio::time::sleep(CATCH_UP).await;
            }
        }
        Ok(())
    }

    /// Waits until both witnesses have received all events up to the current revision. Fails if one
    /// of their streams has ended, because later events would be missing in the history.
    async fn wait_for_witnesses(&self) -> Result<(), Difference> {
        let revision = self.state.revision;
        let is_complete = |log: &Log| {
            let newest = log.events.get(&0).and_then(|all| all.last());
            newest.map_or(1, event_revision) >= revision
        };
        let receive = async |side: &Side| {
            let witness = &side.streams[0];
            let is_done = |log: &mut Log| is_complete(log) || log.end_reason.is_some();
            witness.wait_until(EVENT_WAIT, is_done).await;
            witness.with_log(|log| (is_complete(log), log.end_reason.clone()))
        };
        let context =
            format!("witness (has it reached revision {revision}? why did its stream end?)");
        let found = self.compare(&context, receive).await?;
        if found != (true, None) {
            return Err(Difference::unexpected(context, found));
        }
        Ok(())
    }

    /// Waits until every watcher of both servers has received all events up to the current
    /// revision. Then compares the events. The expected events follow from the history of the witness.
    pub async fn settle(&mut self) -> Result<(), Difference> {
        // `watchers` is empty only after `stop_comparing_events`. Before that call, the witness is always in the list.
        if self.state.watchers.is_empty() {
            return Ok(());
        }
        self.wait_for_witnesses().await?;
        let history = self.sides[0].streams[0]
            .with_log(|log| log.events.get(&0).cloned().unwrap_or_default());
        for watcher in &self.state.watchers {
            let expected = history.iter().filter(|event| watcher.receives(event));
            let (id, count) = (watcher.id, expected.count());
            let context = format!("events of watch {id} on stream {}", watcher.stream);
            let receive = async |side: &Side| {
                let stream = &side.streams[watcher.stream];
                let arrived = |log: &mut Log| {
                    log.events.get(&id).map_or(0, Vec::len) >= count || log.end_reason.is_some()
                };
                stream.wait_until(EVENT_WAIT, arrived).await;
                stream.with_log(|log| {
                    let events = log.events.get(&id).cloned().unwrap_or_default();
                    let violations = std::mem::take(&mut log.violations);
                    (violations, log.end_reason.clone(), events)
                })
            };
            let received = self.compare(&context, receive).await?;
            let (violations, _, events) = &received;
            if events.len() != count || !violations.is_empty() {
                let context = format!("{context}: expected {count} events and no violation");
                return Err(Difference::unexpected(context, received));
            }
        }
        Ok(())
    }

    /// Stops the comparison of events. For scripts that make the histories of the servers differ on
    /// purpose.
    pub fn stop_comparing_events(&mut self) {
        self.state.watchers.clear();
    }

    /// Calls `settle` twice with a short pause, so that unexpected events have time to arrive.
    pub async fn finish(&mut self) -> Result<(), Difference> {
        self.settle().await?;
        tokio::time::sleep(SILENCE).await;
        self.settle().await
    }
}
