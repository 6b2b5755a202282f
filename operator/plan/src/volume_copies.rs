//! Volumes that are copies, made by a backup tool or by a person. A tool copies one volume after the other while the members
//! write. So a member can lack entries that it had confirmed to the others.
//!
//! Raft assumes that a member keeps the entries that it has confirmed. Members that have lost such entries could elect a leader
//! that writes other entries at the same positions, while another member keeps the old entries. So only the member with the
//! newest log continues with its data, and the others get the data from this member.
//!
//! A person can also replace the volume of one member by an older copy while the others run. Then the others have everything,
//! and the operator replaces this member.

use std::collections::BTreeSet;

use mainstay_operator_api::annotation::{ADOPTED_LABEL, CHECKED_LABEL};

use crate::observed::{LogEnd, Volume};
use crate::record::MemberPhase;
use crate::view::{ClusterView, is_created_after, quorum_size};

/// Whether a person has created the claim, and no healthy cluster has used its volume yet. The operator does not know where
/// such a volume comes from.
pub(crate) fn has_unknown_origin(volume: &Volume) -> bool {
    volume.labels.contains_key(ADOPTED_LABEL) && !is_checked(volume)
}

/// Whether the volume may be a copy, and no healthy cluster has used it yet.
pub(crate) fn may_be_copy(volume: &Volume) -> bool {
    has_unknown_origin(volume) || volume.copied && !is_checked(volume)
}

fn is_checked(volume: &Volume) -> bool {
    volume.labels.get(CHECKED_LABEL) == Some(&volume.uid)
}

/// Whether only one of the given members may continue with its data, because their volumes may be copies from different times.
/// False if the given members are not a quorum: then a person must decide about a recovery.
pub(crate) fn only_one_may_continue(view: &ClusterView<'_>, ordinals: &[u32]) -> bool {
    let is_copy = |ordinal: &u32| view.volume(*ordinal).is_some_and(may_be_copy);
    let log_end = |ordinal: &u32| view.observed.probes.get(ordinal)?.log;
    let ends: BTreeSet<Option<LogEnd>> = ordinals.iter().map(log_end).collect();
    let logs_differ = ends.len() > 1 || ends.contains(&None);
    let recorded_count = view.member_records().len();
    let desired_count = usize::try_from(view.observed.spec.replicas).unwrap_or(usize::MAX);
    let is_quorum = ordinals.len() >= quorum_size(recorded_count.max(desired_count));
    ordinals.len() > 1 && is_quorum && logs_differ && ordinals.iter().any(is_copy)
}

/// Whether somebody has replaced the claim of a voter, and the member continues with the data on the new claim. This data can
/// only be a copy, because the member would not run on an empty volume.
pub(crate) fn continues_with_copy(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let members = view.member_records();
    let (Some(member), Some(volume)) = (members.get(&ordinal), view.volume(ordinal)) else {
        return false;
    };
    let recorded_uid = member.volume_uid.as_ref();
    member.phase == MemberPhase::Voter
        && recorded_uid.is_some_and(|uid| *uid != volume.uid)
        && is_created_after(volume.created, member.since)
        && view.takes_part(ordinal)
}
