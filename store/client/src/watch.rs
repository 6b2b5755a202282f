//! Watches that survive broken connections and dead members. Each event arrives exactly once.
//!
//! A watch remembers the last revision that it has received completely. When its stream ends, the watch
//! connects to another member and continues after this revision. Progress notifications advance this
//! revision too, so a watch survives compactions even if its keys rarely change.
//!
//! ```no_run
#![doc = include_str!("../examples/watch.rs")]
//! ```

pub(crate) mod feed;
mod messages;
mod open;

use std::future::IntoFuture;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use mainstay_proto::etcdserverpb::WatchCreateRequest;
use mainstay_proto::etcdserverpb::watch_create_request::FilterType;
use mainstay_proto::mvccpb::Event;
use tokio::time::Instant;
use tonic::Code;

use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::Error;
use crate::keys::KeyRange;
use crate::outage::Outage;
use messages::Message;
use open::{OpenError, RETRY_FIRST, RETRY_MAX, Stream};

/// The settings of a watch. `.await` starts it.
#[must_use = "a watch is started by .await"]
#[derive(Clone, Debug)]
pub struct WatchBuilder {
    client: Client,
    keys: KeyRange,
    request: WatchCreateRequest,
    needs_leader: bool,
}

/// A message from a watch.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchUpdate {
    /// The events of one or more revisions, in order. The events of one revision are never split.
    Events {
        /// The revision of the last event. The watch has received all events up to this revision.
        revision: i64,
        events: Vec<Event>,
    },
    /// There are no further events up to this revision.
    Progress { revision: i64 },
}

/// A running watch.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    request: WatchCreateRequest,
    needs_leader: bool,
    /// The first revision that has not been received.
    next_revision: i64,
    /// The highest revision that the cluster is known to have had.
    seen_revision: i64,
    stream: Option<Stream>,
    backoff: Backoff,
    pub(crate) outage: Outage,
    ended: bool,
}

impl WatchBuilder {
    pub(crate) fn new(client: Client, key: &[u8]) -> WatchBuilder {
        WatchBuilder {
            client,
            keys: KeyRange::one(key),
            needs_leader: true,
            request: WatchCreateRequest {
                progress_notify: true,
                // The events of one revision can exceed the size limit of a message. `MessageStream` joins
                // the fragments.
                fragment: true,
                ..WatchCreateRequest::default()
            },
        }
    }

    /// Watches all keys that begin with the given key. An empty key means all keys.
    pub fn prefix(mut self) -> WatchBuilder {
        self.keys = self.keys.with_prefix();
        self
    }

    /// Watches all keys from the given key to `end` (exclusive).
    pub fn until(mut self, end: impl AsRef<[u8]>) -> WatchBuilder {
        self.keys = self.keys.until(end.as_ref());
        self
    }

    /// Starts with the events of this revision. To continue after a read, use the revision of its response
    /// plus 1.
    pub fn from_revision(mut self, revision: i64) -> WatchBuilder {
        self.request.start_revision = revision;
        self
    }

    /// Adds the previous key and value to each event.
    pub fn with_previous(mut self) -> WatchBuilder {
        self.request.prev_kv = true;
        self
    }

    /// Reports only deletes.
    pub fn without_puts(mut self) -> WatchBuilder {
        self.request.filters.push(FilterType::Noput.into());
        self
    }

    /// Reports only puts.
    pub fn without_deletes(mut self) -> WatchBuilder {
        self.request.filters.push(FilterType::Nodelete.into());
        self
    }

    /// Also watches a member that has no leader, and so may never get new events. This is for reading its history.
    pub fn without_leader(mut self) -> WatchBuilder {
        self.needs_leader = false;
        self
    }

    async fn start(self) -> Result<Watch, Error> {
        let keys = self.client.namespace().keys(&self.keys);
        let mut watch = Watch {
            request: WatchCreateRequest {
                key: keys.key,
                range_end: keys.end,
                ..self.request
            },
            next_revision: self.request.start_revision.max(0),
            client: self.client,
            needs_leader: self.needs_leader,
            seen_revision: 0,
            stream: None,
            backoff: Backoff::new(RETRY_FIRST, RETRY_MAX),
            outage: Outage::new("watch", &self.keys.key),
            ended: false,
        };
        let deadline = Instant::now() + watch.client.deadline();
        let mut last_failure = "no attempt was made yet".to_owned();
        while watch.stream.is_none() {
            let opened = tokio::time::timeout_at(deadline, watch.reopen(&mut last_failure)).await;
            match opened {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return Err(error),
                Err(_) => {
                    return Err(Error::Deadline {
                        call: "Watch",
                        within: watch.client.deadline(),
                        reason: last_failure,
                    });
                }
            }
        }
        Ok(watch)
    }
}

impl IntoFuture for WatchBuilder {
    type Output = Result<Watch, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.start().boxed()
    }
}

impl Watch {
    /// The first revision that has not been received. A new watch can continue from here.
    pub fn next_revision(&self) -> i64 {
        self.next_revision
    }

    /// Asks for a [`WatchUpdate::Progress`]. None comes while the watch is behind or reconnects, or if it has the newest revision.
    pub fn request_progress(&self) {
        self.stream.iter().for_each(Stream::request_progress);
    }

    /// Why the watch has had no member for some seconds, if so. It retries while you wait for [`Watch::next`], and logs warnings.
    pub fn failure(&self) -> Option<String> {
        self.outage.report.borrow().clone()
    }

    /// The results of [`Watch::next`] as a stream.
    pub fn into_stream(self) -> BoxStream<'static, Result<WatchUpdate, Error>> {
        futures::stream::unfold(self, |mut watch| async {
            Some((watch.next().await?, watch))
        })
        .fuse()
        .boxed()
    }

    /// Waits for the next message and reconnects if necessary. After a call has returned an error, all
    /// later calls return `None`. This method is cancel safe.
    ///
    /// # Errors
    /// An error ends the watch.
    /// - [`Error::Compacted`]: the next events have been compacted, or the cluster is back at a lower revision. Read the keys, and start a new watch
    ///   from the revision of that response plus 1.
    /// - [`Error::Refused`]: the user is not allowed to watch these keys.
    pub async fn next(&mut self) -> Option<Result<WatchUpdate, Error>> {
        if self.ended {
            return None;
        }
        match self.next_update().await {
            Ok(update) => {
                self.seen_revision = self.seen_revision.max(self.next_revision - 1);
                Some(Ok(update))
            }
            Err(error) => {
                self.ended = true;
                self.stream = None;
                Some(Err(error))
            }
        }
    }

    async fn next_update(&mut self) -> Result<WatchUpdate, Error> {
        let mut last_failure = String::new();
        loop {
            let Some(stream) = &mut self.stream else {
                self.reopen(&mut last_failure).await?;
                continue;
            };
            match stream.messages.next().await {
                Message::Events { events } => {
                    if let Some(update) = self.take_new_events(events) {
                        return Ok(update);
                    }
                }
                Message::Progress { revision } if revision >= self.next_revision => {
                    self.next_revision = revision + 1;
                    self.backoff.reset();
                    return Ok(WatchUpdate::Progress { revision });
                }
                Message::Progress { .. } => {}
                Message::Compacted { revision } => return Err(Error::Compacted { revision }),
                Message::Refused { code, message } => return Err(refused(code, message)),
                Message::Ended { reason } => self.close_stream(&reason, false).await,
                Message::TokenStale { reason } => self.close_stream(&reason, true).await,
            }
        }
    }

    /// Returns the events that the watch has not received before. Some versions of etcd send old events again
    /// if the watch starts at a revision that the member does not have yet (etcd's issue 20221).
    fn take_new_events(&mut self, events: Vec<Event>) -> Option<WatchUpdate> {
        let next = self.next_revision;
        let is_new = |event: &Event| event.kv.as_ref().is_some_and(|kv| kv.mod_revision >= next);
        let events: Vec<Event> = events.into_iter().filter(is_new).collect();
        let kvs = events.iter().filter_map(|event| event.kv.as_ref());
        let last_revision = kvs.map(|kv| kv.mod_revision).max()?;
        // Do not use the revision of the header: it may be higher than that of these events.
        self.next_revision = last_revision + 1;
        self.backoff.reset();
        let namespace = self.client.namespace();
        let strip = |mut event: Event| {
            event.kv = event.kv.map(|kv| namespace.strip_kv(kv));
            event.prev_kv = event.prev_kv.map(|kv| namespace.strip_kv(kv));
            event
        };
        Some(WatchUpdate::Events {
            revision: last_revision,
            events: events.into_iter().map(strip).collect(),
        })
    }

    /// Drops the stream. The next stream uses another member or a new token.
    async fn close_stream(&mut self, reason: &str, token_stale: bool) {
        let Some(stream) = self.stream.take() else {
            return;
        };
        self.outage.fail(reason);
        tracing::debug!(
            reason,
            next = self.next_revision,
            "watch stream ended, reconnecting"
        );
        self.client
            .calls()
            .prepare_next_stream(&stream.selected, token_stale);
        tokio::time::sleep(self.backoff.next()).await;
    }

    async fn open(&mut self, request: WatchCreateRequest) -> Result<Stream, OpenError> {
        let key = self.client.namespace().strip(request.key.clone());
        let stream = Stream::open(self.client.calls(), request, self.needs_leader).await?;
        if stream.revision >= self.seen_revision {
            return Ok(stream);
        }
        // Either this member is behind, or the cluster was restored, and the watch would miss its next writes.
        match self.client.get(key).count_only().await {
            Ok(read) if read.revision < self.seen_revision => {
                tracing::warn!(
                    from = self.seen_revision,
                    to = read.revision,
                    "the revision of the cluster went back"
                );
                Err(OpenError::Fatal(Error::Compacted {
                    revision: read.revision,
                }))
            }
            Ok(_) => Ok(stream),
            Err(error) => Err(OpenError::Temporary(error.to_string())),
        }
    }

    /// Tries once to open a stream. After a temporary failure it waits, saves the reason in `last_failure`,
    /// and returns `Ok`.
    async fn reopen(&mut self, last_failure: &mut String) -> Result<(), Error> {
        let request = WatchCreateRequest {
            start_revision: self.next_revision,
            ..self.request.clone()
        };
        match self.open(request).await {
            Ok(stream) => {
                self.seen_revision = self.seen_revision.max(stream.revision);
                if self.next_revision == 0 {
                    self.next_revision = stream.revision + 1;
                }
                self.outage.end();
                self.stream = Some(stream);
                Ok(())
            }
            Err(OpenError::Fatal(error)) => Err(error),
            Err(OpenError::Temporary(reason)) => {
                self.outage.fail(&reason);
                *last_failure = reason;
                tokio::time::sleep(self.backoff.next()).await;
                Ok(())
            }
        }
    }
}

pub(crate) fn refused(code: Code, message: String) -> Error {
    Error::Refused {
        call: "Watch",
        code,
        message,
    }
}
