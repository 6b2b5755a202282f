//! Opens connections to other members. All outgoing peer connections go through this module.
//!
//! If this member cannot connect, it uses a spare connection that the other member has opened (`handler/spares.rs`). So two
//! members work together if either can connect, and a new leader has a connection for its entries.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use mainstay_apply::RemovedBy;
use mainstay_ids::{ClusterId, MemberId};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::PeerError;
use super::connection::Connection;
use super::first_data::Standing;
use super::frame::{ConnectionKind, Preamble};
use super::handshake::{Dialler, exchange_preambles, negotiate};
use super::protocol::PROTOCOL;
use super::reachability::Reachability;
use super::spare::Spare;
use crate::peer::rehearsal::is_rehearsal;
use crate::process::removal::Removal;

/// If an attempt has not ended after this time, the next one begins beside it.
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_millis(500);
/// Enough for the round trips of TCP, TLS and the preambles on a link that is just fast enough for heartbeats.
const DIAL_TIMEOUT: Duration = Duration::from_secs(4);

/// The member to connect to, and what is needed to connect.
#[derive(Clone)]
pub struct Target {
    pub dialler: Dialler,
    pub cluster: ClusterId,
    /// The id of this member.
    pub from: MemberId,
    /// The id of the other member.
    pub to: MemberId,
    pub urls: Urls,
    /// `dial` sets this flag if the other side reports that this member was removed from the cluster.
    pub removal: Removal,
    pub reachability: Reachability,
    pub spare: Spare,
}

/// The current peer URLs of a member. Clones share them, so an update applies to all.
#[derive(Clone, Debug, Default)]
pub struct Urls(Arc<Mutex<UrlState>>);

#[derive(Debug, Default)]
struct UrlState {
    current: Vec<String>,
    /// Closes the connections that were made so far.
    close: CancellationToken,
    /// The process that has last answered, and the URLs at which it first did.
    answered: Option<(u64, Vec<String>)>,
}

impl Urls {
    pub fn set(&self, urls: &[String]) {
        let mut state = self.0.lock();
        if state.current != urls {
            state.current = urls.to_vec();
        }
    }

    pub fn get(&self) -> Vec<String> {
        self.0.lock().current.clone()
    }

    pub fn is_answered_by(&self, process: u64) -> bool {
        let state = self.0.lock();
        state
            .answered
            .as_ref()
            .is_some_and(|(last, urls)| *last == process && *urls == state.current)
    }

    /// Records the process that answers at the URLs. If the member has moved, the open connections may lead to its old copy, so
    /// they are closed. Until then they may be needed to commit the change.
    pub fn record_process(&self, process: u64) {
        let mut state = self.0.lock();
        if state
            .answered
            .as_ref()
            .is_some_and(|(last, _)| *last == process)
        {
            return;
        }
        let urls = state.current.clone();
        let earlier = state.answered.replace((process, urls));
        if earlier.is_some_and(|(_, urls)| urls != state.current) {
            std::mem::take(&mut state.close).cancel();
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Url,
    Spare,
}

/// Returns the first connection on which the right member responds.
pub async fn dial(target: &Target, kind: ConnectionKind) -> Result<Connection, PeerError> {
    let mut url_error = None;
    let limit = target.dialler.pace.stretch(DIAL_TIMEOUT);
    let found = timeout(limit, try_routes(target, kind, &mut url_error)).await;
    let (member, urls) = (target.to, target.urls.get());
    let Ok(Some((connection, route))) = found else {
        let source = url_error.unwrap_or_else(|| io::ErrorKind::TimedOut.into());
        target
            .reachability
            .record_failure(member, &urls, &source.to_string());
        return Err(PeerError::Unreachable { member, source });
    };
    target.reachability.record_success(member);
    let slow = || "a new connection is slow, or gets no response".to_owned();
    let reason = || url_error.map_or_else(slow, |error| error.to_string());
    let detour_reason = (route == Route::Spare).then(reason);
    target
        .reachability
        .record_detour(member, &urls, detour_reason);
    Ok(connection)
}

/// Opens a spare connection for the other member. A failure says nothing about whether that member is reachable.
pub async fn dial_spare(target: &Target) -> Option<Connection> {
    let (limit, mut url_error) = (target.dialler.pace.stretch(DIAL_TIMEOUT), None);
    let found = timeout(
        limit,
        try_routes(target, ConnectionKind::Spare, &mut url_error),
    )
    .await;
    if let (Ok(None), Some(error)) = (&found, url_error)
        && error.kind() == io::ErrorKind::PermissionDenied
    {
        target
            .reachability
            .record_no_spare(target.to, &error.to_string());
    }
    Some(found.ok()??.0)
}

/// Tries the URLs in order and then the spare, and starts over while an attempt is under way: the link may work again before
/// TCP repeats that attempt. `None` if all attempts have failed.
async fn try_routes(
    target: &Target,
    kind: ConnectionKind,
    url_error: &mut Option<io::Error>,
) -> Option<(Connection, Route)> {
    target.dialler.own_place.wait_until_confirmed().await;
    let offer = Preamble {
        version: PROTOCOL,
        kind,
        cluster: target.cluster,
        from: target.from,
        to: target.to,
    };
    let delay = target.dialler.pace.stretch(NEXT_ATTEMPT_DELAY);
    let mut attempts = FuturesUnordered::<BoxFuture<'_, (io::Result<Connection>, Route)>>::new();
    loop {
        let urls = target.urls.get();
        for url in urls.iter().cloned().map(Some).chain([None]) {
            if let Some(url) = url {
                attempts
                    .push(async move { (dial_url(target, &url, offer).await, Route::Url) }.boxed());
            } else if kind != ConnectionKind::Spare
                && let Some(spare) = target.spare.take(&urls)
            {
                attempts.push(
                    async move { (use_spare(target, spare, offer).await, Route::Spare) }.boxed(),
                );
            }
            tokio::select! {
                attempt = attempts.next() => match attempt? {
                    (Ok(connection), route) => return Some((connection, route)),
                    (Err(error), Route::Url) => *url_error = Some(error),
                    (Err(error), Route::Spare) => tracing::debug!(%error, "a spare connection has failed"),
                },
                () = sleep(delay) => {}
            }
        }
        if attempts.is_empty() {
            return None;
        }
    }
}

async fn dial_url(target: &Target, url: &str, offer: Preamble) -> io::Result<Connection> {
    let close = target.urls.0.lock().close.clone();
    let (mut connection, response) = negotiate(&target.dialler, url, offer).await?;
    check_member(target, url, &response, &mut connection).await?;
    connection.close_with(close);
    Ok(connection)
}

async fn use_spare(target: &Target, spare: Connection, offer: Preamble) -> io::Result<Connection> {
    let peer = "the other side of a spare connection";
    let (mut connection, response) =
        exchange_preambles(&target.dialler, spare, peer, &offer).await?;
    check_member(target, peer, &response, &mut connection).await?;
    Ok(connection)
}

/// Succeeds if the other side is the expected member, and has the same history.
async fn check_member(
    target: &Target,
    url: &str,
    response: &Preamble,
    connection: &mut Connection,
) -> io::Result<()> {
    let first_data = &target.dialler.first_data;
    if let Some(by) = response.kind.removed_by()
        && response.cluster == target.cluster
    {
        // A restore or a second founding uses the first ids again, so a removal counts only within one history.
        // A forced survivor also ends other histories, unless they were restored.
        if by == RemovedBy::Quorum || first_data.is_restored() {
            first_data
                .exchange(connection, response.from, false)
                .await?;
        } else if first_data.meet(connection, response.from).await?.standing
            == Standing::OtherIsSuperseded
        {
            return Err(io::Error::other(
                "a later forced start has left that member behind",
            ));
        }
        target.removal.record(by);
        return Err(io::Error::other(
            "this member has been permanently removed from the cluster",
        ));
    }
    if response.cluster != target.cluster || response.from != target.to {
        // That member may have replaced the expected one after a recovery.
        if response.cluster == target.cluster
            && let Err(error) = first_data.meet(connection, response.from).await
        {
            tracing::debug!(url, %error, "cannot compare the histories");
        }
        // A rehearsal at the URLs of replicas has not replaced this cluster.
        if is_rehearsal(response.cluster) == is_rehearsal(target.cluster) {
            let reachability = &target.reachability;
            reachability.record_cluster(target.to, response.cluster, target.cluster);
        }
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "{url} is member {} of cluster {}, expected member {} of cluster {}",
                response.from, response.cluster, target.to, target.cluster
            ),
        ));
    }
    first_data.exchange(connection, target.to, true).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_closed_when_another_process_answers_at_another_url() {
        let urls = Urls::default();
        let closes = |url: &str, process| {
            let connection = urls.0.lock().close.clone();
            urls.set(&[url.to_owned()]);
            urls.record_process(process);
            connection.is_cancelled()
        };
        assert!(!closes("http://old:1", 7));
        assert!(!closes("http://old:1", 8), "a restart");
        assert!(!closes("http://new:1", 8), "one process with both URLs");
        assert!(closes("http://new:1", 9));
    }
}
