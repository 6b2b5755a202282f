//! Hashes the keys of this member, for itself and for other members.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use mainstay_apply::AppliedState;
use mainstay_ids::StoreId;
use mainstay_mvcc::{PartHash, Store};
use mainstay_proto::peer::{HashRequest, HashResponse, HashedPart};
use mainstay_threads::Work;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SetOnce};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::parts::{LATEST, Position};

/// A member that is behind gives up if it applies nothing for this long.
const CATCH_UP_STALL: Duration = Duration::from_secs(5);
/// A request gets a progress report if the hash is not complete after this time. The time counts as
/// a round trip in the metrics, so it is short.
const REPORT_AFTER: Duration = Duration::from_millis(50);
/// Maximum number of hashes that are being computed or were not fetched. The oldest is dropped.
const JOBS_MAX: usize = 16;

type Job = Shared<BoxFuture<'static, HashResponse>>;

/// Computes one hash at a time, on a blocking thread.
pub struct KeyHasher {
    applied_state: AppliedState,
    permit: Arc<Semaphore>,
    jobs: Mutex<VecDeque<(HashRequest, Job)>>,
    /// The part that was requested last. A new leader continues there.
    pub position: Mutex<Position>,
    /// Set once this member has found that its data differs from that of a majority. Says where.
    pub difference: Arc<SetOnce<String>>,
}

impl KeyHasher {
    pub fn new(applied_state: AppliedState) -> KeyHasher {
        KeyHasher {
            applied_state,
            permit: Arc::new(Semaphore::new(1)),
            jobs: Mutex::default(),
            position: Mutex::default(),
            difference: Arc::default(),
        }
    }

    /// Responds with the hash or with a progress report. The caller then repeats its request.
    pub async fn handle(&self, request: HashRequest) -> HashResponse {
        if let Some(part) = request.part.as_ref().filter(|_| request.revision != LATEST) {
            *self.position.lock() = Position {
                store: StoreId(request.store),
                from: part.from.clone(),
            };
        }
        let Ok(response) = timeout(REPORT_AFTER, self.job(&request)).await else {
            let caught_up = request
                .applied_index
                .min(self.applied_state.applied_index());
            let hashed =
                store_of(&self.applied_state, &request).map_or(0, |store| store.hash_progress());
            return HashResponse {
                progress: Some(caught_up.wrapping_add(hashed)),
                ..HashResponse::default()
            };
        };
        self.jobs.lock().retain(|(other, _)| *other != request);
        response
    }

    fn job(&self, request: &HashRequest) -> Job {
        let mut jobs = self.jobs.lock();
        if let Some((_, job)) = jobs.iter().find(|(other, _)| other == request) {
            return job.clone();
        }
        let task = AbortOnDropHandle::new(tokio::spawn(self.hash(request.clone())));
        let job = task.map(|result| result.unwrap_or_else(|error| unavailable(&error)));
        let job = job.boxed().shared();
        if jobs.len() >= JOBS_MAX {
            jobs.pop_front();
        }
        jobs.push_back((request.clone(), job.clone()));
        job
    }

    fn hash(&self, request: HashRequest) -> impl Future<Output = HashResponse> + use<> {
        let (applied_state, permit) = (self.applied_state.clone(), self.permit.clone());
        let difference = self.difference.clone();
        async move {
            if !catch_up(&applied_state, &request).await {
                return unavailable(&"the member is behind and does not catch up");
            }
            let permit = permit.acquire_owned().await;
            let Some(store) = store_of(&applied_state, &request) else {
                return unavailable(&"the store was deleted");
            };
            let hashing = Work::Read.spawn_measured(move || {
                let _permit = permit;
                match &request.part {
                    None => hash_all(&store, &request),
                    Some(part) => hash_part(&store, &request, part, &difference),
                }
            });
            match hashing.await {
                Ok((response, cpu)) => HashResponse {
                    cpu_micros: u64::try_from(cpu.as_micros()).unwrap_or(u64::MAX),
                    ..response
                },
                Err(error) => unavailable(&error),
            }
        }
    }
}

fn hash_all(store: &Store, request: &HashRequest) -> HashResponse {
    match store.hash_kv_at(request.revision, request.compact_revision()) {
        Ok(hash) => HashResponse {
            hashed: true,
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            revision: store.revision(),
            ..HashResponse::default()
        },
        Err(error) => HashResponse {
            failed: !error.is_client_error(),
            ..unavailable(&error)
        },
    }
}

/// Sets `difference` if the request has the hash of a majority, and this store has other or damaged data.
fn hash_part(
    store: &Store,
    request: &HashRequest,
    part: &HashedPart,
    difference: &SetOnce<String>,
) -> HashResponse {
    let hashed = match request.revision {
        LATEST => Ok(PartHash {
            hash: crc32c::crc32c(&store.revision().to_be_bytes()),
            next_key: None,
        }),
        revision => store.hash_part(revision, &part.from),
    };
    let response = match hashed {
        Ok(hashed) => HashResponse {
            hashed: true,
            hash: hashed.hash,
            compact_revision: request.compact_revision(),
            next_key: hashed.next_key.unwrap_or_default(),
            ..HashResponse::default()
        },
        Err(error) => HashResponse {
            failed: error.is_damage(),
            ..unavailable(&error)
        },
    };
    let differs = |majority| response.failed || (response.hashed && response.hash != majority);
    if part.majority_hash.is_some_and(differs) {
        let place = format!("store {} at revision {}", request.store, store.revision());
        let _already_known = difference.set(place);
    }
    response
}

fn store_of(applied_state: &AppliedState, request: &HashRequest) -> Option<Store> {
    Some(applied_state.tenants().get(StoreId(request.store))?.store())
}

/// Waits until the store has what the caller's store had. Returns false if it does not get closer.
async fn catch_up(applied_state: &AppliedState, request: &HashRequest) -> bool {
    loop {
        // Read the index first. The store shows a commit a moment before the index does, on the
        // caller too, so the caller's index alone is not enough.
        let index = applied_state.applied_index();
        let has_revisions = |store: Store| {
            store.revision() >= request.revision
                && store.compact_revision() >= request.compact_revision()
        };
        if index >= request.applied_index
            && store_of(applied_state, request).is_none_or(has_revisions)
        {
            return true;
        }
        let next = applied_state.wait_applied(index + 1);
        if timeout(CATCH_UP_STALL, next).await.is_err() {
            return false;
        }
    }
}

fn unavailable(reason: &impl ToString) -> HashResponse {
    HashResponse {
        reason: reason.to_string(),
        ..HashResponse::default()
    }
}
