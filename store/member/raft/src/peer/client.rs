//! Sends requests to one member over one persistent connection. A request need not wait for the
//! responses to earlier ones.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use mainstay_apply::RemovedBy;
use mainstay_proto::peer;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Mutex as AsyncMutex, mpsc, oneshot};
use tokio::task::JoinError;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::connection::{Activity, Connection};
use super::dial::{Target, dial};
use super::frame::{
    ConnectionKind, MessageKind, PART_BYTES, REMOVAL_NOTICE, put_frame, read_frame, send,
};
use super::idle::Idle;
use super::{PeerError, SharedTraffic};
use crate::process::removal::Removal;

/// Maximum frames that wait to be written to one member. If there are more, callers wait.
const QUEUE_FRAMES_MAX: usize = 1024;

/// After a request has timed out, a connection that received nothing for this long is closed. Otherwise,
/// after a network partition, the connection would wait for TCP's next retransmission, which can take
/// minutes.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The time limit of a request that may wait for a disk, or behind many bytes. It only keeps such requests from piling up:
/// a connection on which nothing moves is closed much earlier, because its probes time out.
pub const LONG_WAIT: Duration = Duration::from_secs(60);

/// A member that takes longer to answer a probe counts as unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The control connection to one member. It is opened when first needed and again after a loss.
/// Any thread may send requests. The calling thread encodes the request and decodes the response.
#[derive(Clone)]
pub struct PeerClient(Arc<Inner>);

struct Inner {
    target: Target,
    traffic: SharedTraffic,
    /// The runtime of the consensus thread.
    runtime: Handle,
    link: Mutex<Option<Link>>,
    /// Locked while a connection is being opened. Only tasks of the consensus thread wait for it.
    dialling: Arc<AsyncMutex<()>>,
    idle: Idle,
}

type Pending = Arc<Mutex<HashMap<u64, oneshot::Sender<Bytes>>>>;

#[derive(Clone)]
struct Link {
    frames: mpsc::Sender<BytesMut>,
    pending: Pending,
    next_id: Arc<AtomicU64>,
    activity: Activity,
    close: CancellationToken,
    heartbeat_term: Arc<AtomicU64>,
}

impl Link {
    /// Reserves the id of a request.
    fn expect_response(&self) -> (RemoveOnDrop, oneshot::Receiver<Bytes>) {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        self.pending.lock().insert(id, sender);
        let pending = self.pending.clone();
        (RemoveOnDrop { pending, id }, response)
    }
}

impl PeerClient {
    pub fn new(target: Target, traffic: SharedTraffic, runtime: Handle) -> PeerClient {
        PeerClient(Arc::new(Inner {
            target,
            traffic,
            runtime,
            link: Mutex::new(None),
            dialling: Arc::default(),
            idle: Idle::default(),
        }))
    }

    pub fn target(&self) -> &Target {
        &self.0.target
    }

    pub fn traffic(&self) -> &SharedTraffic {
        &self.0.traffic
    }

    pub fn idle(&self) -> &Idle {
        &self.0.idle
    }

    /// The term of the last heartbeat that the member has accepted on the open connection, or 0. `None` if there is no such
    /// connection.
    pub fn heartbeat_term(&self) -> Option<Arc<AtomicU64>> {
        Some(self.current_link()?.heartbeat_term)
    }

    /// Asks how the member is, and records the result.
    pub async fn probe(&self) -> Result<peer::ProbeResponse, PeerError> {
        let request = peer::ProbeRequest {
            member: self.0.target.from.0,
            ..Default::default()
        };
        let sent_at = Instant::now();
        let response = self.call(MessageKind::Probe, &request, PROBE_TIMEOUT).await;
        self.0
            .traffic
            .link
            .record_probe(sent_at, response.as_ref().ok());
        response
    }

    /// Sends a request and decodes the response. If the error is [`PeerError::Unreachable`], nothing
    /// was sent. With any other error, the member may have carried out the request. [`super::pace::Pace`] stretches `time_limit`.
    pub async fn call<A: prost::Message + Default>(
        &self,
        kind: MessageKind,
        request: &impl prost::Message,
        time_limit: Duration,
    ) -> Result<A, PeerError> {
        let never = std::future::pending();
        self.call_until(kind, request, time_limit, never).await
    }

    /// Like `call`, but stops waiting as soon as the future `cancelled` completes.
    pub async fn call_until<Q: prost::Message, A: prost::Message + Default>(
        &self,
        kind: MessageKind,
        request: &Q,
        time_limit: Duration,
        cancelled: impl Future<Output = ()>,
    ) -> Result<A, PeerError> {
        self.call_with::<Q, A, _>(kind, || Some(request), time_limit, cancelled)
            .await
    }

    /// Like `call_until`, with a request that is made when the connection can take it. If `make_request` returns `None`,
    /// nothing is sent.
    pub async fn call_with<Q: prost::Message, A: prost::Message + Default, R: Borrow<Q>>(
        &self,
        kind: MessageKind,
        make_request: impl FnOnce() -> Option<R>,
        time_limit: Duration,
        cancelled: impl Future<Output = ()>,
    ) -> Result<A, PeerError> {
        let member = self.0.target.to;
        let started = Instant::now();
        let sent = AtomicBool::new(false);
        let make_frame = |id: u64| {
            let request = make_request()?;
            sent.store(true, Ordering::Relaxed);
            let mut frame = BytesMut::new();
            put_frame(&mut frame, kind, id, request.borrow());
            Some(frame)
        };
        let time_limit = self.0.target.dialler.pace.stretch(time_limit);
        let result = tokio::select! {
            result = timeout(time_limit, self.exchange(make_frame)) => {
                result.unwrap_or_else(|_| {
                    self.close_silent_link();
                    Err(PeerError::Timeout { member })
                })
            }
            () = cancelled => Err(PeerError::Cancelled { member }),
        };
        let result = match result {
            // Nothing was sent, so the caller may safely ask another member.
            Err(
                PeerError::Timeout { .. } | PeerError::Cancelled { .. } | PeerError::Lost { .. },
            ) if !sent.load(Ordering::Relaxed) => {
                let source = io::Error::new(io::ErrorKind::TimedOut, "no connection in time");
                Err(PeerError::Unreachable { member, source })
            }
            result => result,
        };
        match result {
            Ok(bytes) => {
                self.0.traffic.record_round_trip(started.elapsed());
                A::decode(bytes).map_err(|source| PeerError::Decode { member, source })
            }
            Err(error) => {
                self.0.traffic.count_failure();
                Err(error)
            }
        }
    }

    /// Sends a [`MessageKind::LoneForward`] at once, and returns the wait for its refusal. That wait has no time limit.
    /// `None` if nothing was sent: no open connection can take the frame now, or `make_request` has returned `None`.
    /// Call this on the consensus thread.
    pub fn send_lone_forward(
        &self,
        make_request: &mut dyn FnMut() -> Option<peer::ForwardRequest>,
    ) -> Option<impl Future<Output = Result<peer::ForwardResponse, PeerError>> + use<>> {
        let link = self.current_link()?;
        let permit = link.frames.try_reserve().ok()?;
        let (message, mut frame) = (make_request()?, BytesMut::new());
        let (request, response) = link.expect_response();
        put_frame(&mut frame, MessageKind::LoneForward, request.id, &message);
        permit.send(frame);
        let member = self.0.target.to;
        Some(async move {
            let _request = request;
            let bytes = response.await.map_err(|_| PeerError::Lost { member })?;
            prost::Message::decode(bytes).map_err(|source| PeerError::Decode { member, source })
        })
    }

    async fn exchange(
        &self,
        make_frame: impl FnOnce(u64) -> Option<BytesMut>,
    ) -> Result<Bytes, PeerError> {
        let lost = || PeerError::Lost {
            member: self.0.target.to,
        };
        let link = self.link().await?;
        let (request, response) = link.expect_response();
        let permit = link.frames.reserve().await.map_err(|_| lost())?;
        permit.send(make_frame(request.id).ok_or_else(lost)?);
        response.await.map_err(|_| lost())
    }

    fn close_silent_link(&self) {
        let silence_max = self.0.target.dialler.pace.stretch(SILENCE_MAX);
        let is_silent = |link: &mut Link| link.activity.last_bytes().elapsed() > silence_max;
        if let Some(silent) = self.0.link.lock().take_if(is_silent) {
            silent.close.cancel();
        }
    }

    fn current_link(&self) -> Option<Link> {
        let link = self.0.link.lock().clone();
        link.filter(|link| !link.frames.is_closed())
    }

    async fn link(&self) -> Result<Link, PeerError> {
        if let Some(link) = self.current_link() {
            return Ok(link);
        }
        // Heartbeats use this connection too. So the connection must run on the consensus thread,
        // even if a client's request opens it.
        let connecting = AbortOnDropHandle::new(self.0.runtime.spawn(self.clone().connect()));
        let connected = connecting.await.flatten();
        connected.map_err(|join_error| PeerError::Unreachable {
            member: self.0.target.to,
            source: join_error.into(),
        })?
    }

    async fn connect(self) -> Result<Result<Link, PeerError>, JoinError> {
        let dialling = self.0.dialling.clone().lock_owned().await;
        if let Some(link) = self.current_link() {
            return Ok(Ok(link));
        }
        // Whatever has ended the control connection has probably broken this one too.
        self.0.idle.set(None);
        // The attempt goes on if the caller gives up, so that the next caller need not start over.
        let attempt = tokio::spawn(async move {
            let _dialling = dialling;
            let connection = dial(&self.0.target, ConnectionKind::Control).await?;
            let link = open(
                connection,
                self.0.traffic.clone(),
                self.0.target.removal.clone(),
            );
            *self.0.link.lock() = Some(link.clone());
            Ok(link)
        });
        attempt.await
    }
}

/// Removes a request from `pending` if its caller stops waiting.
struct RemoveOnDrop {
    pending: Pending,
    id: u64,
}

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        self.pending.lock().remove(&self.id);
    }
}

fn open(connection: Connection, traffic: SharedTraffic, removal: Removal) -> Link {
    let (frames, queue) = mpsc::channel(QUEUE_FRAMES_MAX);
    let pending = Pending::default();
    let link = Link {
        frames,
        pending: pending.clone(),
        next_id: Arc::default(),
        activity: connection.activity(),
        close: CancellationToken::new(),
        heartbeat_term: Arc::default(),
    };
    let Connection { reader, writer } = connection;
    let read = read_responses(reader, pending.clone(), traffic.clone(), removal);
    let write = write_requests(writer, queue, traffic);
    // One task owns both halves, so if either fails, the connection closes and all waiting requests
    // fail.
    let close = link.close.clone();
    tokio::spawn(async move {
        tokio::select! {
            () = read => {}
            () = write => {}
            () = close.cancelled() => {}
        }
        pending.lock().clear();
    });
    link
}

async fn read_responses<R: tokio::io::AsyncRead + Unpin>(
    mut reader: R,
    pending: Pending,
    traffic: SharedTraffic,
    removal: Removal,
) {
    while let Ok(Some(frame)) = read_frame(&mut reader).await {
        traffic.count_received(frame.payload.len());
        if frame.id == REMOVAL_NOTICE {
            // No connection outlasts a forced start.
            removal.record(RemovedBy::Quorum);
        } else if let Some(waiter) = pending.lock().remove(&frame.id) {
            let _ = waiter.send(frame.payload);
        }
    }
}

async fn write_requests<W: tokio::io::AsyncWrite + Unpin>(
    mut writer: W,
    mut queue: mpsc::Receiver<BytesMut>,
    traffic: SharedTraffic,
) {
    let mut next_frame = queue.recv().await;
    while let Some(mut out) = next_frame.take() {
        // Short frames share one system call. A long frame is not worth copying.
        while out.len() < PART_BYTES
            && let Ok(frame) = queue.try_recv()
        {
            if frame.len() >= PART_BYTES {
                next_frame = Some(frame);
                break;
            }
            out.extend_from_slice(&frame);
        }
        traffic.count_sent(out.len());
        if send(&mut writer, &out).await.is_err() {
            return;
        }
        if next_frame.is_none() {
            next_frame = queue.recv().await;
        }
    }
}
