//! Checks that all members have the same data: each member hashes its keys at one revision, and the
//! hashes are compared. This module only reports the result.
//!
//! A member that does not respond, is behind, or has compacted to another revision cannot be
//! compared and is left out.

mod comparison;

use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_mvcc::HashKv;
use mainstay_proto::peer;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::membership::Members;
use crate::peer::frame::MessageKind;
use crate::peers::Peers;
pub use comparison::{HashComparison, MemberHash};

/// Timeout of a hash request to another member. That member must read its whole store to answer.
const HASH_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a member that is behind waits for the requested revision.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum HashError {
    #[error("cannot hash the store: {0}")]
    Store(#[from] mainstay_mvcc::Error),
    #[error("hashing the store was interrupted")]
    Interrupted,
}

/// Hashes the keys of this member, one request at a time, on a blocking thread.
pub struct KeyHasher {
    applied_state: AppliedState,
    permit: Arc<Semaphore>,
}

impl KeyHasher {
    pub fn new(applied_state: AppliedState) -> KeyHasher {
        KeyHasher {
            applied_state,
            permit: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns the hash at a revision (0 is the latest) and the store's current revision.
    async fn hash(&self, revision: i64) -> Result<(HashKv, i64), HashError> {
        let permit = self.permit.clone().acquire_owned().await;
        let permit = permit.map_err(|_| HashError::Interrupted)?;
        let store = self.applied_state.store();
        let hashing = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let hash = store.hash_kv(revision)?;
            Ok((hash, store.revision()))
        });
        hashing.await.map_err(|_| HashError::Interrupted)?
    }

    /// Responds to the hash request of another member.
    pub async fn handle(&self, request: peer::HashRequest) -> peer::HashResponse {
        let catch_up = self.applied_state.wait_applied(request.applied_index);
        if timeout(CATCH_UP_TIMEOUT, catch_up).await.is_err() {
            return peer::HashResponse::default();
        }
        match self.hash(request.revision).await {
            Ok((hash, revision)) => peer::HashResponse {
                hashed: true,
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                revision,
            },
            Err(error) => {
                tracing::debug!(%error, "cannot hash the store for another member");
                peer::HashResponse::default()
            }
        }
    }
}

/// Compares the data of this member with all others.
pub struct CorruptionChecker {
    pub members: Arc<Members>,
    pub peers: Arc<Peers>,
    pub hasher: Arc<KeyHasher>,
    pub applied_state: AppliedState,
}

impl CorruptionChecker {
    /// Compares the keys at the latest revision.
    pub async fn compare_latest(&self) -> Result<HashComparison, HashError> {
        let applied_index = self.applied_state.applied_index();
        let (local_hash, _) = self.hasher.hash(0).await?;
        Ok(self.compare(local_hash, applied_index).await)
    }

    /// Compares the hashes that the store has kept from recent compactions, newest first, but only
    /// for revisions above `checked_revision`. Stops at the first comparison that is conclusive.
    pub async fn compare_compactions(&self, checked_revision: i64) -> Option<HashComparison> {
        let hashes = self.applied_state.store().compaction_hashes();
        let mut last = None;
        for local_hash in hashes
            .into_iter()
            .filter(|hash| hash.hash_revision > checked_revision)
        {
            let comparison = self.compare(local_hash, 0).await;
            let is_conclusive = comparison.is_conclusive();
            last = Some(comparison);
            if is_conclusive {
                break;
            }
        }
        last
    }

    async fn compare(&self, local_hash: HashKv, applied_index: u64) -> HashComparison {
        let others = self.members.others();
        let requests = others.iter().map(|(member, node)| {
            let client = self.peers.client(*member, node);
            let request = peer::HashRequest {
                revision: local_hash.hash_revision,
                applied_index,
            };
            async move {
                let response: Result<peer::HashResponse, _> =
                    client.call(MessageKind::Hash, &request, HASH_TIMEOUT).await;
                let comparable = response.ok().filter(|response| {
                    response.hashed && response.compact_revision == local_hash.compact_revision
                });
                (*member, comparable.map(|response| response.hash))
            }
        });
        let responses = futures::future::join_all(requests).await;
        let own_hash = (self.members.own_id(), Some(local_hash.hash));
        let hashes = std::iter::once(own_hash).chain(responses);
        HashComparison {
            revision: local_hash.hash_revision,
            hashes: hashes
                .map(|(member, hash)| MemberHash { member, hash })
                .collect(),
        }
    }
}
