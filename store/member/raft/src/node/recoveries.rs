//! Finds the members that a forced start has left behind, so that they stop (`peer/first_data/recoveries.rs`).
//!
//! They cannot find this side themselves once the forced member has been replaced. So every member calls their URLs, and a member
//! that starts waits for such a call before it serves.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use futures::future::join_all;
use mainstay_apply::{Recovery, RemovedBy};
use mainstay_ids::MemberId;
use mainstay_proto::entry::command::Body;
use mainstay_threads::tick;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Node;
use crate::peer::frame::{ConnectionKind, Preamble};
use crate::peer::handshake::negotiate;
use crate::peer::protocol::PROTOCOL;
use crate::requests::write_error::WriteError;

const CALL_INTERVAL: Duration = Duration::from_millis(500);
/// Enough for the next call, with the round trips of TCP, TLS and the comparison between two continents.
const CALL_WAIT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

impl Node {
    /// A member that does not answer may have been forced. Returns when all have answered, or the call of such a member's
    /// cluster would have arrived.
    pub async fn wait_for_absent_members(&self) {
        let deadline = self.0.started + self.0.peers.pace().stretch(CALL_WAIT);
        let is_absent = |id: MemberId| {
            self.0.applied_state.attributes(id).is_some() && self.report_of(id).is_none()
        };
        while Instant::now() < deadline && self.members().iter().any(|it| is_absent(it.id)) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The peer URLs of the members that were left behind, except those at which a present member answers.
    pub fn former_peer_urls(&self) -> BTreeSet<String> {
        let recoveries = self.0.applied_state.recoveries().into_iter();
        let mut urls = BTreeSet::from_iter(recoveries.flat_map(|it| it.peer_urls));
        if !urls.is_empty() {
            let members = self.members().into_iter();
            let present = members.filter(|it| self.report_of(it.id).is_some());
            for url in present.flat_map(|it| it.peer_urls) {
                urls.remove(&url);
            }
        }
        urls
    }

    /// Ends the calls on all members.
    pub async fn forget_former_members(&self, deadline: Instant) -> Result<(), WriteError> {
        for recovery in self.0.applied_state.recoveries() {
            let forgotten = Recovery {
                peer_urls: Vec::new(),
                ..recovery
            };
            self.propose(Body::Publish(forgotten.command()), deadline)
                .await?;
        }
        Ok(())
    }

    /// Runs until this member is removed. If a recovery has removed it, it tells the members of its own side, because they
    /// may have no link to the other side.
    pub(crate) async fn call_former_members(self) {
        let removed_by = tokio::select! {
            by = self.0.removal.wait() => by,
            never = self.call_regularly() => match never {},
        };
        if removed_by == RemovedBy::Force {
            self.0.leadership.stop_accepting_commands();
            let members = self
                .members()
                .into_iter()
                .filter(|it| it.id != self.0.own_id);
            let urls = members.flat_map(|it| it.peer_urls);
            join_all(urls.map(|url| self.clone().call(url))).await;
        }
    }

    async fn call_regularly(&self) -> std::convert::Infallible {
        self.0
            .peers
            .dialler()
            .own_place
            .wait_until_confirmed()
            .await;
        // A call to a machine that is off does not end soon, and must not delay the next one.
        let mut calls = JoinSet::new();
        loop {
            while calls.try_join_next().is_some() {}
            for url in self.former_peer_urls() {
                calls.spawn(self.clone().call(url));
            }
            tick(CALL_INTERVAL).await;
        }
    }

    async fn call(self, url: String) {
        let dialler = self.0.peers.dialler();
        let offer = Preamble {
            version: PROTOCOL,
            kind: ConnectionKind::Recovery,
            cluster: self.0.cluster,
            from: self.0.own_id,
            to: MemberId::NONE,
        };
        let compare = async {
            let (mut connection, other) = negotiate(dialler, &url, offer).await?;
            if other.cluster == offer.cluster {
                dialler.first_data.meet(&mut connection, other.from).await?;
            }
            io::Result::Ok(())
        };
        let outcome = timeout(dialler.pace.stretch(CALL_TIMEOUT), compare).await;
        tracing::trace!(
            url,
            ?outcome,
            "called a member that may have been left behind"
        );
    }
}
