//! The loop of a controller: reads triggers, starts the reconciles that are due, and reports finished
//! ones to the queue.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use super::queue::{Next, Queue};
use super::source::{SourceMessage, Triggers};
use super::{Action, Metrics, NotReady};
use crate::error::Error;

pub(super) struct Runner<'m, T, B> {
    pub(super) triggers: T,
    pub(super) queue: Queue,
    pub(super) concurrency: usize,
    pub(super) debounce: Duration,
    pub(super) grace: Duration,
    pub(super) metrics: &'m Metrics,
    /// Reconciles the object with the given name.
    pub(super) reconcile: B,
}

/// Resets the gauges when a run ends, also if the run is cancelled because the lease is lost.
pub(super) struct ResetOnDrop<'m>(pub(super) &'m Metrics);

impl Drop for ResetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.set_leading(false);
        self.0.set_depth(0, 0);
        self.0.set_readiness(Err(NotReady::NotRunning));
    }
}

impl<T, B, F> Runner<'_, T, B>
where
    T: Triggers,
    B: Fn(String) -> F,
    F: Future<Output = Action>,
{
    pub(super) async fn run(self, stop: BoxFuture<'static, ()>) -> Result<(), Error> {
        self.metrics.set_leading(true);
        let _reset = ResetOnDrop(self.metrics);
        self.run_inner(stop).await
    }

    async fn run_inner(self, mut stop: BoxFuture<'static, ()>) -> Result<(), Error> {
        let Runner {
            triggers,
            mut queue,
            concurrency,
            debounce,
            grace,
            metrics,
            reconcile,
        } = self;
        let mut unsynced: Vec<usize> = (0..triggers.source_count()).collect();
        let mut triggers = triggers.stream();
        let start = |name: String| {
            let outcome = reconcile(name.clone());
            async move { (name, outcome.await) }
        };
        let mut running = FuturesUnordered::new();
        let mut outages: BTreeMap<usize, String> = BTreeMap::new();
        let result = loop {
            // With many objects, this loop need not wait for a long time. The renewal of the lease may share its thread.
            tokio::task::consume_budget().await;
            metrics.set_readiness(match outages.values().next() {
                Some(failure) => Err(NotReady::Retrying(failure.clone())),
                None if unsynced.is_empty() => Ok(()),
                None => Err(NotReady::Starting),
            });
            let mut due = None;
            // Start no reconcile until each source has a complete local copy of its keys. Otherwise the
            // first reconciles would see only part of the state.
            while unsynced.is_empty() && running.len() < concurrency {
                match queue.next(Instant::now()) {
                    Next::Start(name) => running.push(start(name)),
                    Next::Wait(until) => {
                        due = Some(until);
                        break;
                    }
                    Next::Idle => break,
                }
            }
            metrics.set_depth(queue.waiting(), queue.running());
            tokio::select! {
                biased;
                () = &mut stop => break Ok(()),
                Some((name, action)) = running.next() => {
                    queue.done(&name, action, Instant::now());
                }
                message = triggers.next() => match message {
                    Some(SourceMessage::Names(names)) => {
                        let at = Instant::now() + debounce;
                        names.iter().for_each(|name| queue.add(name, at));
                    }
                    Some(SourceMessage::Synced(index)) => unsynced.retain(|source| *source != index),
                    Some(SourceMessage::Outage(index, Some(failure))) => {
                        metrics.record_store_error();
                        outages.insert(index, failure);
                    }
                    Some(SourceMessage::Outage(index, None)) => drop(outages.remove(&index)),
                    Some(SourceMessage::Failed(error)) => break Err(error),
                    None => break Ok(()),
                },
                () = sleep_until(due) => {}
            }
        };
        drop(triggers);
        // Start nothing new, and wait for the running reconciles.
        let all_finished = async { while running.next().await.is_some() {} };
        if tokio::time::timeout(grace, all_finished).await.is_err() {
            tracing::warn!(
                ?grace,
                "shutdown: reconciles that did not finish in time were cancelled"
            );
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
