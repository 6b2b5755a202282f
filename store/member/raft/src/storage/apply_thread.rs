//! The apply thread: applies committed entries in log order.
//!
//! The consensus thread does not wait for it. Entries that arrive while a batch is being applied
//! form the next batch, so a busy member makes fewer and larger commits.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use futures::executor::block_on;
use futures::future::join_all;
use mainstay_admission::memory::Memory;
use mainstay_apply::{Applier, CommittedEntry, DecodedEntries, EntryPayload};
use mainstay_threads::{Pool, Queue, STACK_BYTES, Work, names, simulated, use_normal_priority};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::health::backlog::Backlog;
use crate::process::observer::Observer;
use crate::storage::raft_budget::{BudgetPermit, RaftBudget};

/// A batch stops growing at this number of entries. A larger batch would delay its first entries.
pub const BATCH_ENTRIES_MAX: usize = 1024;
/// Threads that read old values from disk for a batch.
const READ_AHEAD_THREADS: usize = 4;

enum Job {
    /// With the time at which the first entry was queued.
    Apply(Vec<CommittedEntry>, BudgetPermit, Instant),
    Run(Box<dyn FnOnce(&mut Applier) + Send>),
    Stop,
}

/// Dropping this value waits until the thread has applied all entries in its queue.
pub struct ApplyThread {
    jobs: Arc<Queue<Job>>,
    /// Limits the entries in the queue.
    budget: RaftBudget,
    /// Why the thread has ended. After an error it applies nothing, and the member must stop.
    failure: watch::Receiver<Option<String>>,
    thread: Option<JoinHandle<()>>,
}

impl ApplyThread {
    pub fn start(
        applier: Applier,
        observer: Arc<dyn Observer>,
        backlog: Arc<Backlog>,
        memory: Memory,
    ) -> io::Result<ApplyThread> {
        let jobs = Arc::new(Queue::default());
        let (failure_sender, failure) = watch::channel(None);
        let worker = Worker {
            applier,
            observer,
            backlog,
            jobs: jobs.clone(),
            readers: Pool::new(names::READER, READ_AHEAD_THREADS)?,
        };
        let run = async move {
            if let Err(error) = worker.run().await {
                failure_sender.send_replace(Some(format!("cannot apply log entries: {error}")));
            }
        };
        let thread = spawn(run)?;
        Ok(ApplyThread {
            jobs,
            budget: RaftBudget::new(memory),
            failure,
            thread,
        })
    }

    /// Adds entries to the queue. Waits only while the queue is full.
    pub async fn enqueue(&self, entries: Vec<CommittedEntry>) -> io::Result<()> {
        let sizes = entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Blank => 0,
            EntryPayload::Command(bytes) | EntryPayload::Membership(bytes) => bytes.len(),
        });
        let permit = self.unless_failed(self.budget.acquire(sizes)).await?;
        self.jobs.push(Job::Apply(entries, permit, Instant::now()));
        Ok(())
    }

    /// Runs `work` on the apply thread, after all entries that are in the queue now.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Applier) -> T + Send + 'static,
    ) -> io::Result<T> {
        let (sender, result) = oneshot::channel();
        let job = move |applier: &mut Applier| drop(sender.send(work(applier)));
        self.jobs.push(Job::Run(Box::new(job)));
        self.unless_failed(async { result.await.ok() }).await
    }

    /// Waits until all entries that are in the queue now are applied.
    pub async fn wait_until_applied(&self) -> io::Result<()> {
        self.run(|_| ()).await
    }

    /// Waits until the thread has ended, and returns the reason.
    pub async fn wait_for_failure(&self) -> String {
        let mut failure = self.failure.clone();
        let failure = failure.wait_for(Option::is_some).await;
        let failure = failure.ok().and_then(|failure| failure.clone());
        failure.unwrap_or_else(|| "the apply thread has panicked".to_owned())
    }

    /// Returns the result of `step`, or the error of the thread. `step` returns `None` only if the
    /// thread has failed.
    async fn unless_failed<T>(&self, step: impl Future<Output = Option<T>>) -> io::Result<T> {
        tokio::select! {
            biased;
            Some(result) = step => Ok(result),
            failure = self.wait_for_failure() => Err(io::Error::other(failure)),
        }
    }
}

impl Drop for ApplyThread {
    fn drop(&mut self) {
        // Wake the apply thread now: `push` may postpone the wake-up. At shutdown, `drop` runs on a client
        // thread if a request there had the last reference. That thread blocks in `join` below, so it
        // could not send a postponed wake-up.
        self.jobs.push_and_wake(Job::Stop);
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, the panic hook has already reported that.
            drop(thread.join());
        }
    }
}

/// Returns `None` on a simulated machine, which has no threads.
fn spawn(run: impl Future<Output = ()> + Send + 'static) -> io::Result<Option<JoinHandle<()>>> {
    if simulated::machine().is_some() {
        tokio::spawn(run);
        return Ok(None);
    }
    let thread = thread::Builder::new().name(names::APPLY.to_owned());
    let thread = thread.stack_size(STACK_BYTES).spawn(move || {
        use_normal_priority();
        block_on(run);
    });
    thread.map(Some)
}

/// The state of the thread.
struct Worker {
    applier: Applier,
    observer: Arc<dyn Observer>,
    backlog: Arc<Backlog>,
    jobs: Arc<Queue<Job>>,
    readers: Pool,
}

impl Worker {
    async fn run(mut self) -> Result<(), mainstay_apply::Error> {
        loop {
            match self.jobs.receive(next_job).await {
                Some(Job::Apply(entries, _permit, queued_at)) => {
                    let _work = self.backlog.begin(queued_at, 0);
                    if let Some(machine) = simulated::machine() {
                        machine.wait_for(Work::Apply).await;
                    }
                    self.apply(&entries).await?;
                }
                Some(Job::Run(work)) => work(&mut self.applier),
                Some(Job::Stop) | None => return Ok(()),
            }
        }
    }

    async fn apply(&mut self, entries: &[CommittedEntry]) -> Result<(), mainstay_apply::Error> {
        let began = Instant::now();
        self.observer.applying();
        let decoded = DecodedEntries::of(entries)?;
        let reads = self.read_ahead(self.applier.keys_to_read_ahead(&decoded));
        // Otherwise this thread would overtake the readers, and read the same records.
        join_all(reads).await;
        let requests = self.applier.apply_decoded(decoded)?;
        self.observer.applied(entries, &requests, began.elapsed());
        Ok(())
    }

    /// Starts to read the values of these keys into the cache.
    fn read_ahead(&self, keys: Vec<Bytes>) -> Vec<tokio::task::JoinHandle<()>> {
        let start_reader = |first: usize| {
            let own_keys = keys.iter().skip(first).step_by(READ_AHEAD_THREADS);
            let own_keys: Vec<Bytes> = own_keys.cloned().collect();
            let store = self.applier.applied_state().store();
            let read = move || own_keys.iter().for_each(|key| store.read_ahead(key));
            self.readers.run(read)
        };
        let readers = 0..READ_AHEAD_THREADS.min(keys.len());
        readers.map(start_reader).collect()
    }
}

/// Takes the first job. If it is a `Job::Apply`, the `Apply` jobs that directly follow are merged into it,
/// until the batch is full.
fn next_job(jobs: &mut VecDeque<Job>) -> Option<Job> {
    let mut job = jobs.pop_front()?;
    while let Job::Apply(entries, permit, _) = &mut job
        && entries.len() < BATCH_ENTRIES_MAX
        && let Some(Job::Apply(more, more_permit, _)) =
            jobs.pop_front_if(|next| matches!(next, Job::Apply(..)))
    {
        entries.extend(more);
        permit.merge(more_permit);
    }
    Some(job)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn waiting_entries_form_one_batch_until_it_is_full_or_another_kind_of_job_follows() {
        let budget = RaftBudget::new(Memory::new(64 << 20));
        let apply = |indices: std::ops::Range<u64>| {
            let entries = indices.map(|index| CommittedEntry {
                term: 1,
                index,
                payload: EntryPayload::Blank,
            });
            let permit = budget.acquire([0].into_iter()).now_or_never().flatten();
            Job::Apply(
                entries.collect(),
                permit.expect("the budget has room"),
                Instant::now(),
            )
        };
        let other_job = Job::Run(Box::new(|_| {}));
        let large = apply(10..10 + BATCH_ENTRIES_MAX as u64);
        let mut jobs = VecDeque::from([apply(1..3), apply(3..4), other_job, large, apply(0..1)]);
        let batches = std::iter::from_fn(|| next_job(&mut jobs)).map(|job| match job {
            Job::Apply(entries, ..) => entries.len(),
            Job::Run(_) | Job::Stop => 0,
        });
        assert_eq!(batches.collect::<Vec<_>>(), [3, 0, BATCH_ENTRIES_MAX, 1]);
    }
}
