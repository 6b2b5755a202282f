//! openraft's state machine. It passes committed entries to the apply thread.
//!
//! For openraft, an entry counts as applied when it is in the queue of that thread. So code that needs the
//! effects of an entry must wait for `AppliedState`, not for openraft. Snapshots and log compaction use
//! the applied position that has been flushed to the store's files.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use mainstay_apply::{CommittedEntry, EntryPayload as ApplyPayload};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftState};
use prost::Message;
use tokio::sync::oneshot;

use crate::codec::{self, applied};
use crate::process::observer::Observer;
use crate::storage::apply_thread::{ApplyThread, BATCH_ENTRIES_MAX};
use crate::storage::snapshot::{self, Builder, Snapshot, SnapshotData, Source};
use crate::types::{Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig, term_of};

pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Runs `read` in raft's task, after all earlier calls. `None` if raft has stopped. Unlike `Raft::with_raft_state`, it logs
/// no error then, or if the caller stops waiting.
pub async fn read_state<T: Send + 'static>(
    raft: &Raft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Option<T> {
    let (sender, result) = oneshot::channel();
    let request = raft.external_request(move |state| drop(sender.send(read(state))));
    request.await.ok()?;
    result.await.ok()
}

pub struct StateMachine {
    pub apply_thread: Arc<ApplyThread>,
    pub source: Source,
    pub observer: Arc<dyn Observer>,
}

fn to_committed_entry(entry: Entry) -> CommittedEntry {
    CommittedEntry {
        term: term_of(&entry.log_id),
        index: entry.log_id.index,
        payload: match entry.payload {
            EntryPayload::Blank => ApplyPayload::Blank,
            EntryPayload::Normal(command) => ApplyPayload::Command(command.0),
            EntryPayload::Membership(membership) => ApplyPayload::Membership(
                codec::encode_membership(&membership).encode_to_vec().into(),
            ),
        },
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let position = self.apply_thread.run(|applier| applier.applied().clone());
        applied::id_and_membership(&position.await?)
    }

    /// If this method fails, openraft stops, and so does the server.
    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let mut chunks = entries.ready_chunks(BATCH_ENTRIES_MAX);
        while let Some(chunk) = chunks.next().await {
            let mut batch = Vec::with_capacity(chunk.len());
            let mut responders = Vec::new();
            for item in chunk {
                let (entry, responder) = item?;
                batch.push(to_committed_entry(entry));
                responders.extend(responder);
            }
            self.apply_thread.enqueue(batch).await?;
            for responder in responders {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            source: self.source.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), io::Error> {
        let SnapshotData::Received(received) = data else {
            return Err(io::Error::other(
                "cannot install a snapshot that this member has created",
            ));
        };
        let index = meta.last_log_id.map(|id| id.index);
        tracing::info!(index, "installing a snapshot");
        self.observer.installing(true);
        self.source.transfers.clear();
        let installed = self.apply_thread.run(move |applier| {
            let old_store = applier.applied_state().store();
            let (store, writer) = received.install().map_err(io::Error::other)?;
            let reset = applier.reset(store, writer);
            reset.map_err(io::Error::other)?;
            old_store.retire();
            Ok::<_, io::Error>(())
        });
        installed.await??;
        self.observer.installing(false);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        snapshot::for_follower(&self.source).await
    }
}
