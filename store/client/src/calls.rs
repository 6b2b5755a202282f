//! Sends calls to members and retries until the deadline. If a member does not respond, the retry goes to
//! another member. If the token is invalid, the retry uses a new token. A write is retried only if no
//! member processed it.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use mainstay_transport::root_cause;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tracing::Instrument;

use crate::backoff::Backoff;
use crate::error::Error;
use crate::error_class::{ErrorClass, is_one_learner};
use crate::token::{Token, Tokens};

/// Back-off between attempts of a call that no member processed.
const RETRY_FIRST: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_millis(500);
/// The client waits at least this long for the response to a read before it tries the next member.
const READ_ATTEMPT_MIN: Duration = Duration::from_secs(1);
const NO_ATTEMPT: &str = "no member has answered the login";
const LOGIN_CALL: &str = "Authenticate";

/// A connection to one member. It adds [`CallMetadata`] to each request.
pub type MemberChannel = InterceptedService<Channel, CallMetadata>;

/// Adds the user's token to each request. On streams it also adds etcd's header `hasleader`. With this
/// header, a member ends the stream when it has lost its leader, so the client can use another member.
#[derive(Clone)]
pub struct CallMetadata {
    pub(crate) token: Token,
    needs_leader: bool,
    store: Option<Arc<str>>,
}

impl Interceptor for CallMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        if let Some(token) = &self.token.value {
            metadata.insert("token", token.clone());
        }
        if self.needs_leader {
            metadata.insert("hasleader", MetadataValue::from_static("true"));
        }
        if let Some(store) = &self.store {
            let name = store
                .parse()
                .map_err(|_| Status::invalid_argument("the name of the store is invalid"))?;
            metadata.insert("mainstay-store", name);
        }
        Ok(request)
    }
}

/// Whether a failed call may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallKind {
    /// Changes nothing, or is idempotent, so it can always be retried. Each member gets a part of the deadline.
    Read,
    /// A read that a member may take the whole deadline to answer.
    LongRead,
    /// May be retried only if no member processed it.
    Write,
}

/// The connections to all members. All calls go to one member, the *current member*. After a failure, the
/// next member becomes the current one.
pub(crate) struct Calls {
    channels: Vec<Channel>,
    /// The endpoints of the channels, for errors. Empty if the program has chosen the only member itself.
    endpoints: Arc<[String]>,
    index: AtomicUsize,
    tokens: Arc<Tokens>,
    retries: bool,
    /// See [`crate::Client::in_store`].
    store: Option<Arc<str>>,
}

/// The member for one attempt.
pub(crate) struct SelectedMember {
    index: usize,
    pub(crate) channel: MemberChannel,
    pub(crate) token: Token,
}

impl std::fmt::Debug for SelectedMember {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SelectedMember")
            .field("index", &self.index)
            .finish_non_exhaustive()
    }
}

impl Calls {
    /// `channels` must not be empty. Without `retries`, each call has one attempt.
    pub(crate) fn new(
        channels: Vec<Channel>,
        endpoints: Vec<String>,
        tokens: Tokens,
        retries: bool,
    ) -> Arc<Calls> {
        // Start at a random member, so that clients with the same endpoints spread over the members.
        let index = AtomicUsize::new(rand::random_range(0..channels.len().max(1)));
        Arc::new(Calls {
            channels,
            endpoints: endpoints.into(),
            index,
            tokens: Arc::new(tokens),
            retries,
            store: None,
        })
    }

    /// Calls over the same connections, with the same login.
    pub(crate) fn in_store(&self, name: &str) -> Arc<Calls> {
        Arc::new(Calls {
            channels: self.channels.clone(),
            endpoints: self.endpoints.clone(),
            index: AtomicUsize::new(self.index.load(Ordering::Relaxed)),
            tokens: self.tokens.clone(),
            retries: self.retries,
            store: Some(name.into()),
        })
    }

    /// Returns the current member and a token for it. The error contains the index of the member.
    pub(crate) async fn select(
        &self,
        needs_leader: bool,
    ) -> Result<SelectedMember, (usize, Status)> {
        let index = self.index.load(Ordering::Relaxed);
        let Some(channel) = self.channels.get(index % self.channels.len().max(1)) else {
            return Err((index, Status::internal("there is no endpoint")));
        };
        let token = self.tokens.get(channel).await;
        let token = token.map_err(|status| (index, status))?;
        let metadata = CallMetadata {
            token: token.clone(),
            needs_leader,
            store: self.store.clone(),
        };
        let channel = InterceptedService::new(channel.clone(), metadata);
        Ok(SelectedMember {
            index,
            channel,
            token,
        })
    }

    /// Logs in at the current member if the client has a user, with one attempt.
    pub(crate) async fn log_in(&self, within: Duration) -> Result<(), Error> {
        match tokio::time::timeout(within, self.select(false)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err((_, status))) => Err(unprocessed(LOGIN_CALL, &status)),
            Err(_) => Err(Error::Deadline {
                call: LOGIN_CALL,
                within,
                reason: "the member did not respond".to_owned(),
            }),
        }
    }

    /// Makes the next member the current one, if the member at `index` is still the current one.
    pub(crate) fn skip_index(&self, index: usize) {
        let next = index.wrapping_add(1);
        let _ = self
            .index
            .compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Prepares a retry after a stream has ended: with a new token if the old one was stale, otherwise
    /// on another member.
    pub(crate) fn prepare_next_stream(&self, selected: &SelectedMember, token_stale: bool) {
        if !(token_stale && self.discard_token(&selected.token)) {
            self.skip(selected);
        }
    }

    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    pub(crate) fn user_name(&self) -> Option<&str> {
        self.tokens.user_name()
    }

    pub(crate) fn members(&self) -> usize {
        self.channels.len()
    }

    /// Limits an attempt to open a stream, with its login. If it takes too long, the next one goes to another member.
    pub(crate) async fn or_skip_at<T>(
        &self,
        deadline: Instant,
        attempt: impl Future<Output = T>,
    ) -> Result<T, String> {
        let index = self.index.load(Ordering::Relaxed);
        tokio::time::timeout_at(deadline, attempt)
            .await
            .map_err(|_| {
                self.skip_index(index);
                "the member did not respond".to_owned()
            })
    }

    pub(crate) fn skip_current(&self) {
        self.skip_index(self.index.load(Ordering::Relaxed));
    }

    pub(crate) fn skip(&self, selected: &SelectedMember) {
        self.skip_index(selected.index);
    }

    /// Discards a token that a member rejected, so that the next attempt logs in again. Returns false if
    /// the client has no user.
    pub(crate) fn discard_token(&self, token: &Token) -> bool {
        self.tokens.mark_stale(token)
    }

    /// Sends a call, and retries until a member responds. `within` is the time limit for all attempts together.
    pub(crate) async fn call<R, A, F>(
        &self,
        call: &'static str,
        kind: CallKind,
        within: Duration,
        send: A,
    ) -> Result<R, Error>
    where
        A: Fn(MemberChannel) -> F,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let mut state = CallState {
            endpoints: &self.endpoints,
            call,
            kind,
            within,
            deadline: Instant::now() + within,
            retries: self.retries,
            token_discarded: false,
            last_failure: NO_ATTEMPT.to_owned(),
        };
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            let current = self.index.load(Ordering::Relaxed);
            match self.attempt(&mut state, &send).await {
                Ok(response) => return Ok(response),
                Err(NextStep::Fail(error @ Error::Refused { .. })) => return Err(error),
                Err(NextStep::Fail(error)) => {
                    // The member may be cut off from the quorum, so the next call goes to another member.
                    self.skip_index(current);
                    return Err(error);
                }
                Err(NextStep::RetrySameMember) => {}
                Err(NextStep::RetryOtherMember(index)) => {
                    self.skip_index(index);
                    let wait = backoff.next();
                    if Instant::now() + wait >= state.deadline {
                        return Err(state.deadline_error());
                    }
                    tokio::time::sleep(wait).await;
                }
            }
        }
    }

    async fn attempt<R, A, F>(&self, state: &mut CallState<'_>, send: &A) -> Result<R, NextStep>
    where
        A: Fn(MemberChannel) -> F,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let selected = tokio::time::timeout_at(state.deadline, self.select(false)).await;
        let selected = match selected {
            Ok(Ok(selected)) => selected,
            // The login failed, so the call itself was not sent.
            Ok(Err((index, status))) => return Err(state.after_login_error(index, &status)),
            Err(_) => return Err(NextStep::Fail(state.deadline_error())),
        };
        let deadline = state.attempt_deadline(self.channels.len());
        let span = tracing::debug_span!("call", call = state.call, member = selected.index);
        let response = send(selected.channel).instrument(span);
        match tokio::time::timeout_at(deadline, response).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => match ErrorClass::of(&status) {
                ErrorClass::TokenStale
                    if !state.token_discarded && self.discard_token(&selected.token) =>
                {
                    state.token_discarded = true;
                    Err(NextStep::RetrySameMember)
                }
                class => Err(state.after_error(selected.index, class, &status)),
            },
            Err(_) => Err(state.after_timeout(selected.index)),
        }
    }
}

/// The state of one call over all its attempts.
struct CallState<'a> {
    endpoints: &'a [String],
    call: &'static str,
    kind: CallKind,
    within: Duration,
    deadline: Instant,
    retries: bool,
    token_discarded: bool,
    last_failure: String,
}

/// What to do after a failed attempt.
enum NextStep {
    RetrySameMember,
    /// The index of the member that failed.
    RetryOtherMember(usize),
    Fail(Error),
}

impl CallState<'_> {
    fn note_failure(&mut self, index: usize, reason: String) {
        self.last_failure = match self.endpoints.get(index % self.endpoints.len().max(1)) {
            Some(endpoint) => format!("{endpoint}: {reason}"),
            None => reason,
        };
    }

    /// The deadline of this attempt. A write cannot move to another member once it is sent, so it gets all
    /// the time that is left.
    fn attempt_deadline(&self, members: usize) -> Instant {
        let members = u32::try_from(members.max(1)).unwrap_or(u32::MAX);
        match self.kind {
            CallKind::Write | CallKind::LongRead => self.deadline,
            CallKind::Read => {
                let share = (self.within / members).max(READ_ATTEMPT_MIN);
                self.deadline.min(Instant::now() + share)
            }
        }
    }

    fn after_error(&mut self, index: usize, class: ErrorClass, status: &Status) -> NextStep {
        self.note_failure(index, status_text(status));
        match (class, self.kind) {
            _ if is_one_learner(self.endpoints.len(), status.message()) => {
                NextStep::RetryOtherMember(index)
            }
            (ErrorClass::Refused | ErrorClass::TokenStale, _) => {
                NextStep::Fail(refused(self.call, status))
            }
            (ErrorClass::NotProcessed, _)
            | (ErrorClass::Unknown, CallKind::Read | CallKind::LongRead) => {
                if self.retries {
                    NextStep::RetryOtherMember(index)
                } else {
                    NextStep::Fail(unprocessed(self.call, status))
                }
            }
            (ErrorClass::Unknown, CallKind::Write) => NextStep::Fail(Error::OutcomeUnknown {
                call: self.call,
                reason: self.last_failure.clone(),
            }),
        }
    }

    fn after_login_error(&mut self, index: usize, status: &Status) -> NextStep {
        self.note_failure(index, status_text(status));
        match ErrorClass::of(status) {
            _ if is_one_learner(self.endpoints.len(), status.message()) => {
                NextStep::RetryOtherMember(index)
            }
            ErrorClass::Refused | ErrorClass::TokenStale => {
                NextStep::Fail(refused(LOGIN_CALL, status))
            }
            _ if self.retries => NextStep::RetryOtherMember(index),
            _ => NextStep::Fail(unprocessed(LOGIN_CALL, status)),
        }
    }

    fn after_timeout(&mut self, index: usize) -> NextStep {
        // An attempt that the deadline cuts short says less than the one before it.
        if self.last_failure == NO_ATTEMPT || Instant::now() < self.deadline {
            self.note_failure(index, "the member did not respond".to_owned());
        }
        match self.kind {
            CallKind::Read if Instant::now() < self.deadline => NextStep::RetryOtherMember(index),
            CallKind::Read | CallKind::LongRead => NextStep::Fail(self.deadline_error()),
            CallKind::Write => NextStep::Fail(Error::OutcomeUnknown {
                call: self.call,
                reason: format!("no response within {:?}", self.within),
            }),
        }
    }

    /// The error if the deadline passes before a member has processed the call.
    fn deadline_error(&self) -> Error {
        match self.kind {
            CallKind::Read | CallKind::LongRead => Error::Deadline {
                call: self.call,
                within: self.within,
                reason: self.last_failure.clone(),
            },
            CallKind::Write => Error::Unreachable {
                call: self.call,
                reason: self.last_failure.clone(),
            },
        }
    }
}

pub(crate) fn refused(call: &'static str, status: &Status) -> Error {
    Error::Refused {
        call,
        code: status.code(),
        message: status.message().to_owned(),
    }
}

/// The error of a call that changed nothing and is not retried.
pub(crate) fn unprocessed(call: &'static str, status: &Status) -> Error {
    // Only an error of the connection has a source.
    match std::error::Error::source(status) {
        Some(_) => Error::Unreachable {
            call,
            reason: status_text(status),
        },
        None => refused(call, status),
    }
}

/// The text of an error. For a connection error this is the innermost cause.
pub(crate) fn status_text(status: &Status) -> String {
    match std::error::Error::source(status) {
        Some(source) => root_cause(source),
        None => status.message().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the current member changes after a failed write. If `failure` is `None`, the write gets no response.
    async fn changes_member(failure: Option<Status>) -> bool {
        let channel = Channel::from_static("http://127.0.0.1:1").connect_lazy();
        let calls = Calls::new(
            vec![channel.clone(), channel],
            Vec::new(),
            Tokens::new(None),
            true,
        );
        let first = calls.index.load(Ordering::Relaxed);
        let send = |_| async {
            match &failure {
                Some(status) => Err::<Response<()>, _>(status.clone()),
                None => std::future::pending().await,
            }
        };
        let result = calls.call("Put", CallKind::Write, Duration::from_millis(10), send);
        assert!(result.await.is_err());
        calls.index.load(Ordering::Relaxed) != first
    }

    #[tokio::test]
    async fn the_next_call_goes_to_another_member_after_a_write_with_an_unknown_outcome() {
        let timed_out = Status::unavailable("etcdserver: request timed out");
        assert!(changes_member(Some(timed_out)).await);
        assert!(changes_member(None).await);
        let refused = Status::permission_denied("etcdserver: permission denied");
        assert!(!changes_member(Some(refused)).await);
    }
}
