//! Gives commands to raft while this member leads.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use mainstay_auth::Caller;
use mainstay_ids::StoreId;
use mainstay_proto::entry::command::Body;
use mainstay_proto::peer::ForwardRequest;
use mainstay_threads::Work;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::{WriteOption, WriteResult};
use openraft::vote::leader_id_std::CommittedLeaderId;
use tokio::time::timeout;

use super::Proposer;
use crate::storage::raft_budget::BudgetPermit;
use crate::storage::state_machine::read_state;
use crate::types::{Command, TypeConfig};

type WriteResults = BoxStream<'static, Result<WriteResult<TypeConfig>, Fatal<TypeConfig>>>;

/// The request number of commands that have no waiter.
const NO_WAITER: u64 = 0;
/// If the commands of a follower's frame have at most this size, the consensus thread checks them
/// itself, which takes at most about 1 ms. Larger frames are checked on a blocking thread.
const INLINE_CHECK_BYTES: usize = 128 << 10;
/// If raft is busy, the leader keeps a follower's frame for this long, then refuses it. The follower
/// tries again.
const FORWARD_BUDGET_TIMEOUT: Duration = Duration::from_secs(1);

impl Proposer {
    /// Appends commands of this member, each with the id of its store. They have no waiter. Does so
    /// only if this member leads in `term`.
    /// Returns when the commands are applied. If this function returned earlier, the caller could propose to
    /// revoke the same lease twice. The second command could then revoke a new lease with the same id.
    pub async fn propose_as_leader(&self, term: u64, bodies: Vec<(StoreId, Body)>) {
        if self.leadership.leading_term() != Some(term) {
            return;
        }
        let commands = bodies
            .into_iter()
            .map(|(store, body)| {
                self.encode(store, NO_WAITER, Caller::Member, body)
                    .map(Command)
            })
            .collect::<Result<Vec<_>, _>>();
        let Ok(commands) = commands else {
            return;
        };
        let Some(_permit) = self.acquire_budget(sizes(&commands)).await else {
            return;
        };
        let Ok(mut results) = self.write(term, commands).await else {
            return;
        };
        while let Some(result) = results.next().await {
            if let Ok(Ok(written)) = result {
                self.applied_state.wait_applied(written.log_id.index).await;
            }
        }
    }

    /// Appends the commands of a follower's frame. Returns `None` if this
    /// member does not lead, or raft refused the commands. The follower then sends them again.
    pub async fn accept_forward(&self, request: ForwardRequest) -> Option<()> {
        let (mut results, permit) = self.write_forwarded(request).await?;
        // openraft may refuse the commands although `leading_term` says that this member leads, for
        // example before it has counted the first responses to a new leader. openraft refuses either
        // the whole batch or nothing. It decides before it answers the next call. So after the empty call
        // below, the first result shows whether openraft has refused the batch.
        let empty_call = read_state(&self.raft, |_| ()).await;
        let first_result = results.next().now_or_never().flatten();
        if empty_call.is_some() && first_result.as_ref().is_some_and(is_refusal) {
            return None;
        }
        tokio::spawn(async move {
            results.for_each(|_| async {}).await;
            drop(permit);
        });
        Some(())
    }

    /// Like [`Proposer::accept_forward`], but returns only when raft has finished with accepted commands.
    pub async fn accept_lone_forward(&self, request: ForwardRequest) -> Option<()> {
        let (results, _permit) = self.write_forwarded(request).await?;
        let mut results = results.fuse();
        // Raft refuses the whole batch or nothing.
        if results.next().await.as_ref().is_some_and(is_refusal) {
            return None;
        }
        results.for_each(|_| async {}).await;
        Some(())
    }

    /// `None` if raft has not got the commands.
    async fn write_forwarded(
        &self,
        request: ForwardRequest,
    ) -> Option<(WriteResults, BudgetPermit)> {
        let term = self
            .leadership
            .leading_term()
            .filter(|own| request.term == *own)?;
        let commands = check_forwarded(request.commands).await?;
        let permit = timeout(
            FORWARD_BUDGET_TIMEOUT,
            self.acquire_budget(sizes(&commands)),
        )
        .await;
        let permit = permit.ok()??;
        // The leadership may have changed in the meantime.
        let term = self.leadership.leading_term().filter(|now| *now == term)?;
        Some((self.write(term, commands).await.ok()?, permit))
    }

    /// Raft refuses the commands in any other term.
    pub(super) async fn write(
        &self,
        term: u64,
        commands: Vec<Command>,
    ) -> Result<WriteResults, Fatal<TypeConfig>> {
        let option = WriteOption::expect_leader(CommittedLeaderId::new(term));
        self.raft.client_write_many(commands, option).await
    }

    pub(super) async fn acquire_budget(
        &self,
        sizes: impl Iterator<Item = usize>,
    ) -> Option<BudgetPermit> {
        self.admission.wait_for_room().await;
        self.budget.acquire(sizes).await
    }
}

fn is_refusal(result: &Result<WriteResult<TypeConfig>, Fatal<TypeConfig>>) -> bool {
    matches!(result, Ok(Err(ClientWriteError::ForwardToLeader(_))))
}

fn sizes(commands: &[Command]) -> impl Iterator<Item = usize> {
    commands.iter().map(|command| command.0.len())
}

/// Returns the commands of a follower's frame, or `None` if this version cannot decode one of them.
async fn check_forwarded(commands: Vec<Bytes>) -> Option<Vec<Command>> {
    let bytes: usize = commands.iter().map(Bytes::len).sum();
    let check = move || {
        if !commands.iter().all(mainstay_apply::can_decode) {
            tracing::error!("refused commands of another member that this version cannot decode");
            return None;
        }
        Some(commands.into_iter().map(Command).collect())
    };
    match bytes <= INLINE_CHECK_BYTES {
        true => check(),
        false => Work::Compute.spawn(check).await.ok()?,
    }
}
