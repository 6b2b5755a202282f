//! Converts changes and their results between our types and the messages that members exchange.

use mainstay_ids::MemberId;
use mainstay_proto::peer;

use super::ChangeOutcome;
use crate::member_lists::Role;
use crate::membership::rules::{MembershipChange, MembershipRefusal};
use crate::membership::switch::Voters;

pub(super) fn encode_request(
    change: &MembershipChange,
    planned_for: Option<&Voters>,
) -> peer::ChangeRequest {
    use peer::change_request::Change as Out;
    let change = match change.clone() {
        MembershipChange::Add {
            id,
            peer_urls,
            role,
        } => Out::Add(peer::AddMember {
            id: id.0,
            peer_urls,
            learner: role != Role::Voter,
            lasting: role == Role::Replica,
        }),
        MembershipChange::Remove { id } => Out::Remove(id.0),
        MembershipChange::Update { id, peer_urls } => Out::Update(peer::UpdateMember {
            id: id.0,
            peer_urls,
        }),
        MembershipChange::Promote { id } => Out::Promote(id.0),
        MembershipChange::MakeReplica { id } => Out::MakeReplica(id.0),
    };
    peer::ChangeRequest {
        change: Some(change),
        planned_for: planned_for.into_iter().flatten().map(|id| id.0).collect(),
    }
}

/// Returns `None` if this version does not know the change.
pub(super) fn decode_request(request: peer::ChangeRequest) -> Option<MembershipChange> {
    use peer::change_request::Change as In;
    Some(match request.change? {
        In::Add(peer::AddMember {
            id,
            peer_urls,
            learner,
            lasting,
        }) => MembershipChange::Add {
            id: MemberId(id),
            peer_urls,
            role: match (learner, lasting) {
                (false, _) => Role::Voter,
                (true, false) => Role::Learner,
                (true, true) => Role::Replica,
            },
        },
        In::Remove(id) => MembershipChange::Remove { id: MemberId(id) },
        In::Update(peer::UpdateMember { id, peer_urls }) => MembershipChange::Update {
            id: MemberId(id),
            peer_urls,
        },
        In::Promote(id) => MembershipChange::Promote { id: MemberId(id) },
        In::MakeReplica(id) => MembershipChange::MakeReplica { id: MemberId(id) },
    })
}

pub(super) fn encode_outcome(outcome: ChangeOutcome) -> peer::change_response::Kind {
    use peer::change_response::Kind;
    match outcome {
        ChangeOutcome::Done => Kind::Done,
        ChangeOutcome::NotMade => Kind::NotLeader,
        ChangeOutcome::Unknown => Kind::Unknown,
        ChangeOutcome::Refused(refusal) => match refusal {
            MembershipRefusal::NotFound => Kind::NotFound,
            MembershipRefusal::IdExists => Kind::IdExists,
            MembershipRefusal::IdRemoved => Kind::IdRemoved,
            MembershipRefusal::UrlExists => Kind::UrlExists,
            MembershipRefusal::NotLearner => Kind::NotLearner,
            MembershipRefusal::NotReady => Kind::NotReady,
            MembershipRefusal::TooManyLearners => Kind::TooManyLearners,
            // A leader never returns `Unhealthy`: only the member that received the client's request
            // checks its connections, before it asks the leader.
            MembershipRefusal::NotEnoughStarted | MembershipRefusal::Unhealthy => {
                Kind::NotEnoughStarted
            }
        },
    }
}

pub(super) fn decode_outcome(kind: peer::change_response::Kind) -> ChangeOutcome {
    use peer::change_response::Kind;
    ChangeOutcome::Refused(match kind {
        Kind::Done => return ChangeOutcome::Done,
        Kind::NotLeader => return ChangeOutcome::NotMade,
        Kind::Unknown => return ChangeOutcome::Unknown,
        Kind::NotFound => MembershipRefusal::NotFound,
        Kind::IdExists => MembershipRefusal::IdExists,
        Kind::IdRemoved => MembershipRefusal::IdRemoved,
        Kind::UrlExists => MembershipRefusal::UrlExists,
        Kind::NotLearner => MembershipRefusal::NotLearner,
        Kind::NotReady => MembershipRefusal::NotReady,
        Kind::TooManyLearners => MembershipRefusal::TooManyLearners,
        Kind::NotEnoughStarted => MembershipRefusal::NotEnoughStarted,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_results_survive_encoding_and_decoding() {
        let urls = vec!["http://a:1".to_owned()];
        for change in [
            MembershipChange::Add {
                id: MemberId(1),
                peer_urls: urls.clone(),
                role: Role::Replica,
            },
            MembershipChange::MakeReplica { id: MemberId(5) },
            MembershipChange::Remove { id: MemberId(2) },
            MembershipChange::Update {
                id: MemberId(3),
                peer_urls: urls,
            },
            MembershipChange::Promote { id: MemberId(4) },
        ] {
            assert_eq!(decode_request(encode_request(&change, None)), Some(change));
        }
        assert_eq!(decode_request(peer::ChangeRequest::default()), None);
        for refusal in [
            MembershipRefusal::NotFound,
            MembershipRefusal::IdExists,
            MembershipRefusal::IdRemoved,
            MembershipRefusal::UrlExists,
            MembershipRefusal::NotLearner,
            MembershipRefusal::NotReady,
            MembershipRefusal::TooManyLearners,
            MembershipRefusal::NotEnoughStarted,
        ] {
            let original = ChangeOutcome::Refused(refusal);
            assert_eq!(decode_outcome(encode_outcome(original)), original);
        }
        for original in [
            ChangeOutcome::Done,
            ChangeOutcome::NotMade,
            ChangeOutcome::Unknown,
        ] {
            assert_eq!(decode_outcome(encode_outcome(original)), original);
        }
    }
}
