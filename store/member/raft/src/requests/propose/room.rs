//! Refuses writes that would use up the reserve of a volume (`storage/volume.rs`).

use mainstay_apply::{ApplyError, cost};
use mainstay_ids::MemberId;
use mainstay_proto::entry::command::Body;

use super::Proposer;
use crate::health::Room;
use crate::leadership::quorum_of_each;
use crate::requests::write_error::Refusal;
use crate::storage::volume::reported_room;

/// Enough for a lock, and for the key that kube-apiserver puts before each compaction.
const SMALL_BYTES: usize = 1 << 10;

impl Proposer {
    pub(super) fn ensure_room(&self, body: &Body) -> Result<(), Refusal> {
        let is_large = body.encoded_len() > SMALL_BYTES;
        let adds_data =
            cost(body) > 0 || (is_large && matches!(body, Body::Replay(_) | Body::StoreChange(_)));
        let limit = if is_large {
            Room::OnlyReserve
        } else {
            Room::NoneForData
        };
        // The others must store what this member accepts.
        if !adds_data || self.health.room().max(*self.health.room_of_others.lock()) < limit {
            return Ok(());
        }
        let has_room =
            |id: MemberId| reported_room(&self.leadership, id).is_some_and(|room| room < limit);
        Err(match quorum_of_each(&self.leadership.voters(), has_room) {
            true => Refusal::TryAnotherMember,
            false => Refusal::Apply(ApplyError::NoSpace),
        })
    }
}
