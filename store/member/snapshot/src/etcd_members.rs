//! The members of an etcd cluster: read from a database, and updated by entries of the log.

pub(crate) mod in_use;
mod v2_store;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mainstay_apply::rows;
use mainstay_ids::MemberId;
use mainstay_mvcc::Loader;
use mainstay_proto::entry::Publish;
use mainstay_proto::peer;
use prost::Message;
use serde::Deserialize;

use crate::bbolt::{Bucket, Scan};
use crate::etcd_log::LogEntry;
use crate::import::for_each_row;
use crate::member::Member;
use crate::{Error, schema};

/// The entry type of a membership change. etcd does not use the newer type `EntryConfChangeV2`.
const CONF_CHANGE: i32 = 1;

/// Types of membership changes.
mod kind {
    pub const ADD: i32 = 0;
    pub const REMOVE: i32 = 1;
    pub const UPDATE: i32 = 2;
    pub const ADD_LEARNER: i32 = 3;
}

#[derive(Clone, PartialEq, Message)]
struct ConfChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

/// The context of a change: the member, and whether it is promoted from learner to voter.
#[derive(Deserialize)]
struct Context {
    #[serde(flatten)]
    member: Member,
    #[serde(default, rename = "isPromote")]
    is_promotion: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Members {
    members: BTreeMap<MemberId, Member>,
    removed: BTreeSet<MemberId>,
}

impl Members {
    pub(crate) fn read(scan: &mut Scan<'_>, buckets: &[Bucket]) -> Result<Members, Error> {
        let mut members = Members::default();
        for_each_row(scan, buckets, schema::MEMBERS, |key, value| {
            let member: Member = serde_json::from_slice(value)
                .map_err(|error| Error::damaged(format!("a member: {error}")))?;
            members.members.insert(parse_id(key)?, member);
            Ok(())
        })?;
        for_each_row(scan, buckets, schema::MEMBERS_REMOVED, |key, _| {
            members.removed.insert(parse_id(key)?);
            Ok(())
        })?;
        Ok(members)
    }

    pub(crate) fn into_store(self, loader: &mut Loader) -> Result<(), Error> {
        for (id, member) in self.members {
            if member.name.is_empty() {
                // This member has never started.
                continue;
            }
            let (key, value) = rows::member(&Publish {
                member: id.0,
                name: member.name,
                client_urls: member.client_urls,
            });
            loader.put_meta(&key, &value)?;
        }
        for id in self.removed {
            loader.put_meta(&rows::removed_key(id), &[])?;
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Sorted by id.
    pub(crate) fn list(&self) -> Vec<Member> {
        self.members.values().cloned().collect()
    }

    fn has_had(&self, id: MemberId) -> bool {
        self.members.contains_key(&id) || self.removed.contains(&id)
    }

    /// Adds the members of a later list, for [`Members::into_store`]. The converted log does not have their names.
    pub(crate) fn with_names_of(mut self, later: &Members) -> Members {
        self.members.extend(later.members.clone());
        self
    }

    fn publish(&mut self, published: Member) {
        if let Some(member) = self.members.get_mut(&published.id) {
            member.name = published.name;
            member.client_urls = published.client_urls;
        }
    }

    fn may_change_with(entry: &LogEntry) -> bool {
        entry.kind != 0 || !matches!(v2_store::published(entry), Ok(None))
    }

    /// The ids of the members that are not learners.
    pub(crate) fn voters(&self) -> impl Iterator<Item = MemberId> {
        let voters = self.members.iter().filter(|(_, member)| !member.is_learner);
        voters.map(|(id, _)| *id)
    }

    /// Encodes the membership for raft. The result must be the same on every member, so it has no
    /// names. Members publish their names separately.
    pub(crate) fn encode(&self) -> Bytes {
        let membership = peer::Membership {
            configs: vec![peer::Voters {
                ids: self.voters().map(|id| id.0).collect(),
            }],
            nodes: self
                .members
                .iter()
                .map(|(id, member)| peer::Node {
                    id: id.0,
                    name: String::new(),
                    peer_urls: member.peer_urls.clone(),
                    joining: false,
                    lasting: false,
                })
                .collect(),
        };
        membership.encode_to_vec().into()
    }

    /// Applies the membership change of an entry. Returns false if the entry is not a change,
    /// or if etcd refuses the change at apply. `learners_max` gets the id of a new learner.
    pub(crate) fn change(
        &mut self,
        entry: &LogEntry,
        learners_max: impl Fn(MemberId) -> usize,
    ) -> Result<bool, Error> {
        let index = entry.index;
        match entry.kind {
            0 => {
                if let Some(published) = v2_store::published(entry)? {
                    self.publish(published);
                }
                return Ok(false);
            }
            CONF_CHANGE => {}
            other => {
                let what = format!("entry {index} of etcd's log has the unknown type {other}");
                return Err(Error::Unsupported(what));
            }
        }
        let damaged = |error: String| Error::damaged(format!("entry {index} of the log: {error}"));
        let change = ConfChange::decode(entry.data.clone());
        let change = change.map_err(|error| damaged(error.to_string()))?;
        let id = MemberId(change.member);
        let is_member = self.members.contains_key(&id);
        if self.removed.contains(&id) || (change.kind == kind::REMOVE && !is_member) {
            return Ok(false);
        }
        if change.kind == kind::REMOVE {
            self.members.remove(&id);
            self.removed.insert(id);
            return Ok(true);
        }
        let context = serde_json::from_slice::<Context>(&change.context);
        let Context {
            member,
            is_promotion,
        } = context.map_err(|error| damaged(error.to_string()))?;
        let is_taken = |url: &String| {
            let mut others = self.members.iter().filter(|(other, _)| **other != id);
            others.any(|(_, other)| other.peer_urls.contains(url))
        };
        let learners = self.members.len() - self.voters().count();
        let has_room = !member.is_learner || learners < learners_max(id);
        match (change.kind, self.members.get(&id)) {
            (kind::ADD | kind::ADD_LEARNER, Some(old)) if is_promotion && old.is_learner => {}
            (kind::ADD | kind::ADD_LEARNER, None)
                if !is_promotion && has_room && !member.peer_urls.iter().any(is_taken) => {}
            (kind::UPDATE, Some(_)) if !member.peer_urls.iter().any(is_taken) => {}
            (kind::ADD | kind::ADD_LEARNER | kind::UPDATE, _) => return Ok(false),
            (other, _) => return Err(damaged(format!("unknown change {other} of the membership"))),
        }
        match self.members.get_mut(&id) {
            Some(old) if is_promotion => old.is_learner = false,
            Some(old) => old.peer_urls = member.peer_urls,
            None => drop(self.members.insert(id, member)),
        }
        Ok(true)
    }
}

fn parse_id(key: &[u8]) -> Result<MemberId, Error> {
    let id = std::str::from_utf8(key).ok();
    let id = id.and_then(|text| u64::from_str_radix(text, 16).ok());
    id.map(MemberId)
        .ok_or_else(|| Error::damaged("the id of a member is not a hexadecimal number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(kind: i32, member: MemberId, context: &str) -> LogEntry {
        let data = ConfChange {
            kind,
            member: member.0,
            context: Bytes::copy_from_slice(context.as_bytes()),
        };
        LogEntry {
            kind: CONF_CHANGE,
            term: 1,
            index: 5,
            data: data.encode_to_vec().into(),
        }
    }

    fn voters_and_members(members: &Members) -> (Vec<u64>, Vec<u64>) {
        let membership = peer::Membership::decode(members.encode()).unwrap();
        let nodes = membership.nodes.iter().map(|node| node.id).collect();
        (membership.configs[0].ids.clone(), nodes)
    }

    #[test]
    fn membership_changes_follow_etcds_rules() {
        let mut members = Members::default();
        let mut step = |kind, id, context: &str| {
            let changed = members.change(&change(kind, id, context), |_| 1).unwrap();
            (changed, voters_and_members(&members))
        };
        let one = r#"{"id":1,"peerURLs":["http://a:1"],"name":"a"}"#;
        assert_eq!(
            step(kind::ADD, MemberId(1), one),
            (true, (vec![1], vec![1]))
        );
        let same_url = r#"{"id":2,"peerURLs":["http://a:1"]}"#;
        assert!(!step(kind::ADD, MemberId(2), same_url).0);
        let learner = r#"{"id":2,"peerURLs":["http://b:1"],"isLearner":true}"#;
        let added = step(kind::ADD_LEARNER, MemberId(2), learner);
        assert_eq!(added, (true, (vec![1], vec![1, 2])));
        let second_learner = r#"{"id":3,"peerURLs":["http://c:1"],"isLearner":true}"#;
        assert!(!step(kind::ADD_LEARNER, MemberId(3), second_learner).0);
        let promoted = r#"{"id":2,"peerURLs":null,"isPromote":true}"#;
        assert_eq!(
            step(kind::ADD, MemberId(2), promoted).1,
            (vec![1, 2], vec![1, 2])
        );
        assert!(!step(kind::ADD, MemberId(2), promoted).0);
        assert_eq!(
            step(kind::REMOVE, MemberId(1), ""),
            (true, (vec![2], vec![2]))
        );
        // A removed id cannot be added again.
        assert!(!step(kind::ADD, MemberId(1), one).0);
        assert!(!step(kind::REMOVE, MemberId(1), "").0);
    }
}
