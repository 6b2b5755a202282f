//! Corrects the record by the member list, once the members have a quorum.

use std::collections::BTreeMap;

use mainstay_operator_api::condition::Reason;

use super::{
    Contents, MAX_ORDINALS, adopted_member, adopting, contents, may_have_other_data,
    refuse_other_data, unidentified_members,
};
use crate::decision::Decision;
use crate::observed::Member;
use crate::record::{FIRST_INCARNATION, MemberPhase, MemberRecord, Record};
use crate::view::{ClusterView, STALL_TIMEOUT};

/// Compares the record with the member list, once there is a quorum. A listed member that does not report its data within
/// `STALL_TIMEOUT` is treated as one without data, unless its volume may have the data of another application.
pub(crate) fn compare(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    view.confirmed_members()?;
    if record.adopting {
        let step = view.update_record(|record| {
            copy_member_list(view, record);
            record.adopting = false;
        });
        return adopting("comparing the record with the member list").with(step);
    }
    let ordinal = *unidentified_members(record).first()?;
    let name = view.observed.cluster.member(ordinal);
    if let Contents::Data(_, data) = contents(view, ordinal) {
        let message = format!(
            "data-{name} belongs to another cluster, {}. Bind its volume to a claim with another name; then the \
             member gets an empty volume",
            data.cluster
        );
        return adopting(message).stalled(Reason::VolumesFound).wait();
    }
    if let Some(refusal) = refuse_other_data(view, &[ordinal]) {
        return Some(refusal);
    }
    let since = record.members.get(&ordinal)?.since;
    let is_late = view.time_since(since) > STALL_TIMEOUT;
    if contents(view, ordinal) == Contents::NotReported
        && (!is_late || may_have_other_data(view, ordinal))
    {
        let message = format!("waiting for {name} to report what its volume contains");
        return match is_late {
            true => adopting(message).stalled(Reason::MemberStalled).wait(),
            false => adopting(message).wait(),
        };
    }
    let step = view.update_record(|record| {
        let incarnation = record.begin_incarnation(ordinal);
        let listed = view.member_at(ordinal);
        let member = MemberRecord {
            member_id: listed.map(|listed| listed.id.to_string()),
            ..adopted_member(view, phase_of(listed), incarnation)
        };
        record.members.insert(ordinal, member);
    });
    adopting(format!("{name} has lost its data")).with(step)
}

fn phase_of(listed: Option<&Member>) -> MemberPhase {
    match listed {
        None => MemberPhase::Held,
        Some(member) if member.learner => MemberPhase::Joining,
        Some(_) => MemberPhase::Voter,
    }
}

/// Replaces the members in the record by those in the member list. If the list has a gap in its ordinals, the record gets a
/// member in phase `Held` at each missing ordinal.
pub(super) fn copy_member_list(view: &ClusterView<'_>, record: &mut Record) {
    let last = (0..MAX_ORDINALS).rfind(|ordinal| view.member_at(*ordinal).is_some());
    let members = (0..=last.unwrap_or(0)).map(|ordinal| {
        let listed = view.member_at(ordinal);
        let former = record.members.get(&ordinal);
        let incarnation = listed.and_then(|listed| incarnation_of(view, ordinal, listed, former));
        let phase = match (listed, incarnation) {
            (Some(_), None) => MemberPhase::Identifying,
            _ => phase_of(listed),
        };
        let volume = view.volume(ordinal).filter(|_| incarnation.is_some());
        let member = MemberRecord {
            member_id: listed.map(|listed| listed.id.to_string()),
            volume_uid: volume.map(|volume| volume.uid.clone()),
            ..adopted_member(view, phase, incarnation.unwrap_or(FIRST_INCARNATION))
        };
        (ordinal, member)
    });
    let members: BTreeMap<u32, MemberRecord> = members.collect();
    for (ordinal, member) in &members {
        let incarnation = record.last_incarnations.entry(*ordinal).or_default();
        *incarnation = (*incarnation).max(member.incarnation);
    }
    record.target = u32::try_from(members.len()).unwrap_or(MAX_ORDINALS);
    record.members = members;
}

/// The incarnation of a member's data: as reported now, or as recorded before.
pub(super) fn incarnation_of(
    view: &ClusterView<'_>,
    ordinal: u32,
    listed: &Member,
    former: Option<&MemberRecord>,
) -> Option<u64> {
    if let Contents::Data(id, data) = contents(view, ordinal)
        && id == listed.id
    {
        return Some(data.incarnation);
    }
    let recorded = former.filter(|member| {
        member.phase != MemberPhase::Identifying && member.id() == Some(listed.id)
    });
    recorded.map(|member| member.incarnation)
}
