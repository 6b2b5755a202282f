//! The reconcile loop: whenever an object has changed, a function compares the object's spec with the
//! actual state and corrects the difference.
//!
//! The terms are those of kube-rs and controller-runtime. A *trigger* is the name of an object that may
//! need a reconcile. The *queue* contains each name once and never returns a name that is being
//! reconciled. The reconcile function does not learn which event triggered it: it must work from the
//! state of the object alone.
//!
//! A [`Controller`] reconciles one kind. A [`Manager`] runs several as one service, with shared [caches](Objects) and [indexes](Index).
//!
//! ```no_run
#![doc = include_str!("../examples/replicas.rs")]
//! ```

mod changes;
mod collector;
mod health;
#[cfg(feature = "http")]
mod http;
mod index;
mod leader_election;
mod manager;
mod metrics;
mod objects;
mod queue;
mod reconciler;
mod reports;
mod run;
mod runner;
pub(crate) mod signals;
mod source;
mod sweep;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use mainstay_proto::mvccpb::KeyValue;

use crate::error::Error;
use crate::reflector::Reflector;
use crate::reflector::shared::{Counted, SharedReflector};
use crate::resource::{Object, Resource, Resources};
use changes::Predicate;
pub use changes::{Changes, ObjectChange};
pub use health::Health;
pub use index::Index;
pub use leader_election::LeaderElection;
pub use manager::Manager;
pub use metrics::{Metrics, NotReady};
pub use objects::Objects;
pub use queue::{Limits, Next, Queue};
use reports::Chore;
use run::AfterLoss;
use runner::Runner;
use source::{Messages, Source, SourceMessage};

/// When to reconcile an object again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// After its next change.
    AwaitChange,
    /// After this time, or after its next change if that is earlier.
    RequeueAfter(Duration),
    /// After a back-off that grows with each consecutive failure.
    BackOff,
}

/// The usual error policy: retry each failed reconcile after a back-off.
pub fn back_off<R: Resource, E, X>(
    _object: Arc<Object<R>>,
    _error: &E,
    _context: Arc<X>,
) -> Action {
    Action::BackOff
}

/// Runs a reconcile function for the objects of one kind.
///
/// The controllers of a process share one watch and one cache for each kind or prefix, if they use clones of one client.
#[must_use]
pub struct Controller<R: Resource> {
    name: String,
    resources: Resources<R>,
    objects: Objects<R>,
    /// The local copies that a reconcile may read.
    copies: Vec<Arc<SharedReflector>>,
    sources: Vec<Source>,
    outside: Vec<Messages>,
    chores: Vec<Chore>,
    filters: Vec<Predicate<ObjectChange<R>>>,
    selectors: Vec<Predicate<Object<R>>>,
    on_status: bool,
    /// How often the functions of [`Controller::watches_objects`] were called.
    lookups: Arc<AtomicU64>,
    timeout: Option<Duration>,
    runner: Runner,
    stop: BoxFuture<'static, ()>,
    leader_election: Option<LeaderElection>,
    _reconciles_kind: Counted,
}

/// Adds `copy` unless the list has it, and returns it.
fn add_copy(
    copies: &mut Vec<Arc<SharedReflector>>,
    copy: Arc<SharedReflector>,
) -> Arc<SharedReflector> {
    if !copies.iter().any(|known| Arc::ptr_eq(known, &copy)) {
        copies.push(copy.clone());
    }
    copy
}

impl<R: Resource> Controller<R> {
    /// Reconciles each object at the start, and again when its spec or its finalizers change, but not when its status changes.
    /// It also reconciles each object after it has missed events of any watched key.
    pub fn new(resources: Resources<R>) -> Controller<R> {
        let copy = resources.reflect().share();
        Controller {
            name: R::KIND.to_owned(),
            objects: Objects::of(copy.cache.clone()),
            _reconciles_kind: copy.reconcilers.add(),
            chores: vec![collector::for_kind(&resources, copy.clone())],
            copies: vec![copy],
            resources,
            sources: Vec::new(),
            outside: Vec::new(),
            filters: Vec::new(),
            selectors: Vec::new(),
            on_status: false,
            lookups: Arc::default(),
            timeout: None,
            runner: Runner::default(),
            stop: Box::pin(std::future::pending()),
            leader_election: None,
        }
    }

    /// The name in the metrics of a [`Manager`]. The default is the kind.
    pub fn name(mut self, name: impl Into<String>) -> Controller<R> {
        self.name = name.into();
        self
    }

    /// The cache of the objects. Any task can read it. Without a [`Manager`], it stays empty while this replica waits for the leadership.
    pub fn objects(&self) -> Objects<R> {
        self.objects.clone()
    }

    /// Also watches `children`, objects of another kind. When a child changes, the controller calls the function
    /// `owner` with the child. The function returns the name of the object to reconcile. If a child gets another owner, both
    /// owners are reconciled.
    ///
    /// The controller deletes a child after its owner only if the child was made by [`Resources::create_owned`]. For such children,
    /// the function is [`Object::owner_name`].
    pub fn owns<C: Resource>(
        mut self,
        children: &Resources<C>,
        owner: impl Fn(&Object<C>) -> Option<String> + Send + Sync + 'static,
    ) -> Controller<R> {
        self.chores
            .push(collector::for_kind(children, children.reflect().share()));
        self.add_watch(children.changes(), move |change| {
            source::of_both_versions(change, &owner)
        })
    }

    /// Also watches objects of another kind: `&resources`, or `resources.changes().filter(…)`. When one of them changes, the controller
    /// calls the function `triggers` once for the old version and once for the new one. The function returns the names of the objects to
    /// reconcile, such as [`Index::names`].
    ///
    /// An index lacks what a running reconcile is about to write. So a reconcile runs again if it has written an object of the
    /// controller's kind while such a change arrived.
    pub fn watches_objects<C: Resource, I: IntoIterator<Item = String>>(
        self,
        changes: impl Into<Changes<C>>,
        triggers: impl Fn(&Object<C>) -> I + Send + Sync + 'static,
    ) -> Controller<R> {
        let lookups = self.lookups.clone();
        self.add_watch(changes.into(), move |change| {
            lookups.fetch_add(1, Ordering::Relaxed);
            source::of_both_versions(change, &triggers)
        })
    }

    /// Like [`Controller::watches_objects`], but each change triggers all objects.
    pub fn watches_all<C: Resource>(self, changes: impl Into<Changes<C>>) -> Controller<R> {
        self.add_watch(changes.into(), |_| SourceMessage::All)
    }

    fn add_watch<C: Resource>(
        mut self,
        Changes { resources, filters }: Changes<C>,
        message: impl Fn(&ObjectChange<C>) -> SourceMessage + Send + Sync + 'static,
    ) -> Controller<R> {
        let copy = add_copy(&mut self.copies, resources.reflect().share());
        let objects = Objects::of(copy.cache.clone());
        self.sources
            .push(source::of_objects(objects.clone(), filters, message));
        self.chores
            .push(reports::for_watched_kind(resources, objects, copy));
        self
    }

    /// Also watches other keys. When a key changes, the controller calls the function `triggers` once for the
    /// old value and once for the new one. The function returns the names of the objects to reconcile.
    pub fn watches(
        mut self,
        keys: Reflector,
        triggers: impl Fn(&KeyValue) -> Vec<String> + Send + Sync + 'static,
    ) -> Controller<R> {
        let copy = add_copy(&mut self.copies, keys.share());
        self.sources.push(source::of_keys(copy, triggers));
        self
    }

    /// Also reconciles each object whose name comes from this stream, such as the receiver of `futures::channel::mpsc`. Use it for
    /// changes outside of the store. The controller outlives the stream, and reads it only while this replica leads.
    pub fn reconcile_on(
        mut self,
        names: impl Stream<Item = String> + Send + 'static,
    ) -> Controller<R> {
        self.outside
            .push(names.map(|name| SourceMessage::Names(vec![name])).boxed());
        self
    }

    /// Like [`Controller::reconcile_on`], but each item triggers all objects.
    pub fn reconcile_all_on(mut self, triggers: impl Stream + Send + 'static) -> Controller<R> {
        self.outside
            .push(triggers.map(|_| SourceMessage::All).boxed());
        self
    }

    /// Ignores the changes of the controller's own objects for which `keep` is false, such as `|change| change.differs(|site| site.spec.port)`.
    /// The controller still reconciles each object at its start, and each object that is being deleted.
    pub fn filter(
        mut self,
        keep: impl Fn(&ObjectChange<R>) -> bool + Send + Sync + 'static,
    ) -> Controller<R> {
        self.filters.push(Box::new(keep));
        self
    }

    /// Reconciles only the objects for which `select` is true, whatever has triggered them. Use it to divide objects among processes.
    /// An object that has left the selection is judged by the spec that its finalizer has saved once it is deleted, so its cleanup still runs.
    pub fn only(
        mut self,
        select: impl Fn(&Object<R>) -> bool + Send + Sync + 'static,
    ) -> Controller<R> {
        self.selectors.push(Box::new(select));
        self
    }

    /// Waits this long after a trigger, so that the triggers within that time cause one reconcile.
    pub fn debounce(mut self, wait: Duration) -> Controller<R> {
        self.runner.debounce = wait;
        self
    }

    /// Also reconciles an object when its status changes. By default status changes are ignored, because
    /// the controller itself writes them.
    pub fn reconcile_on_status(mut self) -> Controller<R> {
        self.on_status = true;
        self
    }

    /// Sets the back-off and the rate limit.
    pub fn limits(mut self, limits: Limits) -> Controller<R> {
        self.runner.limits = limits;
        self
    }

    /// How many objects are reconciled in parallel. The default is 8.
    pub fn concurrency(mut self, objects: usize) -> Controller<R> {
        self.runner.concurrency = objects.max(1);
        self
    }

    /// Cancels a reconcile after this time, and retries it after a back-off. By default, a reconcile may take any time. After each
    /// minute it causes a warning, and the metric `longest_running_seconds` shows its age.
    pub fn timeout(mut self, limit: Duration) -> Controller<R> {
        self.timeout = Some(limit);
        self
    }

    /// Where the controller reports its metrics and its readiness.
    pub fn metrics(mut self, metrics: Metrics) -> Controller<R> {
        self.runner.metrics = metrics;
        self
    }

    /// Shuts down when `stop` completes: starts no new reconcile and gives the running ones 30 seconds.
    pub fn until(mut self, stop: impl Future<Output = ()> + Send + 'static) -> Controller<R> {
        self.stop = Box::pin(stop);
        self
    }

    /// Shuts down at SIGTERM or Ctrl-C. The controller installs handlers for these signals when it starts to
    /// run. From then on the signals do not end the process directly, not even after the controller has stopped.
    pub fn until_signal(self) -> Controller<R> {
        self.until(signals::wait_for_signal())
    }

    /// Reconciles only while this replica is the leader.
    pub fn leader_election(mut self, election: LeaderElection) -> Controller<R> {
        self.leader_election = Some(election);
        self
    }

    /// Runs until shutdown. If `reconcile` fails, `error_policy` decides when to retry. After a panic in either, the
    /// object is retried after a back-off.
    ///
    /// If a spec cannot be decoded, the controller writes the error into the status key, and reconciles the object with its
    /// [last good spec](Object::spec_error).
    ///
    /// # Errors
    /// [`Error::Refused`] if the user has no permission to read the watched keys. With leader election,
    /// [`Error::LeaseLost`] if this replica loses the leadership: exit, or use a [`Manager`]. During other outages it retries,
    /// and is [not ready](Metrics::readiness).
    pub async fn run<X, F, E>(
        self,
        reconcile: impl Fn(Arc<Object<R>>, Arc<X>) -> F + Send + Sync,
        error_policy: impl Fn(Arc<Object<R>>, &E, Arc<X>) -> Action + Send + Sync,
        context: Arc<X>,
    ) -> Result<(), Error>
    where
        X: Send + Sync,
        F: Future<Output = Result<Action, E>> + Send,
        E: std::fmt::Display + Send,
    {
        self.run_with(reconcile, error_policy, context, AfterLoss::Return)
            .await
    }
}
