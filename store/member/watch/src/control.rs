//! The requests of a watch stream.

use std::fmt;

use mainstay_proto::etcdserverpb::WatchCreateRequest;
use tokio::sync::mpsc;

/// Maximum number of requests in the queue. If the queue is full, the sender waits. This slows down
/// clients that send requests but do not read the responses (as in etcd).
pub(crate) const REQUESTS_MAX: usize = 64;

/// The stream has ended: the client disconnected, or the hub was closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the watch stream has ended")]
pub struct StreamEnded;

/// Sends requests to a stream. Dropping this handle means that the client will send no more requests.
/// The stream continues to send events.
#[derive(Debug, Clone)]
pub struct StreamControl(mpsc::Sender<Request>);

#[derive(Debug)]
pub(crate) enum Request {
    Create(WatchCreateRequest, DropGuard),
    Cancel(i64),
    Progress,
    Refuse(String),
    Recheck(PermissionRecheck),
    PauseWhen(PauseCondition),
}

/// A value that the caller passes with a create request, for example a trace span. It is dropped when
/// the watch ends.
pub(crate) struct DropGuard(
    #[expect(dead_code, reason = "only ever dropped")] Box<dyn Send + Sync>,
);

impl fmt::Debug for DropGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DropGuard")
    }
}

/// Whether the client may still watch this key and range end.
pub(crate) type IsAllowed = Box<dyn Fn(&[u8], &[u8]) -> bool + Send>;

/// A request to end all watches that are no longer allowed.
pub(crate) struct PermissionRecheck {
    pub is_allowed: IsAllowed,
    pub reason: String,
}

impl fmt::Debug for PermissionRecheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PermissionRecheck")
    }
}

/// While this returns true, the stream collects no events.
pub(crate) struct PauseCondition(pub Box<dyn Fn() -> bool + Send + Sync>);

impl fmt::Debug for PauseCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PauseCondition")
    }
}

impl StreamControl {
    pub(crate) fn new() -> (StreamControl, mpsc::Receiver<Request>) {
        let (sender, receiver) = mpsc::channel(REQUESTS_MAX);
        (StreamControl(sender), receiver)
    }

    /// Creates a watch. The response has the flag `created`. Responses come in the order of requests.
    pub async fn create(&self, request: WatchCreateRequest) -> Result<(), StreamEnded> {
        self.create_with(request, Box::new(())).await
    }

    /// Like [`StreamControl::create`]. Drops `guard` when the watch ends or is refused.
    pub async fn create_with(
        &self,
        request: WatchCreateRequest,
        guard: Box<dyn Send + Sync>,
    ) -> Result<(), StreamEnded> {
        let guard = DropGuard(guard);
        self.send(Request::Create(request, guard)).await
    }

    /// Cancels a watch. The response has the flag `canceled`. There is no response if the watch does not exist.
    pub async fn cancel(&self, watch_id: i64) -> Result<(), StreamEnded> {
        self.send(Request::Cancel(watch_id)).await
    }

    /// Requests a progress response with watch id -1. It comes after all events up to its revision.
    /// There is no response if the stream has no watch, or if any watch is behind the current
    /// revision or begins in the future.
    pub async fn progress(&self) -> Result<(), StreamEnded> {
        self.send(Request::Progress).await
    }

    /// Refuses a create request: the response has watch id -1, this reason, and the flags
    /// `created` and `canceled`.
    pub async fn refuse(&self, reason: String) -> Result<(), StreamEnded> {
        self.send(Request::Refuse(reason)).await
    }

    /// Ends every watch of the stream for which `is_allowed` returns false, each with a `canceled`
    /// response and this reason. `is_allowed` gets the key and range end of a watch, encoded as in a
    /// create request.
    pub async fn recheck_permissions(
        &self,
        is_allowed: impl Fn(&[u8], &[u8]) -> bool + Send + 'static,
        reason: String,
    ) -> Result<(), StreamEnded> {
        let is_allowed = Box::new(is_allowed);
        self.send(Request::Recheck(PermissionRecheck { is_allowed, reason }))
            .await
    }

    /// Pauses the events of the stream when `condition` becomes true, until the next call replaces
    /// the condition. A paused stream still handles requests, and loses no events.
    ///
    /// The stream calls `condition` after it has learned of new revisions and before it queues their
    /// events for the client. So if the condition becomes true before a revision is published, the
    /// events of that revision wait.
    pub async fn pause_when(
        &self,
        condition: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<(), StreamEnded> {
        let condition = PauseCondition(Box::new(condition));
        self.send(Request::PauseWhen(condition)).await
    }

    async fn send(&self, request: Request) -> Result<(), StreamEnded> {
        self.0.send(request).await.map_err(|_| StreamEnded)
    }
}
