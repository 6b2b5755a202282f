//! Leader election between the replicas of a controller: only the leader reconciles.

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::runner::{ResetOnDrop, Runner};
use super::source::Triggers;
use super::{Action, Metrics, NotReady};
use crate::backoff::Backoff;
use crate::client::Client;
use crate::concurrency::Leadership;
use crate::error::Error;
use crate::fence::LEADER;
use crate::lease::Lease;
use crate::outage::Outage;

/// Back-off between attempts to become the leader.
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// How long a replica tries to leave the election at shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of the leader election of a controller.
///
/// The leadership ends with its lease or its key. From then on, the store refuses the puts, deletes and transactions that a reconcile
/// sends through this client, its clones and their [`Resources`](crate::resource::Resources), even if they are already under way. This *fence*
/// does not cover:
///
/// - a client that was built separately, and calls for leases, users and members;
/// - a spawned task, unless you give it [`Client::with_current_fence`];
/// - a transaction with conditions that uses the server's whole limit of operations, 128 by default. It logs a warning.
#[derive(Clone, Debug)]
pub struct LeaderElection {
    client: Client,
    name: Bytes,
    identity: String,
    ttl: Duration,
}

impl LeaderElection {
    /// All replicas must use the same `name` (see [`Client::election`]). Each replica must have its own
    /// `identity`. If the leader crashes, another replica takes over within `ttl`. If the leader shuts
    /// down, another replica takes over immediately.
    pub fn new(
        client: &Client,
        name: impl AsRef<[u8]>,
        identity: impl Into<String>,
        ttl: Duration,
    ) -> LeaderElection {
        LeaderElection {
            client: client.clone(),
            name: Bytes::copy_from_slice(name.as_ref()),
            identity: identity.into(),
            ttl,
        }
    }
}

/// Waits until this replica leads. Retries if no member is reachable or the lease is lost.
async fn campaign(
    settings: &LeaderElection,
    metrics: &Metrics,
    last_lease: &mut Option<i64>,
) -> Result<(Lease, Leadership), Error> {
    let election = settings.client.election(&settings.name);
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    let mut outage = Outage::new("take part in the election", &settings.name);
    metrics.set_readiness(Err(NotReady::Starting));
    loop {
        let attempt = async {
            let lease = settings.client.lease(settings.ttl).await?;
            *last_lease = Some(lease.id());
            outage.end();
            metrics.set_readiness(Ok(()));
            tracing::info!(identity = settings.identity, "waiting for the leadership");
            let leadership = election.campaign(settings.identity.clone(), &lease).await?;
            Ok((lease, leadership))
        };
        match attempt.await {
            Ok(won) => return Ok(won),
            // A retry would fail in the same way, unless the lease has just expired.
            Err(error @ (Error::Refused { .. } | Error::Tls(_) | Error::Malformed { .. }))
                if error.code() != Some(crate::Code::NotFound) =>
            {
                return Err(error);
            }
            Err(error) => {
                metrics.record_store_error();
                metrics.set_readiness(Err(NotReady::Retrying(error.to_string())));
                outage.fail_after_retries(error);
            }
        }
        tokio::time::sleep(backoff.next()).await;
    }
}

/// Waits until this replica leads, reconciles until shutdown, and then resigns.
///
/// # Errors
/// [`Error::LeaseLost`] if the leadership is lost, also during shutdown. Running reconciles are then cancelled
/// immediately, because another replica may already be reconciling. The caller must exit or create a new controller.
pub(super) async fn run<T, B, F>(
    election: LeaderElection,
    runner: Runner<'_, T, B>,
    mut stop: BoxFuture<'static, ()>,
) -> Result<(), Error>
where
    T: Triggers,
    B: Fn(String) -> F,
    F: Future<Output = Action>,
{
    let _reset = ResetOnDrop(runner.metrics);
    let mut last_lease = None;
    let (lease, leadership) = tokio::select! {
        won = campaign(&election, runner.metrics, &mut last_lease) => won?,
        () = &mut stop => {
            if let Some(id) = last_lease {
                leave(election, id).await;
            }
            return Ok(());
        }
    };
    tracing::info!(identity = election.identity, "leading");
    let result = tokio::select! {
        // Check the leadership first: after its loss no reconcile may start.
        biased;
        lost = leadership.lost(&lease) => return Err(lost),
        result = LEADER.scope(leadership.client(), runner.run(stop)) => result,
    };
    let id = lease.id();
    drop(lease);
    leave(election, id).await;
    result
}

/// Otherwise the replicas behind this one would wait for its TTL.
async fn leave(election: LeaderElection, lease: i64) {
    if let Err(error) = election
        .client
        .with_deadline(LEAVE_TIMEOUT)
        .revoke_lease(lease)
        .await
    {
        tracing::warn!(%error, "cannot leave the election; the key expires with its lease");
    }
}
