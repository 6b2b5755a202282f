//! Deletes the children whose owner is gone, and the keys that a deleted object has left.
//!
//! The local copies only tell which objects to look at. Each deletion compares in the store that it is right.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedSender};
use futures::stream::{BoxStream, SelectAll, select};
use parking_lot::Mutex;

use super::Action;
use super::reports::Chore;
use super::runner::Runner;
use super::source::{self, SourceMessage};
use crate::client::Client;
use crate::error::Error;
use crate::reflector::Change;
use crate::reflector::shared::SharedReflector;
use crate::resource::{KeyLayout, KeyRole, ObjectRef, Resource, Resources, Stored};

/// Deletions are small, and the store writes those together that arrive together.
const CONCURRENCY: usize = 32;

/// The collector of one kind of children.
struct Collector {
    client: Client,
    children: Kind,
    term: Option<i64>,
    owners: Mutex<Owners>,
    /// Takes the triggers of each new kind of owner.
    new_sources: UnboundedSender<BoxStream<'static, OwnerEvent>>,
}

#[derive(Clone)]
struct Kind {
    layout: KeyLayout,
    copy: Arc<SharedReflector>,
}

#[derive(Default)]
struct Owners {
    kinds: HashMap<String, Kind>,
    /// The names of the children, by the spec key of their owner.
    children: HashMap<String, BTreeSet<String>>,
    /// The reverse of `children`.
    of_child: HashMap<String, String>,
}

enum OwnerEvent {
    Listed,
    /// A key of the owner with this spec key was deleted.
    Deleted(String),
}

/// `copy` has the keys of `resources`. Of all collectors for one copy, one works at a time.
pub(super) fn for_kind<R: Resource>(resources: &Resources<R>, copy: Arc<SharedReflector>) -> Chore {
    let counted = copy.collectors.add();
    let client = resources.client.clone();
    let children = Kind {
        layout: resources.key_layout().clone(),
        copy,
    };
    Box::new(move |term| {
        // The chore counts for as long as it exists.
        let _counted = &counted;
        let (client, children) = (client.clone(), children.clone());
        Box::pin(async move {
            let _turn = children.copy.collecting.lock().await;
            let (new_sources, sources) = mpsc::unbounded();
            let collector = Collector {
                client,
                children: children.clone(),
                term,
                owners: Mutex::default(),
                new_sources,
            };
            collector.run(sources).await
        })
    })
}

impl Kind {
    fn find<'a>(&'a self, name: &'a str) -> Stored<'a> {
        let keys = self.copy.cache.read(|keys| self.layout.find(keys, name));
        Stored {
            layout: &self.layout,
            name,
            keys,
        }
    }
}

impl Collector {
    async fn run(
        &self,
        mut new_sources: mpsc::UnboundedReceiver<BoxStream<'static, OwnerEvent>>,
    ) -> Result<(), Error> {
        let copies = [self.children.copy.clone()];
        let own_changes = copies[0]
            .changes
            .subscribe()
            .map(|change| SourceMessage::Names(Vec::from_iter(self.concerned_by(&change))));
        let mut sources = SelectAll::new();
        let owner_events = futures::stream::poll_fn(move |context| {
            while let std::task::Poll::Ready(Some(source)) = new_sources.poll_next_unpin(context) {
                sources.push(source);
            }
            match sources.is_empty() {
                true => std::task::Poll::Pending,
                false => sources.poll_next_unpin(context),
            }
        });
        let owner_changes = owner_events.map(|event| match event {
            OwnerEvent::Listed => SourceMessage::All,
            OwnerEvent::Deleted(key) => SourceMessage::Names(Vec::from_iter(
                self.owners
                    .lock()
                    .children
                    .get(&key)
                    .into_iter()
                    .flatten()
                    .cloned(),
            )),
        });
        let triggers = select(
            select(own_changes, owner_changes),
            source::follow(&copies, self.term),
        );
        let runner = Runner {
            concurrency: CONCURRENCY,
            ..Runner::default()
        };
        runner
            .run(
                triggers,
                copies.len(),
                || self.candidates(),
                |name| self.collect(name),
                std::future::pending(),
            )
            .await
    }

    /// The object that may need work after this change.
    fn concerned_by(&self, change: &Change) -> Option<String> {
        let (Change::Put { now: kv, .. } | Change::Deleted { before: kv }) = change else {
            return None;
        };
        let (role, name) = self.children.layout.parse(&kv.key)?;
        let matters = matches!(change, Change::Deleted { .. })
            || role == KeyRole::Owner
            || self.children.find(name).keys.is_gone();
        matters.then(|| name.to_owned())
    }

    /// The objects that have or had an owner, and those that have a status but no spec.
    fn candidates(&self) -> Vec<Arc<str>> {
        let layout = &self.children.layout;
        let mut names: BTreeSet<Arc<str>> = self
            .owners
            .lock()
            .of_child
            .keys()
            .map(|name| name.as_str().into())
            .collect();
        self.children.copy.cache.read(|keys| {
            let lacks_spec = |name| !keys.contains_key(layout.key(KeyRole::Spec, name).as_bytes());
            let all = keys.keys().filter_map(|key| layout.parse(key));
            let wanted = all.filter(|(role, name)| {
                *role == KeyRole::Owner || (*role == KeyRole::Status && lacks_spec(name))
            });
            names.extend(wanted.map(|(_, name)| name.into()));
        });
        Vec::from_iter(names)
    }

    async fn collect(&self, name: String) -> Action {
        match self.try_collect(&name).await {
            Ok(true) => Action::AwaitChange,
            // A local copy is behind.
            Ok(false) => Action::BackOff,
            Err(error) => {
                let kind = self.children.layout.kind();
                let error = self.client.explain_denial(error, || {
                    format!("write the prefixes '{kind}/' and '{kind}.', and to read the owner")
                });
                tracing::warn!(kind, name, %error, "cannot delete the keys of an object that has ended");
                Action::BackOff
            }
        }
    }

    async fn try_collect(&self, name: &str) -> Result<bool, Error> {
        let child = self.children.find(name);
        let reference = child.keys.live_owner();
        self.owners.lock().set(name, reference.as_ref());
        let Some(reference) = reference else {
            // The status of an object without an owner is left to a controller of its kind.
            let is_ours = |role: &KeyRole| {
                *role == KeyRole::Owner || !self.children.copy.reconcilers.is_zero()
            };
            let has_work = child.keys.leftovers().iter().any(is_ours);
            return Ok(!has_work || child.delete_leftovers(&self.client).await?);
        };
        let owners = self.follow(&reference.kind);
        // If the copy is older than the owner, it will report a deletion later.
        let knows_owner = owners.copy.cache.revision() >= reference.created;
        let owner = owners.find(&reference.name);
        if !knows_owner || owner.keys.has_object(reference.created) {
            return Ok(true);
        }
        child
            .delete_orphan(&self.client, &owner, reference.created)
            .await
    }

    /// The local copy of a kind of owners. Its reflector logs why it cannot read them, and retries.
    fn follow(&self, kind: &str) -> Kind {
        let start = || {
            let layout = KeyLayout::of(kind);
            let (from, to) = layout.range();
            let copy = self.client.reflect_range(from, to).share();
            let kind = Kind {
                layout: layout.clone(),
                copy,
            };
            let deletions = kind.copy.changes.subscribe().filter_map(move |change| {
                let name = match &change {
                    Change::Deleted { before } => layout.parse(&before.key).map(|(_, name)| name),
                    _ => None,
                };
                std::future::ready(
                    name.map(|name| OwnerEvent::Deleted(layout.key(KeyRole::Spec, name))),
                )
            });
            let lists = kind
                .copy
                .follow(self.term)
                .filter_map(|list| std::future::ready(list.is_ok().then_some(OwnerEvent::Listed)));
            // The receiver lives as long as the loop that calls this function.
            let _ = self
                .new_sources
                .unbounded_send(select(deletions, lists).boxed());
            kind
        };
        self.owners
            .lock()
            .kinds
            .entry(kind.to_owned())
            .or_insert_with(start)
            .clone()
    }
}

impl Owners {
    fn set(&mut self, child: &str, owner: Option<&ObjectRef>) {
        if let Some(old) = self.of_child.remove(child)
            && let Some(siblings) = self.children.get_mut(&old)
        {
            siblings.remove(child);
            if siblings.is_empty() {
                self.children.remove(&old);
            }
        }
        if let Some(owner) = owner {
            let key = KeyLayout::of(&owner.kind).key(KeyRole::Spec, &owner.name);
            self.children
                .entry(key.clone())
                .or_default()
                .insert(child.to_owned());
            self.of_child.insert(child.to_owned(), key);
        }
    }
}
