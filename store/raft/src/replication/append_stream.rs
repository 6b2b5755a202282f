//! Pipelined replication: sends appends without waiting for earlier responses, which arrive in
//! order on the same connection. Each stream has its own connection, so it never receives responses
//! to the appends of an earlier stream.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use mainstay_proto::peer;
use parking_lot::Mutex;
use prost::Message;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::codec;
use crate::health::Health;
use crate::peer::dial::{Connection, Target, dial};
use crate::peer::frame::{ConnectionKind, Frame, MessageKind, put_frame, read_frame, send};
use crate::peer::{PeerError, SharedTraffic};
use crate::replication::network::{RpcResult, append_response, append_result, rpc_error};
use crate::storage::snapshot::pins::LogPins;
use crate::types::{self, AppendRange, AppendRequest, LogId};

type AppendResult = RpcResult<types::AppendResult>;

/// The stream fails if appends wait for a response and none arrives within this time. The time is
/// longer than any sync of a healthy disk.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The stream fails sooner if the follower has answered no probe either for this many election
/// timeouts. When the link works again, a new connection is faster than TCP's next retransmission.
const SILENCE_ELECTION_TIMEOUTS: u32 = 2;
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
pub struct Follower {
    pub target: Target,
    pub traffic: SharedTraffic,
    pub pins: Arc<LogPins>,
    pub health: Arc<Health>,
}

impl Follower {
    /// A member does not respond to appends while it installs a snapshot. If the stream failed then,
    /// openraft would forget that snapshot and send another one, again and again.
    fn gets_snapshot(&self) -> bool {
        self.traffic.snapshots.load(Ordering::Relaxed) > 0
    }

    /// Fails if the follower lacks entries that the log must remove.
    fn check_position(&self, last_confirmed: Option<LogId>) -> Result<(), PeerError> {
        let index = last_confirmed.map_or(0, |id| id.index);
        if self.pins.must_end_stream_at(index) && !self.gets_snapshot() {
            return Err(PeerError::TooSlow {
                member: self.target.to,
            });
        }
        Ok(())
    }

    fn has_timed_out(&self, waiting_since: Instant) -> bool {
        let now = Instant::now();
        let silence_max = self.health.election_timeout * SILENCE_ELECTION_TIMEOUTS;
        let is_silent = || {
            !self
                .traffic
                .link
                .contacts()
                .has_answered_within(silence_max, now)
        };
        let waited = now - waiting_since;
        waited >= RESPONSE_TIMEOUT || waited > silence_max && is_silent()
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
    let connection = connect(&follower, first.prev_log_id).await?;
    let input = stream::iter([first]).chain(input);
    Ok(stream_over(connection, follower, input))
}

/// Tries to connect for [`REDIAL_TIME`]. There is no time limit while the member receives a snapshot, because it may be too
/// busy to accept connections.
async fn connect(follower: &Follower, prev: Option<LogId>) -> RpcResult<Connection> {
    let Follower {
        target, traffic, ..
    } = follower;
    let deadline = Instant::now() + REDIAL_TIME;
    let should_retry = || {
        (Instant::now() < deadline || follower.gets_snapshot())
            && follower.check_position(prev).is_ok()
    };
    loop {
        match dial(target, ConnectionKind::Append).await {
            Ok(connection) => return Ok(connection),
            Err(_) if should_retry() => sleep(REDIAL_PAUSE).await,
            Err(error) => {
                traffic.count_failure();
                return Err(rpc_error(error));
            }
        }
    }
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
    let all_sent = CancellationToken::new();
    let Connection { reader, writer } = connection;
    let writing = write(
        writer,
        input,
        sent.clone(),
        follower.traffic.clone(),
        follower.health.clone(),
        all_sent.clone(),
    );
    let responses = ResponseStream {
        reader,
        sent,
        all_sent,
        follower,
        ended: false,
        _writer: AbortOnDrop(tokio::spawn(writing).abort_handle()),
    };
    stream::unfold(responses, next_response).boxed()
}

/// Sends appends until openraft ends `input`, then keeps the connection open until the task is aborted.
///
/// Closing only the write direction would tell the follower that nothing more comes, but many
/// proxies then close both directions, and pending responses are lost. When openraft searches for the end
/// of a follower's log, it ends each stream after a single append. So behind such a proxy a new leader
/// would get no response, and nothing would commit.
async fn write<W, S>(
    mut writer: W,
    input: S,
    sent: SentAppends,
    traffic: SharedTraffic,
    health: Arc<Health>,
    all_sent: CancellationToken,
) where
    W: tokio::io::AsyncWrite + Unpin,
    S: Stream<Item = AppendRequest> + Send + Unpin,
{
    let mut input = input;
    let mut out = BytesMut::new();
    while let Some(request) = input.next().await {
        health
            .wait_while_silent_in(request.vote.leader_id.term)
            .await;
        sent.lock().push_back(SentAppend {
            sent_at: Instant::now(),
            range: AppendRange::of(&request),
        });
        out.clear();
        put_frame(
            &mut out,
            MessageKind::Append,
            0,
            &codec::encode_append(&request),
        );
        traffic.count_sent(out.len());
        if send(&mut writer, &out).await.is_err() {
            return;
        }
    }
    all_sent.cancel();
    std::future::pending().await
}

struct ResponseStream<R> {
    reader: R,
    sent: SentAppends,
    /// Cancelled once openraft has ended the stream and all appends were sent.
    all_sent: CancellationToken,
    follower: Follower,
    ended: bool,
    _writer: AbortOnDrop,
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn next_response<R: tokio::io::AsyncRead + Unpin>(
    mut responses: ResponseStream<R>,
) -> Option<(AppendResult, ResponseStream<R>)> {
    if responses.ended {
        return None;
    }
    let member = responses.follower.target.to;
    let frame = match read_response(&mut responses).await {
        Ok(Some(frame)) => frame,
        Ok(None) => return None,
        Err(error) => return responses.fail(error),
    };
    responses
        .follower
        .traffic
        .count_received(frame.payload.len());
    let append = responses.sent.lock().pop_front();
    let Some(append) = append else {
        return responses.fail(PeerError::Lost { member });
    };
    let response = match peer::AppendResponse::decode(frame.payload) {
        Ok(response) => response,
        Err(source) => return responses.fail(PeerError::Decode { member, source }),
    };
    let result = append_response(response).and_then(|it| append_result(it, append.range));
    if let Ok(Ok(_)) = result {
        responses.follower.traffic.link.record_ack(append.sent_at);
    }
    // After a conflict or a higher vote the stream ends.
    responses.ended = !matches!(result, Ok(Ok(_)));
    Some((result, responses))
}

/// Reads the next frame. Returns `None` once everything was sent and answered.
async fn read_response<R: tokio::io::AsyncRead + Unpin>(
    responses: &mut ResponseStream<R>,
) -> Result<Option<Frame>, PeerError> {
    let ResponseStream {
        reader,
        sent,
        all_sent,
        follower,
        ..
    } = responses;
    let member = follower.target.to;
    // Keep the same future across timeouts. If it were dropped, the start of a frame could be lost.
    let mut read = pin!(read_frame(reader));
    let mut waiting_since = Instant::now();
    loop {
        let is_all_sent = all_sent.is_cancelled();
        if is_all_sent && sent.lock().is_empty() {
            return Ok(None);
        }
        let oldest = sent.lock().front().copied();
        match oldest {
            Some(oldest) if !follower.gets_snapshot() => {
                if oldest.range.last != oldest.range.prev {
                    follower.check_position(oldest.range.prev)?;
                }
                // The time before this append was sent does not count.
                if follower.has_timed_out(waiting_since.max(oldest.sent_at)) {
                    return Err(PeerError::Timeout { member });
                }
            }
            _ => waiting_since = Instant::now(),
        }
        let read = tokio::select! {
            read = timeout(CHECK_INTERVAL, read.as_mut()) => read,
            () = all_sent.cancelled(), if !is_all_sent => continue,
        };
        match read {
            Ok(Ok(Some(frame))) => return Ok(Some(frame)),
            // The follower closes the connection only after it has sent all responses, or after a failure.
            Ok(Ok(None)) if sent.lock().is_empty() => return Ok(None),
            Ok(_) => return Err(PeerError::Lost { member }),
            Err(_) => {}
        }
    }
}

impl<R> ResponseStream<R> {
    fn fail(mut self, error: PeerError) -> Option<(AppendResult, ResponseStream<R>)> {
        if let PeerError::TooSlow { .. } = error {
            tracing::warn!(%error, "the log has reached its size limit; check that member's disk and link");
        }
        self.follower.traffic.count_failure();
        self.ended = true;
        Some((Err(rpc_error(error)), self))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, BufReader, DuplexStream, duplex, split};
    use tokio::net::TcpListener;

    use super::*;
    use crate::peer::dial::{Dialler, Urls};
    use crate::types::{AppendResponse, Vote};

    fn append() -> AppendRequest {
        AppendRequest {
            vote: Vote::new(1, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        }
    }

    fn follower() -> Follower {
        let target = Target {
            dialler: Dialler::new(mainstay_transport::Resolver::system().unwrap(), None),
            cluster: 1,
            from: 1,
            to: 2,
            urls: Urls::default(),
            removal: Default::default(),
            reachability: Default::default(),
        };
        Follower {
            target,
            traffic: SharedTraffic::default(),
            pins: Arc::default(),
            health: Arc::new(Health::new(RESPONSE_TIMEOUT)),
        }
    }

    /// Returns the responses to `input`, and the follower's side of the connection.
    fn start<S>(input: S) -> (BoxStream<'static, AppendResult>, DuplexStream)
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        let (near, far) = duplex(1 << 16);
        let (reader, writer) = split(near);
        let connection = Connection {
            reader: BufReader::new(Box::new(reader)),
            writer: Box::new(writer),
        };
        let responses = stream_over(connection, follower(), input);
        (responses, far)
    }

    /// The follower needs 4 s to respond. The second append is sent 4 s after the first response. So 8 s pass
    /// between the responses, but no append waits as long as `RESPONSE_TIMEOUT`.
    #[tokio::test(start_paused = true)]
    async fn the_response_timeout_begins_when_an_append_is_sent() {
        let second_append = stream::once(async {
            sleep(Duration::from_secs(8)).await;
            append()
        });
        let (mut responses, far) = start(stream::iter([append()]).chain(Box::pin(second_append)));
        let follower = tokio::spawn(async move {
            let (reader, mut writer) = split(far);
            let mut reader = BufReader::new(reader);
            for _ in 0..2 {
                read_frame(&mut reader).await.unwrap().unwrap();
                sleep(Duration::from_secs(4)).await;
                let mut out = BytesMut::new();
                let result = codec::encode_append_response(&AppendResponse::Success);
                put_frame(&mut out, MessageKind::Append, 0, &result);
                send(&mut writer, &out).await.unwrap();
            }
        });
        for _ in 0..2 {
            let response = responses.next().await;
            assert!(matches!(response, Some(Ok(Ok(None)))), "{response:?}");
        }
        follower.await.unwrap();
    }

    /// The member closes each connection immediately, like a proxy in front of a member that restarts.
    #[tokio::test]
    async fn a_stream_tries_to_connect_again_before_it_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let follower = follower();
        let url = format!("http://{}", listener.local_addr().unwrap());
        follower.target.urls.set(&[url]);
        let mut attempts = 0;
        let close_connections = async {
            while listener.accept().await.is_ok() {
                attempts += 1;
            }
        };
        tokio::select! {
            result = connect(&follower, None) => assert!(result.is_err()),
            () = close_connections => panic!("cannot accept connections"),
        }
        assert!(attempts > 1, "{attempts} attempts");
    }

    /// Some proxies close both directions when one is closed. No response may be lost.
    #[tokio::test]
    async fn the_connection_stays_open_until_all_responses_have_arrived() {
        let (mut responses, far) = start(stream::iter([append(), append()]));
        let follower = tokio::spawn(async move {
            let (reader, mut writer) = split(far);
            let mut reader = BufReader::new(reader);
            for _ in 0..2 {
                let frame = read_frame(&mut reader).await.unwrap().unwrap();
                assert_eq!(frame.kind, MessageKind::Append);
            }
            let read = timeout(Duration::from_millis(50), reader.read_u8()).await;
            assert!(read.is_err(), "the leader closed too early: {read:?}");
            let mut out = BytesMut::new();
            for _ in 0..2 {
                let result = codec::encode_append_response(&AppendResponse::Success);
                put_frame(&mut out, MessageKind::Append, 0, &result);
            }
            send(&mut writer, &out).await.unwrap();
            // Now the leader closes the connection.
            assert!(reader.read_u8().await.is_err());
        });
        for _ in 0..2 {
            assert!(matches!(responses.next().await, Some(Ok(Ok(None)))));
        }
        assert!(responses.next().await.is_none());
        drop(responses);
        follower.await.unwrap();
    }
}
