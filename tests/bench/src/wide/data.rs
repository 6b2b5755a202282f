//! The data that the rows share. Each stage adds to the data of the stages before it.

use std::fmt;
use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, ResponseHeader,
};

use super::session::{Session, check};
use super::{auth, leases};
use crate::requests;

pub const NO_LEASE: i64 = 0;
pub const VALUE_BYTES: usize = 1000;
/// The number of puts in most transactions that write the data.
pub const BATCH: usize = 50;
/// Events are written in smaller transactions, so that the history has many revisions.
const EVENT_BATCH: usize = 10;
/// How many requests are sent at once.
pub const WINDOW: usize = 32;

const USUAL_KEYS: f64 = 10_000.0;
/// A size is a multiple of this, so that each set of keys fills whole batches.
const SIZE_STEP: usize = KEYS_PER_RENEWED_KEY * BATCH;
const KEYS_PER_RENEWED_KEY: usize = 20;
const LATER_VERSIONS: usize = 30;
pub const NODES: usize = 1000;
/// This many consecutive revisions show the same old state. The repetitions of a row take turns among them, so that a
/// cache for one revision does not hide the cost.
const EQUAL_REVISIONS: usize = 64;

/// The number of keys in the largest set. The other sets grow with it, except the nodes.
#[derive(Clone, Copy)]
pub struct Size(usize);

impl Size {
    /// The usual size, and ten times that size.
    pub fn both(scale: f64) -> [Size; 2] {
        let usual = ((USUAL_KEYS * scale) as usize).max(1);
        let usual = usual.next_multiple_of(SIZE_STEP);
        [Size(usual), Size(10 * usual)]
    }

    pub fn tenth(self) -> usize {
        self.0 / 10
    }

    pub fn hundredth(self) -> usize {
        self.0 / 100
    }
}

impl fmt::Display for Size {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let thousands = self.0 / 1000;
        write!(formatter, "{thousands},{:03}", self.0 % 1000)
    }
}

/// Numbered keys with one prefix, and the revisions in which one version of them was written.
#[derive(Clone, Copy, Default)]
pub struct Keys {
    pub prefix: &'static str,
    pub count: usize,
    pub first_revision: i64,
    pub last_revision: i64,
}

impl Keys {
    pub fn new(prefix: &'static str, count: usize) -> Keys {
        Keys {
            prefix,
            count,
            ..Keys::default()
        }
    }

    pub fn name(&self, number: usize) -> String {
        format!("{}{number:08}", self.prefix)
    }

    pub fn key(&self, number: usize) -> Bytes {
        self.name(number).into()
    }

    pub fn end(&self) -> Bytes {
        requests::prefix_end(self.prefix)
    }

    /// Each version of a key gets another value.
    pub fn put(&self, number: usize) -> PutRequest {
        let seed = (self.prefix, number, self.last_revision);
        requests::put(self.key(number), requests::value(seed, VALUE_BYTES))
    }

    /// Writes a new version of each key.
    pub async fn write(self, session: &Session) -> Result<Keys> {
        self.write_leased(session, NO_LEASE).await
    }

    pub async fn write_leased(self, session: &Session, lease: i64) -> Result<Keys> {
        let put = |number| PutRequest {
            lease,
            ..self.put(number)
        };
        self.write_with(session, BATCH, put).await
    }

    /// Sends `put` of each number, in transactions of `batch` puts.
    async fn write_with(
        self,
        session: &Session,
        batch: usize,
        put: impl Fn(usize) -> PutRequest,
    ) -> Result<Keys> {
        let send = async |first: usize| {
            let puts = (first..self.count.min(first + batch)).map(&put);
            let txn = requests::txn([], puts.map(Request::RequestPut));
            revision(session.kv().txn(txn).await?.into_inner().header)
        };
        let sent = stream::iter((0..self.count).step_by(batch)).map(send);
        let revisions: Vec<i64> = sent.buffer_unordered(WINDOW).try_collect().await?;
        Ok(Keys {
            first_revision: *revisions.iter().min().context("no keys")?,
            last_revision: *revisions.iter().max().context("no keys")?,
            ..self
        })
    }

    pub async fn delete(&self, session: &Session, prev_kv: bool) -> Result<()> {
        let request = DeleteRangeRequest {
            key: self.prefix.into(),
            range_end: self.end(),
            prev_kv,
        };
        let response = session.kv().delete_range(request).await?.into_inner();
        check("deleted keys", response.deleted as usize, self.count)?;
        let previous = if prev_kv { self.count } else { 0 };
        check("previous values", response.prev_kvs.len(), previous)
    }
}

#[derive(Default)]
pub struct Data {
    /// The largest set. Only the rows that measure writes change it.
    pub pods: Keys,
    /// As many keys as `pods`. They are written and deleted later.
    pub events: Keys,
    /// The first version of the keys that get [`LATER_VERSIONS`], and the last one.
    pub renewed: Keys,
    pub last_renewed: Keys,
    /// The same number of keys at each size. They are written at the beginning of the history, and again at its end.
    pub nodes: Keys,
    pub rewritten_nodes: Keys,
    /// Only the first of these keys exists. It has `count` versions.
    pub hot: Keys,
    /// The last revision before the writes of the current stage.
    before_stage: i64,
}

impl Data {
    /// A revision that shows the state before the writes of the current stage.
    pub fn old_revision(&self, repetition: usize) -> i64 {
        self.before_stage - (repetition % EQUAL_REVISIONS) as i64
    }

    /// The revisions from which a watch of a node gets exactly one event.
    pub fn revisions_between_nodes(&self) -> RangeInclusive<i64> {
        self.nodes.last_revision + 1..=self.rewritten_nodes.first_revision
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The pods, the nodes and the renewed keys have one version each.
    Written,
    EventsWritten,
    EventsDeleted,
    /// The renewed keys, the hot key and the nodes have later versions.
    Rewritten,
    /// The history is compacted. The rows of earlier stages write nothing, so their history is the same in each run.
    Compacted,
    Leased,
    Authenticated,
}

impl Stage {
    pub const ALL: [Stage; 7] = [
        Stage::Written,
        Stage::EventsWritten,
        Stage::EventsDeleted,
        Stage::Rewritten,
        Stage::Compacted,
        Stage::Leased,
        Stage::Authenticated,
    ];

    pub async fn prepare(self, session: &mut Session) -> Result<()> {
        let Size(size) = session.size;
        match self {
            Stage::Written => {
                session.data.nodes = Keys::new("nodes/", NODES).write(session).await?;
                let renewed = Keys::new("renewed/", size / KEYS_PER_RENEWED_KEY);
                session.data.renewed = renewed.write(session).await?;
                session.data.pods = Keys::new("pods/", size).write(session).await?;
                mark_old_state(session).await?;
            }
            Stage::EventsWritten => {
                mark_old_state(session).await?;
                let events = Keys::new("events/", size);
                let written = events.write_with(session, EVENT_BATCH, |number| events.put(number));
                session.data.events = written.await?;
            }
            Stage::EventsDeleted => {
                mark_old_state(session).await?;
                session.data.events.delete(session, false).await?;
            }
            Stage::Rewritten => {
                mark_old_state(session).await?;
                write_later_versions(session).await?;
            }
            Stage::Compacted => compact(session, write_marker(session).await?).await?,
            Stage::Leased => leases::prepare(session).await?,
            Stage::Authenticated => auth::prepare(session).await?,
        }
        session.wait_for_background_work().await
    }
}

async fn write_later_versions(session: &mut Session) -> Result<()> {
    let mut renewed = session.data.renewed;
    for _ in 0..LATER_VERSIONS {
        renewed = renewed.write(session).await?;
    }
    session.data.last_renewed = renewed;
    let hot = Keys::new("hot/", session.size.tenth());
    let version = |number| requests::put(hot.key(0), hot.put(number).value);
    session.data.hot = hot.write_with(session, 1, version).await?;
    session.data.rewritten_nodes = session.data.nodes.write(session).await?;
    Ok(())
}

async fn mark_old_state(session: &mut Session) -> Result<()> {
    for _ in 0..EQUAL_REVISIONS {
        session.data.before_stage = write_marker(session).await?;
    }
    // The marked revisions must not be the newest.
    write_marker(session).await.map(drop)
}

/// Makes a revision that changes none of the sets.
async fn write_marker(session: &Session) -> Result<i64> {
    let marker = requests::put("marker", Bytes::new());
    revision(session.kv().put(marker).await?.into_inner().header)
}

/// Compacts the history, and waits until the member has removed it.
pub async fn compact(session: &Session, revision: i64) -> Result<()> {
    let request = CompactionRequest {
        revision,
        physical: true,
    };
    session.kv().compact(request).await?;
    session.wait_for_background_work().await
}

fn revision(header: Option<ResponseHeader>) -> Result<i64> {
    Ok(header.context("a response has no header")?.revision)
}
