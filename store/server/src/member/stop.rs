//! Stops a member whose listeners have closed, and have told their clients to go away.

use std::time::Duration;

use mainstay_api::Context;
use mainstay_wal::Wal;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::listeners::Connections;
use crate::logging;
use crate::process::signals::ShutdownSignals;

const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// A client that has neither left nor called for this long does not read its connection.
const IDLE_TIME: Duration = Duration::from_millis(500);

/// Hands over the leadership, and answers the calls that the member has accepted.
pub async fn finish_work(
    context: &Context,
    connections: &Connections,
    signals: &mut ShutdownSignals,
) {
    context.node.announce_stop();
    context.node.resign().await;
    context.end_streams();
    tokio::select! {
        () = wait_for_clients(context, connections) => {}
        signal = signals.recv() => tracing::info!(signal, "stopping without waiting for open calls"),
    }
    cut_connections(context, connections).await;
    // A hand-over to this member may have been under way.
    context.node.resign().await;
}

async fn wait_for_clients(context: &Context, connections: &Connections) {
    let deadline = context.deadline();
    // A sum of intervals, because a time in which this member did not run says nothing about its clients.
    let mut idle_time = Duration::ZERO;
    let mut checks = interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !connections.open.is_empty() && idle_time <= IDLE_TIME {
        if Instant::now() >= deadline {
            return tracing::warn!(
                connections = connections.open.len(),
                "closing connections whose calls have not ended in time"
            );
        }
        if !connections.lingering.is_empty()
            || (context.has_open_calls() && context.node.has_leader_soon())
        {
            idle_time = Duration::ZERO;
        }
        checks.tick().await;
        idle_time += CHECK_INTERVAL;
    }
}

/// A connection that is dropped tells its client which calls it has not read. The end of the process would not.
async fn cut_connections(context: &Context, connections: &Connections) {
    connections.cut.cancel();
    connections.open.close();
    let ended = timeout_at(context.deadline(), connections.open.wait()).await;
    if ended.is_err() {
        tracing::warn!("stopping before all connections have closed");
    }
}

/// Closes raft, the store and the log. After a failure the store is not flushed, because the disk may have failed.
pub async fn close(context: &Context, wal: Wal, is_healthy: bool) {
    context.end_streams();
    logging::ignore_raft_library();
    context.node.stop().await;
    if is_healthy {
        let store = context.applied_state.store();
        let flushed = spawn_blocking(move || store.prepare_to_close()).await;
        if let Ok(Err(error)) = flushed {
            tracing::warn!(%error, "cannot flush the store; the next start will apply more log entries");
        }
    }
    wal.close();
}
