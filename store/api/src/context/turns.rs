//! Applies the limits of `fairness.rs` to the requests of a context.

use std::sync::Arc;

use futures::StreamExt;
use mainstay_apply::{Outcome, cost, limit};
use mainstay_auth::Caller;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{TxnResponse, response_op::Response};

use super::Context;
use crate::error::Error;
use crate::fairness::Share;
use crate::wire::grpc::MessageStream;

/// A deleted key counts as this many bytes in the rate of its store.
const DELETED_KEY_BYTES: usize = 256;

impl Context {
    /// Waits until the rates of the store allow a request of this size.
    pub async fn wait_for_rate(&self, bytes: usize) -> Result<(), Error> {
        let Some(share) = &self.share else {
            return Ok(());
        };
        // Boxed. Otherwise the future of every request would be larger, even in a cluster without stores.
        Box::pin(share.wait_for_rate(&self.tenant.settings(), bytes, self.deadline())).await
    }

    pub fn charge(&self, bytes: usize) {
        if let Some(share) = &self.share {
            share.charge(&self.tenant.settings(), bytes);
        }
    }

    /// Counts each message of a list as a request.
    pub fn at_rate(self: Arc<Self>, mut messages: MessageStream) -> MessageStream {
        if self.share.is_none() {
            return messages;
        }
        Box::pin(async_stream::try_stream! {
            while let Some(message) = messages.next().await {
                let message = message?;
                self.wait_for_rate(message.len()).await?;
                yield message;
            }
        })
    }

    pub(super) async fn propose_in_turn(
        &self,
        share: &Share,
        caller: Caller,
        body: Body,
    ) -> Result<Outcome, Error> {
        let (settings, deadline) = (self.tenant.settings(), self.deadline());
        if needs_memory(&body) && self.tenant.memory_bytes() > limit(settings.memory_bytes) as u64 {
            return Err(Error::StoreMemoryExceeded);
        }
        let _turn = match body {
            // A compaction frees space, so it never waits.
            Body::Compact(_) => None,
            _ => Some(
                share
                    .wait_to_write(&settings, body.encoded_len(), deadline)
                    .await?,
            ),
        };
        let outcome = self
            .node
            .propose_for(self.tenant.id, caller, body, deadline)
            .await?;
        let deleted = match &outcome {
            Outcome::DeleteRange(response) => response.deleted,
            Outcome::Txn(response) => deleted_keys(response),
            _ => 0,
        };
        share.charge(
            &settings,
            usize::try_from(deleted).unwrap_or(0) * DELETED_KEY_BYTES,
        );
        Ok(outcome)
    }
}

fn needs_memory(body: &Body) -> bool {
    cost(body) > 0
        || matches!(
            body,
            Body::UserAdd(_)
                | Body::RoleAdd(_)
                | Body::UserGrantRole(_)
                | Body::RoleGrantPermission(_)
        )
}

fn deleted_keys(txn: &TxnResponse) -> i64 {
    let counts = txn.responses.iter().map(|op| match &op.response {
        Some(Response::ResponseDeleteRange(delete)) => delete.deleted,
        Some(Response::ResponseTxn(inner)) => deleted_keys(inner),
        _ => 0,
    });
    counts.sum()
}
