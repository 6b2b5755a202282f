//! The raft state for a backup: applied position, voters and members. It is read from the rows that
//! `store/member/apply` writes.

use mainstay_apply::{AppliedPosition, rows};
use mainstay_ids::MemberId;
use mainstay_mvcc::FrozenStore;
use mainstay_proto::peer;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::{Error, member::Member};

/// The raft part of a backup.
#[derive(Debug, Default)]
pub struct RaftState {
    pub index: u64,
    pub term: u64,
    /// `None` before the first applied membership.
    pub conf_state: Option<ConfState>,
    pub members: Vec<Member>,
}

/// The row `confState`, as etcd encodes it.
#[derive(Debug, Default, Serialize, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub struct ConfState {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub voters_outgoing: Vec<u64>,
    pub auto_leave: bool,
}

impl RaftState {
    pub fn read(store: &FrozenStore<'_>) -> Result<RaftState, Error> {
        let applied = AppliedPosition::decode(store.applied()?.as_deref())?;
        let mut state = RaftState {
            index: applied.index(),
            term: applied.term(),
            ..RaftState::default()
        };
        if let Some((_, bytes)) = applied.membership {
            let membership = peer::Membership::decode(bytes)
                .map_err(|error| Error::damaged(format!("its membership: {error}")))?;
            let conf_state = ConfState::of(&membership);
            state.members = members(store, &conf_state, membership.nodes)?;
            state.conf_state = Some(conf_state);
        }
        Ok(state)
    }
}

impl ConfState {
    /// In a joint configuration, `membership.configs` has two lists. The last one has the new voters.
    fn of(membership: &peer::Membership) -> ConfState {
        let mut lists = membership.configs.iter().rev();
        let voters = lists.next().map(|list| list.ids.clone());
        let outgoing = lists.next().map(|list| list.ids.clone());
        let (voters, voters_outgoing) = (voters.unwrap_or_default(), outgoing.unwrap_or_default());
        let is_voter = |id: &u64| voters.contains(id) || voters_outgoing.contains(id);
        let ids = membership.nodes.iter().map(|node| node.id);
        let learners = ids.filter(|id| !is_voter(id)).collect();
        ConfState {
            voters,
            learners,
            voters_outgoing,
            auto_leave: false,
        }
    }
}

/// The members with their published attributes.
fn members(
    store: &FrozenStore<'_>,
    conf_state: &ConfState,
    nodes: Vec<peer::Node>,
) -> Result<Vec<Member>, Error> {
    let mut attributes_by_id = std::collections::HashMap::new();
    for (key, value) in store.meta_scan(rows::MEMBERS)? {
        let member = rows::member_of(&key, value)?;
        attributes_by_id.insert(member.member, member);
    }
    let member = |node: peer::Node| {
        let attributes = attributes_by_id.remove(&node.id);
        let (name, client_urls) = match attributes {
            Some(attributes) => (attributes.name, attributes.client_urls),
            None => (node.name, Vec::new()),
        };
        Member {
            id: MemberId(node.id),
            peer_urls: node.peer_urls,
            is_learner: conf_state.learners.contains(&node.id),
            name,
            client_urls,
        }
    };
    Ok(nodes.into_iter().map(member).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(configs: &[&[u64]], nodes: &[u64]) -> peer::Membership {
        peer::Membership {
            configs: configs
                .iter()
                .map(|ids| peer::Voters { ids: ids.to_vec() })
                .collect(),
            nodes: nodes
                .iter()
                .map(|id| peer::Node {
                    id: *id,
                    ..Default::default()
                })
                .collect(),
        }
    }

    #[test]
    fn conf_state_equals_that_of_etcd() {
        let plain = ConfState::of(&membership(&[&[9]], &[9]));
        let json = serde_json::to_string(&plain).unwrap();
        assert_eq!(json, r#"{"voters":[9],"auto_leave":false}"#);
        let joint = ConfState::of(&membership(&[&[1, 2], &[2, 3]], &[1, 2, 3, 4]));
        assert_eq!(joint.voters, [2, 3]);
        assert_eq!(joint.voters_outgoing, [1, 2]);
        assert_eq!(joint.learners, [4]);
    }
}
