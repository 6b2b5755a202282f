//! Pipelined replication: sends appends without waiting for earlier responses, which arrive in
//! order on the same connection. A stream takes over the connection of the previous one only if all appends on it were
//! answered, so it never receives responses to the appends of an earlier stream.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::BytesMut;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use mainstay_proto::peer;
use mainstay_threads::tick;
use mainstay_transport::BoxedWriter;
use parking_lot::Mutex;
use prost::Message;
use tokio::io::AsyncBufReadExt;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::codec;
use crate::health::Health;
use crate::peer::PeerError;
use crate::peer::client::PeerClient;
use crate::peer::connection::{Connection, Reader};
use crate::peer::dial::dial;
use crate::peer::frame::{
    COMMIT_NOTICE, ConnectionKind, Frame, MessageKind, put_frame, read_frame, send,
};
use crate::replication::network::{RpcResult, append_response, append_result, rpc_error};
use crate::storage::snapshot::pins::LogPins;
use crate::types::{self, AppendRange, AppendRequest, LogId};

type AppendResult = RpcResult<types::AppendResult>;

/// The stream fails if appends wait, and neither a response nor a sign of life arrives within this time. When the link works
/// again, a new connection is faster than TCP's next retransmission.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The time limit for the rest of a response whose first byte has arrived.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A new stream sends its entries from their first byte. So each timeout doubles the next one, this many times at most. Signs
/// of life keep a slow stream open, so a longer wait would only be one for TCP's next retransmission.
const DOUBLINGS_MAX: u32 = 1;
/// How often a stream that gets no response checks whether it must fail.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a stream tries to connect before it fails. After each failure openraft waits for up to a second, so a member
/// that restarts within this time gets its entries sooner. A longer time would delay the compaction of the log, because
/// openraft keeps the entries of an open stream.
const REDIAL_TIME: Duration = Duration::from_secs(3);
/// Pause between two attempts to connect.
const REDIAL_PAUSE: Duration = Duration::from_millis(100);

/// The log range of a sent append, needed to interpret its response.
#[derive(Clone, Copy)]
struct SentAppend {
    sent_at: Instant,
    range: AppendRange,
}

type SentAppends = Arc<Mutex<VecDeque<SentAppend>>>;

/// The receiver of a stream, and what decides when the stream pauses or ends.
#[derive(Clone)]
pub struct Follower {
    pub client: PeerClient,
    pub pins: Arc<LogPins>,
    pub health: Arc<Health>,
}

impl Follower {
    /// Fails if the follower lacks entries that the log must remove.
    fn check_position(&self, last_confirmed: Option<LogId>) -> Result<(), PeerError> {
        let member = self.client.target().to;
        match self
            .pins
            .must_end_stream_at(last_confirmed.map_or(0, |id| id.index))
        {
            true => Err(PeerError::TooSlow { member }),
            false => Ok(()),
        }
    }

    /// Fails if nothing has moved for too long.
    fn check_silence(&self, since: Instant) -> Result<(), PeerError> {
        let (target, link, now) = (
            self.client.target(),
            &self.client.traffic().link,
            Instant::now(),
        );
        let silence_max = target.dialler.pace.stretch(SILENCE_MAX);
        if now - since < silence_max {
            return Ok(());
        }
        let timeout = Err(PeerError::Timeout { member: target.to });
        if !link.contacts().has_answered_within(silence_max, now) {
            return timeout;
        }
        let timeouts = link.stream_timeouts.load(Relaxed);
        if now - since < silence_max * (1 << timeouts.min(DOUBLINGS_MAX)) {
            return Ok(());
        }
        if link.stream_timeouts.fetch_add(1, Relaxed) == 1 {
            tracing::warn!(
                member = format_args!("{}", target.to),
                "a member answers, but entries do not reach it; check whether the network passes large packets"
            );
        }
        timeout
    }
}

/// Opens a stream when there is something to send.
pub async fn open<'s, S>(follower: Follower, mut input: S) -> RpcResult<BoxStream<'s, AppendResult>>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    let Some(first) = input.next().await else {
        return Ok(stream::empty().boxed());
    };
    if !first.entries.is_empty() {
        follower.client.traffic().link.begin_stall(Instant::now());
    }
    // An append without entries needs none of the log.
    let needs_log_after = (!first.entries.is_empty()).then_some(first.prev_log_id);
    let connection = connect(&follower, needs_log_after).await?;
    let input = stream::iter([first]).chain(input);
    Ok(stream_over(connection, follower, input))
}

/// Takes the idle connection. Without one, tries to connect for [`REDIAL_TIME`], unless the log must remove the entries that the stream needs.
async fn connect(
    follower: &Follower,
    needs_log_after: Option<Option<LogId>>,
) -> RpcResult<Connection> {
    let deadline = Instant::now() + REDIAL_TIME;
    let redial = async {
        if let Some(idle) = follower.client.idle().take().await {
            return Ok(idle);
        }
        loop {
            match dial(follower.client.target(), ConnectionKind::Append).await {
                Err(_) if Instant::now() < deadline => sleep(REDIAL_PAUSE).await,
                result => return result,
            }
        }
    };
    let too_slow = async {
        loop {
            sleep(CHECK_INTERVAL).await;
            needs_log_after.map_or(Ok(()), |prev| follower.check_position(prev))?;
        }
    };
    let result = tokio::select! {
        result = redial => result,
        result = too_slow => result,
    };
    result
        .inspect_err(|_| follower.client.traffic().count_failure())
        .map_err(rpc_error)
}

/// Sends the appends of `input` over a connection and returns the responses.
fn stream_over<'s, S>(
    connection: Connection,
    follower: Follower,
    input: S,
) -> BoxStream<'s, AppendResult>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    let sent = SentAppends::default();
    let writing = write(connection.writer, input, sent.clone(), follower.clone());
    let responses = Responses {
        reader: connection.reader,
        writing: AbortOnDropHandle::new(tokio::spawn(writing)),
        writer: None,
        sent,
        follower,
    };
    stream::unfold(Some(responses), |responses| async {
        responses?.next().await
    })
    .boxed()
}

/// Sends appends until openraft ends `input`. Returns the writer, or `None` if the connection has failed.
///
/// Closing only the write direction would tell the follower that nothing more comes, but many
/// proxies then close both directions, and pending responses are lost.
async fn write<S>(
    mut writer: BoxedWriter,
    mut input: S,
    sent: SentAppends,
    follower: Follower,
) -> Option<BoxedWriter>
where
    S: Stream<Item = AppendRequest> + Send + Unpin,
{
    let (mut out, mut sent_upto) = (BytesMut::new(), None);
    while let Some(request) = input.next().await {
        follower
            .health
            .wait_while_silent_in(request.vote.leader_id.term)
            .await;
        let range = AppendRange::of(&request);
        // The response to an earlier append of this stream says whether the follower has this position.
        let is_repeated = sent_upto.replace(range.last) == Some(range.last);
        let is_notice = is_repeated && !range.has_entries();
        if !is_notice {
            let sent_at = Instant::now();
            sent.lock().push_back(SentAppend { sent_at, range });
        }
        let id = if is_notice { COMMIT_NOTICE } else { 0 };
        out.clear();
        put_frame(
            &mut out,
            MessageKind::Append,
            id,
            &codec::encode_append(&request),
        );
        follower.client.traffic().count_sent(out.len());
        send(&mut writer, &out).await.ok()?;
    }
    Some(writer)
}

struct Responses {
    reader: Reader,
    writing: AbortOnDropHandle<Option<BoxedWriter>>,
    /// Set once openraft has ended the stream and all appends were sent.
    writer: Option<BoxedWriter>,
    sent: SentAppends,
    follower: Follower,
}

impl Responses {
    /// Returns the next response, and `self` if more may follow.
    async fn next(mut self) -> Option<(AppendResult, Option<Responses>)> {
        let result = match self.read_response().await {
            Ok(None) => {
                self.keep_connection();
                return None;
            }
            Ok(Some((append, response))) => self.result_of(append, response),
            Err(error) => {
                if let PeerError::TooSlow { .. } = error {
                    tracing::warn!(%error, "the log has reached its size limit; check that member's disk and link");
                }
                self.follower.client.traffic().count_failure();
                Err(rpc_error(error))
            }
        };
        match result {
            Ok(Ok(_)) => return Some((result, Some(self))),
            // After a conflict or a higher vote the stream ends.
            Ok(Err(_)) => self.keep_connection(),
            Err(_) => {}
        }
        Some((result, None))
    }

    fn result_of(&self, append: SentAppend, response: peer::AppendResponse) -> AppendResult {
        let result = append_result(append_response(response)?, append.range)?;
        let link = &self.follower.client.traffic().link;
        if result.is_ok() {
            link.record_ack(append.sent_at);
        }
        if append.range.has_entries() {
            link.end_stall();
            link.stream_timeouts.store(0, Relaxed);
        }
        Ok(result)
    }

    fn keep_connection(self) {
        if let Some(writer) = self.writer
            && self.sent.lock().is_empty()
        {
            let reader = self.reader;
            self.follower
                .client
                .idle()
                .set(Some(Connection { reader, writer }));
        }
    }

    /// Returns `None` once everything was sent and answered.
    async fn read_response(
        &mut self,
    ) -> Result<Option<(SentAppend, peer::AppendResponse)>, PeerError> {
        let member = self.follower.client.target().to;
        while let Some(frame) = self.read_frame().await? {
            let traffic = self.follower.client.traffic();
            traffic.count_received(frame.payload.len());
            if frame.kind == MessageKind::Probe {
                traffic.link.end_stall();
                continue;
            }
            let append = self
                .sent
                .lock()
                .pop_front()
                .ok_or(PeerError::Lost { member })?;
            let response = peer::AppendResponse::decode(frame.payload);
            let response = response.map_err(|source| PeerError::Decode { member, source })?;
            return Ok(Some((append, response)));
        }
        Ok(None)
    }

    async fn read_frame(&mut self) -> Result<Option<Frame>, PeerError> {
        let (follower, began) = (&self.follower, Instant::now());
        let lost = || PeerError::Lost {
            member: follower.client.target().to,
        };
        loop {
            let oldest = self.sent.lock().front().copied();
            if let Some(oldest) = oldest {
                // The time before this append was sent does not count.
                let since = began.max(oldest.sent_at);
                if self.sent.lock().iter().any(|it| it.range.has_entries()) {
                    follower.check_position(oldest.range.prev)?;
                    follower.client.traffic().link.begin_stall(since);
                }
                follower.check_silence(since)?;
            } else if self.writer.is_some() {
                return Ok(None);
            }
            tokio::select! {
                biased;
                written = &mut self.writing, if self.writer.is_none() => {
                    self.writer = Some(written.ok().flatten().ok_or_else(lost)?);
                }
                // Unlike `read_frame`, this call loses nothing if it is dropped.
                _ = self.reader.fill_buf() => break,
                () = tick(CHECK_INTERVAL) => {}
            }
        }
        let limit = follower
            .client
            .target()
            .dialler
            .pace
            .stretch(RESPONSE_TIMEOUT);
        match timeout(limit, read_frame(&mut self.reader)).await {
            Ok(Ok(Some(frame))) => Ok(Some(frame)),
            _ => Err(lost()),
        }
    }
}
