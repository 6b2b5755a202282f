//! The loop of a controller: reads triggers, starts the reconciles that are due, and reports finished
//! ones to the queue.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};

use super::queue::{Limits, Next, Queue};
use super::source::SourceMessage;
use super::sweep::Sweep;
use super::{Action, Metrics, NotReady};
use crate::error::Error;

/// The default of [`Controller::concurrency`](super::Controller::concurrency).
const CONCURRENCY: usize = 8;
/// How long a controller waits for running reconciles at shutdown.
const GRACE: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(super) struct Runner {
    pub(super) limits: Limits,
    pub(super) concurrency: usize,
    pub(super) debounce: Duration,
    pub(super) grace: Duration,
    pub(super) metrics: Metrics,
}

impl Default for Runner {
    fn default() -> Runner {
        Runner {
            limits: Limits::default(),
            concurrency: CONCURRENCY,
            debounce: Duration::ZERO,
            grace: GRACE,
            metrics: Metrics::default(),
        }
    }
}

/// Resets the gauges when a run ends, also if the run is cancelled because the lease is lost.
pub(super) struct ResetOnDrop<'m>(pub(super) &'m Metrics);

impl Drop for ResetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.set_leading(None);
        self.0.set_waiting(0);
        self.0.set_readiness(Err(NotReady::NotRunning));
    }
}

/// The state of some local copies, according to their messages.
pub(super) struct CopyStates {
    unsynced: BTreeSet<usize>,
    outages: BTreeMap<usize, String>,
}

impl CopyStates {
    pub(super) fn new(copies: usize) -> CopyStates {
        CopyStates {
            unsynced: (0..copies).collect(),
            outages: BTreeMap::new(),
        }
    }

    pub(super) fn note(&mut self, message: &SourceMessage) {
        match message {
            SourceMessage::Synced(index) => drop(self.unsynced.remove(index)),
            SourceMessage::Outage(index, Some(failure)) => {
                drop(self.outages.insert(*index, failure.clone()))
            }
            SourceMessage::Outage(index, None) => drop(self.outages.remove(index)),
            SourceMessage::Names(_) | SourceMessage::All | SourceMessage::Failed(_) => {}
        }
    }

    pub(super) fn readiness(&self) -> Result<(), NotReady> {
        match self.outages.values().next() {
            Some(failure) => Err(NotReady::Retrying(failure.clone())),
            None if self.unsynced.is_empty() => Ok(()),
            None => Err(NotReady::Starting),
        }
    }
}

impl Runner {
    /// Calls `reconcile` for the triggered names until `stop` completes. It starts when each of the `copies` has sent
    /// [`SourceMessage::Synced`], because otherwise the first reconciles would see only part of the state.
    pub(super) async fn run<F: Future<Output = Action>>(
        &self,
        triggers: impl Stream<Item = SourceMessage>,
        copies: usize,
        all_names: impl Fn() -> Vec<Arc<str>>,
        reconcile: impl Fn(String) -> F,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let metrics = &self.metrics;
        metrics.set_leading(Some(self.concurrency));
        let _reset = ResetOnDrop(metrics);
        let (mut triggers, mut stop) = (pin!(triggers), pin!(stop));
        let (mut queue, mut sweep) = (Queue::new(self.limits), Sweep::new(all_names));
        let mut states = CopyStates::new(copies);
        let mut running = FuturesUnordered::new();
        let result = loop {
            // With many objects, this loop need not wait for a long time. The renewal of the lease may share its thread.
            tokio::task::consume_budget().await;
            if stop.as_mut().now_or_never().is_some() {
                break Ok(());
            }
            metrics.set_readiness(states.readiness());
            let mut due = None;
            while states.unsynced.is_empty() {
                sweep.feed(&mut queue);
                if running.len() >= self.concurrency {
                    break;
                }
                match queue.next(Instant::now()) {
                    Next::Start(name) => {
                        running.push(reconcile(name.clone()).map(|action| (name, action)))
                    }
                    Next::Wait(until) => {
                        due = Some(until);
                        break;
                    }
                    Next::Idle => break,
                }
            }
            metrics.set_waiting(queue.waiting() + sweep.waiting());
            let message = tokio::select! {
                () = &mut stop => break Ok(()),
                () = sleep_until(due) => continue,
                Some((name, action)) = running.next() => {
                    queue.done(&name, action, Instant::now());
                    continue;
                }
                message = triggers.next() => message,
            };
            let Some(message) = message else { break Ok(()) };
            states.note(&message);
            let at = Instant::now() + self.debounce;
            match message {
                SourceMessage::Names(names) => names.iter().for_each(|name| queue.add(name, at)),
                SourceMessage::All | SourceMessage::Synced(_) => sweep.request(at),
                SourceMessage::Outage(_, Some(_)) => metrics.record_store_error(),
                SourceMessage::Outage(_, None) => {}
                SourceMessage::Failed(error) => break Err(error),
            }
        };
        // Start nothing new, and wait for the running reconciles.
        let all_finished = async { while running.next().await.is_some() {} };
        if tokio::time::timeout(self.grace, all_finished)
            .await
            .is_err()
        {
            tracing::warn!(grace = ?self.grace, "shutdown: reconciles that did not finish in time were cancelled");
        }
        result
    }
}

async fn sleep_until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due.into()).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
