//! The sources of triggers: the controller's own objects, and other watched keys.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll, select_all};
use mainstay_proto::mvccpb::KeyValue;
use tokio_stream::wrappers::WatchStream;

use crate::error::Error;
use crate::reflector::{Change, Reflector};
use crate::resource::{KeyLayout, KeyRole};

/// Returns the names of the objects to reconcile when a key changes.
pub(super) type Mapper = Arc<dyn Fn(&KeyValue) -> Vec<String> + Send + Sync>;

/// A message from a source.
#[derive(Debug)]
pub(crate) enum SourceMessage {
    /// The names of the objects to reconcile.
    Names(Vec<String>),
    /// The local copy of a source is complete. The number is the index of the source.
    Synced(usize),
    /// Why the source with this index retries, or `None` when it works again.
    Outage(usize, Option<String>),
    Failed(Error),
}

/// All sources of one controller.
pub(super) struct Sources {
    own_objects: Reflector,
    layout: KeyLayout,
    trigger_roles: Vec<KeyRole>,
    other_sources: Vec<(Mapper, Reflector)>,
    pub(super) outside: Vec<BoxStream<'static, SourceMessage>>,
}

impl Sources {
    pub(super) fn new(own_objects: Reflector, layout: KeyLayout) -> Sources {
        Sources {
            own_objects,
            layout,
            trigger_roles: vec![KeyRole::Spec, KeyRole::Finalizers],
            other_sources: Vec::new(),
            outside: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, mapper: Mapper, keys: Reflector) {
        self.other_sources.push((mapper, keys));
    }

    pub(super) fn trigger_on(&mut self, roles: impl IntoIterator<Item = KeyRole>) {
        self.trigger_roles = roles.into_iter().collect();
    }
}

/// The sources that the loop of a controller reads. This is a trait so that tests can replace the sources and send their
/// own messages.
pub(crate) trait Triggers {
    /// The number of sources. Each of them must send `SourceMessage::Synced` before the first reconcile starts.
    fn source_count(&self) -> usize;
    fn stream(self) -> SelectAll<BoxStream<'static, SourceMessage>>;
}

impl Triggers for Sources {
    fn source_count(&self) -> usize {
        1 + self.other_sources.len()
    }

    fn stream(self) -> SelectAll<BoxStream<'static, SourceMessage>> {
        let (layout, trigger_roles, cache) =
            (self.layout, self.trigger_roles, self.own_objects.cache());
        let own_mapper: Mapper = Arc::new(move |kv| {
            let Some((role, name)) = layout.parse(&kv.key) else {
                return Vec::new();
            };
            let exists = |role| cache.get(layout.key(role, name)).is_some();
            // Also trigger for a status key whose object does not exist, so that the controller deletes that key.
            let is_trigger = trigger_roles.contains(&role)
                || !(exists(KeyRole::Spec) || exists(KeyRole::Finalizers));
            Vec::from_iter(is_trigger.then(|| name.to_owned()))
        });
        let mut streams = vec![stream(0, own_mapper, self.own_objects)];
        for (index, (mapper, keys)) in self.other_sources.into_iter().enumerate() {
            streams.push(stream(index + 1, mapper, keys));
        }
        select_all(streams.into_iter().chain(self.outside))
    }
}

fn stream(index: usize, mapper: Mapper, keys: Reflector) -> BoxStream<'static, SourceMessage> {
    let outages = WatchStream::from_changes(keys.cache().failure)
        .map(move |failure| SourceMessage::Outage(index, failure));
    let changes = keys.into_stream().map(move |change| match change {
        Ok(Change::Synced { .. }) => SourceMessage::Synced(index),
        Ok(Change::Put { now, before }) => {
            let mut names = mapper(&now);
            if let Some(before) = before {
                names.extend(mapper(&before));
            }
            names.sort_unstable();
            names.dedup();
            SourceMessage::Names(names)
        }
        Ok(Change::Deleted { before }) => SourceMessage::Names(mapper(&before)),
        Err(error) => SourceMessage::Failed(error),
    });
    futures::stream::select(changes, outages).boxed()
}
