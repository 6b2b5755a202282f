use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use mainstay_proto::etcdserverpb::{WatchRequest, WatchResponse};
use mainstay_proto::mvccpb::Event;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use crate::compare::normalise::{Ids, normalise_event};
use crate::support::server_pair::header_revision;
use crate::support::target::Connection;

/// Maximum number of queued requests on a watch stream.
const QUEUE: usize = 64;

/// Everything that a watch stream has received. The events are stored per watcher, because servers
/// may group them into responses differently.
#[derive(Debug, Default)]
pub struct Log {
    /// The responses without events, in their order: created, cancelled and progress responses.
    pub controls: VecDeque<WatchResponse>,
    pub events: BTreeMap<i64, Vec<Event>>,
    /// One description for each time that the server broke a rule of watch streams.
    pub violations: Vec<String>,
    /// The reason why the stream ended.
    pub end_reason: Option<String>,
    /// The ids of the watches that were created and not cancelled.
    open_watches: BTreeSet<i64>,
    /// The highest header revision of each watch.
    newest_header: BTreeMap<i64, i64>,
    /// The ids of the watches whose last response was a fragment.
    in_fragment: BTreeSet<i64>,
}

impl Log {
    fn add(&mut self, mut response: WatchResponse, ids: &Ids) {
        for event in &mut response.events {
            normalise_event(event, ids);
        }
        if response.created || response.canceled || response.events.is_empty() {
            self.add_control(response);
            return;
        }
        let id = response.watch_id;
        if !self.open_watches.contains(&id) {
            let text = format!(
                "events of watch {id} before its created response or after its cancellation"
            );
            self.violations.push(text);
        }
        self.check_order(id, &response);
        match response.fragment {
            true => self.in_fragment.insert(id),
            false => self.in_fragment.remove(&id),
        };
        self.events.entry(id).or_default().extend(response.events);
    }

    fn add_control(&mut self, response: WatchResponse) {
        let id = response.watch_id;
        if response.created && !response.canceled {
            self.open_watches.insert(id);
            self.newest_header.remove(&id);
        } else if response.canceled && !response.created {
            self.open_watches.remove(&id);
        }
        self.controls.push_back(response);
    }

    /// Checks the revisions of a watcher: they increase, they are not above the header's revision,
    /// and the events of one revision are in one response, unless the server sends fragments.
    fn check_order(&mut self, id: i64, response: &WatchResponse) {
        let mut violations = Vec::new();
        let header = header_revision(response);
        let newest = self.newest_header.entry(id).or_insert(0);
        if header < *newest {
            violations.push(format!("header revision {header} after {newest}"));
        }
        *newest = header.max(*newest);
        let last = self.events.get(&id).and_then(|events| events.last());
        let mut last = last.map_or(0, event_revision);
        for (at, event) in response.events.iter().enumerate() {
            let revision = event_revision(event);
            if revision < last {
                violations.push(format!("revision {revision} after {last}"));
            }
            if at == 0 && revision == last && !self.in_fragment.contains(&id) {
                violations.push(format!("revision {revision} in two responses"));
            }
            if revision > header {
                violations.push(format!("event {revision} above its header {header}"));
            }
            last = revision;
        }
        let violations = violations.into_iter();
        self.violations
            .extend(violations.map(|rule| format!("watch {id}: {rule}")));
    }
}

/// The revision of an event, or 0 if the event has no `kv`.
pub fn event_revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// One open watch stream and its log.
#[derive(Debug)]
pub struct Stream {
    requests: mpsc::Sender<WatchRequest>,
    log: Arc<Mutex<Log>>,
    changed: Arc<Notify>,
    task: JoinHandle<()>,
}

impl Stream {
    /// Opens a stream. The stream normalises its events with `ids`. The caller shares `ids` with the
    /// stream, so the stream also sees lease ids that are added later.
    pub fn open(connection: &Connection, ids: Arc<Mutex<Ids>>) -> Self {
        let (requests, queue) = mpsc::channel(QUEUE);
        let log = Arc::new(Mutex::new(Log::default()));
        let changed = Arc::new(Notify::new());
        let mut client = connection.watch.clone();
        let (sink, notify) = (log.clone(), changed.clone());
        let task = tokio::spawn(async move {
            // `watch` returns only after the server has sent its first response.
            let end = match client.watch(ReceiverStream::new(queue)).await {
                Ok(response) => {
                    let mut stream = response.into_inner();
                    loop {
                        match stream.next().await {
                            Some(Ok(response)) => sink.lock().add(response, &ids.lock()),
                            Some(Err(status)) => break format!("{status:?}"),
                            None => break "ended".to_owned(),
                        }
                        notify.notify_waiters();
                    }
                }
                Err(status) => format!("{:?} {}", status.code(), status.message()),
            };
            sink.lock().end_reason = Some(end);
            notify.notify_waiters();
        });
        Self {
            requests,
            log,
            changed,
            task,
        }
    }

    pub async fn send(&self, request: WatchRequest) {
        // If the stream is closed, the log contains the reason.
        let _ = self.requests.send(request).await;
    }

    /// Waits until `done` returns true for the log. Returns false if that does not happen within `timeout`.
    pub async fn wait_until(
        &self,
        timeout: Duration,
        mut done: impl FnMut(&mut Log) -> bool,
    ) -> bool {
        let deadline = tokio::time::Instant::now() + timeout;
        loop {
            let change = self.changed.notified();
            tokio::pin!(change);
            change.as_mut().enable();
            if done(&mut self.log.lock()) {
                return true;
            }
            if tokio::time::timeout_at(deadline, change).await.is_err() {
                return done(&mut self.log.lock());
            }
        }
    }

    pub fn with_log<T>(&self, read: impl FnOnce(&mut Log) -> T) -> T {
        read(&mut self.log.lock())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::ResponseHeader;
    use mainstay_proto::mvccpb::KeyValue;

    use super::*;

    fn response(id: i64, header: i64, revisions: &[i64]) -> WatchResponse {
        let event = |mod_revision: &i64| Event {
            kv: Some(KeyValue {
                mod_revision: *mod_revision,
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        WatchResponse {
            header: Some(ResponseHeader {
                revision: header,
                ..ResponseHeader::default()
            }),
            watch_id: id,
            events: revisions.iter().map(event).collect(),
            ..WatchResponse::default()
        }
    }

    fn created(id: i64) -> WatchResponse {
        WatchResponse {
            created: true,
            ..response(id, 1, &[])
        }
    }

    fn log(responses: impl IntoIterator<Item = WatchResponse>) -> Log {
        let mut log = Log::default();
        for response in responses {
            log.add(response, &Ids::default());
        }
        log
    }

    #[test]
    fn a_correct_stream_breaks_no_rule() {
        let log = log([
            created(0),
            response(0, 3, &[2, 3, 3]),
            response(0, 5, &[4, 5]),
        ]);
        assert_eq!(log.violations, Vec::<String>::new());
        assert_eq!(log.events[&0].len(), 5);
    }

    #[test]
    fn each_broken_rule_is_reported() {
        let log = log([
            response(0, 3, &[3]),
            created(0),
            response(0, 4, &[3]),
            response(0, 3, &[4]),
            response(0, 9, &[2]),
        ]);
        let violations = log.violations.join("\n");
        for expected in [
            "before its created",
            "in two responses",
            "above its header",
            "revision 2 after 4",
            "header revision 3 after 4",
        ] {
            assert!(
                violations.contains(expected),
                "{expected} is missing in {violations}"
            );
        }
    }
}
