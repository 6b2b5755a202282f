//! Go clients that compete for one lock, by the Lock service or by the mutex of their library. At most one may hold it.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mainstay_model::{Body, Operation, Outcome, Request};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::Serialize;
use tokio::{sync::watch, time::sleep};

use crate::{
    client::{ANY_MEMBER, Client},
    go_client::GoClient,
};

const NAME: &str = "lock";
/// No lease expires in a run, so nobody may lose the lock.
const TTL: i64 = 86_400;
const TURNS_OF_A_LEASE: u32 = 8;
/// How often a contender calls the Lock service with the same lease before it gives up.
const SERVICE_ATTEMPTS: u32 = 3;

/// What the contenders have seen.
#[derive(Clone, Debug, Default)]
pub struct Turns(Arc<Mutex<Seen>>);

#[derive(Debug, Default)]
pub struct Seen {
    holders: Vec<u32>,
    pub by_service: usize,
    pub by_library: usize,
    pub violations: Vec<String>,
}

impl Turns {
    pub fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, Copy, Serialize)]
struct Claim {
    name: &'static str,
    lease: i64,
    uses_service: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum LockCall {
    Lock(Claim),
    Unlock(Claim),
}

#[derive(Debug)]
pub struct Contender {
    /// Uses the same process as `go`.
    pub client: Client,
    pub go: GoClient,
    pub uses_service: bool,
    pub turns: Turns,
}

impl Contender {
    /// Takes the lock again and again, until `stop` is true. After a failed call it continues with a new lease, because the
    /// writes of that call may still arrive.
    pub async fn run(mut self, seed: u64, stop: watch::Receiver<bool>) {
        let mut random = StdRng::seed_from_u64(seed ^ (u64::from(self.client.id) << 32));
        let mut doubtful_grants = Vec::new();
        let ids = i64::from(self.client.id) * 1_000_000..;
        for id in ids.take_while(|_| !*stop.borrow()) {
            let granted = self.client.call(Request::LeaseGrant { id, ttl: TTL }).await;
            if !matches!(granted, Outcome::Ok(_)) {
                doubtful_grants.push(id);
                continue;
            }
            for _ in 0..TURNS_OF_A_LEASE {
                let time = Duration::from_millis(random.random_range(20..300));
                if *stop.borrow() || !self.take_turn(id, time).await {
                    break;
                }
            }
            self.revoke(id).await;
        }
        for id in doubtful_grants {
            self.revoke(id).await;
        }
    }

    /// Returns whether all calls have succeeded.
    async fn take_turn(&mut self, lease: i64, time: Duration) -> bool {
        let claim = Claim {
            name: NAME,
            lease,
            uses_service: self.uses_service,
        };
        // After a failed wait, the library's mutex deletes its key without a condition. So only the service allows a retry.
        let attempts = if self.uses_service {
            SERVICE_ATTEMPTS
        } else {
            1
        };
        for attempt in 0..attempts {
            if self.send(LockCall::Lock(claim)).await {
                self.hold(lease, time).await;
                return self.send(LockCall::Unlock(claim)).await && attempt == 0;
            }
        }
        false
    }

    async fn hold(&mut self, lease: i64, time: Duration) {
        let id = self.client.id;
        self.turns.seen().holders.push(id);
        self.ensure_only_holder();
        sleep(time).await;
        let read = self.client.call(Request::get(&key(lease))).await;
        if let Outcome::Ok(response) = read
            && matches!(response.body, Body::Range { count: 0, .. })
        {
            self.report(&format!("its key {} is gone", key(lease)));
        }
        let mut seen = self.turns.seen();
        seen.holders.retain(|holder| *holder != id);
        match self.uses_service {
            true => seen.by_service += 1,
            false => seen.by_library += 1,
        }
    }

    fn ensure_only_holder(&self) {
        let holders = self.turns.seen().holders.clone();
        if holders.len() > 1 {
            self.report(&format!("the holders are {holders:?}"));
        }
    }

    fn report(&self, problem: &str) {
        let (id, seconds) = (self.client.id, self.client.recorder.now() as f64 / 1e9);
        let violation = format!("client {id} holds the lock at {seconds:.3} s, but {problem}");
        self.turns.seen().violations.push(violation);
    }

    /// Records the writes that the call may cause, each with an unknown outcome. Returns whether the call has succeeded.
    async fn send(&self, call: LockCall) -> bool {
        let recorder = &self.client.recorder;
        let began = recorder.now();
        let result: Result<(), String> = self.go.call(&call).await;
        let put = |claim: Claim| Request::put_with_lease(&key(claim.lease), "", claim.lease);
        let delete = |claim: Claim| Request::delete(&key(claim.lease), "", false);
        let writes = match call {
            // The service writes the key again if another call has adopted it.
            LockCall::Lock(claim) if result.is_ok() => vec![put(claim), put(claim)],
            LockCall::Lock(claim) => vec![put(claim), put(claim), delete(claim)],
            LockCall::Unlock(claim) => vec![delete(claim)],
        };
        let message = format!("part of a call of client {}: {result:?}", self.client.id);
        for request in writes {
            recorder.add_operation(Operation {
                client: recorder.new_client(),
                member: ANY_MEMBER,
                call: began,
                ret: recorder.now(),
                request,
                outcome: Outcome::Unknown {
                    message: message.clone(),
                },
            });
        }
        result.is_ok()
    }

    async fn revoke(&mut self, id: i64) {
        while let Outcome::Unknown { message } = self.client.call(Request::LeaseRevoke { id }).await
            && !message.contains("lease not found")
        {}
    }
}

fn key(lease: i64) -> String {
    format!("{NAME}/{lease:x}")
}
