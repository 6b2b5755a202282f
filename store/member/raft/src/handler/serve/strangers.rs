//! What the only voter of a cluster does when a member of another history calls it.

use mainstay_ids::MemberId;
use tokio::time::timeout;

use super::{PREAMBLE_TIMEOUT, PeerServer};
use crate::peer::connection::Connection;
use crate::peer::first_data::{ADVICE, Meeting, Standing};
use crate::peer::frame::{ConnectionKind, Preamble};

/// A process that connects as a member of this cluster, but is none.
pub enum Stranger {
    Mainstay { member: MemberId },
    Etcd,
}

impl PeerServer {
    /// Returns true if the caller is a stranger, or on the other side of a recovery. This member remembers the call of a stranger, and stops if it must yield.
    pub(super) async fn meet_stranger(
        &self,
        caller: &Preamble,
        connection: &mut Connection,
    ) -> bool {
        let member = caller.from;
        if caller.kind == ConnectionKind::MemberList {
            return false;
        }
        let is_stranger = self.is_stranger(member);
        // After a recovery, either side may have replaced its members. Only the two histories tell which side must stop.
        let has_recovered = self.handler.peers.dialler().first_data.last_recovery() > 0;
        let is_misdirected = caller.to != self.own_id;
        if caller.cluster == self.cluster && (is_misdirected || (is_stranger && has_recovered)) {
            let standing = self.meet(member, connection).await.map(|it| it.standing);
            if standing != Some(Standing::Equal) {
                return true;
            }
        }
        if !is_stranger {
            return false;
        }
        *self.last_stranger.lock() = Some(Stranger::Mainstay { member });
        if self.must_yield(caller, connection).await {
            self.yield_to(member);
        }
        true
    }

    /// The only voter knows every member that its cluster has had. So any other caller has another
    /// history: this member was emptied, restored or copied back, and its old cluster still counts on it.
    fn is_stranger(&self, caller: MemberId) -> bool {
        let members = &self.handler.changer.members;
        let is_alone = members.is_only_voter() || (self.founds_alone && !members.is_known());
        is_alone && members.peer(caller).is_none() && !self.handler.applied_state.has_had(caller)
    }

    /// A member that was restored or has removed others may be the result of a recovery. It yields only to a cluster that
    /// serves, which shows when its leader sends entries. Any other member yields to each stranger but a rehearsal's.
    async fn must_yield(&self, stranger: &Preamble, connection: &mut Connection) -> bool {
        // A member of another cluster may only have an outdated address. Without raft, the start waits for silence.
        if stranger.cluster != self.cluster || !self.handler.is_raft_enabled() {
            return false;
        }
        if matches!(
            stranger.kind,
            ConnectionKind::Append | ConnectionKind::Snapshot
        ) {
            return true;
        }
        let first_data = &self.handler.peers.dialler().first_data;
        if first_data.is_restored() || self.handler.applied_state.has_removed_any() {
            return false;
        }
        // A rehearsal finds this member's own id in its log.
        stranger.to != self.own_id
            || self
                .meet(stranger.from, connection)
                .await
                .is_some_and(|it| !it.is_copy)
    }

    /// `None` if the caller says nothing about its history.
    pub(super) async fn meet(
        &self,
        caller: MemberId,
        connection: &mut Connection,
    ) -> Option<Meeting> {
        let first_data = &self.handler.peers.dialler().first_data;
        let meeting = timeout(PREAMBLE_TIMEOUT, first_data.meet(connection, caller)).await;
        meeting.ok()?.ok()
    }

    /// Clients of the old cluster come to this member too, so it must not serve them.
    fn yield_to(&self, member: MemberId) {
        if let Err(error) = self
            .handler
            .peers
            .dialler()
            .first_data
            .note_claim(Some(member.0))
        {
            tracing::warn!(%error, "cannot record that the next start must wait");
        }
        self.handler
            .tasks
            .report_failure(claimed_by(&format!("member {member}")));
    }
}

/// Why the only member of a cluster does not serve.
pub fn claimed_by(stranger: &str) -> String {
    format!(
        "this member is alone in its cluster, but {stranger} counts it as a member of a cluster with other data, so this member \
         stays out while that one runs. Its data directory was emptied, restored alone, or is an old copy. If this member has the right \
         data, stop the members of the old cluster. {ADVICE}"
    )
}
