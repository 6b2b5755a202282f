//! One watch and one local copy for all controllers of a process that read the same range through clones of one client.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

use super::{Cache, Change, Range, Reflector};
use crate::client::Client;
use crate::error::Error;
use crate::tasks::{InUse, Task, contain_future};

static IN_USE: InUse<SharedReflector> = InUse::new();

/// The receivers of one kind of message.
pub(crate) struct Subscribers<T>(Mutex<Vec<UnboundedSender<T>>>);

impl<T> Default for Subscribers<T> {
    fn default() -> Self {
        Subscribers(Mutex::default())
    }
}

impl<T: Clone> Subscribers<T> {
    pub(crate) fn subscribe(&self) -> UnboundedReceiver<T> {
        let (sender, receiver) = mpsc::unbounded();
        self.0.lock().push(sender);
        receiver
    }

    pub(crate) fn send(&self, message: &T) {
        self.0
            .lock()
            .retain(|sender| sender.unbounded_send(message.clone()).is_ok());
    }
}

/// A reflector that a background task runs for as long as somebody [follows](SharedReflector::follow) it.
pub(crate) struct SharedReflector {
    client: Client,
    range: Range,
    pub(crate) cache: Cache,
    /// The changes that the watch reports. The changes that a list finds are not sent.
    pub(crate) changes: Subscribers<Change>,
    reflector: tokio::sync::Mutex<Reflector>,
    task: Mutex<Weak<Task>>,
    wanted: watch::Sender<Wanted>,
    progress: watch::Sender<Progress>,
    /// How many controllers reconcile the objects in this range.
    pub(crate) reconcilers: Count,
    /// How many controllers would delete the objects in this range after their owners.
    pub(crate) collectors: Count,
    /// Locked by the controller that does so at present.
    pub(crate) collecting: tokio::sync::Mutex<()>,
}

/// The newest request for a list.
#[derive(Clone, Copy, Debug, Default)]
struct Wanted {
    number: u64,
    /// The lease of the leadership that has caused it.
    term: Option<i64>,
}

/// The result of the last list, or the error that has ended the watch.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// The number of the request.
    number: u64,
    error: Option<Arc<Error>>,
}

/// Counts the guards that exist.
#[derive(Debug, Default)]
pub(crate) struct Count(Arc<AtomicUsize>);

#[derive(Debug)]
pub(crate) struct Counted(Arc<AtomicUsize>);

impl Count {
    pub(crate) fn add(&self) -> Counted {
        self.0.fetch_add(1, Ordering::Relaxed);
        Counted(self.0.clone())
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Reflector {
    /// A reflector whose copy the caller reads stays apart from the others, because that copy must be the one that is updated.
    pub(crate) fn share(self) -> Arc<SharedReflector> {
        if Arc::strong_count(&self.cache.contents) > 1 {
            return Arc::new(SharedReflector::new(self));
        }
        let (client, range) = (self.client.clone(), self.range.clone());
        let is_same =
            |other: &SharedReflector| other.client.shares_keys(&client) && other.range == range;
        IN_USE.find_or_add(is_same, || SharedReflector::new(self))
    }
}

impl SharedReflector {
    fn new(reflector: Reflector) -> SharedReflector {
        SharedReflector {
            client: reflector.client.clone(),
            range: reflector.range.clone(),
            cache: reflector.cache(),
            changes: Subscribers::default(),
            reflector: tokio::sync::Mutex::new(reflector),
            task: Mutex::default(),
            wanted: watch::Sender::default(),
            progress: watch::Sender::default(),
            reconcilers: Count::default(),
            collectors: Count::default(),
            collecting: tokio::sync::Mutex::default(),
        }
    }

    /// Whether a write of `client` to `key` reaches this copy.
    pub(crate) fn contains(&self, client: &Client, key: &[u8]) -> bool {
        let key = client.namespace().key(key);
        let own = |key| self.client.namespace().key(key);
        let is_in_range = match &self.range.end {
            Some(end) => own(&self.range.key) <= key && key < own(end),
            None => key.starts_with(&own(&self.range.key)),
        };
        is_in_range && self.client.shares_connections(client)
    }

    /// Keeps the copy up to date until the stream is dropped. The stream has an item for each complete list, and for each error
    /// that a retry does not solve. Its first item comes at once if the copy is already up to date.
    ///
    /// `term` identifies a leadership. Each new one causes a list, because the watch may still lack writes of the previous leader.
    pub(crate) fn follow(
        self: &Arc<Self>,
        term: Option<i64>,
    ) -> BoxStream<'static, Result<(), Error>> {
        let mut slot = self.task.lock();
        let running = slot.upgrade();
        self.wanted.send_if_modified(|wanted| {
            let is_new = running.is_none() || (term.is_some() && term != wanted.term);
            if is_new {
                *wanted = Wanted {
                    number: wanted.number + 1,
                    term,
                };
            }
            is_new
        });
        let number = self.wanted.borrow().number;
        let task = running.unwrap_or_else(|| Arc::new(Task::spawn(self.clone().run())));
        *slot = Arc::downgrade(&task);
        let results = WatchStream::new(self.progress.subscribe()).filter_map(move |progress| {
            // The closure owns the task.
            let _task = &task;
            let result = progress
                .error
                .map_or(Ok(()), |error| Err(error.duplicate()));
            std::future::ready((progress.number >= number).then_some(result))
        });
        results.boxed()
    }

    async fn run(self: Arc<Self>) {
        let mut reflector = self.reflector.lock().await;
        let mut wanted = self.wanted.subscribe();
        loop {
            let number = wanted.borrow_and_update().number;
            reflector.list_again();
            tokio::select! {
                biased;
                _ = wanted.changed() => {}
                result = contain_future(self.forward(&mut reflector, number)) => {
                    let Err(reason) = result;
                    let error = Some(Arc::new(Error::Malformed { call: "Watch", reason }));
                    self.progress.send_replace(Progress { number: u64::MAX, error });
                    return;
                }
            }
        }
    }

    async fn forward(&self, reflector: &mut Reflector, number: u64) -> std::convert::Infallible {
        let mut finished_lists = None;
        loop {
            tokio::task::consume_budget().await;
            let error = match reflector.next().await {
                Ok(Change::Synced { .. }) => {
                    finished_lists = Some(reflector.list_count());
                    reflector.queued.shrink_to_fit();
                    None
                }
                Ok(change) => {
                    if finished_lists == Some(reflector.list_count()) {
                        self.changes.send(&change);
                    }
                    continue;
                }
                Err(error) => Some(Arc::new(error)),
            };
            self.progress.send_replace(Progress { number, error });
        }
    }
}
