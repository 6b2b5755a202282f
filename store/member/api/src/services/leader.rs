//! Ends streams after three election timeouts without a leader, if the client has sent `hasleader`.

use std::sync::Arc;

use futures::StreamExt;
use mainstay_wire::grpc::MessageStream;
use tonic::Status;

use crate::context::Context;
use crate::error::Error;
use crate::limits::LEADERLESS_ELECTION_TIMEOUTS;
use crate::metadata::RequestMetadata;

/// Waits until there was no leader for three election timeouts in a row.
pub async fn wait_until_lost(context: &Context) {
    let mut ticks = tokio::time::interval(context.limits.election_timeout);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The first tick is immediate. There was a leader when the stream was admitted.
    ticks.tick().await;
    let mut timeouts_without_leader = 0;
    while timeouts_without_leader < LEADERLESS_ELECTION_TIMEOUTS {
        ticks.tick().await;
        timeouts_without_leader = if context.node.leader().is_none() {
            timeouts_without_leader + 1
        } else {
            0
        };
    }
}

/// Ends the stream when the leader is lost, if the client has sent `hasleader`.
pub fn guard<T: Send + 'static>(
    context: Arc<Context>,
    metadata: RequestMetadata,
    mut inner: MessageStream<T>,
) -> MessageStream<T> {
    if !metadata.needs_leader {
        return inner;
    }
    Box::pin(async_stream::stream! {
        let lost = wait_until_lost(&context);
        tokio::pin!(lost);
        loop {
            let message = tokio::select! {
                message = inner.next() => message,
                () = &mut lost => Some(Err(Status::from(Error::NoLeader))),
            };
            let Some(message) = message else { break };
            let is_last = message.is_err();
            yield message;
            if is_last {
                break;
            }
        }
    })
}
