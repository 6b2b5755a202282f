//! Refuses writes that would use up the reserve of a volume (`storage/volume.rs`).

use mainstay_apply::{ApplyError, cost};
use mainstay_proto::entry::command::Body;

use super::{ProposeError, Proposer};
use crate::health::Room;
use crate::leadership::quorum_of_each;
use crate::peer::links::Contacts;

/// Enough for a lock, and for the key that kube-apiserver puts before each compaction.
const SMALL_BYTES: usize = 1 << 10;

impl Proposer {
    pub(super) fn ensure_room(&self, body: &Body) -> Result<(), ProposeError> {
        let is_large = body.encoded_len() > SMALL_BYTES;
        let adds_data =
            cost(body) > 0 || (is_large && matches!(body, Body::Replay(_) | Body::StoreChange(_)));
        let is_full = self.health.room()
            >= if is_large {
                Room::OnlyReserve
            } else {
                Room::HalfOfReserve
            };
        if !adds_data || !(is_full || is_large) {
            return Ok(());
        }
        let is_reported_full = |contacts: Contacts| Some(contacts.probe?.health?.is_volume_full);
        if !is_full {
            // The others must store what this member accepts.
            let quorum_may_have_room = self
                .leadership
                .is_quorum(|other| is_reported_full(other) != Some(true));
            return quorum_may_have_room
                .then_some(())
                .ok_or(ApplyError::NoSpace.into());
        }
        let has_room = |id: u64| is_reported_full(self.peers.link(id).contacts()) == Some(false);
        Err(match quorum_of_each(&self.leadership.voters(), has_room) {
            true => ProposeError::OwnVolumeFull,
            false => ApplyError::NoSpace.into(),
        })
    }
}
