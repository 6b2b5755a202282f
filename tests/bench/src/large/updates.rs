//! Updates random objects while the history is compacted. A watcher on each member must get every event, and asks for
//! the previous values. An update is a read and a compare-and-swap.

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures::future::try_join_all;
use mainstay_harness::process;
use mainstay_proto::etcdserverpb::{self as pb, compare, kv_client::KvClient};
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::Channel;

use super::block_on;
use super::ledger::Ledger;
use super::pods::{PREFIX, PREFIX_END, PodId, Pods, mix};
use super::traffic::{self, compact_regularly, connect, put, watch_from};

const CLIENTS: usize = 64;
/// The longest time without an acknowledged update, and the longest wait for the watchers after the last update.
const STALL_LIMIT: Duration = Duration::from_secs(600);
const RETRY_PAUSE: Duration = Duration::from_millis(10);

pub struct Updates<'a> {
    pods: &'a Pods,
    urls: Vec<String>,
    interval: Duration,
    fails_over: bool,
}

pub struct Outcome {
    pub per_second: f64,
    /// The longest time between two acknowledged updates.
    pub longest_pause: Duration,
}

/// What the thread of the updates shares with the work that runs meanwhile.
#[derive(Default)]
pub struct Progress {
    acknowledged: AtomicU64,
    is_done: AtomicBool,
}

impl Progress {
    /// Waits until `count` more updates are acknowledged.
    pub fn wait_for_more(&self, count: u64) -> Result<()> {
        let goal = self.acknowledged.load(Relaxed) + count;
        let waited = process::wait_until("more updates", Duration::MAX, || {
            ensure!(!self.is_done.load(Relaxed), "the updates have ended");
            Ok(self.acknowledged.load(Relaxed) >= goal)
        });
        waited.map(drop)
    }
}

impl<'a> Updates<'a> {
    /// Updates as fast as possible, through all these members. A failed request is an error.
    pub fn new(pods: &'a Pods, urls: Vec<String>) -> Updates<'a> {
        Updates {
            pods,
            urls,
            interval: Duration::ZERO,
            fails_over: false,
        }
    }

    pub fn at_rate(self, per_second: u32) -> Updates<'a> {
        Updates {
            interval: Duration::from_secs(1) / per_second.max(1),
            ..self
        }
    }

    /// After a failed request, a client or a watcher continues with the next member.
    pub fn with_failover(self) -> Updates<'a> {
        Updates {
            fails_over: true,
            ..self
        }
    }

    /// Updates on another thread until `work` returns.
    pub fn during<T>(
        &self,
        ledger: &mut Ledger,
        work: impl FnOnce(&Progress) -> Result<T>,
    ) -> Result<(Outcome, T)> {
        let progress = Progress::default();
        thread::scope(|scope| {
            let updating = scope.spawn(|| {
                let outcome = block_on(self.run(ledger, &progress));
                progress.is_done.store(true, Relaxed);
                outcome
            });
            let result = work(&progress);
            progress.is_done.store(true, Relaxed);
            let outcome = updating
                .join()
                .map_err(|_| anyhow!("the updates have panicked"))?;
            match (outcome, result) {
                (Err(of_updates), Err(of_work)) => Err(of_updates.context(format!("{of_work:#}"))),
                (outcome, result) => Ok((outcome?, result?)),
            }
        })
    }

    async fn run(&self, ledger: &mut Ledger, progress: &Progress) -> Result<Outcome> {
        let connect_all = || try_join_all(self.urls.iter().cloned().map(connect));
        let (channels, watch_channels) = (connect_all().await?, connect_all().await?);
        let revision = traffic::revision(&mut KvClient::new(channels[0].clone())).await?;
        let began = Instant::now();
        let running = Running {
            updates: self,
            progress,
            ledger: RefCell::new(ledger),
            seed: mix(revision.unsigned_abs()),
            began,
            started: Cell::new(0),
            revision: Cell::new(revision),
            acknowledged_at: Cell::new(began),
            longest_pause: Cell::new(Duration::ZERO),
        };
        let seen = vec![Cell::new(revision); channels.len()];
        let clients = (0..CLIENTS).map(|number| {
            running.on_members(&channels, number, async |channel| {
                running.update(channel).await
            })
        });
        let watchers = seen.iter().enumerate().map(|(number, seen)| {
            running.on_members(&watch_channels, number, async |channel| {
                watch(channel, seen).await
            })
        });
        let compactor = running.on_members(&channels, 0, async |channel| {
            compact_regularly(KvClient::new(channel)).await
        });
        let updating = async {
            try_join_all(clients).await.context("an update")?;
            let per_second =
                progress.acknowledged.load(Relaxed) as f64 / began.elapsed().as_secs_f64();
            let have_all =
                async || Ok(seen.iter().all(|seen| seen.get() >= running.revision.get()));
            process::wait_async("the watchers get all events", STALL_LIMIT, sleep, have_all)
                .await?;
            Ok(Outcome {
                per_second,
                longest_pause: running.longest_pause.get(),
            })
        };
        let ended = tokio::select! {
            outcome = updating => return outcome,
            failed = try_join_all(watchers) => failed.map(drop).context("a watch"),
            failed = compactor => failed.context("a compaction"),
            failed = running.fail_if_stalled() => failed,
        };
        ended.and(Err(anyhow!("a task has ended before the updates")))
    }
}

struct Running<'a> {
    updates: &'a Updates<'a>,
    progress: &'a Progress,
    ledger: RefCell<&'a mut Ledger>,
    seed: u64,
    began: Instant,
    started: Cell<u32>,
    /// The highest acknowledged revision.
    revision: Cell<i64>,
    acknowledged_at: Cell<Instant>,
    longest_pause: Cell<Duration>,
}

impl Running<'_> {
    /// Runs `task` with the member `first`. With failover, a failed request repeats it with the next member. A failed
    /// check is always an error.
    async fn on_members(
        &self,
        channels: &[Channel],
        first: usize,
        task: impl AsyncFn(Channel) -> Result<()>,
    ) -> Result<()> {
        let mut member = first;
        loop {
            match task(channels[member % channels.len()].clone()).await {
                Err(error) if self.updates.fails_over && error.is::<tonic::Status>() => member += 1,
                result => return result,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn update(&self, channel: Channel) -> Result<()> {
        let (mut kv, interval) = (KvClient::new(channel), self.updates.interval);
        while !self.progress.is_done.load(Relaxed) {
            let turn = self.started.replace(self.started.get() + 1);
            if !interval.is_zero() {
                sleep_until(self.began + interval * turn).await;
            }
            let version = self.seed.wrapping_add(turn.into());
            self.swap(&mut kv, mix(version) % self.updates.pods.count, version)
                .await?;
        }
        Ok(())
    }

    async fn swap(&self, kv: &mut KvClient<Channel>, number: u64, version: u64) -> Result<()> {
        let key = self.updates.pods.key(number);
        let pod = PodId::of_key(&key)?;
        let acknowledged = self.ledger.borrow().revision(pod);
        let get = pb::RangeRequest {
            key: key.clone(),
            ..Default::default()
        };
        let found = kv.range(get).await?.into_inner();
        let revision = found
            .kvs
            .first()
            .context("an object is missing")?
            .mod_revision;
        // This update would hide the loss from the check at the end of the run.
        ensure!(
            revision >= acknowledged,
            "an acknowledged write is lost: {} has revision {revision} instead of {acknowledged}",
            key.escape_ascii()
        );
        let compare = pb::Compare {
            key,
            target: compare::CompareTarget::Mod.into(),
            target_union: Some(compare::TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let request = pb::TxnRequest {
            compare: vec![compare],
            success: vec![put(self.updates.pods, number, version)],
            failure: Vec::new(),
        };
        let sent = kv.txn(request).await;
        let response = sent
            .inspect_err(|_| self.ledger.borrow_mut().note_uncertain(pod, version))?
            .into_inner();
        if response.succeeded {
            self.acknowledge(pod, response.header.context("no header")?.revision, version);
        }
        Ok(())
    }

    fn acknowledge(&self, pod: PodId, revision: i64, version: u64) {
        self.ledger.borrow_mut().acknowledge(pod, revision, version);
        self.revision.set(self.revision.get().max(revision));
        let pause = self.acknowledged_at.replace(Instant::now()).elapsed();
        if self.progress.acknowledged.fetch_add(1, Relaxed) > 0 {
            self.longest_pause.set(self.longest_pause.get().max(pause));
        }
    }

    /// Returns only with an error.
    async fn fail_if_stalled(&self) -> Result<()> {
        while self.acknowledged_at.get().elapsed() < STALL_LIMIT {
            sleep_until(self.acknowledged_at.get() + STALL_LIMIT).await;
        }
        bail!("no update was acknowledged for {STALL_LIMIT:?}")
    }
}

/// Watches after the revision `seen`, and advances it. Each revision must have one event. Returns only with an error.
async fn watch(channel: Channel, seen: &Cell<i64>) -> Result<()> {
    let mut responses = watch_from(channel, PREFIX, PREFIX_END, seen.get() + 1).await?;
    while let Some(response) = responses.message().await? {
        ensure!(
            !response.canceled,
            "it was cancelled after revision {}, with the compact revision {} and the reason {:?}",
            seen.get(),
            response.compact_revision,
            response.cancel_reason
        );
        for event in response.events {
            let revision = event.kv.context("an event has no object")?.mod_revision;
            let previous = seen.replace(revision);
            ensure!(
                revision == previous + 1,
                "it got revision {revision} after {previous}"
            );
        }
    }
    bail!("it has ended")
}
