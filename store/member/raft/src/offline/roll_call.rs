//! Finds out, without raft, whether a majority of the voters runs Mainstay. The others may still run etcd.
//!
//! A call is the preamble of a request for the member list. So a running member of any release answers it.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::time::Duration;

use futures::future::join_all;
use mainstay_transport::RemoteAddress;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, timeout};

use super::callers::answer_callers;
use crate::handler::listen::PeerListener;
use crate::membership::identity::Identity;
use crate::membership::own_urls::ANSWER_TIMEOUT;
use crate::membership::same_urls::{UrlComparison, compare_text};
use crate::peer::connection::Connection;
use crate::peer::frame::{self, ConnectionKind, Preamble};
use crate::peer::handshake::{Dialler, negotiate};
use crate::peer::protocol::PROTOCOLS;

const CALL_INTERVAL: Duration = Duration::from_millis(500);
/// A member that has not answered for this long may run etcd again.
const ANSWER_LIFETIME: Duration = Duration::from_secs(2);

pub struct RollCall {
    pub own: Identity,
    pub advertised_urls: Vec<String>,
    /// The peer URLs of each voter.
    pub voters: BTreeMap<u64, Vec<String>>,
    pub listeners: Vec<PeerListener>,
    pub dialler: Dialler,
}

enum Sign {
    Present(u64),
    /// Raft calls only after its member has found a majority, perhaps in a newer member list.
    RaftRuns,
}

impl RollCall {
    /// Until then, `report` regularly gets the voters that are missing.
    pub async fn wait_for_majority(self, report: impl FnMut(&BTreeSet<u64>)) {
        let (signs, received) = unbounded_channel();
        let (own, of_callers) = (self.own, signs.clone());
        let answering = answer_callers(&self.listeners, move |connection, from| {
            answer(connection, from, own, of_callers)
        });
        tokio::select! {
            () = self.count(received, report) => {}
            never = answering => match never {},
            never = self.call_all(&signs) => match never {},
        }
    }

    async fn count(
        &self,
        mut signs: UnboundedReceiver<Sign>,
        mut report: impl FnMut(&BTreeSet<u64>),
    ) {
        let mut last_seen: BTreeMap<u64, Instant> = BTreeMap::new();
        loop {
            last_seen.retain(|_, at| at.elapsed() < ANSWER_LIFETIME);
            let is_missing = |id: &u64| *id != self.own.member && !last_seen.contains_key(id);
            let missing = BTreeSet::from_iter(self.voters.keys().copied().filter(is_missing));
            if 2 * missing.len() < self.voters.len() {
                return;
            }
            report(&missing);
            match timeout(CALL_INTERVAL, signs.recv()).await {
                Ok(Some(Sign::RaftRuns)) => return,
                Ok(Some(Sign::Present(member))) => {
                    last_seen.insert(member, Instant::now());
                }
                Ok(None) | Err(_) => {}
            }
        }
    }

    async fn call_all(&self, signs: &UnboundedSender<Sign>) -> Infallible {
        let others = self.voters.iter().filter(|(id, _)| **id != self.own.member);
        let urls = others.flat_map(|(id, urls)| urls.iter().map(move |url| (*id, url)));
        join_all(urls.map(|(member, url)| self.keep_calling(member, url, signs))).await;
        pending().await
    }

    async fn keep_calling(&self, member: u64, url: &str, signs: &UnboundedSender<Sign>) {
        // A copy of the directory, which has other URLs, must not count as this member.
        let listed = self.voters.get(&self.own.member);
        let is_listed = listed
            .is_some_and(|urls| compare_text(urls, &self.advertised_urls) == UrlComparison::Same);
        let offer = Preamble {
            version: PROTOCOLS.newest,
            kind: ConnectionKind::MemberList,
            cluster: self.own.cluster,
            from: if is_listed { self.own.member } else { 0 },
            to: member,
        };
        loop {
            let call = negotiate(&self.dialler, url, offer, PROTOCOLS);
            match timeout(self.dialler.pace.stretch(ANSWER_TIMEOUT), call).await {
                Ok(Ok((_, other))) if (other.cluster, other.from) == (offer.cluster, member) => {
                    if signs.send(Sign::Present(member)).is_err() {
                        return;
                    }
                }
                Ok(Ok((_, other))) => tracing::debug!(url, ?other, "another member has answered"),
                Ok(Err(error)) => {
                    tracing::debug!(url, %error, "no member of Mainstay has answered")
                }
                Err(_) => tracing::debug!(url, "no member has answered in time"),
            }
            sleep(CALL_INTERVAL).await;
        }
    }
}

async fn answer(
    mut connection: Connection,
    from: RemoteAddress,
    own: Identity,
    signs: UnboundedSender<Sign>,
) -> io::Result<()> {
    let offer = frame::read_preamble(&mut connection.reader).await?;
    if (offer.cluster, offer.to) != (own.cluster, own.member) {
        return Ok(());
    }
    if offer.kind != ConnectionKind::MemberList {
        return signs.send(Sign::RaftRuns).map_err(io::Error::other);
    }
    let response = Preamble {
        version: PROTOCOLS.respond(offer.version, &from.to_string()),
        from: own.member,
        to: offer.from,
        ..offer
    };
    frame::write_preamble(&mut connection.writer, &response).await?;
    signs
        .send(Sign::Present(offer.from))
        .map_err(io::Error::other)
}
