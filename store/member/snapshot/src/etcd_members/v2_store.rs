//! The members in etcd's v2 store. Each has two keys with a part of its JSON.

use std::collections::BTreeMap;

use super::{Members, parse_id};
use crate::Error;
use crate::etcd_log::LogEntry;
use crate::etcd_v2::Request;
use crate::member::Member;

const MEMBERS: &str = "/0/members/";
const REMOVED: &str = "/0/removed_members/";
/// The peer URLs, and whether the member is a learner.
const RAFT_PART: &str = "/raftAttributes";
/// The name and the client URLs, which a member publishes at each start.
const PUBLISHED_PART: &str = "/attributes";

pub(super) fn members(keys: &BTreeMap<String, String>) -> Result<Members, Error> {
    let mut members = Members::default();
    for (path, value) in keys {
        if let Some(id) = path.strip_prefix(REMOVED) {
            members.removed.insert(parse_id(id.as_bytes())?);
        } else if let Some(member) = part(RAFT_PART, path, value)? {
            members.members.insert(member.id, member);
        }
    }
    for (path, value) in keys {
        if let Some(published) = part(PUBLISHED_PART, path, value)? {
            members.publish(published);
        }
    }
    Ok(members)
}

/// What a member publishes with this entry.
pub(super) fn published(entry: &LogEntry) -> Result<Option<Member>, Error> {
    match Request::of(entry.data.clone()) {
        Some(request) => part(PUBLISHED_PART, &request.path, &request.value),
        None => Ok(None),
    }
}

fn part(name: &str, path: &str, value: &str) -> Result<Option<Member>, Error> {
    let Some(id) = path
        .strip_prefix(MEMBERS)
        .and_then(|rest| rest.strip_suffix(name))
    else {
        return Ok(None);
    };
    let member: Member = serde_json::from_str(value)
        .map_err(|error| Error::damaged(format!("a member in its v2 store: {error}")))?;
    Ok(Some(Member {
        id: parse_id(id.as_bytes())?,
        ..member
    }))
}
