//! Leases that are renewed in the background and that report when they are lost.
//!
//! The client counts the time to live from the moment when it *sent* the last successful renewal. The
//! member starts to count later, when it receives that renewal. So the time to live always ends on the
//! client before it ends on the member. If no renewal succeeds within the time to live, the client reports
//! the lease as lost, even if the cluster still has it.
//!
//! ```no_run
#![doc = include_str!("../examples/lease.rs")]
//! ```

mod calls;
mod tenure;

use std::time::Duration;

use mainstay_proto::etcdserverpb::lease_client::LeaseClient;
use mainstay_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::backoff::Backoff;
use crate::calls::{CallKind, SelectedMember, status_text};
use crate::client::Client;
use crate::error::Error;
use crate::error_class::ErrorClass;

pub use calls::LeaseInfo;
pub(crate) use tenure::Tenure;

/// Back-off between attempts to renew when no member responds.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The number of renewals per time to live. If a renewal gets no response, there is still time to ask another member.
const RENEWALS_PER_TTL: u32 = 3;
/// A member gets at least this long for the first renewal of a stream.
const ATTEMPT_MIN: Duration = Duration::from_millis(300);
/// How long a process tries to revoke its lease at shutdown.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// A lease that a background task renews. If the handle is dropped, the renewal stops and the lease
/// expires. [`Lease::revoke`] ends it immediately.
#[derive(Debug)]
pub struct Lease {
    client: Client,
    ttl: Duration,
    tenure: Tenure,
    renewal_task: JoinHandle<()>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewal_task.abort();
    }
}

impl Lease {
    pub(crate) async fn grant(client: &Client, ttl: Duration) -> Result<Lease, Error> {
        let (granted, sent_at) = client.send_grant(ttl.as_secs()).await?;
        let ttl = ttl_from_seconds(granted.ttl);
        Ok(Lease::start_renewing(
            client,
            granted.id,
            ttl,
            sent_at + ttl,
        ))
    }

    /// Takes over the renewal of a lease that another process has granted.
    pub(crate) async fn adopt(client: &Client, id: i64) -> Result<Lease, Error> {
        let sent_at = Instant::now();
        let found = client.time_to_live(id, false).await?;
        if found.ttl <= 0 {
            return Err(Error::LeaseLost {
                id,
                reason: "it has expired or was revoked".to_owned(),
            });
        }
        // Until the first renewal succeeds, the client can rely on the lease only for its remaining TTL.
        let remaining = ttl_from_seconds(found.ttl);
        Ok(Lease::start_renewing(
            client,
            id,
            ttl_from_seconds(found.granted_ttl),
            sent_at + remaining,
        ))
    }

    fn start_renewing(client: &Client, id: i64, ttl: Duration, safe_until: Instant) -> Lease {
        let (report_loss, loss_reason) = watch::channel(None);
        let (safe_until, deadline) = watch::channel(safe_until);
        let mut renewer = Renewer {
            client: client.clone(),
            id,
            ttl,
            safe_until: safe_until.clone(),
            last_failure: "no member responds".to_owned(),
        };
        let renewal_task = tokio::spawn(async move {
            let reason = until_deadline(deadline, renewer.run()).await;
            let reason = reason
                .unwrap_or_else(|| format!("not renewed within {ttl:?}: {}", renewer.last_failure));
            tracing::warn!(lease = format!("{id:016x}"), reason, "lease lost");
            report_loss.send_replace(Some(reason));
        });
        Lease {
            client: client.clone(),
            ttl,
            tenure: Tenure {
                id,
                safe_until,
                loss_reason,
            },
            renewal_task,
        }
    }

    pub fn id(&self) -> i64 {
        self.tenure.id
    }

    pub(crate) fn tenure(&self) -> Tenure {
        self.tenure.clone()
    }

    /// The time to live that the cluster has granted.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// False if the lease is lost or may be lost.
    pub fn is_held(&self) -> bool {
        self.tenure.loss().is_none()
    }

    /// Waits until the lease is lost and returns the reason.
    pub async fn lost(&self) -> Error {
        Error::LeaseLost {
            id: self.id(),
            reason: self.tenure.lost().await,
        }
    }

    /// Ends the lease and deletes its keys.
    pub async fn revoke(self) -> Result<(), Error> {
        self.renewal_task.abort();
        self.tenure.safe_until.send_replace(Instant::now());
        revoke(&self.client, self.id()).await
    }
}

impl Client {
    /// Revokes a lease at shutdown, so that other processes need not wait for its TTL.
    pub(crate) async fn give_up_lease(&self, id: i64) {
        if let Err(error) = self
            .clone()
            .with_deadline(GIVE_UP_TIMEOUT)
            .revoke_lease(id)
            .await
        {
            tracing::warn!(%error, "cannot revoke a lease; its keys stay until it expires");
        }
    }
}

/// Revokes a lease, even one that another client has granted.
pub(crate) async fn revoke(client: &Client, id: i64) -> Result<(), Error> {
    let request = LeaseRevokeRequest { id };
    let send = |channel| async move { LeaseClient::new(channel).lease_revoke(request).await };
    // This is a write, but it is sent as `CallKind::Read` to allow retries. A retry is safe, because a missing
    // lease counts as success.
    let (calls, within) = (client.calls(), client.deadline());
    match calls
        .call("LeaseRevoke", CallKind::Read, within, send)
        .await
    {
        Ok(_) => Ok(()),
        Err(error) if error.code() == Some(tonic::Code::NotFound) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Converts a time to live from a response. The minimum is one second.
fn ttl_from_seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0).max(1))
}

/// Runs the renewal loop, which extends the deadline with each renewal. Returns `None` as soon as the deadline has
/// passed, even if the loop is still waiting for a member.
async fn until_deadline<T>(
    deadline: watch::Receiver<Instant>,
    renewal_loop: impl Future<Output = T>,
) -> Option<T> {
    let mut renewal_loop = std::pin::pin!(renewal_loop);
    loop {
        let until = *deadline.borrow();
        if until <= Instant::now() {
            return None;
        }
        if let Ok(result) = tokio::time::timeout_at(until, renewal_loop.as_mut()).await {
            return Some(result);
        }
    }
}

/// Renews one lease until it is lost.
struct Renewer {
    client: Client,
    id: i64,
    ttl: Duration,
    /// The lease cannot expire before this time.
    safe_until: watch::Sender<Instant>,
    last_failure: String,
}

/// A stream of renewals to one member.
struct RenewalStream {
    /// When the first renewal was sent.
    first_sent: Instant,
    sender: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
    selected: SelectedMember,
}

impl Renewer {
    /// Renews the lease until a member says that the lease does not exist. Then returns the reason for the loss.
    async fn run(&mut self) -> String {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            let opened = self
                .client
                .calls()
                .or_skip_at(self.attempt_deadline(), self.open())
                .await;
            self.last_failure = match opened.flatten() {
                Ok(stream) => match self.renew_on(stream, &mut backoff).await {
                    StreamEnd::Lost(reason) => return reason,
                    StreamEnd::Broken(reason) => reason,
                },
                Err(reason) => reason,
            };
            tokio::time::sleep(backoff.next()).await;
        }
    }

    /// An attempt leaves half of the remaining time to the other members.
    fn attempt_deadline(&self) -> Instant {
        let safe_until = *self.safe_until.borrow();
        let now = Instant::now();
        match self.client.calls().members() {
            1 => safe_until,
            _ => now + (safe_until.saturating_duration_since(now) / 2).max(ATTEMPT_MIN),
        }
    }

    async fn open(&self) -> Result<RenewalStream, String> {
        let calls = self.client.calls();
        let selected = match calls.select(true).await {
            Ok(selected) => selected,
            Err((index, status)) => {
                calls.skip_index(index);
                return Err(status_text(&status));
            }
        };
        let (sender, requests) = mpsc::channel(1);
        let mut stub = LeaseClient::new(selected.channel.clone());
        let first_sent = Instant::now();
        // Send the first request now: a member may delay the response headers until its first response.
        let _ = sender.try_send(LeaseKeepAliveRequest { id: self.id });
        match stub.lease_keep_alive(ReceiverStream::new(requests)).await {
            Ok(responses) => Ok(RenewalStream {
                first_sent,
                sender,
                responses: responses.into_inner(),
                selected,
            }),
            Err(status) => {
                self.prepare_next_stream(&selected, &status);
                Err(status_text(&status))
            }
        }
    }

    fn prepare_next_stream(&self, selected: &SelectedMember, status: &tonic::Status) {
        let token_stale = ErrorClass::of(status) == ErrorClass::TokenStale;
        self.client
            .calls()
            .prepare_next_stream(selected, token_stale);
    }

    async fn renew_on(&mut self, mut stream: RenewalStream, backoff: &mut Backoff) -> StreamEnd {
        let period = self.ttl / RENEWALS_PER_TTL;
        let mut ticks =
            tokio::time::interval_at(self.attempt_deadline().min(Instant::now() + period), period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_sent = stream.first_sent;
        let mut response_pending = true;
        loop {
            // If the last renewal has no response when the next one is due, switch to another member.
            tokio::select! {
                _ = ticks.tick() => {
                    if response_pending {
                        self.client.calls().skip(&stream.selected);
                        return StreamEnd::Broken("the member did not respond".to_owned());
                    }
                    last_sent = Instant::now();
                    response_pending = true;
                    let request = LeaseKeepAliveRequest { id: self.id };
                    if stream.sender.send(request).await.is_err() {
                        return StreamEnd::Broken("the stream has ended".to_owned());
                    }
                }
                response = stream.responses.message() => match response {
                    Ok(Some(response)) if response.ttl > 0 => {
                        response_pending = false;
                        backoff.reset();
                        self.safe_until.send_replace(last_sent + self.ttl);
                    }
                    Ok(Some(_)) => return StreamEnd::Lost("it has expired or was revoked".to_owned()),
                    Ok(None) => return StreamEnd::Broken("the member ended the stream".to_owned()),
                    Err(status) => {
                        self.prepare_next_stream(&stream.selected, &status);
                        return StreamEnd::Broken(status_text(&status));
                    }
                }
            }
        }
    }
}

/// Why a stream of renewals has ended.
enum StreamEnd {
    /// The lease does not exist any more.
    Lost(String),
    /// Renewal can continue on another stream.
    Broken(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_lost_at_its_last_deadline_even_if_the_renewal_hangs() {
        let (begin, seconds) = (Instant::now(), Duration::from_secs);
        let (safe_until, deadline) = watch::channel(begin + seconds(3));
        let renewal_loop = async {
            tokio::time::sleep(seconds(2)).await;
            safe_until.send_replace(begin + seconds(5));
            std::future::pending::<()>().await;
        };
        assert_eq!(until_deadline(deadline, renewal_loop).await, None);
        assert_eq!(begin.elapsed(), seconds(5));
    }
}
