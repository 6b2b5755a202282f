//! Leader election: of several operator processes, only the one that holds the Lease is active.
//!
//! The holder renews the Lease every few seconds. If all renewals fail, the holder stops before another process may take the
//! Lease. Each process measures the time with its own monotonic clock, so the clocks of the nodes do not need to agree. The
//! holder measures the time since its last renewal ([`Leadership::holds`]). The others measure the time since they last saw a
//! change of the Lease.

use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::reconciler::leadership::Leadership;

/// Another process may take the Lease when the Lease has not changed for this long.
const LEASE_DURATION: Duration = Duration::from_secs(15);
/// Without a further renewal, the holder stops its work this long after the start of its last successful renewal.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// The time between two renewals, or between two attempts to take the Lease.
const RETRY_PERIOD: Duration = Duration::from_secs(3);
/// Timeout for a request to the API server.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// Takes and renews the Lease.
pub struct LeaderElector {
    api: Api<Lease>,
    name: String,
    identity: String,
    leader_until: watch::Sender<Option<Instant>>,
    observed: Option<ObservedLease>,
}

/// The holder and the renewal time in the Lease, and when this process first saw these values.
struct ObservedLease {
    state: (Option<String>, Option<MicroTime>),
    since: Instant,
}

impl LeaderElector {
    pub fn new(
        client: Client,
        namespace: &str,
        name: &str,
        identity: String,
    ) -> (LeaderElector, Leadership) {
        let (leader_until, leadership) = watch::channel(None);
        let elector = LeaderElector {
            api: Api::namespaced(client, namespace),
            name: name.to_owned(),
            identity,
            leader_until,
            observed: None,
        };
        (elector, Leadership::new(leadership))
    }

    /// Runs until `stop` resolves, then releases the Lease if this process holds it.
    pub async fn run(mut self, stop: impl Future<Output = ()>) {
        tokio::pin!(stop);
        loop {
            let started = Instant::now();
            match timeout(CALL_TIMEOUT, self.attempt(started)).await {
                Ok(Ok(true)) => {
                    self.leader_until
                        .send_replace(started.checked_add(RENEW_DEADLINE));
                }
                Ok(Ok(false)) => {
                    self.leader_until.send_replace(None);
                }
                Ok(Err(error)) => tracing::warn!(%error, "cannot take or renew the lease"),
                Err(_) => tracing::warn!("timeout while taking or renewing the lease"),
            }
            tokio::select! {
                () = sleep(RETRY_PERIOD) => {}
                () = &mut stop => break,
            }
        }
        let was_leader = self.leader_until.send_replace(None).is_some();
        if was_leader && let Ok(Err(error)) = timeout(CALL_TIMEOUT, self.release()).await {
            tracing::warn!(%error, "cannot release the lease; it will expire");
        }
    }

    /// Takes or renews the Lease, if possible. Returns whether this process holds it now.
    async fn attempt(&mut self, now: Instant) -> kube::Result<bool> {
        let Some(found) = self.api.get_opt(&self.name).await? else {
            let lease = Lease {
                metadata: ObjectMeta {
                    name: Some(self.name.clone()),
                    ..ObjectMeta::default()
                },
                spec: Some(self.new_spec(None)),
            };
            return is_written(self.api.create(&PostParams::default(), &lease).await);
        };
        let spec = found.spec.clone().unwrap_or_default();
        if !self.may_take(&spec, now) {
            return Ok(false);
        }
        let lease = Lease {
            spec: Some(self.new_spec(Some(&spec))),
            ..found
        };
        // The request contains the resource version, so it fails if another process has changed the Lease.
        let params = PostParams::default();
        is_written(self.api.replace(&self.name, &params, &lease).await)
    }

    fn may_take(&mut self, spec: &LeaseSpec, now: Instant) -> bool {
        let holder = spec.holder_identity.as_deref().unwrap_or_default();
        if holder.is_empty() || holder == self.identity {
            return true;
        }
        let state = (spec.holder_identity.clone(), spec.renew_time.clone());
        let duration = spec
            .lease_duration_seconds
            .and_then(|s| u64::try_from(s).ok());
        let duration = duration.map_or(LEASE_DURATION, Duration::from_secs);
        match &self.observed {
            Some(observed) if observed.state == state => {
                now.duration_since(observed.since) > duration
            }
            _ => {
                self.observed = Some(ObservedLease { state, since: now });
                false
            }
        }
    }

    fn new_spec(&self, before: Option<&LeaseSpec>) -> LeaseSpec {
        let now = MicroTime(Timestamp::now());
        let is_holder =
            before.is_some_and(|spec| spec.holder_identity.as_ref() == Some(&self.identity));
        let acquire_time = before.and_then(|spec| spec.acquire_time.clone());
        let transitions = before.and_then(|spec| spec.lease_transitions).unwrap_or(0);
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(LEASE_DURATION.as_secs()).ok(),
            acquire_time: if is_holder {
                acquire_time
            } else {
                Some(now.clone())
            },
            renew_time: Some(now),
            lease_transitions: Some(match is_holder || before.is_none() {
                true => transitions,
                false => transitions.saturating_add(1),
            }),
            ..LeaseSpec::default()
        }
    }

    async fn release(&self) -> kube::Result<()> {
        let found = self.api.get(&self.name).await?;
        let spec = found.spec.clone().unwrap_or_default();
        if spec.holder_identity.as_ref() != Some(&self.identity) {
            return Ok(());
        }
        let lease = Lease {
            spec: Some(LeaseSpec {
                holder_identity: Some(String::new()),
                ..spec
            }),
            ..found
        };
        let params = PostParams::default();
        self.api
            .replace(&self.name, &params, &lease)
            .await
            .map(drop)
    }
}

/// Returns false after a conflict: another process has taken the Lease.
fn is_written(outcome: kube::Result<Lease>) -> kube::Result<bool> {
    match outcome {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
        Err(error) => Err(error),
    }
}
