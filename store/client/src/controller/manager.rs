//! Runs several controllers as one service.

use std::panic::resume_unwind;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
#[cfg(feature = "http")]
use prometheus_client::registry::Registry;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::health::Health;
use super::reports::Chore;
use super::run::{AfterLoss, Stop};
use super::runner::CopyStates;
use super::source::{self, SourceMessage};
use super::{Action, Controller, LeaderElection, NotReady, Objects, add_copy, reports, signals};
use crate::error::Error;
use crate::fence;
use crate::reflector::shared::SharedReflector;
use crate::resource::{Object, Resource, Resources};

/// What the manager gives each controller when it starts.
struct Shared {
    copies: Vec<Arc<SharedReflector>>,
    chores: Vec<Chore>,
    election: Option<LeaderElection>,
    stop: Stop,
}

type Start = Box<dyn FnOnce(Shared) -> BoxFuture<'static, Result<(), Error>> + Send>;

/// Runs several controllers under one election, with one watch and one cache for each kind or prefix.
///
/// The caches follow the store on every replica. No reconcile starts before all caches are complete, and have all writes of the previous
/// leader. If this replica loses the leadership, its reconciles are cancelled, and it enters the election again.
///
/// ```no_run
#[doc = include_str!("../../examples/manager.rs")]
/// ```
#[must_use]
pub struct Manager {
    controllers: Vec<Start>,
    copies: Vec<Arc<SharedReflector>>,
    chores: Vec<Chore>,
    election: Option<LeaderElection>,
    stop: BoxFuture<'static, ()>,
    health: Health,
    server: Option<BoxFuture<'static, ()>>,
}

impl Default for Manager {
    fn default() -> Manager {
        Manager::new()
    }
}

impl Manager {
    pub fn new() -> Manager {
        Manager {
            controllers: Vec::new(),
            copies: Vec::new(),
            chores: Vec::new(),
            election: None,
            stop: Box::pin(std::future::pending()),
            health: Health::new(),
            server: None,
        }
    }

    /// Reconciles only while this replica is the leader. A controller with an election of its own keeps that one.
    pub fn leader_election(self, election: LeaderElection) -> Manager {
        Manager {
            election: Some(election),
            ..self
        }
    }

    /// Shuts down when `stop` completes: starts no new reconcile, gives the running ones 30 seconds, and then resigns.
    pub fn until(self, stop: impl Future<Output = ()> + Send + 'static) -> Manager {
        Manager {
            stop: Box::pin(stop),
            ..self
        }
    }

    /// Shuts down at SIGTERM or Ctrl-C, like [`Controller::until_signal`].
    pub fn until_signal(self) -> Manager {
        self.until(signals::wait_for_signal())
    }

    /// Serves `/readyz`, `/healthz` and `/metrics` while the manager runs. `/readyz` responds with 503 and the reason while the manager
    /// is not [ready](Health::readiness). `/healthz` always responds with 200. This method needs the Cargo feature `http`.
    #[cfg(feature = "http")]
    pub fn serve(self, listener: tokio::net::TcpListener) -> Manager {
        self.serve_with(listener, Registry::default())
    }

    /// Like [`Manager::serve`], and `/metrics` also has your own metrics.
    #[cfg(feature = "http")]
    pub fn serve_with(self, listener: tokio::net::TcpListener, mut registry: Registry) -> Manager {
        self.health.register(&mut registry);
        Manager {
            server: Some(Box::pin(super::http::serve(
                listener,
                self.health(),
                registry,
            ))),
            ..self
        }
    }

    /// The readiness and the metrics, for an HTTP server of your own. They include the controllers that you add later.
    pub fn health(&self) -> Health {
        self.health.clone()
    }

    /// The cache of this kind, which the controllers share. It is empty until the manager runs: outside of a reconcile, wait for
    /// [`Objects::synced`].
    pub fn objects<R: Resource>(&mut self, resources: &Resources<R>) -> Objects<R> {
        let copy = add_copy(&mut self.copies, resources.reflect().share());
        let objects = Objects::of(copy.cache.clone());
        self.chores.push(reports::for_watched_kind(
            resources.clone(),
            objects.clone(),
            copy,
        ));
        objects
    }

    /// Adds a controller. The arguments are those of [`Controller::run`].
    pub fn add<R, X, F, E>(
        &mut self,
        mut controller: Controller<R>,
        reconcile: impl Fn(Arc<Object<R>>, Arc<X>) -> F + Send + Sync + 'static,
        error_policy: impl Fn(Arc<Object<R>>, &E, Arc<X>) -> Action + Send + Sync + 'static,
        context: Arc<X>,
    ) where
        R: Resource,
        X: Send + Sync + 'static,
        F: Future<Output = Result<Action, E>> + Send + 'static,
        E: std::fmt::Display + Send + 'static,
    {
        self.health
            .add(&controller.name, controller.runner.metrics.clone());
        for copy in &controller.copies {
            add_copy(&mut self.copies, copy.clone());
        }
        self.controllers.push(Box::new(move |shared| {
            controller.copies = shared.copies;
            controller.chores.extend(shared.chores);
            controller.leader_election = controller.leader_election.or(shared.election);
            controller.stop = futures::future::select(controller.stop, shared.stop)
                .map(drop)
                .boxed();
            controller
                .run_with(reconcile, error_policy, context, AfterLoss::EnterAgain)
                .boxed()
        }));
    }

    /// Runs until shutdown. Each controller gets a task of its own.
    ///
    /// # Errors
    /// [`Error::Refused`] if the user may not read the watched keys or enter the election. All controllers have then shut down.
    pub async fn run(mut self) -> Result<(), Error> {
        let (stop_controllers, stopped) = oneshot::channel::<()>();
        let stop = stopped.map(drop).boxed().shared();
        let mut copies = source::follow(&self.copies, None);
        let mut controllers = JoinSet::new();
        for start in self.controllers {
            controllers.spawn(fence::inherit(start(Shared {
                copies: self.copies.clone(),
                chores: std::mem::take(&mut self.chores),
                election: self.election.clone(),
                stop: stop.clone(),
            })));
        }
        let _server = self.server.map(crate::tasks::Task::spawn);
        let health = self.health.running();
        let mut states = CopyStates::new(self.copies.len());
        let mut result = loop {
            health.set(states.readiness());
            tokio::select! {
                () = &mut self.stop => break Ok(()),
                Some(Err(error)) = next_failure(&mut controllers) => break Err(error),
                Some(message) = copies.next() => match message {
                    SourceMessage::Failed(error) => break Err(error),
                    message => states.note(&message),
                },
            }
        };
        health.set(Err(NotReady::NotRunning));
        drop(stop_controllers);
        while let Some(ended) = next_failure(&mut controllers).await {
            result = result.and(ended);
        }
        result
    }
}

/// Waits until a controller fails. `None` means that all have ended.
async fn next_failure(controllers: &mut JoinSet<Result<(), Error>>) -> Option<Result<(), Error>> {
    loop {
        match controllers.join_next().await? {
            Ok(Ok(())) => {}
            Ok(failure) => return Some(failure),
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(_) => {}
        }
    }
}
