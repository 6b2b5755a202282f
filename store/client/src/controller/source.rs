//! The sources of triggers: the controller's own objects, other watched keys, and streams of the user.

use std::sync::Arc;

use futures::stream::{BoxStream, SelectAll, select, select_all};
use futures::{Stream, StreamExt};
use mainstay_proto::mvccpb::KeyValue;
use tokio_stream::wrappers::WatchStream;

use super::Objects;
use super::changes::{ObjectChange, Predicate};
use crate::error::Error;
use crate::reflector::Change;
use crate::reflector::shared::SharedReflector;
use crate::resource::{Object, Resource};
use crate::tasks::contain;

/// A message from a source.
#[derive(Debug)]
pub(crate) enum SourceMessage {
    /// The names of the objects to reconcile.
    Names(Vec<String>),
    /// Reconcile all objects.
    All,
    /// The local copy with this index was listed. Changes may have been missed before, so this triggers all objects.
    Synced(usize),
    /// Why the local copy with this index stands still, or `None` when it follows again.
    Outage(usize, Option<String>),
    Failed(Error),
}

pub(super) type Messages = BoxStream<'static, SourceMessage>;

/// Opens a stream of triggers. A controller opens it each time it becomes the leader.
pub(super) type Source = Box<dyn Fn() -> Messages + Send + Sync>;

/// Follows the copies, and reports their lists and their failures.
pub(super) fn follow(copies: &[Arc<SharedReflector>], term: Option<i64>) -> SelectAll<Messages> {
    let one = |(index, copy): (usize, &Arc<SharedReflector>)| {
        let lists = copy.follow(term).map(move |list| {
            list.map_or_else(SourceMessage::Failed, |()| SourceMessage::Synced(index))
        });
        let outages = WatchStream::new(copy.cache.failure.clone())
            .map(move |failure| SourceMessage::Outage(index, failure));
        select(lists, outages).boxed()
    };
    select_all(copies.iter().enumerate().map(one))
}

/// If `names_of` panics, nobody knows which objects the change concerns, so all are reconciled.
fn triggers<T>(
    changes: impl Stream<Item = T> + Send + 'static,
    names_of: impl Fn(T) -> Vec<String> + Send + 'static,
) -> Messages {
    let message = move |change| match contain(|| names_of(change)) {
        Ok(names) => SourceMessage::Names(names),
        Err(error) => {
            tracing::error!(error, "a filter or the function of a watch has failed");
            SourceMessage::All
        }
    };
    changes.map(message).boxed()
}

/// Calls `names_of` for the old and the new value of each key.
pub(super) fn of_keys(
    copy: Arc<SharedReflector>,
    names_of: impl Fn(&KeyValue) -> Vec<String> + Send + Sync + 'static,
) -> Source {
    let names_of = Arc::new(names_of);
    Box::new(move || {
        let names_of = names_of.clone();
        triggers(copy.changes.subscribe(), move |change| match change {
            Change::Put { now, before } => [Some(now), before]
                .iter()
                .flatten()
                .flat_map(|kv| names_of(kv))
                .collect(),
            Change::Deleted { before } => names_of(&before),
            Change::Synced { .. } => Vec::new(),
        })
    })
}

/// Calls `names_of` for the old and the new version of each object whose change passes the filters.
pub(super) fn of_objects<R: Resource, I: IntoIterator<Item = String>>(
    objects: Objects<R>,
    filters: Vec<Predicate<ObjectChange<R>>>,
    names_of: impl Fn(&Object<R>) -> I + Send + Sync + 'static,
) -> Source {
    of_changes(objects, move |change| {
        match filters.iter().all(|keep| keep(change)) {
            true => [&change.now, &change.before]
                .into_iter()
                .flatten()
                .flat_map(|object| names_of(object))
                .collect(),
            false => Vec::new(),
        }
    })
}

/// Triggers the changed object itself. No filter keeps it from reporting an error or from running its finalizers.
pub(super) fn of_own_objects<R: Resource>(
    objects: Objects<R>,
    filters: Vec<Predicate<ObjectChange<R>>>,
    on_status: bool,
) -> Source {
    of_changes(objects, move |change| {
        let is_being_deleted = change
            .now
            .as_ref()
            .is_some_and(|object| object.is_being_deleted());
        let passes = || is_being_deleted || filters.iter().all(|keep| keep(change));
        let is_trigger =
            change.has_other_error || ((on_status || change.changes_wish()) && passes());
        Vec::from_iter(is_trigger.then(|| change.name.to_string()))
    })
}

pub(super) fn of_changes<R: Resource>(
    objects: Objects<R>,
    names_of: impl Fn(&ObjectChange<R>) -> Vec<String> + Send + Sync + 'static,
) -> Source {
    let names_of = Arc::new(names_of);
    Box::new(move || {
        let names_of = names_of.clone();
        triggers(objects.view.changes.subscribe(), move |change| {
            names_of(&change)
        })
    })
}
