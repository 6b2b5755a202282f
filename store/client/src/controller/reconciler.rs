//! One call of the user's reconcile function, with all that the library does around it.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tracing::Instrument;

use super::changes::Predicate;
use super::metrics::SLOW_RECONCILE;
use super::reports::report_error;
use super::{Action, Metrics, Objects};
use crate::reflector::shared::SharedReflector;
use crate::resource::{Object, Resource, Resources, own_writes};
use crate::tasks::{contain, contain_future};

pub(super) struct Reconciler<'c, R: Resource, C, P, X> {
    pub(super) resources: &'c Resources<R>,
    pub(super) objects: &'c Objects<R>,
    pub(super) copies: &'c [Arc<SharedReflector>],
    pub(super) selectors: &'c [Predicate<Object<R>>],
    pub(super) lookups: &'c AtomicU64,
    pub(super) metrics: &'c Metrics,
    pub(super) timeout: Option<Duration>,
    pub(super) reconcile: C,
    pub(super) error_policy: P,
    pub(super) context: Arc<X>,
}

impl<R, C, P, X, F, E> Reconciler<'_, R, C, P, X>
where
    R: Resource,
    C: Fn(Arc<Object<R>>, Arc<X>) -> F,
    P: Fn(Arc<Object<R>>, &E, Arc<X>) -> Action,
    F: Future<Output = Result<Action, E>>,
    E: Display,
{
    pub(super) async fn run(&self, name: String) -> Action {
        if self
            .objects
            .unreported(&name)
            .is_some_and(|(_, error)| error.is_some())
        {
            self.metrics.record_unreadable();
        }
        // The report comes first, because it would conflict with a status that the reconcile writes.
        if report_error(self.resources, self.objects, self.copies, &name).await == Action::BackOff {
            return Action::BackOff;
        }
        let Some(object) = self.objects.get(&name) else {
            return Action::AwaitChange;
        };
        // An object for which a selector panics is reconciled, so that it does not drop out.
        if contain(|| self.selectors.iter().all(|select| select(&object))) == Ok(false) {
            return Action::AwaitChange;
        }
        let object = Arc::new(Object::clone(&object).for_one_writer());
        let span = tracing::info_span!(
            "reconcile",
            kind = R::KIND,
            name,
            generation = object.generation
        );
        let lookups = self.lookups.load(Relaxed);
        let call = async {
            (
                self.call(object).await,
                own_writes::has_written(self.resources),
            )
        };
        let ((action, has_written), is_settled) =
            own_writes::settle(self.copies, call.instrument(span)).await;
        // The function of a watch may have looked for this object in an index that lacked the write, or may still do so.
        let may_be_missed = self.lookups.load(Relaxed) != lookups || (!is_settled && lookups > 0);
        match has_written && may_be_missed && action != Action::BackOff {
            true => Action::RequeueAfter(Duration::ZERO),
            false => action,
        }
    }

    async fn call(&self, object: Arc<Object<R>>) -> Action {
        let running = self.metrics.begin_reconcile();
        let reconcile =
            contain_future(async { (self.reconcile)(object.clone(), self.context.clone()).await });
        let result = tokio::select! {
            biased;
            result = reconcile => result,
            error = self.time_out() => Err(error),
        };
        running.finish(matches!(result, Ok(Ok(_))));
        let action = result.and_then(|result| match result {
            Ok(action) => Ok(action),
            Err(error) => {
                tracing::warn!(kind = R::KIND, name = object.name, %error, "reconcile failed");
                contain(|| (self.error_policy)(object.clone(), &error, self.context.clone()))
            }
        });
        action.unwrap_or_else(|error| {
            tracing::error!(
                kind = R::KIND,
                name = object.name,
                error,
                "reconcile did not finish, and will be retried"
            );
            Action::BackOff
        })
    }

    /// Warns while a reconcile is slow, and returns at its time limit.
    async fn time_out(&self) -> String {
        let mut waited = Duration::ZERO;
        loop {
            let step = self
                .timeout
                .map_or(SLOW_RECONCILE, |limit| SLOW_RECONCILE.min(limit - waited));
            tokio::time::sleep(step).await;
            waited += step;
            if self.timeout == Some(waited) {
                return format!("cancelled after {waited:?}");
            }
            tracing::warn!(seconds = waited.as_secs(), "a reconcile is still running");
        }
    }
}
