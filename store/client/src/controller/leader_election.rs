//! Leader election between the replicas of a controller: only the leader reconciles.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use super::{Metrics, NotReady};
use crate::backoff::Backoff;
use crate::client::Client;
use crate::concurrency::Leadership;
use crate::error::Error;
use crate::fence::Fence;
use crate::lease::Lease;
use crate::outage::Outage;
use crate::tasks::{InUse, Task};

/// Back-off between attempts to become the leader.
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);

static IN_USE: InUse<Candidacy> = InUse::new();

/// The settings of the leader election of a controller or a [manager](super::Manager). Controllers whose elections have the same client,
/// name and identity are one candidate, and lead together.
///
/// The leadership ends with its lease or its key. From then on, the store refuses the puts, deletes and transactions that a reconcile
/// sends through this client, its clones and their [`Resources`](crate::resource::Resources), even if they are already under way. This *fence*
/// does not cover:
///
/// - a client that was built separately, and calls for leases, users and members;
/// - a spawned task, unless you give it [`Client::with_current_fence`].
///
/// The fence counts as two of a transaction's conditions. A transaction with a second list may have two operations less than usual.
#[derive(Clone, Debug)]
pub struct LeaderElection {
    pub(super) client: Client,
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

    /// Enters the election, or joins the other controllers of this replica that are in it.
    pub(super) fn enter(&self) -> Arc<Candidacy> {
        let is_same = |other: &Candidacy| {
            let LeaderElection {
                client,
                name,
                identity,
                ..
            } = &other.election;
            client.shares_keys(&self.client)
                && *name == self.name
                && *identity == self.identity
                && !other.has_ended()
        };
        IN_USE.find_or_add(is_same, || {
            let (report, state) = watch::channel(State {
                phase: Phase::Starting,
                lease: None,
            });
            Candidacy {
                election: self.clone(),
                state,
                _task: Task::spawn(self.clone().take_part(report)),
            }
        })
    }

    async fn take_part(self, report: watch::Sender<State>) {
        match self.campaign(&report).await {
            Ok((lease, leadership)) => {
                tracing::info!(identity = self.identity, "leading");
                let term = Term {
                    fence: leadership.shared_fence(),
                    id: lease.id(),
                };
                report.send_modify(|state| state.phase = Phase::Leading(term));
                // This ends the fence, which the controllers watch.
                leadership.lost(&lease).await;
            }
            Err(error) => report.send_modify(|state| state.phase = Phase::Failed(Arc::new(error))),
        }
    }

    /// Waits until this replica leads. Retries if no member is reachable or the lease is lost.
    async fn campaign(&self, report: &watch::Sender<State>) -> Result<(Lease, Leadership), Error> {
        let election = self.client.election(&self.name);
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        let mut outage = Outage::new("take part in the election", &self.name);
        loop {
            let attempt = async {
                let lease = self.client.lease(self.ttl).await?;
                outage.end();
                report.send_replace(State {
                    phase: Phase::Waiting,
                    lease: Some(lease.id()),
                });
                tracing::info!(identity = self.identity, "waiting for the leadership");
                let leadership = election.campaign(self.identity.clone(), &lease).await?;
                Ok::<_, Error>((lease, leadership))
            };
            match attempt.await {
                Ok(won) => return Ok(won),
                Err(error) if error.is_lasting() => {
                    let access =
                        || format!("read and write the prefix '{}/'", self.name.escape_ascii());
                    return Err(self.client.explain_denial(error, access));
                }
                Err(error) => {
                    report.send_modify(|state| state.phase = Phase::Retrying(error.to_string()));
                    outage.fail_after_retries(error);
                }
            }
            tokio::time::sleep(backoff.next()).await;
        }
    }
}

/// The part that one replica takes in an election, up to the end of its leadership.
pub(super) struct Candidacy {
    election: LeaderElection,
    state: watch::Receiver<State>,
    _task: Task,
}

#[derive(Clone)]
struct State {
    phase: Phase,
    lease: Option<i64>,
}

#[derive(Clone)]
enum Phase {
    Starting,
    Retrying(String),
    Waiting,
    Leading(Term),
    Failed(Arc<Error>),
}

/// One leadership.
#[derive(Clone)]
pub(super) struct Term {
    pub(super) fence: Arc<Fence>,
    pub(super) id: i64,
}

impl Candidacy {
    fn has_ended(&self) -> bool {
        match &self.state.borrow().phase {
            Phase::Leading(term) => term.fence.check().is_err(),
            phase => matches!(phase, Phase::Failed(_)),
        }
    }

    /// Waits until this replica leads, and reports the readiness meanwhile.
    pub(super) async fn won(&self, metrics: &Metrics) -> Result<Term, Error> {
        let mut state = self.state.clone();
        loop {
            let phase = state.borrow_and_update().phase.clone();
            metrics.set_readiness(match phase {
                Phase::Leading(term) => return Ok(term),
                Phase::Failed(error) => return Err(error.duplicate()),
                Phase::Starting => Err(NotReady::Starting),
                Phase::Waiting => Ok(()),
                Phase::Retrying(failure) => {
                    metrics.record_store_error();
                    Err(NotReady::Retrying(failure))
                }
            });
            if state.changed().await.is_err() {
                return Err(Error::Unreachable {
                    call: "Campaign",
                    reason: "the runtime of the election has shut down".to_owned(),
                });
            }
        }
    }

    /// The last controller to leave revokes the lease. Otherwise the replicas behind this one would wait for its TTL.
    pub(super) async fn leave(self: Arc<Candidacy>) {
        let Some(Candidacy {
            election,
            state,
            _task: task,
        }) = Arc::into_inner(self)
        else {
            return;
        };
        drop(task);
        let lease = state.borrow().lease;
        if let Some(lease) = lease {
            election.client.give_up_lease(lease).await;
        }
    }
}
