//! Leader election between the replicas of a controller: only the leader reconciles.

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::Action;
use super::runner::Runner;
use super::source::Triggers;
use crate::backoff::Backoff;
use crate::client::Client;
use crate::concurrency::Leadership;
use crate::error::Error;
use crate::lease::Lease;

/// Back-off between attempts to become the leader.
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// The settings of the leader election of a controller.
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
async fn campaign(settings: &LeaderElection) -> Result<(Lease, Leadership), Error> {
    let election = settings.client.election(&settings.name);
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    loop {
        let attempt = async {
            let lease = settings.client.lease(settings.ttl).await?;
            let leadership = election.campaign(settings.identity.clone(), &lease).await?;
            Ok((lease, leadership))
        };
        match attempt.await {
            Ok(won) => return Ok(won),
            // A retry would fail in the same way.
            Err(error @ (Error::Refused { .. } | Error::Tls(_) | Error::Malformed { .. })) => {
                return Err(error);
            }
            Err(error) => tracing::info!(%error, "leader election failed, retrying"),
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
    let (lease, leadership) = tokio::select! {
        won = campaign(&election) => won?,
        () = &mut stop => return Ok(()),
    };
    tracing::info!(identity = election.identity, "leading");
    let result = tokio::select! {
        // Check the lease first: after its loss no reconcile may start.
        biased;
        lost = lease.lost() => return Err(lost),
        result = runner.run(stop) => result,
    };
    leadership.resign().await?;
    lease.revoke().await?;
    result
}
