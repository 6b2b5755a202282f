//! The life of a controller: it waits for the leadership, reconciles, and resigns.

use std::fmt::Display;
use std::sync::Arc;

use futures::future::{BoxFuture, Shared, try_join_all};
use futures::stream::{select, select_all};
use futures::{FutureExt, StreamExt};

use super::reconciler::Reconciler;
use super::runner::ResetOnDrop;
use super::{Action, Controller, source};
use crate::error::Error;
use crate::resource::{Object, Resource};

pub(super) type Stop = Shared<BoxFuture<'static, ()>>;

/// What a controller does when it has lost the leadership.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterLoss {
    Return,
    EnterAgain,
}

impl<R: Resource> Controller<R> {
    pub(super) async fn run_with<X, F, E>(
        self,
        reconcile: impl Fn(Arc<Object<R>>, Arc<X>) -> F + Send + Sync,
        error_policy: impl Fn(Arc<Object<R>>, &E, Arc<X>) -> Action + Send + Sync,
        context: Arc<X>,
        after_loss: AfterLoss,
    ) -> Result<(), Error>
    where
        X: Send + Sync,
        F: Future<Output = Result<Action, E>> + Send,
        E: Display + Send,
    {
        let Controller {
            objects,
            copies,
            mut sources,
            chores,
            runner,
            ..
        } = self;
        let metrics = &runner.metrics;
        let _reset = ResetOnDrop(metrics);
        metrics.show_unreadable_objects(objects.view.unreadable.clone());
        sources.push(source::of_own_objects(
            objects.clone(),
            self.filters,
            self.on_status,
        ));
        let reconciler = Reconciler {
            resources: &self.resources,
            objects: &objects,
            copies: &copies,
            selectors: &self.selectors,
            lookups: &self.lookups,
            metrics,
            timeout: self.timeout,
            reconcile,
            error_policy,
            context,
        };
        let stop = self.stop.shared();
        // Each leadership continues the streams of the user where the last one has stopped.
        let outside = parking_lot::Mutex::new(select_all(self.outside));
        let lead = |term: Option<i64>| {
            let from_outside =
                futures::stream::poll_fn(|context| outside.lock().poll_next_unpin(context));
            let changes = select_all(sources.iter().map(|open| open()));
            let triggers = select(select(changes, from_outside), source::follow(&copies, term));
            let reconciles = runner.run(
                triggers,
                copies.len(),
                || objects.names(),
                |name| reconciler.run(name),
                stop.clone(),
            );
            let chores = try_join_all(chores.iter().map(|start| start(term)));
            async move {
                tokio::select! {
                    result = reconciles => result,
                    // The runner gets the same error, and ends gracefully.
                    never = chores.then(|_| std::future::pending()) => never,
                }
            }
        };
        let Some(election) = self.leader_election else {
            return lead(None).await;
        };
        loop {
            let candidacy = election.enter();
            let result = tokio::select! {
                biased;
                () = stop.clone() => None,
                term = candidacy.won(metrics) => Some(term),
            };
            let result = match result {
                None => Ok(()),
                Some(Err(error)) => Err(error),
                Some(Ok(term)) => term
                    .fence
                    .run(&election.client, lead(Some(term.id)))
                    .await
                    .flatten(),
            };
            match result {
                Err(error @ Error::LeaseLost { .. }) if after_loss == AfterLoss::EnterAgain => {
                    tracing::warn!(kind = R::KIND, %error, "the leadership is lost, entering the election again");
                }
                Err(error @ Error::LeaseLost { .. }) => return Err(error),
                result => {
                    candidacy.leave().await;
                    return result;
                }
            }
        }
    }
}
