//! Reads the revisions of the source into the spool, as fast as the source makes them.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, Result, anyhow};
use bytes::Bytes;
use mainstay_client::{FeedError, Revision};
use mainstay_proto::admin::DescribeRequest;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::report::{START_AGAIN, retry};
use crate::source::Source;
use crate::spool::{Scratch, Spool};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(60);
const SAMPLES_MAX: usize = 10_000;

/// The tasks end when this is dropped.
pub struct Feed {
    /// The spool begins with this revision, or with the next one if the source has no events of it.
    pub first: i64,
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    source: Source,
    spool: Mutex<Spool>,
    /// The last revision in the spool, or 0.
    last: watch::Sender<i64>,
    /// At each time, the source had no more than this revision.
    samples: Mutex<VecDeque<(Instant, i64)>>,
    failure: watch::Sender<Option<String>>,
}

impl Feed {
    pub fn start(source: &Source, first: i64, scratch: &Scratch) -> Result<Feed> {
        let shared = Arc::new(Shared {
            source: source.clone(),
            spool: Mutex::new(Spool::new(scratch)?),
            last: watch::Sender::new(0),
            samples: Mutex::default(),
            failure: watch::Sender::new(None),
        });
        let own = shared.clone();
        let task = tokio::spawn(async move {
            let Err(error) = tokio::try_join!(own.read(first), own.sample(), own.announce());
            own.failure.send_replace(Some(format!("{error:#}")));
        });
        Ok(Feed {
            first,
            shared,
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// Runs `work`, unless the feed fails first.
    pub async fn beside<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut failure = self.shared.failure.subscribe();
        tokio::select! {
            result = work => result,
            reason = failure.wait_for(Option::is_some) => Err(Error::msg(reason?.clone().unwrap_or_default())),
        }
    }

    /// Waits for a later revision. See [`Spool::after`].
    pub async fn after(&self, revision: i64) -> Result<Bytes> {
        self.shared
            .last
            .subscribe()
            .wait_for(|last| *last > revision)
            .await?;
        self.shared.spool.lock().after(revision)
    }

    /// The highest revision that the source has shown.
    pub fn newest(&self) -> i64 {
        self.shared.newest()
    }

    /// How long ago the source had no more than this revision; `None` if it had more from the start.
    pub fn lag(&self, revision: i64) -> Option<Duration> {
        let mut samples = self.shared.samples.lock();
        let reached = samples.partition_point(|(_, sampled)| *sampled <= revision);
        samples.drain(..reached.checked_sub(1)?);
        samples.front().map(|(time, _)| time.elapsed())
    }
}

impl Shared {
    fn newest(&self) -> i64 {
        let sampled = self
            .samples
            .lock()
            .back()
            .map_or(0, |(_, revision)| *revision);
        sampled.max(*self.last.borrow())
    }

    /// The operator does not delete a store that is followed.
    async fn announce(&self) -> Result<Infallible> {
        let Source::Mainstay(store) = &self.source else {
            return std::future::pending().await;
        };
        loop {
            retry(|| {
                store.describe(DescribeRequest {
                    as_follower: true,
                    ..DescribeRequest::default()
                })
            })
            .await?;
            sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    async fn sample(&self) -> Result<Infallible> {
        loop {
            let sample =
                retry(|| async { Ok((Instant::now(), self.source.revision().await?)) }).await?;
            {
                let mut samples = self.samples.lock();
                samples.truncate(SAMPLES_MAX);
                samples.push_back(sample);
            }
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    async fn read(&self, first: i64) -> Result<Infallible> {
        let mut last = Revision {
            number: first,
            events: Vec::new(),
        };
        let mut watch = None;
        loop {
            // One watch of Mainstay is fast enough.
            let newest = if let Source::Etcd(_) = self.source {
                self.newest()
            } else {
                last.number
            };
            let mut revisions = match watch
                .get_or_insert_with(|| self.source.client().feed(last.clone()))
                .next_towards(newest)
                .await
            {
                // A new stream repeats the last revision, from which a compaction can have removed events.
                Err(FeedError::Diverged(number) | FeedError::Compacted(number))
                    if number == last.number
                        && !last.events.is_empty()
                        && retry(|| self.source.compact_revision(1)).await? == number =>
                {
                    last.events.clear();
                    watch = None;
                    continue;
                }
                next => next.map_err(explain)?,
            };
            revisions.retain(|revision| revision.number > *self.last.borrow());
            revisions
                .iter()
                .try_for_each(|revision| self.spool.lock().push(revision))?;
            if let Some(newest) = revisions.pop() {
                self.last.send_replace(newest.number);
                last = newest;
            }
        }
    }
}

fn explain(error: FeedError) -> Error {
    match error {
        FeedError::Compacted(revision) => anyhow!(
            "the source has compacted revision {revision}, which the standby needs. {START_AGAIN}"
        ),
        FeedError::Diverged(revision) => diverged(format!("they differ at revision {revision}")),
        error => Error::new(error).context("cannot watch the source; its users may have changed"),
    }
}

pub fn diverged(evidence: String) -> Error {
    anyhow!(
        "the standby is no copy of this source: {evidence}. Check the endpoints. If they are right, one side was restored. To give up the data of the standby, use `migrate run --refill --accept-other-source=REVISION`, with the standby's revision from `migrate status`"
    )
}
