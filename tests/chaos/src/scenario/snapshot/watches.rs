//! Checks the watches on the receiver: the member that gets a snapshot.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;
use tokio::time::timeout;
use tonic::Streaming;

use super::{COMPACT_DISTANCE, Run};
use crate::{bulk, cluster::HEAL_TIMEOUT, connection::Connection};

/// A paused member that has missed this many puts needs a snapshot.
const PUTS: u64 = 6000;

/// The time limit to read existing events.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Revision and key of an event.
type EventKey = (i64, Bytes);

type Responses = Streaming<pb::WatchResponse>;

/// Watches all keys.
async fn open(connection: &Connection, from: i64) -> anyhow::Result<Responses> {
    let mut responses = connection.watch_all(from).await?;
    let first = next_response(&mut responses).await?;
    ensure!(first.created, "unexpected first response: {first:?}");
    Ok(responses)
}

async fn next_response(responses: &mut Responses) -> anyhow::Result<pb::WatchResponse> {
    let response = timeout(READ_TIMEOUT, responses.message()).await;
    let response = response.context("the watch got no response in time")??;
    response.context("the watch stream ended")
}

/// Reads all events up to a revision.
async fn read_to(responses: &mut Responses, revision: i64) -> anyhow::Result<Vec<EventKey>> {
    let mut events: Vec<EventKey> = Vec::new();
    while events.last().is_none_or(|(at, _)| *at < revision) {
        let response = next_response(responses).await?;
        if response.canceled {
            let compacted = response.compact_revision;
            bail!("the watch was cancelled, compacted at revision {compacted}");
        }
        for event in response.events {
            let kv = event.kv.context("no key")?;
            events.push((kv.mod_revision, kv.key));
        }
    }
    Ok(events)
}

/// Waits until the watch is cancelled because of a compaction, and checks the compacted revision. Ignores
/// events.
async fn expect_cancelled(responses: &mut Responses, expected: i64) -> anyhow::Result<()> {
    let mut response = next_response(responses).await?;
    while !response.canceled {
        response = next_response(responses).await?;
    }
    let compacted = response.compact_revision;
    if compacted != expected {
        bail!("the watch was cancelled with compacted revision {compacted}, expected {expected}");
    }
    Ok(())
}

/// The events of a range of revisions.
pub async fn events(connection: &Connection, from: i64, to: i64) -> anyhow::Result<Vec<EventKey>> {
    read_to(&mut open(connection, from).await?, to).await
}

/// Checks that a watch from the revision `from` is cancelled because of the compaction at `compacted`.
pub async fn check_cancelled(
    connection: &Connection,
    from: i64,
    compacted: i64,
) -> anyhow::Result<()> {
    expect_cancelled(&mut open(connection, from).await?, compacted).await
}

/// The receiver has two open watches and is paused. Meanwhile there are more writes than the log can hold, and
/// a compaction, so that the receiver needs a snapshot. The first watch has missed compacted events and must be
/// cancelled. The second one starts at a later revision and must get all events from there.
pub async fn check_during_install(run: &mut Run) -> anyhow::Result<()> {
    let (receiver, other) = (run.receiver, run.others[0]);
    let installs_before = run.count_installs();
    let current = run.revision(receiver).await?;
    let mut first_watch = open(&run.connections[receiver], current + 1).await?;
    let from = current + PUTS as i64;
    let mut second_watch = open(&run.connections[receiver], from).await?;
    let last_entry = run.last_index(receiver).await?;
    run.cluster.members[receiver].pause()?;
    run.cluster.wait_serving(&run.others, HEAL_TIMEOUT).await?;
    let others = run.others.map(|member| run.connections[member].clone());
    bulk::fill(&others, &run.pool, "paused-1", PUTS / 2).await?;
    let compacted = run.compact(other, COMPACT_DISTANCE).await?;
    bulk::fill(&others, &run.pool, "paused-2", PUTS).await?;
    run.wait_log_compacted(last_entry).await?;
    run.cluster.members[receiver].resume()?;
    run.wait_install(installs_before).await?;
    let newest = run.revision(receiver).await?;
    expect_cancelled(&mut first_watch, compacted).await?;
    let received = read_to(&mut second_watch, newest).await?;
    let expected = events(&run.connections[other], from, newest).await?;
    if received != expected {
        let (received, expected) = (received.len(), expected.len());
        bail!("the watch got {received} events, another member sent {expected}");
    }
    Ok(())
}
