//! The reconcile loop: whenever an object has changed, a function compares the object's spec with the
//! actual state and corrects the difference.
//!
//! The terms are those of kube-rs and controller-runtime. A *trigger* is the name of an object that may
//! need a reconcile. The *queue* contains each name once and never returns a name that is being
//! reconciled. The reconcile function does not learn which event triggered it: it must work from the
//! state of the object alone.
//!
//! ```no_run
#![doc = include_str!("../examples/replicas.rs")]
//! ```

mod leader_election;
mod metrics;
mod objects;
mod queue;
mod runner;
mod signals;
mod source;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use mainstay_proto::mvccpb::KeyValue;
use tracing::Instrument;

use crate::error::Error;
use crate::reflector::Reflector;
use crate::resource::{KeyRole, Object, Resource, Resources, own_writes};
pub use leader_election::LeaderElection;
pub use metrics::{Metrics, NotReady};
pub use objects::Objects;
pub use queue::{Limits, Next, Queue};
use runner::Runner;
use source::{SourceMessage, Sources};

/// The default of [`Controller::concurrency`].
const CONCURRENCY: usize = 8;
/// How long a controller waits for running reconciles at shutdown.
const GRACE: Duration = Duration::from_secs(30);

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

/// Runs a reconcile function for the objects of one kind.
#[must_use]
pub struct Controller<R: Resource> {
    resources: Resources<R>,
    objects: Objects<R>,
    sources: Sources,
    limits: Limits,
    concurrency: usize,
    debounce: Duration,
    metrics: Metrics,
    stop: BoxFuture<'static, ()>,
    leader_election: Option<LeaderElection>,
}

impl<R: Resource> Controller<R> {
    /// Reconciles an object when its spec or its finalizers change, but not when its status changes.
    pub fn new(resources: Resources<R>) -> Controller<R> {
        let reflector = resources.reflect();
        let objects = Objects::new(reflector.cache(), resources.key_layout().clone());
        Controller {
            sources: Sources::new(reflector, resources.key_layout().clone()),
            resources,
            objects,
            limits: Limits::default(),
            concurrency: CONCURRENCY,
            debounce: Duration::ZERO,
            metrics: Metrics::default(),
            stop: Box::pin(std::future::pending()),
            leader_election: None,
        }
    }

    /// The local copy of the objects. Any task can read it. It stays empty while this replica waits for the leadership; for a copy
    /// on each replica, use [`Resources::reflect`].
    pub fn objects(&self) -> Objects<R> {
        self.objects.clone()
    }

    /// Also watches `children`, objects of another kind. When a child changes, the controller calls the function
    /// `owner` with the child. The function returns the name of the object to reconcile. If a child gets another owner, both
    /// owners are reconciled. Children are not deleted with their owner: do that in a finalizer.
    pub fn owns<C: Resource>(
        self,
        children: &Resources<C>,
        owner: impl Fn(&Object<C>) -> Option<String> + Send + Sync + 'static,
    ) -> Controller<R> {
        let reflector = children.reflect();
        let child_objects = Objects::<C>::new(reflector.cache(), children.key_layout().clone());
        let layout = children.key_layout().clone();
        self.watches(reflector, move |kv| {
            let Some((_, name)) = layout.parse(&kv.key) else {
                return Vec::new();
            };
            // `kv` can be an old value: the child may have been deleted, or it may have another owner now.
            let versions = [
                child_objects.get(name),
                child_objects.decode_single_key(name, kv),
            ];
            versions
                .iter()
                .flatten()
                .filter_map(|child| owner(child))
                .collect()
        })
    }

    /// Also watches other keys. When a key changes, the controller calls the function `triggers` once for the
    /// old value and once for the new one. The function returns the names of the objects to reconcile.
    pub fn watches(
        mut self,
        keys: Reflector,
        triggers: impl Fn(&KeyValue) -> Vec<String> + Send + Sync + 'static,
    ) -> Controller<R> {
        self.sources.add(Arc::new(triggers), keys);
        self
    }

    /// Also reconciles each object whose name comes from this stream, such as the receiver of `futures::channel::mpsc`. Use it for
    /// changes outside of the store. The controller outlives the stream, and reads it only while this replica leads.
    pub fn reconcile_on(
        mut self,
        names: impl Stream<Item = String> + Send + 'static,
    ) -> Controller<R> {
        self.sources
            .outside
            .push(names.map(|name| SourceMessage::Names(vec![name])).boxed());
        self
    }

    /// Like [`Controller::reconcile_on`], but each item triggers all objects.
    pub fn reconcile_all_on(mut self, triggers: impl Stream + Send + 'static) -> Controller<R> {
        let objects = self.objects();
        self.sources.outside.push(
            triggers
                .map(move |_| SourceMessage::Names(Vec::from_iter(objects.names())))
                .boxed(),
        );
        self
    }

    /// Waits this long after a trigger, so that the triggers within that time cause one reconcile.
    pub fn debounce(mut self, wait: Duration) -> Controller<R> {
        self.debounce = wait;
        self
    }

    /// Also reconciles an object when its status changes. By default status changes are ignored, because
    /// the controller itself writes them.
    pub fn reconcile_on_status(mut self) -> Controller<R> {
        self.sources
            .trigger_on([KeyRole::Spec, KeyRole::Finalizers, KeyRole::Status]);
        self
    }

    /// Sets the back-off and the rate limit.
    pub fn limits(mut self, limits: Limits) -> Controller<R> {
        self.limits = limits;
        self
    }

    /// How many objects are reconciled in parallel. The default is 8.
    pub fn concurrency(mut self, objects: usize) -> Controller<R> {
        self.concurrency = objects.max(1);
        self
    }

    /// Where the controller reports its metrics and its readiness.
    pub fn metrics(mut self, metrics: Metrics) -> Controller<R> {
        self.metrics = metrics;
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

    /// Runs until shutdown. If `reconcile` fails, `error_policy` decides when to retry. A panic in either ends the controller.
    ///
    /// # Errors
    /// [`Error::Refused`] if the user has no permission to read the watched keys. With leader election,
    /// [`Error::LeaseLost`] if this replica loses the leadership: exit, or run a new controller. During other outages it retries,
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
        let (objects, metrics) = (self.objects, self.metrics);
        let resources = self.resources;
        let reconcile_by_name = |name: String| {
            let object = objects.lookup(&name);
            let (context, metrics, resources) =
                (context.clone(), metrics.clone(), resources.clone());
            let (reconcile, error_policy) = (&reconcile, &error_policy);
            let cache = &objects.cache;
            async move {
                match object {
                    objects::Lookup::Found(object) => {
                        let started = std::time::Instant::now();
                        let span = tracing::info_span!(
                            "reconcile",
                            kind = R::KIND,
                            name,
                            generation = object.generation
                        );
                        let future = reconcile(object.clone(), context.clone());
                        let result =
                            own_writes::settle(&resources, cache, future.instrument(span)).await;
                        metrics.record_reconcile(started.elapsed(), result.is_ok());
                        match result {
                            Ok(action) => action,
                            Err(error) => {
                                tracing::warn!(kind = R::KIND, name, %error, "reconcile failed");
                                error_policy(object, &error, context)
                            }
                        }
                    }
                    objects::Lookup::OrphanedStatus(revision) => {
                        match resources.delete_orphaned_status(&name, revision).await {
                            Ok(()) => Action::AwaitChange,
                            Err(error) => {
                                tracing::warn!(kind = R::KIND, name, %error, "cannot delete the status of a deleted object");
                                Action::BackOff
                            }
                        }
                    }
                    objects::Lookup::Missing => Action::AwaitChange,
                    objects::Lookup::Unreadable(error) => {
                        tracing::warn!(kind = R::KIND, name, %error, "object cannot be read");
                        metrics.record_unreadable();
                        Action::AwaitChange
                    }
                }
            }
        };
        let runner = Runner {
            triggers: self.sources,
            queue: Queue::new(self.limits),
            concurrency: self.concurrency,
            debounce: self.debounce,
            grace: GRACE,
            metrics: &metrics,
            reconcile: reconcile_by_name,
        };
        match self.leader_election {
            None => runner.run(self.stop).await,
            Some(election) => leader_election::run(election, runner, self.stop).await,
        }
    }
}
