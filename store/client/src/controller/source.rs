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

/// If `message` panics, nobody knows which objects the change concerns, so all are reconciled.
fn triggers<T>(
    watched: &'static str,
    changes: impl Stream<Item = T> + Send + 'static,
    message: impl Fn(T) -> SourceMessage + Send + 'static,
) -> Messages {
    let contained = move |change| {
        contain(|| message(change)).unwrap_or_else(|error| {
            tracing::error!(
                watched,
                error,
                "a filter or the function of a watch has failed"
            );
            SourceMessage::All
        })
    };
    changes.map(contained).boxed()
}

/// Calls `names_of` for the old and the new value of each key.
pub(super) fn of_keys(
    copy: Arc<SharedReflector>,
    names_of: impl Fn(&KeyValue) -> Vec<String> + Send + Sync + 'static,
) -> Source {
    let names_of = Arc::new(names_of);
    Box::new(move || {
        let names_of = names_of.clone();
        triggers("keys", copy.changes.subscribe(), move |change| {
            let values = match change {
                Change::Put { now, before } => [Some(now), before],
                Change::Deleted { before } => [None, Some(before)],
                Change::Synced { .. } => [None, None],
            };
            SourceMessage::Names(
                values
                    .iter()
                    .flatten()
                    .flat_map(|kv| names_of(kv))
                    .collect(),
            )
        })
    })
}

/// Calls `message` for each change that passes the filters.
pub(super) fn of_objects<R: Resource>(
    objects: Objects<R>,
    filters: Vec<Predicate<ObjectChange<R>>>,
    message: impl Fn(&ObjectChange<R>) -> SourceMessage + Send + Sync + 'static,
) -> Source {
    let message =
        Arc::new(
            move |change: ObjectChange<R>| match filters.iter().all(|keep| keep(&change)) {
                true => message(&change),
                false => SourceMessage::Names(Vec::new()),
            },
        );
    Box::new(move || {
        let message = message.clone();
        triggers(R::KIND, objects.view.changes.subscribe(), move |change| {
            message(change)
        })
    })
}

/// Calls `names_of` for the old and the new version of the object.
pub(super) fn of_both_versions<R: Resource, I: IntoIterator<Item = String>>(
    change: &ObjectChange<R>,
    names_of: impl Fn(&Object<R>) -> I,
) -> SourceMessage {
    let versions = [&change.now, &change.before].into_iter().flatten();
    SourceMessage::Names(versions.flat_map(|object| names_of(object)).collect())
}

/// Triggers the changed object itself if `is_trigger` says so.
pub(super) fn of_itself<R: Resource>(
    objects: Objects<R>,
    is_trigger: impl Fn(&ObjectChange<R>) -> bool + Send + Sync + 'static,
) -> Source {
    of_objects(objects, vec![Box::new(is_trigger)], |change| {
        SourceMessage::Names(vec![change.name.to_string()])
    })
}

/// No filter keeps an object from reporting an error or from running its finalizers.
pub(super) fn of_own_objects<R: Resource>(
    objects: Objects<R>,
    filters: Vec<Predicate<ObjectChange<R>>>,
    on_status: bool,
) -> Source {
    of_itself(objects, move |change| {
        let is_being_deleted = change
            .now
            .as_ref()
            .is_some_and(|object| object.is_being_deleted());
        let passes = || is_being_deleted || filters.iter().all(|keep| keep(change));
        change.has_other_error || ((on_status || change.changes_more_than_status()) && passes())
    })
}
