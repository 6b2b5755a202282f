//! A local copy of a range of keys. The reflector lists the keys, then watches them from the revision
//! of the list. If the watch cannot continue, it lists them again.
//!
//! ```no_run
#![doc = include_str!("../examples/reflector.rs")]
//! ```

pub(crate) mod shared;

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use mainstay_proto::mvccpb::event::EventType;
use mainstay_proto::mvccpb::{Event, KeyValue};
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::Error;
use crate::outage::Outage;
use crate::watch::{Watch, WatchUpdate};

/// Back-off between attempts to list the keys.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// After a list, the views take this many keys at a time. Decoding is slow, and the renewal of a lease may share the thread.
const KEYS_PER_STEP: usize = 256;

/// A change of the local copy.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    Put {
        now: Arc<KeyValue>,
        before: Option<Arc<KeyValue>>,
    },
    Deleted {
        before: Arc<KeyValue>,
    },
    /// The reflector has listed the whole range. The copy has the keys as they were at this revision.
    Synced {
        revision: i64,
    },
}

/// Keeps a local copy of a range of keys up to date. The copy changes only in [`Reflector::next`], so
/// call it in a loop.
#[derive(Debug)]
pub struct Reflector {
    client: Client,
    range: Range,
    cache: Cache,
    watch: Option<Watch>,
    queued: VecDeque<Change>,
    backoff: Backoff,
    outage: Outage,
    list_count: u64,
    /// The last list, until the views have all its changes.
    unfinished_list: Option<UnfinishedList>,
}

#[derive(Debug)]
struct UnfinishedList {
    changed: Vec<Bytes>,
    revision: i64,
}

/// The keys from `key` to `end` (exclusive).
#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    key: Bytes,
    /// `None` means all keys that begin with `key`.
    end: Option<Bytes>,
}

/// The local copy. Any task can read it.
#[derive(Clone, Debug)]
pub struct Cache {
    contents: Arc<RwLock<Contents>>,
    /// The revision of the contents; 0 before the first list.
    revision: watch::Sender<i64>,
    pub(crate) failure: watch::Receiver<Option<String>>,
}

#[derive(Debug, Default)]
struct Contents {
    keys: Keys,
    views: Vec<Weak<dyn View>>,
}

pub(crate) type Keys = BTreeMap<Bytes, Arc<KeyValue>>;

/// Data that is derived from a local copy, and follows its changes.
pub(crate) trait View: Any + Send + Sync {
    /// `keys` has the new values of the keys `changed`.
    fn update(&self, keys: &Keys, changed: &[Bytes], origin: Origin);
}

/// How a reflector has learned of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    List,
    Watch,
}

impl Contents {
    fn update_views(&self, changed: &[Bytes], origin: Origin) {
        for view in self.views.iter().filter_map(Weak::upgrade) {
            view.update(&self.keys, changed, origin);
        }
    }
}

impl Client {
    /// Creates a local copy of all keys that begin with `prefix`.
    pub fn reflect(&self, prefix: impl AsRef<[u8]>) -> Reflector {
        let key = Bytes::copy_from_slice(prefix.as_ref());
        Reflector::new(self.clone(), Range { key, end: None })
    }

    pub(crate) fn reflect_key(&self, key: &[u8]) -> Reflector {
        // As a single key, so that the permission for this key is enough.
        self.reflect_range(key, [])
    }

    /// Creates a local copy of the keys from `key` to `end` (exclusive).
    pub fn reflect_range(&self, key: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Reflector {
        let range = Range {
            key: Bytes::copy_from_slice(key.as_ref()),
            end: Some(Bytes::copy_from_slice(end.as_ref())),
        };
        Reflector::new(self.clone(), range)
    }
}

impl Reflector {
    fn new(client: Client, range: Range) -> Reflector {
        let outage = Outage::new("list", &range.key);
        Reflector {
            client,
            range,
            cache: Cache {
                contents: Arc::default(),
                revision: watch::Sender::new(0),
                failure: outage.report.subscribe(),
            },
            outage,
            watch: None,
            queued: VecDeque::new(),
            backoff: Backoff::new(RETRY_FIRST, RETRY_MAX),
            list_count: 0,
            unfinished_list: None,
        }
    }

    pub fn cache(&self) -> Cache {
        self.cache.clone()
    }

    /// How often the range was listed. More than once means that a watch could not continue.
    pub fn list_count(&self) -> u64 {
        self.list_count
    }

    /// Makes the next [`Change::Synced`] that of a list that begins after this call.
    pub(crate) fn list_again(&mut self) {
        self.watch = None;
        self.queued
            .retain(|change| !matches!(change, Change::Synced { .. }));
    }

    /// The results of [`Reflector::next`] as a stream without an end. Call [`Reflector::cache`] first.
    pub fn into_stream(self) -> BoxStream<'static, Result<Change, Error>> {
        futures::stream::unfold(self, |mut reflector| async {
            Some((reflector.next().await, reflector))
        })
        .boxed()
    }

    /// Returns the next change. The local copy already includes it, and possibly later changes.
    ///
    /// This method is cancel safe. It retries until a member is reachable.
    ///
    /// # Errors
    /// [`Error::Refused`] if the user may not read or watch the range, and other errors that a retry
    /// does not solve. The next call tries again.
    pub async fn next(&mut self) -> Result<Change, Error> {
        loop {
            self.finish_list().await;
            if let Some(change) = self.queued.pop_front() {
                return Ok(change);
            }
            let Some(watch) = &mut self.watch else {
                self.list().await?;
                continue;
            };
            match watch.next().await {
                Some(Ok(WatchUpdate::Events { revision, events })) => self.apply(revision, events),
                Some(Ok(WatchUpdate::Progress { revision })) => {
                    self.cache.revision.send_replace(revision);
                }
                Some(Err(Error::Compacted { revision })) => {
                    tracing::info!(revision, "the next events are compacted, listing again");
                    self.watch = None;
                }
                Some(Err(error)) => {
                    self.watch = None;
                    return Err(self.explain_denial(error));
                }
                None => self.watch = None,
            }
        }
    }

    fn explain_denial(&self, error: Error) -> Error {
        let key = self.range.key.escape_ascii();
        self.client
            .explain_denial(error, || match self.range.end.as_deref() {
                None => format!("read the prefix '{key}'"),
                Some([]) => format!("read '{key}'"),
                Some(end) => format!("read the keys from '{key}' to '{}'", end.escape_ascii()),
            })
    }

    fn apply(&mut self, revision: i64, events: Vec<Event>) {
        let mut contents = self.cache.contents.write();
        let with_key = |event: Event| Some((event.r#type, event.kv?));
        let mut events = events.into_iter().filter_map(with_key).peekable();
        let mut changed = Vec::new();
        while let Some((kind, kv)) = events.next() {
            let ends_revision = events
                .peek()
                .is_none_or(|(_, next)| next.mod_revision != kv.mod_revision);
            changed.push(kv.key.clone());
            if kind == EventType::Put as i32 {
                let now = Arc::new(kv);
                let before = contents.keys.insert(now.key.clone(), now.clone());
                self.queued.push_back(Change::Put { now, before });
            } else if let Some(before) = contents.keys.remove(&kv.key) {
                self.queued.push_back(Change::Deleted { before });
            }
            // A view sees each revision, and never a part of one.
            if ends_revision {
                contents.update_views(&changed, Origin::Watch);
                changed.clear();
            }
        }
        self.cache.revision.send_replace(revision);
    }

    async fn finish_list(&mut self) {
        while let Some(list) = &mut self.unfinished_list {
            let step = list
                .changed
                .split_off(list.changed.len().saturating_sub(KEYS_PER_STEP));
            self.cache.contents.read().update_views(&step, Origin::List);
            if list.changed.is_empty() {
                self.cache.revision.send_replace(list.revision);
                self.unfinished_list = None;
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reads the range at one revision, starts a watch at the next revision, and queues the differences
    /// from the old copy. After a temporary failure it waits and returns `Ok`, so that the caller tries again.
    async fn list(&mut self) -> Result<(), Error> {
        match self.try_list().await {
            Ok(()) => {
                self.backoff.reset();
                self.list_count += 1;
                self.outage.end();
                Ok(())
            }
            Err(error @ (Error::Refused { .. } | Error::Malformed { .. } | Error::Tls(_))) => {
                self.outage.fail_after_retries(&error);
                // Limit the request rate of callers that retry immediately.
                tokio::time::sleep(self.backoff.next()).await;
                Err(self.explain_denial(error))
            }
            Err(error) => {
                self.outage.fail_after_retries(error);
                tokio::time::sleep(self.backoff.next()).await;
                Ok(())
            }
        }
    }

    async fn try_list(&mut self) -> Result<(), Error> {
        let get = self.client.get(&self.range.key);
        let mut pages = match &self.range.end {
            Some(end) => get.until(end).pages(),
            None => get.prefix().pages(),
        };
        let mut listed_keys = BTreeMap::new();
        while let Some(page) = pages.next().await? {
            for kv in page {
                listed_keys.insert(kv.key.clone(), Arc::new(kv));
            }
        }
        let revision = pages.revision();
        let builder = self.client.watch(&self.range.key);
        let builder = match &self.range.end {
            Some(end) => builder.until(end),
            None => builder.prefix(),
        };
        let mut watch = builder.from_revision(revision + 1).await?;
        watch.outage.report = self.outage.report.clone();
        self.replace(listed_keys, revision);
        self.watch = Some(watch);
        Ok(())
    }

    fn replace(&mut self, mut listed_keys: Keys, revision: i64) {
        let mut contents = self.cache.contents.write();
        let mut changed = Vec::new();
        for (key, before) in &contents.keys {
            if !listed_keys.contains_key(key) {
                let before = before.clone();
                changed.push(key.clone());
                self.queued.push_back(Change::Deleted { before });
            }
        }
        for (key, now) in &listed_keys {
            let before = contents.keys.get(key).cloned();
            if before.as_ref() != Some(now) {
                let now = now.clone();
                changed.push(key.clone());
                self.queued.push_back(Change::Put { now, before });
            }
        }
        // Decoded objects refer to the memory of the old keys, so keep the keys that have not changed.
        for key in &changed {
            contents.keys.remove(key);
            contents.keys.extend(listed_keys.remove_entry(key));
        }
        self.unfinished_list = Some(UnfinishedList { changed, revision });
        self.queued.push_back(Change::Synced { revision });
    }
}

impl Cache {
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<Arc<KeyValue>> {
        self.contents.read().keys.get(key.as_ref()).cloned()
    }

    /// All keys in order, at one revision.
    pub fn all(&self) -> Vec<Arc<KeyValue>> {
        self.contents.read().keys.values().cloned().collect()
    }

    pub fn len(&self) -> usize {
        self.contents.read().keys.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The revision of the copy.
    pub fn revision(&self) -> i64 {
        *self.revision.borrow()
    }

    /// Why the copy has not been updated for some seconds, if so. The reflector goes on retrying, and logs warnings.
    pub fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }

    /// Waits until the first list is complete.
    pub async fn synced(&self) {
        self.reached(1).await;
    }

    /// Returns the view of this type. If the copy has none, it fills and keeps the result of `new`.
    pub(crate) fn view<V: View>(&self, new: impl FnOnce() -> V) -> Arc<V> {
        let mut contents = self.contents.write();
        contents.views.retain(|view| view.strong_count() > 0);
        let of_type = |view: Arc<dyn View>| (view as Arc<dyn Any + Send + Sync>).downcast().ok();
        if let Some(view) = contents
            .views
            .iter()
            .filter_map(Weak::upgrade)
            .find_map(of_type)
        {
            return view;
        }
        let view = Arc::new(new());
        view.update(
            &contents.keys,
            &Vec::from_iter(contents.keys.keys().cloned()),
            Origin::List,
        );
        contents.views.push(Arc::<V>::downgrade(&view));
        view
    }

    /// Has an item for the first list, and for each later revision of the copy.
    pub(crate) fn updates(&self) -> BoxStream<'static, ()> {
        let revisions = WatchStream::new(self.revision.subscribe());
        revisions
            .filter_map(|revision| std::future::ready((revision > 0).then_some(())))
            .boxed()
    }

    /// Reads several keys at one revision.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Keys) -> T) -> T {
        read(&self.contents.read().keys)
    }

    pub(crate) async fn reached(&self, wanted: i64) {
        // This cannot fail, because `self` owns the sender.
        let _ = self
            .revision
            .subscribe()
            .wait_for(|revision| *revision >= wanted)
            .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reflector() -> Reflector {
        let client = Client::builder().endpoint("localhost").build().unwrap();
        client.reflect("p/")
    }

    fn kv(key: &'static str, mod_revision: i64) -> KeyValue {
        KeyValue {
            key: Bytes::from_static(key.as_bytes()),
            mod_revision,
            ..KeyValue::default()
        }
    }

    fn listed_keys(kvs: &[KeyValue]) -> BTreeMap<Bytes, Arc<KeyValue>> {
        let kvs = kvs.iter().cloned();
        kvs.map(|kv| (kv.key.clone(), Arc::new(kv))).collect()
    }

    fn event(kind: EventType, kv: KeyValue) -> Event {
        Event {
            r#type: kind.into(),
            kv: Some(kv),
            prev_kv: None,
        }
    }

    #[tokio::test]
    async fn a_second_list_reports_only_differences() {
        let mut reflector = reflector();
        reflector.replace(listed_keys(&[kv("p/a", 1), kv("p/b", 2), kv("p/c", 3)]), 3);
        assert_eq!(reflector.queued.len(), 4, "three puts and the sync");
        reflector.queued.clear();
        reflector.replace(listed_keys(&[kv("p/b", 5), kv("p/c", 3), kv("p/d", 6)]), 7);
        let changes: Vec<String> = reflector.queued.iter().map(describe).collect();
        assert_eq!(
            changes,
            ["deleted p/a", "put p/b over 2", "put p/d", "synced 7"]
        );
    }

    #[tokio::test]
    async fn the_delete_of_an_unknown_key_is_not_reported() {
        let mut reflector = reflector();
        reflector.replace(listed_keys(&[kv("p/a", 1)]), 1);
        reflector.finish_list().await;
        reflector.queued.clear();
        let events = vec![
            event(EventType::Delete, kv("p/x", 2)),
            event(EventType::Put, kv("p/x", 3)),
            event(EventType::Delete, kv("p/a", 4)),
        ];
        reflector.apply(4, events);
        let changes: Vec<String> = reflector.queued.iter().map(describe).collect();
        assert_eq!(changes, ["put p/x", "deleted p/a"]);
        assert_eq!(reflector.cache().revision(), 4);
        assert_eq!(reflector.cache().len(), 1);
    }

    fn describe(change: &Change) -> String {
        let name = |kv: &KeyValue| String::from_utf8_lossy(&kv.key).into_owned();
        match change {
            Change::Put { now, before: None } => format!("put {}", name(now)),
            Change::Put {
                now,
                before: Some(before),
            } => format!("put {} over {}", name(now), before.mod_revision),
            Change::Deleted { before } => format!("deleted {}", name(before)),
            Change::Synced { revision } => format!("synced {revision}"),
        }
    }
}
